//! A link: one gRPC stream to a node that carries many small requests.
//!
//! A unary request costs a header, a task and a second write on each side, which outweighs the content of a small
//! message. On a link, a message is at most one write. Each starts with a request number (`u64`, little endian) that its reply
//! echoes, because replies are sent in completion order.
//!
//! A link is opened once a node has offered it in its response to a unary request.
//! When a link closes, its pending requests fail with an unknown outcome, as on a broken connection.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::{Buf as _, Bytes};
use futures::{StreamExt as _, future, stream, stream::BoxStream};
use http::uri::PathAndQuery;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tonic::{
    Extensions, Status, Streaming, client::Grpc, codec::Codec, metadata::MetadataMap,
    server::StreamingService, transport::Channel,
};

/// Maximum requests of a link handled concurrently. Others wait in the connection's flow-control window.
const REQUESTS_MAX: usize = 1024;

/// Maximum requests queued for writing.
const QUEUE: usize = 64;

/// The client end of a link. Dropping it closes the stream.
pub struct Link<M> {
    requests: mpsc::Sender<M>,
    calls: Arc<Calls>,
}

struct Calls {
    next: AtomicU64,
    state: Mutex<State>,
}

enum State {
    /// Pending calls by request number.
    Open(HashMap<u64, oneshot::Sender<Bytes>>),
    /// Why the link closed.
    Ended(Status),
}

impl Calls {
    fn ended(&self) -> Status {
        match &*self.state.lock() {
            State::Open(_) => Status::unavailable("link closed"),
            State::Ended(status) => status.clone(),
        }
    }

    fn take(&self, number: u64) -> Option<oneshot::Sender<Bytes>> {
        match &mut *self.state.lock() {
            State::Open(waiting) => waiting.remove(&number),
            State::Ended(_) => None,
        }
    }
}

/// Removes a pending call if its caller is dropped before the request is queued.
struct Call<'a>(&'a Calls, u64);

impl Drop for Call<'_> {
    fn drop(&mut self) {
        drop(self.0.take(self.1));
    }
}

impl<M: Send + Sync + 'static> Link<M> {
    /// Opens a link. Requests wait until it is established.
    pub fn open(
        channel: Channel,
        path: &'static str,
        metadata: MetadataMap,
        codec: impl Codec<Encode = M, Decode = Bytes> + Send + 'static,
    ) -> Arc<Self> {
        let (requests, mut queue) = mpsc::channel(QUEUE);
        let state = Mutex::new(State::Open(HashMap::new()));
        let calls = Arc::new(Calls { next: AtomicU64::new(0), state });
        let link = Arc::new(Self { requests, calls: calls.clone() });
        tokio::spawn(async move {
            let received = async {
                let mut grpc = Grpc::new(channel);
                grpc.ready().await.map_err(|e| Status::unavailable(e.to_string()))?;
                let requests = stream::poll_fn(move |cx| queue.poll_recv(cx));
                let request = tonic::Request::from_parts(metadata, Extensions::new(), requests);
                let mut replies =
                    grpc.streaming(request, PathAndQuery::from_static(path), codec).await?.into_inner();
                while let Some(reply) = replies.message().await? {
                    let (number, reply) = numbered(reply)?;
                    // The caller may have given up in the meantime.
                    let _ = calls.take(number).map(|caller| caller.send(reply));
                }
                Ok::<(), Status>(())
            };
            let status =
                received.await.err().unwrap_or_else(|| Status::unavailable("the peer closed the link"));
            *calls.state.lock() = State::Ended(status);
        });
        link
    }

    /// Whether a request might wait for others, including those that their callers have abandoned.
    pub fn is_busy(&self) -> bool {
        matches!(&*self.calls.state.lock(), State::Open(waiting) if waiting.len() >= REQUESTS_MAX / 8)
    }

    /// Whether the link is still open.
    pub fn is_open(&self) -> bool {
        matches!(&*self.calls.state.lock(), State::Open(_))
    }

    /// Sends the request that `numbered` makes for a number, and waits for its reply.
    pub async fn call(&self, numbered: impl FnOnce(u64) -> M) -> Result<Bytes, Status> {
        let number = self.calls.next.fetch_add(1, Ordering::Relaxed);
        let (reply, replied) = oneshot::channel();
        match &mut *self.calls.state.lock() {
            State::Open(waiting) => drop(waiting.insert(number, reply)),
            State::Ended(status) => return Err(status.clone()),
        }
        let unsent = Call(&self.calls, number);
        let sent = self.requests.send(numbered(number)).await;
        sent.map_err(|_| self.calls.ended())?;
        // The server works on it until it replies, even if the caller leaves.
        std::mem::forget(unsent);
        replied.await.map_err(|_| self.calls.ended())
    }
}

fn numbered(mut message: Bytes) -> Result<(u64, Bytes), Status> {
    let number = message.try_get_u64_le();
    let number = number.map_err(|_| Status::invalid_argument("link message has no request number"))?;
    Ok((number, message))
}

/// The server end of one link.
pub struct LinkService<H> {
    /// Makes the numbered reply to a request's number and message.
    pub handle: H,
    /// Ends the link after its running requests. A graceful shutdown would otherwise wait for as long as the client runs.
    pub closed: watch::Receiver<bool>,
}

impl<H, F> StreamingService<Bytes> for LinkService<H>
where
    H: Fn(u64, Bytes) -> F + Clone + Send + 'static,
    F: Future<Output: Send> + Send + 'static,
{
    type Response = F::Output;
    type ResponseStream = BoxStream<'static, Result<F::Output, Status>>;
    type Future = future::Ready<Result<tonic::Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: tonic::Request<Streaming<Bytes>>) -> Self::Future {
        let (handle, mut closed) = (self.handle.clone(), self.closed.clone());
        let replies = request
            .into_inner()
            .take_until(async move { drop(closed.wait_for(|closed| *closed).await) })
            .map(move |message| {
                let reply = message.and_then(numbered).map(|(number, message)| handle(number, message));
                async move { Ok(reply?.await) }
            })
            .buffer_unordered(REQUESTS_MAX);
        future::ready(Ok(tonic::Response::new(replies.boxed())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_begins_with_its_number() {
        for (message, expected) in [
            (&b"\x07\0\0\0\0\0\0\0rest"[..], Some((7, &b"rest"[..]))),
            (b"\xff\xff\xff\xff\xff\xff\xff\xff", Some((u64::MAX, b""))),
            (b"\x07\0\0\0\0\0\0", None),
            (b"", None),
        ] {
            let found = numbered(Bytes::from_static(message)).ok();
            assert_eq!(found, expected.map(|(n, rest)| (n, Bytes::from_static(rest))));
        }
    }
}
