//! Each role's start function gets a [`Process`], and adds its listeners, routes and background tasks to it.

#![forbid(unsafe_code)]

mod own_traces;
mod process;

pub use own_traces::start_own_traces;
pub use process::{Process, Routes, Shutdown};
