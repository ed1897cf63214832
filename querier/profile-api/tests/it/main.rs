//! Tests of the profile API on profiles in memory.

mod fake;
mod flame;
mod fuzz;
mod render;
mod rpc;
