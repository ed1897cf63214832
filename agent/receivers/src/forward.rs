//! The receiver for the forward protocol of Fluentd and Fluent Bit.
//!
//! Lines go to the backend as OTLP, whose row ids derive from the request: a resent chunk is stored once, and equal lines are kept.

mod handshake;
mod lines;
mod message;
mod msgpack;
mod parts;

use std::{
    io::{self, ErrorKind},
    mem,
    path::PathBuf,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use bytes::BufMut;
use parking_lot::Mutex;
use sextant_agent_logs::Rules;
use sextant_agent_source::{
    Checkpoint, Context, Finding, Request, Route, Scope, Source, SourceSpec, Stop, stopped,
};
use sextant_runtime::metrics::Metrics;
use tokio::{
    io::AsyncWriteExt,
    net::TcpStream,
    time::{Instant, sleep, timeout},
};

pub(crate) use self::msgpack::Framer;
use self::{message::Converted, parts::Parts};
use crate::{
    counts::{Counts, Names},
    keys::{self, read_secret},
    listener::{Listener, Peer},
    memory::{Reservation, in_turn, too_large},
    senders::Senders,
};

const NAMES: Names = Names {
    prefix: "sextant_agent_forward",
    items: "Fluent records",
    requests: Some("Fluent messages and connections"),
};

pub(crate) const SPEC: SourceSpec = SourceSpec {
    name: "forward",
    scope: Scope::Any,
    keys: keys::FORWARD,
    open,
    describe_metrics: |metrics| Counts::new(NAMES).collect(metrics),
};

const READ_BYTES: usize = 64 << 10;
/// How long a peer may take to send a message, to pass the handshake or to take acknowledgements.
const PEER_TIMEOUT: Duration = Duration::from_secs(30);
/// Messages that await no acknowledgement gather for this long, so that they share a request.
const LINGER: Duration = Duration::from_millis(100);

struct Forward {
    listener: Listener,
    receiver: Arc<Receiver>,
}

pub(crate) struct Receiver {
    context: Context,
    senders: Senders,
    rules: Rules,
    key_file: Option<PathBuf>,
    bytes_max: usize,
    counts: Counts,
    parts: Mutex<Parts>,
}

fn open(context: &Context) -> Result<Option<Arc<dyn Source>>> {
    let Some(listener) = Listener::of(context, keys::FORWARD_LISTEN) else { return Ok(None) };
    Ok(Some(Arc::new(Forward { listener, receiver: Arc::new(Receiver::new(context)?) })))
}

#[async_trait]
impl Source for Forward {
    async fn run(&self, stop: Stop) -> Result<()> {
        let connected = |stream, peer: Peer| {
            let (receiver, stop) = (self.receiver.clone(), stop.clone());
            async move {
                if let Err(error) = receiver.serve(stream, peer, stop).await {
                    receiver.counts.fail(peer.ip, format_args!("{error:#}"));
                }
            }
        };
        let receiver = &self.receiver;
        receiver.push_unjoined(receiver.stored_parts()).await;
        let mut listening = pin!(self.listener.run(receiver.senders.ready(), stop.clone(), connected));
        loop {
            let ended = timeout(parts::WAIT / 5, &mut listening).await;
            receiver
                .push_unjoined(receiver.overdue_lines(if ended.is_ok() {
                    Duration::ZERO
                } else {
                    parts::WAIT
                }))
                .await;
            if let Ok(result) = ended {
                return result;
            }
        }
    }

    async fn check(&self) -> Vec<Finding> {
        vec![self.listener.check()]
    }

    fn collect_metrics(&self, metrics: &mut Metrics) {
        self.receiver.counts.collect(metrics);
    }
}

impl Receiver {
    pub fn new(context: &Context) -> Result<Self> {
        let key_file = context.config.optional(keys::FORWARD_SHARED_KEY_FILE).map(PathBuf::from);
        key_file.as_deref().map(read_secret).transpose().context(keys::FORWARD_SHARED_KEY_FILE)?;
        Ok(Self {
            context: context.clone(),
            senders: Senders::new(context),
            rules: Rules::open(context)?,
            key_file,
            bytes_max: context.config.bytes(keys::MAX_REQUEST_BYTES) as usize,
            counts: Counts::new(NAMES),
            parts: Mutex::default(),
        })
    }

    async fn serve(self: &Arc<Self>, mut stream: TcpStream, peer: Peer, stop: Stop) -> Result<()> {
        let mut buffer = Vec::new();
        if let Some(path) = &self.key_file {
            let key = read_secret(path)?;
            let greeted = timeout(PEER_TIMEOUT, handshake::greet(&mut stream, &key)).await;
            let Some(rest) = greeted.context("the handshake timed out")?? else { return Ok(()) };
            buffer = rest;
        }
        let (mut framer, mut reservation) = (Framer::default(), Reservation::default());
        let (mut patience, mut stopped) = (PEER_TIMEOUT, pin!(stopped(stop)));
        let mut is_drained = false;
        loop {
            let complete = framer.advance(&buffer)?;
            if complete > 0 {
                let rest = buffer.split_off(complete);
                let messages = mem::replace(&mut buffer, rest);
                let (acks, has_refusal) = self.store(messages, mem::take(&mut reservation), peer).await?;
                timeout(PEER_TIMEOUT, stream.write_all(&acks))
                    .await
                    .context("it reads no acknowledgements")??;
                if has_refusal {
                    // The protocol has no other way to refuse. Reading goes on, for messages that are already on their way.
                    let _ = stream.shutdown().await;
                }
                if acks.is_empty() && is_drained {
                    sleep(LINGER).await;
                }
                patience = PEER_TIMEOUT;
                continue;
            }
            ensure!(buffer.len() <= self.bytes_max, too_large(self.bytes_max).reason);
            if buffer.is_empty() {
                (buffer, reservation) = Default::default();
                tokio::select! {
                    biased;
                    readable = stream.readable() => readable?,
                    () = &mut stopped => return Ok(()),
                }
            } else {
                let start = Instant::now();
                timeout(patience, stream.readable()).await.context("a message arrives too slowly")??;
                patience = patience.saturating_sub(start.elapsed());
            }
            reservation.cover(buffer.len() + READ_BYTES).await;
            buffer.reserve(READ_BYTES);
            match stream.try_read_buf(&mut (&mut buffer).limit(READ_BYTES)) {
                Ok(0) if buffer.is_empty() => return Ok(()),
                Ok(0) => bail!("the connection ended within a message"),
                Ok(bytes) => is_drained = bytes < READ_BYTES / 4,
                Err(e) if e.kind() == ErrorKind::WouldBlock => {}
                Err(e) => return Err(e.into()),
            }
        }
    }

    async fn push(&self, requests: Vec<Request>, mut checkpoints: Vec<Checkpoint>) -> io::Result<()> {
        let mut requests = requests.into_iter();
        while requests.len() + checkpoints.len() > 0 {
            let request = requests.next();
            let lines = request.as_ref().map_or(0, |request| request.items);
            let checkpoints = if requests.len() == 0 { mem::take(&mut checkpoints) } else { Vec::new() };
            // What the sender repeats after an error is no duplicate.
            self.context
                .outbox
                .push(request, checkpoints)
                .await
                .inspect_err(|_| self.parts.lock().seen.clear())?;
            self.counts.accept(lines);
        }
        Ok(())
    }

    /// Stores lines whose last part has not come.
    async fn push_unjoined(&self, Converted { requests, checkpoints, .. }: Converted) {
        let lines = requests.iter().map(|request| request.items).sum();
        if let Err(error) = self.push(requests, checkpoints).await {
            self.counts.reject(lines, error);
        }
    }

    /// Stores whole messages. Returns their acknowledgements, and whether any was refused.
    async fn store(
        self: &Arc<Self>,
        messages: Vec<u8>,
        reservation: Reservation,
        peer: Peer,
    ) -> Result<(Vec<u8>, bool)> {
        let (this, outbox, pod) = (self.clone(), &self.context.outbox, self.senders.at(peer).await);
        let converted = in_turn(move || Ok((this.convert(&messages, peer.ip, pod), reservation))).await;
        let (Converted { requests, checkpoints, acks, has_refusal }, reservation) = converted?;
        self.push(requests, checkpoints).await.context("cannot write to the agent's buffer")?;
        if !acks.is_empty() {
            outbox.sync().await.context("cannot sync the agent's buffer")?;
        }
        drop(reservation);
        // The sender keeps what the agent does not read.
        while outbox.is_congested(Route::OtlpLogs) {
            sleep(LINGER).await;
        }
        Ok((acks, has_refusal))
    }
}
