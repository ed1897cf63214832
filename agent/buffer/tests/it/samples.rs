//! Samples survive the encoding as remote write 2.0, and the merging of a backlog.

use std::sync::Arc;

use prost::Message;
use sextant_agent_buffer::{SampleBatch, SampleRow, SampleSink};
use sextant_agent_source::testing::Recorder;
use sextant_model::{
    Exemplar, Histogram, HistogramSample, Labels, MetricMetadata, MetricType, STALE_NAN_BITS, Sample,
    TenantId, stale_nan,
};
use sextant_proto::{SeriesWrite, WriteFence, WriteRequest, WriteSink, remote_write::RequestV2};

use crate::rig::Rig;

fn series(labels: &[(&str, &str)], v: f64) -> SeriesWrite {
    let labels = Labels::from_pairs(labels.iter().copied()).unwrap();
    SeriesWrite { labels, samples: vec![Sample { t: 5, v, start: 2 }], ..SeriesWrite::default() }
}

#[test]
fn a_backlog_of_samples_arrives_whole_in_one_request() {
    let dir = tempfile::tempdir().unwrap();
    let rig = Rig::open(dir.path(), 64 << 20);
    let sink = SampleSink { outbox: Arc::new(rig.buffer.clone()), cluster: "prod".to_owned() };
    for n in 0..20 {
        let (name, help) = (format!("m{n}"), format!("help {n}"));
        let rich = SeriesWrite {
            exemplars: vec![Exemplar {
                t: 4,
                v: 1.0,
                labels: Labels::from_pairs([("trace_id", &name)]).unwrap(),
            }],
            histograms: vec![HistogramSample {
                t: 6,
                start: 3,
                h: Histogram { sum: 7.0, ..Histogram::default() },
            }],
            ..series(&[("__name__", &name), ("job", "a")], 1.0)
        };
        let request = WriteRequest {
            series: vec![
                rich,
                series(&[("__name__", &name)], stale_nan()),
                series(&[("cluster", "own")], 0.0),
            ],
            metadata: vec![(
                name,
                MetricMetadata { metric_type: MetricType::Gauge, help, unit: String::new() },
            )],
            write_id: None,
        };
        rig.runtime.block_on(sink.write(&TenantId::anonymous().unrestricted(), request)).unwrap();
    }
    let stored = rig.drain().stored.lock().clone();
    let [(_, body)] = &stored[..] else { panic!("{} requests", stored.len()) };
    let request = RequestV2::decode(&*snap::raw::Decoder::new().decompress_vec(body).unwrap()).unwrap();
    let text =
        |refs: &[u32]| refs.iter().map(|r| &*request.symbols[*r as usize]).collect::<Vec<_>>().join(" ");
    assert_eq!((request.timeseries.len(), text(&[0])), (80, String::new()));
    for (n, [family, rich, stale, own]) in request.timeseries.as_chunks().0.iter().enumerate() {
        let metadata = family.metadata.as_ref().unwrap();
        assert_eq!(text(&family.labels_refs), format!("__name__ m{n}"));
        assert_eq!((metadata.r#type, text(&[metadata.help_ref])), (2, format!("help {n}")));
        assert_eq!(text(&rich.labels_refs), format!("__name__ m{n} cluster prod job a"));
        assert_eq!(text(&rich.exemplars[0].labels_refs), format!("trace_id m{n}"));
        assert_eq!((rich.histograms[0].sum, rich.histograms[0].start_timestamp), (7.0, 3));
        assert_eq!(text(&stale.labels_refs), format!("__name__ m{n} cluster prod"));
        assert_eq!((stale.samples[0].value.to_bits(), stale.samples[0].start_timestamp), (STALE_NAN_BITS, 2));
        assert_eq!((text(&own.labels_refs), own.histograms.len()), ("cluster own".to_owned(), 0));
    }
    assert_eq!(rig.metric("sent_items_total", "samples"), 80);
}

#[tokio::test]
async fn sinks_without_shards_check_a_fence() {
    for is_open in [false, true] {
        let recorder = Arc::new(Recorder::default());
        let sink = SampleSink { outbox: recorder.clone(), cluster: String::new() };
        let fence = WriteFence::new(move || async move { is_open.then_some(()).ok_or("deleted".into()) });
        for sink in [&sink as &dyn WriteSink, &*recorder] {
            let request =
                WriteRequest { series: vec![series(&[("a", "b")], 1.0)], ..WriteRequest::default() };
            assert_eq!(
                sink.write_fenced(&TenantId::anonymous().unrestricted(), request, &fence).await.is_ok(),
                is_open
            );
        }
        assert_eq!(
            [recorder.requests.lock().len(), recorder.samples.lock().len()],
            [usize::from(is_open); 2]
        );
    }
}

#[tokio::test]
async fn batches_fill_several_requests() {
    let pairs = |n: u32| (0..n % 90).map(move |i| (format!("l{:03}", i + n % 3), format!("{:0200}", n * i)));
    let labels = Arc::new(Vec::from_iter((0..300).map(|n| Labels::from_pairs(pairs(n)).unwrap())));
    let row = |n: u32| SampleRow::Float(299 - n, Sample { t: i64::from(n) - 9, v: -f64::from(n), start: 0 });
    let batches = vec![SampleBatch { labels, rows: (0..300).map(row).collect(), metadata: Vec::new() }; 2];
    let recorder = Arc::new(Recorder::default());
    let sink = SampleSink { outbox: recorder.clone(), cluster: String::new() };
    assert_eq!(sink.put_batches(&batches).await.unwrap().samples, 600);

    let mut expected = SampleBatch::to_request(&batches).series.into_iter();
    for sent in recorder.requests.lock().iter() {
        let request =
            RequestV2::decode(&*snap::raw::Decoder::new().decompress_vec(&sent.body).unwrap()).unwrap();
        assert!(sent.items == request.timeseries.len() as u64 && sent.items < 600);
        for found in &request.timeseries {
            let SeriesWrite { labels, samples, .. } = expected.next().unwrap();
            let texts = found.labels_refs.iter().map(|r| &*request.symbols[*r as usize]);
            assert!(texts.eq(labels.iter().flat_map(<[_; 2]>::from)));
            let found = &found.samples[0];
            assert_eq!((found.timestamp, found.value.to_bits()), (samples[0].t, samples[0].v.to_bits()));
        }
    }
    assert_eq!(expected.len(), 0);
}

#[tokio::test]
async fn a_description_has_the_place_of_its_target() {
    let up = series(&[("__name__", "up"), ("namespace", "shop")], 1.0);
    let help = MetricMetadata { help: "Orders.".to_owned(), ..MetricMetadata::default() };
    let scrape = WriteRequest { series: vec![up], metadata: vec![("m".to_owned(), help)], write_id: None };
    let recorder = Arc::new(Recorder::default());
    let sink = SampleSink { outbox: recorder.clone(), cluster: "eu".to_owned() };
    sink.put_batches(&[scrape.into()]).await.unwrap();
    let body = snap::raw::Decoder::new().decompress_vec(&recorder.requests.lock()[0].body).unwrap();
    let request = RequestV2::decode(&*body).unwrap();
    let texts = request.timeseries[0].labels_refs.iter().map(|r| &*request.symbols[*r as usize]);
    assert_eq!(Vec::from_iter(texts), ["__name__", "m", "cluster", "eu", "namespace", "shop"]);
}
