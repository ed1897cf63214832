//! Checks that requests and responses round-trip.

use bytes::{Buf as _, BufMut as _, Bytes};
use http::uri::PathAndQuery;
use sextant_grpc::endpoint;
use sextant_model::{ErrorClass, MatchOp, Matcher};
use sextant_proto::SelectLimits;
use sextant_rpc::{RemoteOptions, RemoteShards};
use sextant_shard::{
    DeleteOutcome, DeleteRequest, LabelSlice, ShardClient as _, ShardError, ShardId, ShardStats,
    WriteBatchBuilder,
};
use tonic::{
    Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

use crate::nodes::*;

const SHARD: ShardId = ShardId(0);

#[tokio::test]
async fn every_method_comes_back_whole() {
    let cluster = Cluster::start().await;
    cluster.state.lock().set = set_of(20, 30);
    let client = cluster.client(Some(1));
    assert_eq!(client.shard_count(), 1);
    assert_eq!(client.epoch(SHARD), 0);
    let outcome = client.append(SHARD, batch(1)).await.unwrap();
    assert_eq!((outcome.epoch, outcome.new_refs, outcome.duplicate), (1, vec![0], false));
    assert!(client.append(SHARD, batch(1)).await.unwrap().duplicate);
    assert_eq!(client.epoch(SHARD), 1);

    let mut request = everything();
    request.matchers = vec![
        Matcher::equal("a", "b"),
        Matcher::new("c", MatchOp::NotRegex, "x.*y|z").unwrap(),
        Matcher::new("d", MatchOp::NotEqual, "").unwrap(),
    ];
    request.limits = SelectLimits { series_max: 20, samples_max: 600 };
    let set = set_of(20, 30);
    assert_same(&client.select(SHARD, request.clone()).await.unwrap(), &set);
    {
        let state = cluster.state.lock();
        let seen = &state.seen[0];
        let all = |r: &sextant_shard::SelectRequest| {
            let m: Vec<_> = r.matchers.iter().map(|m| (m.name.clone(), m.op, m.value.clone())).collect();
            (r.tenant.qualified(), m, r.start, r.end, r.after, r.limits)
        };
        assert_eq!(all(seen), all(&request));
        assert!(seen.matchers[1].matches("other") && !seen.matchers[1].matches("z"));
    }
    assert_eq!(client.series(SHARD, everything()).await.unwrap(), set.labels);
    for label in [None, Some("pod".to_owned())] {
        let values = client.label_values(SHARD, everything(), label.clone()).await.unwrap();
        assert_eq!(values, [format!("{label:?}"), "b".repeat(2 << 20), String::new()]);
    }
    // This node ignores limits, as it may.
    assert_eq!(client.first_series(SHARD, everything(), 1).await.unwrap(), set.labels);
    let values = client.first_label_values(SHARD, everything(), Some("pod".to_owned()), 1).await.unwrap();
    assert_eq!(values[0], r#"Some("pod")"#);
    assert_eq!(client.exemplars(SHARD, everything()).await.unwrap(), exemplars());
    let metadata = client.metadata(SHARD, tenant().id().clone(), 8).await.unwrap();
    assert_eq!((&*metadata[0].name, &*metadata[0].metadata.help, metadata.len()), ("up", "8", 1));
    let stats = ShardStats { series: 4, samples: 2, min_t: i64::MAX, max_t: i64::MIN };
    assert_eq!(client.stats(SHARD, tenant(), 4).await.unwrap(), stats);
    assert_eq!(client.tenants(SHARD).await.unwrap().len(), 2);
    let delete = DeleteRequest {
        tenant: tenant().id().clone(),
        id: u128::MAX,
        now_ms: 3,
        lines: false,
        selectors: vec![request.matchers],
        start: -1,
        end: 1,
    };
    let outcome = client.delete(SHARD, delete).await.unwrap();
    assert_eq!(outcome, DeleteOutcome { position: 9, pending: 3 });
    assert_eq!(cluster.state.lock().deleted[0].selectors[0].len(), 3);

    let metrics = client.metrics();
    assert_eq!((metrics.requests(), metrics.retries(), metrics.errors()), (13, 0, 0));
    let mut text = String::new();
    sextant_runtime::metrics::append_text(&mut text, |all| metrics.collect_client(all));
    assert!(text.contains("sextant_shard_client_requests_total{method=\"label_values\"} 2\n"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hundred_thousand_series_come_in_parts() {
    let cluster = Cluster::start().await;
    let set = set_of(100_000, 6);
    cluster.state.lock().set = set.clone();
    let client = cluster.client(Some(1));
    assert_same(&client.select(SHARD, everything()).await.unwrap(), &set);
    assert_eq!(client.series(SHARD, everything()).await.unwrap(), set.labels);
    let found = client.find(SHARD, everything()).await.unwrap();
    // The empty one is omitted.
    assert_eq!(found.iter().map(|f| f.labels().len()).collect::<Vec<_>>(), [50_000, 100_000]);
    assert_eq!((found[1].estimate(0), found[1].estimate(99_999)), (6, 6));
    for from in (0..100_000).step_by(12_345) {
        let range = from..(from + 12_345).min(100_000);
        assert_same(&found[1].read(range.clone()).await.unwrap(), &set.slice(range));
    }
    assert_eq!(found[0].labels()[1], set.labels[2]);
    assert_eq!(found[0].read(1..2).await.unwrap().v, set.slice(2..3).v);
}

#[tokio::test]
async fn an_outline_says_where_to_cut_and_slices_are_together_the_whole() {
    let cluster = Cluster::start().await;
    let set = set_of(1000, 30);
    cluster.state.lock().set = set.clone();
    let client = cluster.client(Some(1));
    let pieces = client.outline(SHARD, everything(), 3000).await.unwrap();
    // A selection of every other series, an empty one, and one of all.
    let firsts: Vec<_> = pieces.iter().map(|p| p.first.clone()).collect();
    let begin = |every: usize| (0..1000).step_by(every).map(labels);
    assert_eq!(firsts, begin(200).chain(begin(100)).collect::<Vec<_>>());
    assert!(pieces.iter().all(|p| (p.series, p.samples) == (100, 3000)), "{pieces:?}");

    let older = client.find(SHARD, everything()).await.unwrap()[0].read(0..500).await.unwrap();
    // Series of each selection that the slices before had.
    let mut seen = [(older, 0), (set, 0)];
    let cut = |i: usize| Some(labels(i));
    // The first slice is empty; only the last selection has series 999.
    for ends in [None, cut(0), Some(pieces[1].first.clone()), cut(201), cut(999), None].windows(2) {
        let slice = LabelSlice { from: ends[0].clone(), to: ends[1].clone() };
        let found = client.find_slice(SHARD, everything(), slice.clone()).await.unwrap();
        for (selection, (whole, at)) in found.iter().rev().zip(seen.iter_mut().rev()) {
            assert!(selection.labels().iter().all(|l| slice.contains(l)));
            let next = *at + selection.labels().len();
            let part = selection.read(0..selection.labels().len()).await.unwrap();
            assert_same(&part, &whole.slice(*at..next));
            *at = next;
        }
    }
    assert_eq!(seen.map(|(_, at)| at), [500, 1000]);
}

#[tokio::test]
async fn more_than_the_limits_allow_is_an_error_even_where_the_node_lets_it_pass() {
    let cluster = Cluster::start().await;
    cluster.state.lock().set = set_of(10, 10);
    let client = cluster.client(Some(1));
    for (series_max, samples_max, named) in [(9, 1000, "series_max"), (10, 99, "samples_max")] {
        let request =
            sextant_shard::SelectRequest { limits: SelectLimits { series_max, samples_max }, ..everything() };
        let e = client.select(SHARD, request.clone()).await.unwrap_err();
        assert!(matches!(&e, ShardError::Limit(text) if text.contains(named)), "{e}");
        assert!(matches!(client.find(SHARD, request).await, Err(ShardError::Limit(_))));
    }
    // An outline has no samples to limit, and a slice only its own.
    let limits = SelectLimits { series_max: 9, samples_max: 0 };
    let request = sextant_shard::SelectRequest { limits, ..everything() };
    let e = client.outline(SHARD, request, 100).await.unwrap_err();
    assert!(matches!(&e, ShardError::Limit(text) if text.contains("series_max")), "{e}");
    let limits = SelectLimits { series_max: 10, samples_max: 30 };
    let request = sextant_shard::SelectRequest { limits, ..everything() };
    assert_eq!(client.outline(SHARD, request.clone(), 100).await.unwrap().len(), 2);
    let slice = LabelSlice { from: Some(labels(8)), to: None };
    assert_eq!(client.find_slice(SHARD, request, slice).await.unwrap().len(), 2);
    // Of all selections together.
    for (samples_max, fits) in [(149, false), (150, true)] {
        let limits = SelectLimits { series_max: 10, samples_max };
        let request = sextant_shard::SelectRequest { limits, ..everything() };
        assert_eq!(client.find(SHARD, request).await.is_ok(), fits);
    }
}

#[tokio::test]
async fn what_a_shard_says_comes_back_at_once() {
    let cluster = Cluster::start().await;
    let client = cluster.client(Some(1));
    let text = || "why\n é".to_owned();
    let table = [
        (ShardError::StaleEpoch { current: 77 }, ErrorClass::Unavailable),
        (ShardError::StaleManifest("old".into()), ErrorClass::Unavailable),
        (ShardError::Overloaded(text()), ErrorClass::Unavailable),
        (ShardError::Malformed(text()), ErrorClass::Internal),
        (ShardError::Limit("x".repeat(2000)), ErrorClass::Unprocessable),
    ];
    for (e, class) in table {
        cluster.mood(1, Mood::Says(e.clone()));
        let appended = client.append(SHARD, batch(1)).await.unwrap_err();
        let selected = client.select(SHARD, everything()).await.unwrap_err();
        for got in [appended, selected] {
            assert_eq!((format!("{got:?}"), got.class()), (format!("{e:?}"), class));
        }
    }
    assert_eq!(client.epoch(SHARD), 77);
    let metrics = client.metrics();
    assert_eq!((metrics.requests(), metrics.retries(), metrics.errors()), (10, 0, 10));
    // Epochs that end and decrease (after a WAL lost its tail) are tracked too.
    cluster.mood(1, Mood::Well);
    let mut b = WriteBatchBuilder::default();
    b.sample(3, 1, 1.0, 0);
    let e = client.append(SHARD, b.finish(&header(5, 77))).await.unwrap_err();
    assert!(matches!(e, ShardError::StaleEpoch { current: 1 }));
    assert_eq!(client.epoch(SHARD), 1);
}

#[tokio::test]
async fn a_batch_over_the_limit_is_not_sent() {
    let cluster = Cluster::start().await;
    // On a busy machine, an attempt with the largest batch may exceed the default timeout.
    let mut options = RemoteOptions::new(CLUSTER);
    let minute = std::time::Duration::from_secs(60);
    (options.write_timeout, options.attempt_timeout) = (minute, minute);
    let client = RemoteShards::new(&FixedPlacement::new(cluster.view(Some(1))), options);
    let large = client.append(SHARD, vec![0; 32 << 20].into()).await.unwrap_err();
    assert!(matches!(&large, ShardError::Limit(t) if t.contains("33554432")), "{large}");
    assert_eq!(cluster.state.lock().appends, 0);
    let mut b = WriteBatchBuilder::default();
    let series = b.new_series(labels(0).as_bytes(), 0);
    (0..2_000_000).for_each(|i| b.sample(series, i, 1.0, 0));
    let allowed = b.finish(&header(9, 0));
    assert!(allowed.len() > 20 << 20);
    client.append(SHARD, allowed).await.unwrap();
}

#[tokio::test]
async fn another_cluster_is_refused() {
    let cluster = Cluster::start().await;
    let mut options = RemoteOptions::new(CLUSTER + 1);
    (options.write_timeout, options.read_timeout) =
        (std::time::Duration::from_secs(1), std::time::Duration::from_secs(1));
    let client = RemoteShards::new(&FixedPlacement::new(cluster.view(Some(1))), options);
    let e = client.append(SHARD, batch(1)).await.unwrap_err().to_string();
    assert!(e.contains("this node belongs to cluster 00000000000000c1"), "{e}");
    let e = client.tenants(SHARD).await.unwrap_err().to_string();
    assert!(e.contains("this node belongs to cluster"), "{e}");
    assert_eq!(cluster.state.lock().appends, 0);
}

/// Passes messages through unchanged.
#[derive(Clone, Copy)]
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        let n = buffer.remaining();
        Ok(Some(buffer.copy_to_bytes(n)))
    }
}

#[tokio::test]
async fn what_cannot_be_read_is_refused_in_words() {
    let cluster = Cluster::start().await;
    let address = cluster.state.lock().addresses[0].clone();
    let channel = endpoint("http", &address).unwrap().connect_lazy();
    let send = async |method: &str, message: Vec<u8>| {
        let mut grpc = tonic::client::Grpc::new(channel.clone());
        grpc.ready().await.unwrap();
        let path: PathAndQuery = format!("/sextant.v1.Shards/{method}").parse().unwrap();
        let message = tonic::Request::new(Bytes::from(message));
        let status = grpc.unary(message, path, Raw).await.map(drop).unwrap_err();
        (status.code(), status.message().to_owned())
    };
    let head = |version: u8| [&[version][..], &CLUSTER.to_le_bytes(), &[0; 4]].concat();
    use tonic::Code::*;
    let table = [
        ("Append", head(2), InvalidArgument, "version 2 is not supported: this node reads versions up to 1"),
        ("Tenants", head(0), InvalidArgument, "version 0 is not supported"),
        ("Tenants", vec![], InvalidArgument, "the request header is truncated"),
        ("Select", vec![1, 2], InvalidArgument, "the request header is truncated"),
        ("Select", head(1), Internal, "cannot decode the request: truncated"),
        ("Delete", head(1), Internal, "cannot decode the request: truncated"),
        ("Stats", [head(1), vec![1, b'/', 0]].concat(), Internal, "invalid tenant id"),
        ("Select", vec![1; 9 << 20], OutOfRange, "message length too large"),
        ("Nothing", head(1), Unimplemented, "no such method"),
    ];
    for (method, message, code, text) in table {
        let got = send(method, message).await;
        assert!(got.0 == code && got.1.contains(text), "{method}: {got:?}, not {text}");
    }
}

#[tokio::test]
async fn the_server_ends_an_answer_whose_time_has_passed() {
    let cluster = Cluster::start().await;
    cluster.state.lock().reads_hang = true;
    let address = cluster.state.lock().addresses[0].clone();
    let mut grpc = tonic::client::Grpc::new(endpoint("http", &address).unwrap().connect_lazy());
    grpc.ready().await.unwrap();
    let select = [&[1][..], &CLUSTER.to_le_bytes(), &[0; 4], &[1, b't'], &[0; 6]].concat();
    let mut request = tonic::Request::new(Bytes::from(select));
    request.set_timeout(std::time::Duration::from_secs(1));
    let path = PathAndQuery::from_static("/sextant.v1.Shards/Select");
    // The barrier is passed; nobody drops the stream.
    let mut stream = grpc.server_streaming(request, path, Raw).await.unwrap().into_inner();
    assert_eq!(stream.message().await.unwrap_err().code(), tonic::Code::DeadlineExceeded);
    Cluster::until(&cluster.dropped, 1).await;
}
