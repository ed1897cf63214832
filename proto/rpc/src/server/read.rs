//! Executes reads and streams their responses within the query memory pool.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use sextant_grpc::Frame;
use sextant_model::{Labels, Scope, SeriesSet};
use sextant_runtime::memory::{MemoryPool, Reservation};
use sextant_shard::{
    HeadSelection, LabelSlice, LocalError, LocalShards, LogSelect, SelectRequest, ShardError, ShardId,
    TableScan, chunk::ROWS_MAX, messages::ScanTableRequest, out_of_memory, outline_found, slice_selection,
};
use tonic::Status;

use super::{Answers, local_error};
use crate::{
    Method, PART_BYTES,
    wire::{
        self, Malformed,
        list::{Item, ListParts, LogPiece},
        series::{PartEncoder, SetParts},
    },
};

/// The approximate number of a selection's samples decoded at a time.
const READ_SAMPLES: usize = 1 << 16;
/// Base memory for streaming a response: decoded rows, an encoded part, and the send buffer.
const STREAM_BYTES: usize = 4 * PART_BYTES;
/// A decoded sample: timestamp, value and start time.
const SAMPLE_BYTES: usize = 24;
/// How long a read waits for others to release memory.
const MEMORY_WAIT: Duration = Duration::from_secs(5);

/// One read of a shard.
pub(super) struct Read {
    local: Arc<dyn LocalShards>,
    shard: ShardId,
    pool: Arc<MemoryPool>,
    memory: Reservation,
}

impl Read {
    pub(super) fn new(local: Arc<dyn LocalShards>, shard: ShardId, pool: Arc<MemoryPool>) -> Arc<Self> {
        Arc::new(Self { local, shard, memory: pool.reservation(), pool })
    }

    /// Decodes the request. The read does not start until the stream is polled.
    pub(super) fn prepare(self: Arc<Self>, method: Method, body: &[u8]) -> Result<Answers, Malformed> {
        let (read, local, shard) = (self.clone(), self.local.clone(), self.shard);
        Ok(match method {
            Method::Select => self.respond(read.select(wire::decode_select(body)?)),
            Method::Find => self.respond(read.find(wire::decode_select(body)?, LabelSlice::default())),
            Method::FindSlice => {
                let (r, slice) = wire::decode_find_slice(body)?;
                self.respond(read.find(r, slice))
            }
            Method::Outline => {
                let (r, piece_samples) = wire::decode_outline(body)?;
                let limits = r.limits;
                self.list(
                    async move { Ok(outline_found(&local.find(shard, r).await?, limits, piece_samples)?) },
                )
            }
            Method::Changes => {
                let request = wire::changes::decode_request(body)?;
                self.list(async move { Ok(vec![local.changes(shard, request).await?]) })
            }
            Method::Activity => {
                let since = wire::changes::decode_cursor(body)?;
                self.list(async move { Ok(vec![local.activity(shard, since).await?]) })
            }
            Method::LogSearch => self.respond(read.lines(wire::decode_log_select(body)?)),
            Method::LogStreams => {
                let select = wire::decode_log_select(body)?;
                self.list(async move { local.log_streams(shard, select).await })
            }
            Method::Series => {
                let r = wire::decode_select(body)?;
                self.list(async move { local.first_series(shard, r, usize::MAX).await })
            }
            Method::LabelValues => {
                let (r, label) = wire::decode_label_values(body)?;
                self.list(async move { local.first_label_values(shard, r, label, usize::MAX).await })
            }
            Method::FirstSeries => {
                let (limit, body) = wire::decode_limit(body)?;
                let r = wire::decode_select(body)?;
                self.list(async move { local.first_series(shard, r, limit).await })
            }
            Method::FirstLabelValues => {
                let (limit, body) = wire::decode_limit(body)?;
                let (r, label) = wire::decode_label_values(body)?;
                self.list(async move { local.first_label_values(shard, r, label, limit).await })
            }
            Method::Exemplars => {
                let r = wire::decode_select(body)?;
                self.list(async move { local.exemplars(shard, r).await })
            }
            Method::Metadata => {
                let (tenant, after) = wire::decode_tenant(body)?;
                self.list(async move { local.metadata(shard, tenant.id().clone(), after).await })
            }
            Method::Flushed => {
                let after = wire::decode_position(body)?;
                self.list(async move { local.flushed(shard, after).await })
            }
            Method::Stats => {
                let (tenant, after) = wire::decode_tenant(body)?;
                self.list(async move { Ok(vec![local.stats(shard, tenant, after).await?]) })
            }
            Method::Tenants => self.list(async move { local.tenants(shard).await }),
            Method::ScanTable => {
                let (request, scope) = wire::tables::decode_scan(body)?;
                self.respond(read.rows(request, scope))
            }
            Method::Usage => {
                let request = wire::tenants::decode_usage(body)?;
                self.list(async move { local.usage(shard, request).await })
            }
            Method::Append | Method::Delete | Method::DeleteRows | Method::DeleteSignal | Method::Layout => {
                return Err(Malformed("not a read method"));
            }
        })
    }

