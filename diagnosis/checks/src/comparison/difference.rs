//! Compares how exposed requests have changed with how the others have. Cohorts, places and changes are all judged by this.

use crate::shift::{CLEAR, Scale, Sum};

/// A fault is confined to requests that have this share of what was added, at this multiple of the others' rise.
pub const COVERED: f64 = 0.6;
pub const CONCENTRATION: f64 = 4.0;
/// They stand out from this multiple on. With enough requests, any small difference is significant.
pub const PROMINENCE: f64 = 1.5;

/// Scores are standard deviations.
#[derive(Clone, Copy)]
pub struct Difference {
    /// What the exposed requests have added to each request, and the score of that.
    pub added: f64,
    pub rise: f64,
    /// The same for the others.
    added_elsewhere: f64,
    pub rise_elsewhere: f64,
    /// The score by which the others have stayed below the same rise. `None` if there are none.
    pub lead: Option<f64>,
    /// The squared score by which the others would stay below the same rise. Unlike the lead, it favours no wider group.
    pub fit: f64,
    /// Whether the exposed requests have most of what was added.
    pub covers: bool,
}

impl Difference {
    /// Each side has its baseline and its present.
    pub fn of(scale: Scale, unit_variance: f64, [before, now]: [Sum; 2], others: [Sum; 2]) -> Self {
        let ([others_before, others], score) = (others, |low, high| scale.score(low, high, unit_variance));
        let (added, added_elsewhere) =
            (now.level() - before.level(), (others.level() - others_before.level()).max(0.0));
        let if_alike = now.at(others_before.level() + added);
        let lead = (others.count >= 1.0).then(|| score(others, if_alike));
        let fit = match lead.unwrap_or(0.0) {
            // The likelihood ratio of exponential durations.
            lead if scale == Scale::Mean && lead > 0.0 => {
                let part = |sum: Sum| sum.count * ((others + if_alike).level() / sum.level().max(1e-6)).ln();
                2.0 * (part(others) + part(if_alike)) / unit_variance
            }
            lead => lead * lead.abs(),
        };
        Self {
            added,
            rise: score(before, now),
            added_elsewhere,
            rise_elsewhere: score(others_before, others),
            lead,
            fit,
            covers: (1.0 - COVERED) * added.max(0.0) * now.count >= COVERED * added_elsewhere * others.count,
        }
    }

    /// Whether the exposed requests have risen by at least this multiple of the others' rise, with a lead of at least `score`.
    pub fn leads(self, factor: f64, score: f64) -> bool {
        self.lead >= Some(score) && self.added >= factor * self.added_elsewhere
    }

    /// Whether they have clearly risen, and clearly more than the others.
    pub fn stands_out(self) -> bool {
        self.rise >= CLEAR && self.leads(PROMINENCE, CLEAR)
    }

    pub fn is_confined(self, score: f64) -> bool {
        self.rise >= CLEAR && self.leads(CONCENTRATION, score) && self.covers
    }

    /// Whether the others clearly have a good part of the rise too.
    pub fn has_spread(self) -> bool {
        self.rise_elsewhere >= CLEAR && CONCENTRATION * self.added_elsewhere >= self.added
    }
}
