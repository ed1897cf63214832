//! The series that alerts need. Each kind has a reserve above the limit, so that neither a full share nor another kind silences a page.
//!
//! Constraint: all replicas of a shard must agree on the kinds, so a change needs a new cluster format.

use sextant_model::{LabelIter, METRIC_NAME};

use crate::Place;

/// A reserve is one of this many parts of a limit.
pub(crate) const RESERVE_PARTS: usize = 8;

/// What wrote a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Source {
    /// A sender of log lines.
    #[default]
    Lines,
    /// A sender of samples.
    Samples,
    /// A ruler, or the generator of span metrics.
    Derived,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Reserve {
    Up,
    Alerts,
    Kubernetes,
    SpanMetrics,
    /// Sextant's own metrics, and the built-in recordings.
    Sextant,
    Recordings,
}

impl Reserve {
    pub fn of(labels: &[u8], source: Source) -> Option<Self> {
        // For senders that name no cluster or namespace, the limit is exact.
        if source == Source::Lines || source == Source::Samples && Place::names(labels) == ["", ""] {
            return None;
        }
        let (_, metric) = LabelIter::over(labels).find(|(name, _)| *name == METRIC_NAME)?;
        match metric.split_inclusive(['_', ':']).next()? {
            "up" => Some(Self::Up),
            "ALERTS" | "ALERTS_" => Some(Self::Alerts),
            "kube_" | "kubelet_" => Some(Self::Kubernetes),
            "traces_" => Some(Self::SpanMetrics),
            "sextant_" | "sextant:" => Some(Self::Sextant),
            _ => (source == Source::Derived).then_some(Self::Recordings),
        }
    }
}
