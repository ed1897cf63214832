//! Generates the messages.

fn main() {}
