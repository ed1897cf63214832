//! A find sends the head's chunks, from which the caller decodes the same samples.

use std::{ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use http::uri::PathAndQuery;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use sextant_grpc::{Frame, FrameCodec, endpoint};
use sextant_model::{Histogram, HistogramSample, Labels, NO_START, STALE_NAN_BITS, SeriesBuf, SeriesSet};
use sextant_proto::SelectLimits;
use sextant_rpc::VERSION;
use sextant_shard::{
    HeadSelection, LabelSlice, SelectRequest, ShardClient as _, ShardError, ShardId,
    chunk::{Chunk, ChunkBuf, ChunkSet, Column, HINT_UNKNOWN, ROWS_MAX},
};

use crate::nodes::*;

const SHARD: ShardId = ShardId(0);
const SERIES: usize = 40;
const CHUNKS: usize = 4;
const STEP: i64 = 15_000;
const END: i64 = (CHUNKS * ROWS_MAX + 10) as i64 * STEP;

/// Generated series, both as plain samples and as chunks with the samples after them.
struct Generated {
    labels: Vec<Labels>,
    range: (i64, i64),
    plain: Vec<SeriesBuf>,
    chunks: Vec<Chunk>,
    rest: Vec<SeriesBuf>,
}

/// Some series have no start timestamps, and some only in a few chunks.
fn start_of(series: usize, chunk: usize) -> i64 {
    [NO_START, NO_START, 7, chunk as i64 % 2][series % 4]
}

fn value(series: usize, row: usize, random: &mut StdRng) -> Option<u64> {
    match series % 7 {
        0 => None,
        1 => Some(random.random()),
        2 => (row < 100).then_some(1f64.to_bits()),
        3 if random.random_ratio(1, 3) => None,
        4 if random.random_ratio(1, 20) => Some(STALE_NAN_BITS),
        _ => Some(((row * 16 + random.random_range(0..9)) as f64 / 100.0).to_bits()),
    }
}

impl Generated {
    fn new(seed: u64, range: (i64, i64)) -> Arc<Self> {
        let mut random = StdRng::seed_from_u64(seed);
        let times = Vec::from_iter((0..END / STEP).map(|row| row * STEP + row % 3));
        let is_inside = |t: i64| (range.0..=range.1).contains(&t);
        let mut plain = vec![SeriesBuf::default(); SERIES];
        let (mut chunks, mut rest) = (Vec::new(), plain.clone());
        for (index, times) in times.chunks(ROWS_MAX).enumerate() {
            let mut builder = Chunk::builder(times, SERIES);
            for series in 0..SERIES {
                let mut column = Column::default();
                for (row, &t) in (index * ROWS_MAX..).zip(times) {
                    let bits = value(series, row, &mut random);
                    column.push(bits);
                    let copies = if index < CHUNKS { 1 } else { 2 };
                    for out in [&mut plain[series], &mut rest[series]].into_iter().take(copies) {
                        if let Some(bits) = bits.filter(|_| is_inside(t)) {
                            out.t.push(t);
                            out.v.push(f64::from_bits(bits));
                            out.start.push(start_of(series, index));
                        }
                    }
                }
                builder.push(&column, &mut { HINT_UNKNOWN }, false);
            }
            chunks.push(builder.finish());
        }
        chunks.truncate(CHUNKS);
        for all in [&mut plain, &mut rest] {
            for series in all.iter_mut().step_by(10).filter(|_| is_inside(STEP / 2)) {
                series.h.push(HistogramSample { t: STEP / 2, start: 3, h: Histogram::default() });
            }
            for series in all.iter_mut().filter(|series| series.start.iter().all(|start| *start == NO_START))
            {
                series.start.clear();
            }
        }
        Arc::new(Self { labels: (0..SERIES).map(labels).collect(), range, plain, chunks, rest })
    }
}

#[async_trait]
impl HeadSelection for Generated {
    fn labels(&self) -> &[Labels] {
        &self.labels
    }

    /// High enough for the server to read in several steps.
    fn estimate(&self, _: usize) -> usize {
        10_000
    }

    async fn read(&self, series: Range<usize>) -> Result<SeriesSet, ShardError> {
        let mut set = SeriesSet::new();
        series.filter(|i| !self.plain[*i].is_empty()).for_each(|i| set.push(labels(i), &self.plain[i]));
        Ok(set)
    }

    async fn read_chunks(&self, series: Range<usize>) -> Result<ChunkSet, ShardError> {
        let mut set = ChunkSet::default();
        for i in series {
            for (index, chunk) in self.chunks.iter().enumerate() {
                set.push_chunk(chunk, i, self.range, start_of(i, index), &mut ChunkBuf::default());
            }
            set.end_series(labels(i), &mut self.rest[i].clone());
        }
        Ok(set)
    }
}

fn assert_identical(a: &SeriesSet, b: &SeriesSet) {
    let columns = |set: &SeriesSet| {
        let bits = Vec::from_iter(set.v.iter().map(|v| v.to_bits()));
        (
            set.labels.clone(),
            set.offsets.clone(),
            set.t.clone(),
            bits,
            set.start.clone(),
            set.h_offsets.clone(),
        )
    };
    assert_eq!(columns(a), columns(b));
    assert_eq!(a.h, b.h);
}

async fn read_all(found: &[Arc<dyn HeadSelection>]) -> SeriesSet {
    match found {
        [] => SeriesSet::new(),
        [one] => one.read(0..one.labels().len()).await.unwrap(),
        _ => panic!("{} selections", found.len()),
    }
}

#[tokio::test]
async fn a_find_has_the_same_samples_and_limits_as_the_head() {
    let cluster = Cluster::start().await;
    let client = cluster.client(Some(1));
    let chunk_end = (ROWS_MAX as i64 - 1) * STEP + 2;
    let ranges = [
        (i64::MIN, i64::MAX),
        (chunk_end, chunk_end),
        (chunk_end + 1, END),
        (1, chunk_end - 1),
        (70 * STEP, 200 * STEP),
        (STEP + 2, 2 * STEP),
        (END - 5 * STEP, END),
    ];
    for (seed, range) in (0..).zip(ranges) {
        let selection = Generated::new(seed, range);
        let expected = selection.read(0..SERIES).await.unwrap();
        assert_identical(&selection.read_chunks(0..SERIES).await.unwrap().decode().unwrap(), &expected);
        cluster.state.lock().selection = Some(selection.clone());
        let find = |series_max, samples_max| {
            client.find(
                SHARD,
                SelectRequest { limits: SelectLimits { series_max, samples_max }, ..everything() },
            )
        };
        let (series, samples) = (expected.len(), expected.sample_count());
        let found = find(series, samples).await.unwrap();
        assert_identical(&read_all(&found).await, &expected);
        assert!((0..series).all(|i| found[0].estimate(i) == expected.estimate(i)));
        if samples > 0 {
            assert!(matches!(find(series - 1, samples).await, Err(ShardError::Limit(_))));
            assert!(matches!(find(series, samples - 1).await, Err(ShardError::Limit(_))));
        }
        let slice = LabelSlice { from: Some(labels(3)), to: Some(labels(25)) };
        let sliced = read_all(&client.find_slice(SHARD, everything(), slice).await.unwrap()).await;
        let expected = selection.read(3..25).await.unwrap();
        assert_identical(&sliced, &expected);
    }
}

/// The response to a request for all series.
async fn response(cluster: &Cluster, path: &'static str) -> Vec<u8> {
    let address = cluster.state.lock().addresses[0].clone();
    let mut grpc = tonic::client::Grpc::new(endpoint("http", &address).unwrap().connect().await.unwrap());
    // The shard, the tenant `t`, and zeros for the range, the position, the limits and the matchers. The nodes ignore them.
    let message = [&[VERSION][..], &CLUSTER.to_le_bytes(), &[0; 4], b"\x01t", &[0; 6]].concat();
    let request = tonic::Request::new(Frame::whole(Bytes::from(message)));
    grpc.ready().await.unwrap();
    let parts = grpc.server_streaming(request, PathAndQuery::from_static(path), FrameCodec).await;
    let (mut parts, mut all) = (parts.unwrap().into_inner(), Vec::new());
    while let Some(part) = parts.message().await.unwrap() {
        all.extend_from_slice(&part);
    }
    all
}

#[tokio::test]
async fn chunks_halve_a_response() {
    const FIND: &str = "/sextant.v1.Shards/Find";
    let cluster = Cluster::start().await;
    let selection = Generated::new(0, (i64::MIN, i64::MAX));
    let plain = selection.read(0..SERIES).await.unwrap();
    cluster.state.lock().set = plain;
    let without = response(&cluster, "/sextant.v1.Shards/Select").await.len();
    cluster.state.lock().selection = Some(selection);
    let with = response(&cluster, FIND).await.len();
    assert!(with * 2 < without, "{with} {without}");
}
