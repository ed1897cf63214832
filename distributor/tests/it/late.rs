//! Rows beyond the allowance are stored and counted.

use serde_json::json;
use sextant_distributor::otlp::{OtlpHeaders, export_metrics, export_traces};
use sextant_model::{Labels, NO_START, Sample, TenantId};
use sextant_proto::{SeriesWrite, WriteRequest, WriteSink};
use sextant_runtime::metrics::append_text;

use crate::{
    logs::stored::{JSON, NOW_NS, lines, loki},
    send::NOW_MS,
};

const AGES_SECONDS: [i64; 4] = [0, 15, 16, 1800];

#[tokio::test]
async fn each_signal_counts_the_rows_that_ended_before_the_allowance() {
    for (allowance, late) in [("15s", 2), ("1m", 1), ("0", 0)] {
        let (bench, _) = crate::naming::start(&format!("late_data_allowance: {allowance}"));
        let (distributor, tenant) = (&bench.distributor, &TenantId::anonymous().unrestricted());
        let headers = OtlpHeaders { content_type: Some("application/json".into()), content_encoding: None };
        let times = AGES_SECONDS.map(|age| (NOW_NS - age * 1_000_000_000).to_string());

        let values = times.each_ref().map(|time| json!([time, "paid"]));
        loki(&bench, JSON, json!({"streams": [{"stream": {"app": "shop"}, "values": values}]}).to_string())
            .await;
        let start = (NOW_NS - 3600 * 1_000_000_000).to_string();
        let spans = times.each_ref().map(|end| {
            json!({"traceId": "1".repeat(32), "spanId": end[..16], "startTimeUnixNano": start, "endTimeUnixNano": end})
        });
        let request = json!({"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]});
        export_traces(distributor, tenant.into(), &headers, request.to_string().into()).await;
        let points = times.each_ref().map(|time| json!({"timeUnixNano": time, "asDouble": 1.0}));
        let metrics = json!([{"name": "sent", "gauge": {"dataPoints": points}}]);
        let request = json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]});
        export_metrics(distributor, tenant.into(), &headers, request.to_string().into(), &Default::default())
            .await;
        // As a rule's backfill does.
        let samples = vec![Sample { t: NOW_MS - 3_600_000, v: 1.0, start: NO_START }];
        let labels = Labels::from_pairs([("__name__", "recorded")]).unwrap();
        let series = vec![SeriesWrite { labels, samples, ..SeriesWrite::default() }];
        distributor.write(tenant, WriteRequest { series, ..WriteRequest::default() }).await.unwrap();

        let mut text = String::new();
        append_text(&mut text, |metrics| distributor.usage().collect(metrics, None));
        let values = |name: &str| {
            let series = text.lines().filter(|line| line.starts_with(&format!("sextant_tenant_{name}{{")));
            Vec::from_iter(series.map(|line| line.rsplit(' ').next().unwrap().parse::<u32>().unwrap()))
        };
        assert_eq!(values("late_rows_total"), vec![late; if late > 0 { 3 } else { 0 }], "{text}");
        assert_eq!([values("ingested_samples_total"), values("ingested_rows_total")], [[5], [4]]);
        assert_eq!(lines(&bench).len(), 4);
    }
}
