//! The check shared by the receivers' fuzz targets: any input yields valid batches.

use std::sync::{Arc, LazyLock};

use sextant_limits::{LimitDuration, Limits, TenantLimits};
use sextant_model::{Labels, TenantId};
use sextant_shard::{LogBatch, ShardId};

use super::Intake;

static RULES: LazyLock<Limits> = LazyLock::new(|| {
    let text = r"defaults: {log_rules: [{action: drop, selector: '{level=`debug`, a_b!=`c`}', regex: 'e=\d'},
        {action: redact, field: a}, {action: redact, regex: '(e.?[=:]).{2}|\d{4}', replacement: '$1é'}]}";
    Limits::from_yaml(text, &TenantLimits::default()).expect("the rules are valid")
});

/// Runs `read` with the default limits and with tight ones, and checks the resulting batches.
///
/// # Panics
///
/// If a batch does not parse or does not match the summary.
pub(crate) fn fuzz_intake(mut read: impl FnMut(&mut Intake)) {
    let tight = TenantLimits {
        max_line_size: 7,
        truncate_long_lines: true,
        max_structured_metadata_entries: 2,
        reject_old_lines: LimitDuration::from_secs(60),
        discover_service_name: false,
        ..TenantLimits::default()
    };
    for limits in [TenantLimits::default(), tight] {
        let routes = sextant_shard::Routes::fixed((0..3).map(ShardId));
        let mut intake =
            Intake::new(&TenantId::anonymous().unrestricted(), routes, Arc::new(limits), 1_700_000_000_000);
        if intake.limits.truncate_long_lines {
            intake.rules = crate::rules::LineRules::new(RULES.default_naming().clone());
        }
        read(&mut intake);
        assert!(intake.finish().is_ok());
        let (mut lines, mut bytes) = (0, 0);
        for batch in intake.parts.iter().flat_map(|p| &p.batches) {
            let batch = LogBatch::parse(batch.bytes.clone());
            assert!(batch.is_ok(), "a batch that does not parse: {batch:?}");
            let Ok(batch) = batch else { return };
            for stream in 0..batch.stream_count() {
                let labels = Labels::from_canonical(batch.labels(stream));
                assert!(
                    labels.as_ref().is_ok_and(|l| !l.is_empty()),
                    "labels that are not canonical: {labels:?}"
                );
            }
            for set in 1..=batch.set_count() {
                let pairs: Vec<_> = batch.set(set).collect();
                assert!(
                    pairs.is_sorted_by(|a, b| a.0 < b.0) && pairs.iter().all(|(_, v)| !v.is_empty()),
                    "{pairs:?}"
                );
            }
            let text = batch.lines();
            assert!((0..batch.rows()).all(|row| !text.get(row).contains('\0')));
            lines += u64::from(batch.rows());
            bytes += batch.text_bytes();
        }
        assert_eq!(lines, intake.summary.lines);
        // Each U+0000 is replaced with a three-byte character.
        assert!(bytes as u64 >= intake.summary.bytes && bytes as u64 <= intake.summary.bytes * 3);
    }
}
