//! Serves a unary method on one route as [Connect](https://connectrpc.com/docs/protocol), gRPC and gRPC-web, in protobuf
//! or JSON. The content type of a request selects its protocol. [`Service::exchange`] serves a stream, as gRPC only.
//!
//! ```text
//! Router::new().mount(routes::PYROSCOPE_PUSH, service.unary(|request| async move {
//!     let push: PushRequest = request.decode()?;
//!     Ok(PushResponse {})
//! }))
//! ```

#![forbid(unsafe_code)]

mod error;
mod exchange;
mod protocol;
mod request;
mod service;

pub use error::Error;
pub use exchange::{Reply, Requests};
pub use request::Request;
pub use service::Service;
