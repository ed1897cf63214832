//! Replaces the crate `fastant`, which the disk cache depends on for a rate limit.
//!
//! That crate calibrates the CPU's cycle counter before `main`, in a busy loop that takes up to half a second on a virtual machine.

use std::sync::{Mutex, PoisonError, atomic::Ordering};
pub use std::time::Instant;

/// An instant that threads share.
#[derive(Debug)]
pub struct Atomic(Mutex<Instant>);

impl Atomic {
    pub fn new(instant: Instant) -> Self {
        Self(Mutex::new(instant))
    }

    pub fn load(&self, _: Ordering) -> Instant {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn store(&self, instant: Instant, _: Ordering) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = instant;
    }
}
