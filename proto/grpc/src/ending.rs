//! Request bodies that signal end of stream on their last data frame.
//!
//! Tonic learns that a request has no second message only after sending the first. It then ends the stream with an
//! empty frame, which costs another write and another wakeup of the receiver. For small replication messages, that is a
//! third of the cost of sending them. This module therefore polls the body one frame ahead.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use http_body::Frame;
use tonic::{
    Status,
    body::Body,
    codegen::{Bytes, Service},
};

/// A channel whose requests end with their last data frame.
#[derive(Clone, Debug)]
pub struct Ending<S>(pub S);

impl<S: Service<http::Request<Body>>> Service<http::Request<Body>> for Ending<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> S::Future {
        self.0.call(request.map(|body| Body::new(Ahead { body, next: None, has_ended: false })))
    }
}

struct Ahead<B> {
    body: B,
    next: Option<Result<Frame<Bytes>, Status>>,
    has_ended: bool,
}

impl<B: http_body::Body<Data = Bytes, Error = Status> + Unpin> http_body::Body for Ahead<B> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        if this.has_ended {
            return Poll::Ready(None);
        }
        let frame = match this.next.take() {
            Some(frame) => Some(frame),
            None => ready!(Pin::new(&mut this.body).poll_frame(cx)),
        };
        match frame.is_some().then(|| Pin::new(&mut this.body).poll_frame(cx)) {
            Some(Poll::Ready(Some(next))) => this.next = Some(next),
            // The next poll registers for a wakeup if there is still no frame.
            Some(Poll::Pending) => {}
            Some(Poll::Ready(None)) | None => this.has_ended = true,
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use http_body::Body as _;

    use super::*;

    /// Frames, with a pending poll for each `None`.
    struct Script(VecDeque<Option<&'static str>>);

    impl http_body::Body for Script {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            match self.0.pop_front() {
                Some(Some(text)) => Poll::Ready(Some(Ok(Frame::data(Bytes::from_static(text.as_bytes()))))),
                Some(None) => Poll::Pending,
                None => Poll::Ready(None),
            }
        }
    }

    #[test]
    fn the_last_frame_is_known_where_the_end_is() {
        // What is read, and whether the end was known at that point. A dot is a pending poll.
        for (script, expected) in [
            (&[Some("a")][..], "a!"),
            (&[Some("a"), Some("b")], "ab!"),
            (&[None, Some("a"), None, Some("b")], ".ab!"),
            (&[Some("a"), None], "a$"),
            (&[], "$"),
        ] {
            let body = Script(script.iter().copied().collect());
            let mut ahead = Ahead { body, next: None, has_ended: false };
            let mut seen = String::new();
            let mut cx = Context::from_waker(std::task::Waker::noop());
            loop {
                match Pin::new(&mut ahead).poll_frame(&mut cx) {
                    Poll::Pending => seen.push('.'),
                    Poll::Ready(None) => {
                        seen.push('$');
                        break;
                    }
                    Poll::Ready(Some(frame)) => {
                        seen.push_str(std::str::from_utf8(frame.unwrap().data_ref().unwrap()).unwrap());
                        if ahead.is_end_stream() {
                            seen.push('!');
                            break;
                        }
                    }
                }
            }
            assert_eq!(seen, expected);
        }
    }
}
