//! Checks for tests and fuzz targets.

use sextant_model::with_regex_budget;
use sextant_promql::parse_metric_selector;

use crate::{call::hex_ids, selector, time};

/// Runs the parsers of selectors, times and ids on arbitrary bytes, and checks that PromQL's selectors keep their meaning.
///
/// # Panics
///
/// Panics if a check fails.
pub fn fuzz_parameters(data: &[u8]) {
    let text = &*String::from_utf8_lossy(data);
    if let Some(time) = time::parse(text, 0) {
        assert!(time::range(time, time).is_ok_and(|range| *range.start() >= 0));
    }
    if let Ok(ids) = hex_ids::<8>("span", &[text]) {
        assert!(hex::encode(ids[0]).ends_with(&text.trim().to_ascii_lowercase()));
    }
    let (ours, promql) =
        with_regex_budget(64 << 20, || (selector::parse(text), parse_metric_selector(text))).0;
    // A colon makes a name a profile type, and a comment may hold a lone quote.
    if let (Ok(ours), Ok(promql)) = (ours, promql)
        && text.starts_with('{')
        && !text.contains('#')
        && promql.iter().all(|m| m.name != selector::NAME || !m.value.contains(':'))
    {
        assert_eq!(format!("{ours:?}"), format!("{promql:?}"));
    }
}
