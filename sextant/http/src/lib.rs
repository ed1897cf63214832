//! The HTTP front of a process: its connections, and the middleware that every request passes before it reaches a route.
//!
//! **Architecture Invariant:** it depends on no role and on no storage. The binary passes in their routes and their middleware.

#![forbid(unsafe_code)]

mod browser;
mod chain;
mod conform;
mod connections;
mod front;
mod grpc;
mod ignored_tenant;
mod origins;
mod prefix;
mod slashes;
mod unread;

pub use conform::quality;
pub use front::{Front, Layers, Middleware};
