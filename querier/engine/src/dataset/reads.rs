//! Reports the selectors that queries read, so that unused metrics can be found. Only the querier that received a query reports it.

use std::sync::Arc;

use sextant_model::{METRIC_NAME, MatchOp, Matcher, ScopedTenant};

use super::{Dataset, Selection, TENANT_LABEL};

/// Gets a reader, its selector, and the first and last timestamp. It must not block.
pub type ReadObserver = Arc<dyn Fn(&ScopedTenant, &[Matcher], (i64, i64)) + Send + Sync>;

impl Selection {
    /// Whether it selects one metric by its name. A listing of series or labels uses a metric only then, as a dashboard's variable does.
    pub fn names_metric(&self) -> bool {
        self.matchers.iter().any(|m| m.name == METRIC_NAME && m.op == MatchOp::Equal)
    }
}

impl Dataset {
    pub(crate) fn note_read(&self, selection: &Selection) {
        let tenants = Vec::from_iter(self.tenants().cloned());
        note_read(self.observer.as_ref(), &tenants, &selection.matchers, (selection.start, selection.end));
    }
}

pub(crate) fn note_read(
    observer: Option<&ReadObserver>,
    tenants: &[ScopedTenant],
    matchers: &[Matcher],
    range: (i64, i64),
) {
    let Some(observer) = observer else { return };
    if let [tenant] = tenants {
        return observer(tenant, matchers, range);
    }
    let (on_tenant, rest): (Vec<_>, Vec<_>) = matchers.iter().cloned().partition(|m| m.name == TENANT_LABEL);
    let selected = tenants.iter().filter(|tenant| on_tenant.iter().all(|m| m.matches(tenant.as_str())));
    selected.for_each(|tenant| observer(tenant, &rest, range));
}
