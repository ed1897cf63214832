//! Rule files, and the evaluation of rules.
//!
//! [`parse_file`] and [`parse_group`] give [`RuleGroup`]s, which are plain data. A [`GroupEvaluator`] runs one at the times of
//! [`RuleGroup::next_evaluation`], and reports how its alerts change. Times are Unix milliseconds, and durations are milliseconds.
//!
//! **Architecture Invariant:** this crate reads no file and no time of day, stores no alert and sends none.

#![forbid(unsafe_code)]

mod admission;
mod alerts;
mod backfill;
mod error;
mod evaluator;
mod file;
mod group;
mod inputs;
mod language;
mod origin;
mod placement;
mod rule_state;
mod scope;
mod templates;

pub use alerts::{AlertState, Change, ChangeKind, RESOLVED_RETENTION, RuleAlert};
pub use backfill::Backfill;
pub use error::{RuleError, RuleErrors};
pub use evaluator::{Environment, Evaluation, GroupEvaluator};
pub use file::{fuzz_rule_file, has_manifest, parse_file, parse_file_ignoring_unknown_keys, parse_group};
pub use group::{Rule, RuleGroup, RuleId, RuleKind};
pub use inputs::Inputs;
pub use language::{detect_language, language_name};
pub use origin::{Origin, Origins};
pub use rule_state::{Health, Obstacle, RuleState};
pub use scope::{CLUSTER_LABEL, restrict_query};
