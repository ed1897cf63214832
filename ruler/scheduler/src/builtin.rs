//! Makes the built-in rules scale with a fleet: they are stored once, divided by cluster, and stopped for silent tenants (ADRs 37 and 55).
//!
//! One ruler keeps a *plan* for each tenant, with its clusters and the time since which it is silent. A group runs under one revision
//! of the plan, which fences its commits, and starts again from the stored alerts when the plan changes.

mod census;
mod old_forecast;
mod parsed;
mod part;
mod planner;
mod preload;
mod prune;
mod queries;
mod reach;
mod share;
mod silence;
pub(crate) mod texts;

use std::time::Duration;

use sextant_rules::RuleGroup;

pub(crate) use self::{parsed::Parsed, part::Part, queries::PartQueries, reach::Reach};

/// How long a new group waits for the first plan, which may spare most of its queries.
pub(crate) const PLAN_WAIT: Duration = Duration::from_secs(60);

/// What the scheduler must know about the built-in rules. It runs those that are stored in the [`crate::Catalog`].
pub struct BuiltinRules {
    /// They read every metric that the built-in rules of any tenant do, and for at least as long. Those metrics wake a silent tenant.
    pub outline: Vec<RuleGroup>,
    /// The groups that record the events of the default objectives, for each minute and for each hour. Both are backfilled.
    pub recent_objectives: &'static str,
    pub hourly_objectives: &'static str,
}
