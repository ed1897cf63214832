//! What holds for the rows of every table, and the conversion of spans.

mod invariants;
mod scope;
mod spans;
mod stacks;
