//! What the gRPC services between processes share: the settings of connections, raw messages, links and bounds on request bodies.
//!
//! **Architecture Invariant:** nothing here knows a service's messages.

mod channel;
mod ending;
mod frame;
mod link;
mod share;

pub use channel::{
    CONNECTION_WINDOW_BYTES, Connect, FRAME_BYTES, MESSAGE_BYTES_MAX, STREAM_WINDOW_BYTES, endpoint,
    plain_connect,
};
pub use ending::Ending;
pub use frame::{Frame, FrameCodec};
pub use link::{Link, LinkService};
pub use share::{AdmittedBody, Share, SharePermit, admit};
