//! Clears the *forecast* in a plan of 0.5.0, which lists the only rules that a new tenant needs.
//!
//! Nobody renews it any more, but a ruler of 0.5.0 would still obey it, and the groups that it has stopped sleep until the plan changes.

use crate::messages::Plan;

/// Makes a tenant with a forecast active, and returns whether it had one.
pub(super) fn clear(plan: &mut Plan) -> bool {
    let had_forecast = plan.old_forecast.take().is_some();
    if had_forecast {
        plan.silent_since = None;
        plan.present = None;
    }
    had_forecast
}
