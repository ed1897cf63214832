//! The default rule that lets error budgets outlast a short retention.

use std::sync::LazyLock;

use sextant_model::Matcher;
use sextant_tables::Signal;

use crate::{LimitDuration, RetentionRules};

const DAY_SECONDS: u64 = 86_400;
/// The events from which the built-in objectives and those in Sloth's format compute a budget.
const EVENTS: &str =
    r#"{__name__=~"sextant:slo_(bad|total):increase1h|slo:sli_(bad:|total:|error:ratio_)rate5m"}"#;
/// A budget covers 30 days.
const PERIOD: LimitDuration = LimitDuration::from_secs(31 * DAY_SECONDS);
/// A shorter retention is a scratch tenant's, whose blocks should go without being rewritten.
const RETENTION_MIN: LimitDuration = LimitDuration::from_secs(DAY_SECONDS);

static SELECTOR: LazyLock<Vec<Matcher>> =
    LazyLock::new(|| RetentionRules::parse_selector(Signal::Metrics, EVENTS).expect("a valid selector"));

impl RetentionRules {
    /// Lets the rule for budgets follow these rules of series if it outlasts `default_ms`.
    pub(super) fn add_budgets(&mut self, default_ms: Option<i64>) {
        self.has_budgets =
            !self.is_turned_off && PERIOD.outlasts(default_ms) && !RETENTION_MIN.outlasts(default_ms);
    }

    /// The [given](Self::given) rules, and then the default one.
    pub(crate) fn in_force(&self) -> impl Iterator<Item = (&[Matcher], LimitDuration)> {
        let given = self.given.iter().map(|(selector, period)| (&selector[..], *period));
        given.chain(self.has_budgets.then(|| (&SELECTOR[..], PERIOD)))
    }
}
