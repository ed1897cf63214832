//! Runs the tasks as a contributor would.

mod ci;
mod dist;
mod publish;
mod workspace;
