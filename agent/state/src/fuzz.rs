//! The fuzz function of this crate's parsers.

use crate::{allow::AllowList, cron::Schedule, kinds, quantity, rule::Allowed};

/// Reads the input as a quantity, a schedule, both lists of the configuration, and an object of every kind.
pub fn fuzz_object_metrics(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    assert!(quantity::parse(&text).is_none_or(f64::is_finite));
    let now = 1_800_000_000;
    assert!(
        Schedule::parse(&text, None).and_then(|schedule| schedule.next(now)).is_none_or(|next| next > now)
    );
    let _ = (AllowList::parse(&text), kinds::select(&text));
    if let Ok(object) = serde_json::from_slice(bytes) {
        let all = || AllowList::parse("*=[*]").unwrap_or_default();
        let allowed = Allowed { labels: all(), annotations: all(), team: "team".to_owned() };
        for kind in kinds::KINDS {
            let series = kind.series(&object, &allowed);
            assert!(
                series.iter().all(|(family, _, v)| usize::from(family) < kind.families.len() && !v.is_nan())
            );
        }
    }
}
