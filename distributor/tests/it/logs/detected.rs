//! Detection of log level, trace id and service name.

use sextant_limits::TenantLimits;

use super::{
    push::{PushRequest, entry, snappy, stream},
    stored::{NOW_NS, lines, loki},
};
use crate::send::Bench;

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

#[tokio::test]
async fn levels_and_traces() {
    let bench = Bench::with_limits(TenantLimits { discover_service_name: false, ..TenantLimits::default() });
    let with_trace = format!("level=warn trace_id={TRACE} x");
    let json = format!(r#"{{"traceId":"{TRACE}","msg":"error"}}"#);
    let streams = vec![
        stream(
            "{a=\"1\"}",
            vec![
                entry(NOW_NS, "plain", &[]),
                entry(NOW_NS, "an error", &[]),
                entry(NOW_NS, &with_trace, &[]),
                entry(NOW_NS, &json, &[("level", "INFO")]),
                entry(NOW_NS, &json, &[("traceID", "mine"), ("detected_level", "own")]),
            ],
        ),
        stream(
            "{b=\"1\", level=\"Critical\"}",
            vec![entry(NOW_NS, "info", &[]), entry(NOW_NS, "info", &[("severity", "debug")])],
        ),
    ];
    assert_eq!(loki(&bench, &[], snappy(&PushRequest { streams })).await.status, 204);
    assert_eq!(
        lines(&bench),
        [
            "{a=\"1\"} 0|plain|detected_level=unknown".to_owned(),
            "{a=\"1\"} 0|an error|detected_level=error".to_owned(),
            format!("{{a=\"1\"}} 0|{with_trace}|detected_level=warn trace_id={TRACE}"),
            format!("{{a=\"1\"}} 0|{json}|detected_level=info level=INFO trace_id={TRACE}"),
            format!("{{a=\"1\"}} 0|{json}|detected_level=own traceID=mine"),
            "{b=\"1\", level=\"Critical\"} 0|info|detected_level=critical".to_owned(),
            "{b=\"1\", level=\"Critical\"} 0|info|detected_level=debug severity=debug".to_owned(),
        ]
    );
}

#[tokio::test]
async fn services() {
    let bench = Bench::with_limits(TenantLimits { discover_log_levels: false, ..TenantLimits::default() });
    let of = |labels: &str| stream(labels, vec![entry(NOW_NS, "x", &[])]);
    let labels = [r#"{app="a", job="j", zone="z"}"#, r#"{pod="p"}"#, r#"{service_name="s", app="a"}"#];
    let streams = labels.into_iter().map(of).collect();
    assert_eq!(loki(&bench, &[], snappy(&PushRequest { streams })).await.status, 204);
    assert_eq!(
        lines(&bench),
        [
            r#"{app="a", job="j", service_name="a", zone="z"} 0|x|"#,
            r#"{app="a", service_name="s"} 0|x|"#,
            r#"{pod="p", service_name="unknown_service"} 0|x|"#,
        ]
    );
}