    /// Runs `work` once there is memory to stream a response, and holds the reservation until the response ends.
    fn respond(
        self: Arc<Self>,
        work: impl Future<Output = Result<Answers, LocalError>> + Send + 'static,
    ) -> Answers {
        let response = async move {
            let start = async {
                // New reads leave some memory free, so that running ones can grow.
                let base = STREAM_BYTES.min(self.pool.capacity() / 8);
                let spare = (8 * STREAM_BYTES).min(self.pool.capacity() / 4);
                self.reserve(base + spare).await?;
                self.memory.shrink(spare);
                work.await
            };
            let parts = start.await.map_err(local_error)?;
            Ok::<_, Status>(parts.inspect(move |_| {
                let _held = &self;
            }))
        };
        Box::pin(stream::once(response).try_flatten())
    }

    async fn reserve(&self, bytes: usize) -> Result<(), ShardError> {
        self.memory.grow(bytes, MEMORY_WAIT).await.map_err(out_of_memory)
    }

    fn list<T: Item>(
        self: Arc<Self>,
        work: impl Future<Output = Result<Vec<T>, LocalError>> + Send + 'static,
    ) -> Answers {
        self.clone().respond(async move {
            let items = work.await?;
            let bytes = items.iter().map(|item| size_of::<T>() + item.heap_bytes()).sum();
            // The list exists already, so waiting would hold uncounted memory.
            self.memory.try_grow(bytes).map_err(out_of_memory)?;
            Ok(frames(ListParts::new(items, PART_BYTES)))
        })
    }

    /// The result is decoded whole, so its estimated size is reserved first.
    async fn select(self: Arc<Self>, request: SelectRequest) -> Result<Answers, LocalError> {
        let samples = |s: &dyn HeadSelection| (0..s.labels().len()).map(|i| s.estimate(i)).sum::<usize>();
        let mut estimate = 0;
        if self.pool.capacity() < usize::MAX {
            let found = self.local.find(self.shard, request.clone()).await?;
            estimate = found.iter().map(|s| samples(&**s)).sum::<usize>().min(request.limits.samples_max);
            self.reserve(estimate.saturating_mul(SAMPLE_BYTES)).await?;
        }
        let set: SeriesSet = self.local.select(self.shard, request).await?;
        let rest = samples(&set).saturating_sub(estimate) * SAMPLE_BYTES + set.len() * size_of::<Labels>();
        self.memory.try_grow(rest).map_err(out_of_memory)?;
        Ok(frames(SetParts::new(set, PART_BYTES)))
    }

    /// Lines are copied out of the head one batch at a time.
    async fn lines(self: Arc<Self>, select: LogSelect) -> Result<Answers, LocalError> {
        let found = self.local.log_lines(self.shard, select.clone()).await?;
        let largest = found.iter().map(|part| part.batch.memory()).max().unwrap_or(0);
        self.reserve(largest.saturating_sub(PART_BYTES)).await?;
        let select = select.narrowed(&found);
        let pieces = found.into_iter().flat_map(move |part| part.pieces(&select, PART_BYTES));
        Ok(frames(ListParts::new(pieces.map(LogPiece), PART_BYTES)))
    }

    async fn rows(
        self: Arc<Self>,
        request: ScanTableRequest,
        scope: Option<Scope>,
    ) -> Result<Answers, LocalError> {
        let scan = TableScan::received(request, scope)?;
        let rows = self.local.scan_table(self.shard, scan).await?;
        let copies = rows.memory.clone();
        Ok(Box::pin(stream::iter(wire::tables::scan_parts(rows, PART_BYTES).map(move |part| {
            let _held = &copies;
            part.map(Frame::whole).map_err(|e| local_error(e.into()))
        }))))
    }

    async fn find(self: Arc<Self>, request: SelectRequest, slice: LabelSlice) -> Result<Answers, LocalError> {
        let selections = self.local.find(self.shard, request).await?;
        let bytes = selections.iter().map(|s| size_of_val(s.labels())).sum();
        self.reserve(bytes).await?;
        let sending = Sending {
            selections: selections.into_iter().map(|s| slice_selection(s, &slice)).collect(),
            next: 0,
            encoder: PartEncoder::new(PART_BYTES, true),
            ready: VecDeque::new(),
        };
        Ok(Box::pin(stream::try_unfold(sending, |mut sending| async move {
            let part = sending.part().await.map_err(|e| local_error(e.into()))?;
            Ok::<_, Status>(part.map(|part| (Frame::whole(part), sending)))
        })))
    }
}

fn frames(messages: impl Iterator<Item = Bytes> + Send + 'static) -> Answers {
    Box::pin(stream::iter(messages.map(|message| Ok(Frame::whole(message)))))
}

/// Selections that are read while they are sent.
struct Sending {
    selections: VecDeque<Arc<dyn HeadSelection>>,
    /// Index of the next unread series in the first selection.
    next: usize,
    encoder: PartEncoder,
    ready: VecDeque<Bytes>,
}

impl Sending {
    async fn part(&mut self) -> Result<Option<Bytes>, ShardError> {
        while self.ready.is_empty() {
            let Some(selection) = self.selections.front() else { return Ok(None) };
            let (from, n) = (self.next, selection.labels().len());
            if from >= n {
                self.encoder.next_selection(&mut self.ready);
                self.selections.pop_front();
                self.next = 0;
                continue;
            }
            let (mut to, mut samples) = (from, 0usize);
            while to < n && samples < READ_SAMPLES {
                // Even one sample needs its labels and a whole chunk.
                samples = samples.saturating_add(selection.estimate(to).max(ROWS_MAX));
                to += 1;
            }
            let set = selection.read_chunks(from..to).await?;
            self.encoder.push_all(&set, &mut self.ready);
            self.next = to;
        }
        Ok(self.ready.pop_front())
    }
}
