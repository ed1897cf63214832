//! Limits files that were written for Mimir and Loki.

mod expansion;
mod overrides;
mod periods;
mod resolve;
mod retention;

use sextant_limits::{Limits, LimitsError, LimitsHandle, TenantLimits};
use sextant_model::TenantId;

fn read(keys: &str) -> Result<Limits, LimitsError> {
    Limits::from_yaml(&format!("overrides: {{a: {{{keys}}}}}"), &TenantLimits::default())
}

#[test]
fn their_keys_set_our_limits() {
    for (theirs, ours) in [
        ("max_global_series_per_user: 1_500", "max_active_series: 1500"),
        (
            "ingestion_rate_mb: 0.5, ingestion_burst_size_mb: 6",
            "log_ingestion_rate: 512KiB, log_ingestion_burst: 6MiB",
        ),
        ("ruler_evaluation_delay_duration: 1m", "late_data_allowance: 60s"),
        ("creation_grace_period: 10m", "reject_future_samples: 10m, reject_future_lines: 10m"),
        ("reject_old_samples: true, reject_old_samples_max_age: 168h", "reject_old_lines: 1w"),
        ("reject_old_samples: false, reject_old_samples_max_age: 168h", ""),
        ("promote_otel_resource_attributes: 'a.b, c,d'", "promote_otel_resource_attributes: [a.b, c, d]"),
        (
            r#"retention_stream: [{selector: '{a="1"}', period: 1d}, {selector: '{a="2"}', priority: 2, period: 9d}]"#,
            r#"log_retention_streams: [{selector: '{a="2"}', period: 9d}, {selector: '{a="1"}', period: 1d}]"#,
        ),
    ] {
        assert_eq!(read(theirs).unwrap(), read(ours).unwrap(), "{theirs}");
    }
}

#[test]
fn an_error_names_its_cause_and_no_other_limit() {
    for (keys, cause) in [
        ("max_global_series_per_metric: 1", "no such limit"),
        ("max_global_series_per_user: 1, max_active_series: 2", "max_active_series"),
        ("metric_relabel_configs: [{action: hashmod}]", "metric_relabel_configs[0]: relabel configuration"),
        ("late_data_allowance: 61m", "late_data_allowance: expected a duration of at most 1h"),
        ("otel_translation_strategy: None", "NoTranslation"),
        ("otlp_config: {log_attributes: [{action: drop}]}", "attributes or regex"),
        ("otlp_config: {log_attributes: [{action: drop, regex: (}]}", "log_attributes[0]"),
        ("otlp_config: {scope_attributes: [{action: index_label, regex: a}]}", "index_label"),
        ("span_metrics_dimensions: [a.b, a_b]", "label a_b"),
        ("span_metrics_dimensions: [namespace]", "label namespace"),
    ] {
        let error = read(keys).unwrap_err().to_string();
        assert!(error.contains(cause), "{keys}: {error}");
    }
}

#[test]
fn a_tenant_may_change_the_default_allowance() {
    let handle = LimitsHandle::default();
    let allowances = || ["a", "b"].map(|name| handle.late_data_allowance_ms(&TenantId::new(name).unwrap()));
    assert_eq!(allowances(), [15_000; 2]);
    for (text, own_ms) in [("2m", 120_000), ("0", 0)] {
        handle.replace(read(&format!("late_data_allowance: {text}")).unwrap());
        assert_eq!(allowances(), [own_ms, 15_000]);
    }
}

#[test]
fn a_corrupt_file_is_refused_or_usable() {
    let text = "defaults:
  ingestion_rate: 1e3
  retention: 7d
  retention_series: [{selector: '{namespace!=`a`}', period: 1d}]
  log_retention_streams: [{selector: '{env=`dev`}', period: 2d}]
overrides:
  a: {table_retention_rows: {spans: [{selector: '{status=`ok`}', period: 1h}]}, max_line_size: 1MiB}
";
    Limits::from_yaml(text, &TenantLimits::default()).unwrap();
    for bytes in sextant_testkit::mutations(text, 500) {
        sextant_limits::fuzz_limits_file(&bytes);
    }
}
