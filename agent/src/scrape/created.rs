//! What becomes of the time at which a target created a counter (ADR 63).

use sextant_config::Config;

use crate::start::{START_TIMESTAMPS, prefers_monitors};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Created {
    /// It is the start timestamp of the counter's samples, from which `rate` counts.
    #[default]
    Start,
    /// OpenMetrics' `_created` is a series like any other, as in Prometheus.
    Series,
    /// An installation that does not prefer monitors has no use for those series.
    Dropped,
}

impl Created {
    pub(crate) fn of(config: &Config) -> Self {
        if config.flag(START_TIMESTAMPS) {
            Self::Start
        } else if prefers_monitors(config) {
            Self::Series
        } else {
            Self::Dropped
        }
    }
}
