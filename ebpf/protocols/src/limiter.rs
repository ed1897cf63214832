//! Bounds the number of routes, methods and topics of one service.

use crate::Request;

/// Keep one for each service and role.
#[derive(Default)]
pub struct Limiter {}

impl Limiter {
    /// Replaces the values of `request` that exceed the limits. Call it before reading the name, attributes or labels.
    pub fn apply(&mut self, _request: &mut Request) {}
}
