//! The queue of received messages waiting to be written, and memory accounting for connections.
//!
//! The queue is bounded in bytes. When it is full, connections wait, which applies backpressure, and datagrams are
//! dropped and counted. The queue and connections use only a share of the ingest pool, so the writer can always make
//! progress.

use std::{ops::Range, sync::Arc, time::Duration};

use sextant_runtime::memory::{MemoryUse, Reservation, pool};
use tokio::sync::{
    OwnedSemaphorePermit, Semaphore,
    mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
};

/// The fixed overhead of a [`Received`], in bytes.
const PIECE_BYTES: usize = 256;

/// The messages from one read or datagram.
#[derive(Debug)]
pub(super) struct Received {
    pub bytes: Vec<u8>,
    pub messages: Vec<Range<usize>>,
    /// The sender's address, used for messages without a host.
    pub peer: Arc<str>,
    /// The arrival time of the first message; each further one is a nanosecond later.
    pub arrival_ns: i64,
    room: Option<Room>,
}

impl Received {
    pub(super) fn new(bytes: &[u8], messages: Vec<Range<usize>>, peer: Arc<str>, now_ms: i64) -> Self {
        Self {
            bytes: bytes.to_vec(),
            messages,
            peer,
            arrival_ns: now_ms.saturating_mul(1_000_000),
            room: None,
        }
    }

    pub(super) fn size(&self) -> usize {
        self.bytes.len() + self.messages.capacity() * size_of::<Range<usize>>() + PIECE_BYTES
    }
}

/// Bytes of a [`Share`], returned on drop.
pub(super) type Room = (OwnedSemaphorePermit, Reservation);

/// A bounded part of the ingest pool.
#[derive(Clone, Debug)]
pub(super) struct Share {
    permits: Arc<Semaphore>,
    pub bytes: usize,
}

impl Share {
    /// One `divisor`th of the pool, at most `bytes_max`.
    pub(super) fn new(divisor: usize, bytes_max: usize) -> Self {
        let bytes = (pool(MemoryUse::Ingest).capacity() / divisor).min(bytes_max).clamp(1 << 16, 1 << 30);
        Self { permits: Arc::new(Semaphore::new(bytes)), bytes }
    }

    /// Waits for room, without a timeout.
    pub(super) async fn take(&self, bytes: usize) -> Option<Room> {
        let bytes = bytes.min(self.bytes);
        let permit = self.permits.clone().acquire_many_owned(bytes as u32).await.ok()?;
        let reservation = pool(MemoryUse::Ingest).reservation();
        while reservation.grow(bytes, Duration::from_secs(60)).await.is_err_and(|e| !e.is_permanent()) {}
        Some((permit, reservation))
    }

    fn try_take(&self, bytes: usize) -> Option<Room> {
        let permit = self.permits.clone().try_acquire_many_owned(bytes.min(self.bytes) as u32).ok()?;
        let reservation = pool(MemoryUse::Ingest).reservation();
        reservation.try_grow(bytes).ok().map(|()| (permit, reservation))
    }
}

/// The listeners' end of the queue.
#[derive(Clone, Debug)]
pub(super) struct Queue {
    pub share: Share,
    sender: UnboundedSender<Received>,
}

/// Creates a queue of at most `bytes_max` bytes. The channel is unbounded because each item holds its own reservation.
pub(super) fn queue(bytes_max: usize) -> (Queue, UnboundedReceiver<Received>) {
    let (sender, receiver) = unbounded_channel();
    (Queue { share: Share::new(32, bytes_max), sender }, receiver)
}

impl Queue {
    /// Waits for room; false if the writer has stopped.
    pub(super) async fn put(&self, mut received: Received) -> bool {
        received.room = self.share.take(received.size()).await;
        received.room.is_some() && self.sender.send(received).is_ok()
    }

    /// Returns false instead of waiting if there is no room.
    pub(super) fn try_put(&self, mut received: Received) -> bool {
        received.room = self.share.try_take(received.size());
        received.room.is_some() && self.sender.send(received).is_ok()
    }
}
