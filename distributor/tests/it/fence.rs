//! A fence reaches the shards through the distributor and through other fences.

use sextant_model::{Labels, NO_START, Sample, TenantId};
use sextant_proto::{SeriesWrite, WriteFence, WriteRequest};

use crate::send::{Bench, NOW_MS};

#[tokio::test]
async fn a_write_passes_every_fence_around_its_sink() {
    let fence =
        |is_open: bool| WriteFence::new(move || async move { is_open.then_some(()).ok_or("deleted".into()) });
    for (outer, inner) in [(true, true), (false, true), (true, false)] {
        let bench = Bench::new(1);
        let sink = fence(outer).around(fence(inner).around(bench.distributor.clone()));
        let series = SeriesWrite {
            labels: Labels::from_pairs([("__name__", "up")]).unwrap(),
            samples: vec![Sample { t: NOW_MS, v: 1.0, start: NO_START }],
            ..SeriesWrite::default()
        };
        let request = WriteRequest { series: vec![series], ..WriteRequest::default() };
        let result = sink.write(&TenantId::anonymous().unrestricted(), request).await;
        let passes = outer && inner;
        assert_eq!(
            result.err().map(|error| error.to_string().contains("deleted")),
            (!passes).then_some(true)
        );
        assert_eq!(bench.fake.series().len(), usize::from(passes));
        assert_eq!(bench.fake.lock().fenced_appends, usize::from(passes));
    }
}
