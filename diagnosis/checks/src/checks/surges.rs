//! A caller whose traffic overloads the services below it.

use crate::{
    Category, Harm, Object,
    curve::Rise,
    grades,
    ledger::MOST,
    shift::{CERTAIN, Window},
    suspect::{Role, Suspect},
    view::{EXTERNAL, Health, Trouble, View},
    words::number,
};

/// The growth of a service's traffic that can overload it, and of one caller's that stands out.
const OVERLOAD: f64 = 1.7;
const SURGE: f64 = 2.0;
/// Fewer added calls a second overload nothing.
const ADDED_MIN: f64 = 1.0;

pub fn check(view: &View<'_>) -> Vec<Suspect> {
    // A resolver library repeats each failed lookup, for every search domain.
    let unresolving: Vec<_> =
        view.complaints(Trouble::Dns).iter().map(|complaint| complaint.client).collect();
    let suspects = view.ledger.origins.iter().filter_map(|(id, origin)| {
        let window = *origin.harms.values().min_by_key(|window| window.since)?;
        let mut path = vec![id];
        let mut outermost = None;
        while let Some((client, calls)) = source(view, path[path.len() - 1], window) {
            if path.contains(&client) || unresolving.contains(&client) {
                break;
            }
            path.push(client);
            outermost = Some(calls);
        }
        let (calls, client, server) = (outermost?, path.pop()?, *path.last()?);
        let (object, what) = match &*client.kind {
            EXTERNAL => (id, "is overloaded by requests from outside".to_owned()),
            _ => (client, format!("overloads {id}")),
        };
        let evidence = calls
            .shows(&format!("The number of calls a second from {} to {}", client.name, server.name), number);
        // Failures alone also multiply calls: they are retried, and tail samplers keep them all.
        let is_slow = path.iter().any(|id| {
            view.calls_to(id).any(|(_, edge)| edge.slow.or(edge.lag).is_some())
                || view.traffic.lag(id).is_some()
        });
        let grade = if is_slow { grades::SURGE } else { grades::POSSIBLE };
        let suspect = Suspect::new(Role::Cause, Category::Scale, grade, object, what).detail(Some(evidence));
        let suspect =
            if object == client { suspect.setting(client, "replicas").or_release() } else { suspect };
        let suspect = Suspect { slack: window.slack, ..suspect.since(calls.since) };
        Some(suspect.explains(path).next("Limit the caller's rate, or scale the services that it calls."))
    });
    suspects.collect()
}

/// The caller that has brought most of a server's added load.
fn source<'v>(view: &'v View<'_>, server: &'v Object, window: Window) -> Option<(&'v Object, Rise<'v>)> {
    let rises: Vec<_> = view
        .calls_to(server)
        .filter_map(|(client, edge)| Some((client, edge, step(edge, window)?)))
        .collect();
    let (client, edge, calls) = *rises.iter().max_by(|a, b| a.2.added().total_cmp(&b.2.added()))?;
    let own = view.traffic.services.get(server).and_then(|own| step(own, window));
    let (before, now) = own.map_or_else(
        || rises.iter().fold((0.0, 0.0), |(before, now), (.., rise)| (before + rise.before, now + rise.now)),
        |own| (own.before, own.now),
    );
    // Calls that fail are retried, or just sent faster.
    let failed = edge
        .contrast(Harm::Failures, window)
        .map_or(0.0, |failures| failures.now.level() * calls.now - failures.before.level() * calls.before);
    let is_retry = failed >= MOST * calls.added() || view.resolver_at(server).is_some();
    let is_surge = calls.now >= SURGE * calls.before + ADDED_MIN && edge.load(window)?.score >= CERTAIN;
    // The symptom of a standing problem has no time before it.
    (is_surge && !is_retry && before > 0.0 && now >= OVERLOAD * before).then_some((client, calls))
}

fn step<'v>(health: &Health<'v>, window: Window) -> Option<Rise<'v>> {
    health.tally.as_ref().filter(|_| !health.is_sampled)?.load().around(window)
}

#[cfg(test)]
mod tests {
    use crate::scene::*;

    #[test]
    fn the_caller_is_blamed_if_its_traffic_does_harm() {
        shop()
            .traffic()
            .workload("batch", "db")
            .series(Measure::Calls, "batch>db", 0.0, 90.0)
            .series(Measure::Requests, "db", 10.0, 100.0)
            .finds("")
            .slow("db")
            .slow("api")
            .slow("web")
            .finds("scale Deployment/batch");
    }

    #[test]
    fn repeated_lookups_are_no_surge() {
        shop()
            .traffic()
            .series(Measure::Calls, "api>resolver", 4.0, 16.0)
            .series(Measure::FailedCalls, "api>resolver", 0.0, 8.0)
            .failing("api")
            .log("api", "Temporary failure in name resolution")
            .finds("network External/resolver");
    }
}
