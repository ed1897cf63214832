//! An operation after which its callers give up. This finds failures that spans do not mark as such.

use crate::{
    Category,
    curve::Threshold,
    grades,
    shift::{CERTAIN, Scale, Sum},
    suspect::{Role, Suspect},
    view::View,
    words::quote,
};

pub fn check(view: &View<'_>) -> Vec<Suspect> {
    view.traces
        .last_calls
        .iter()
        .filter_map(|((server, operation), clients)| {
            let aborting: Vec<_> = clients
                .iter()
                .filter(|(client, _)| !view.was_edited(client))
                .filter_map(|(client, samples)| {
                    let rise = samples.medians()?.rise(view.at, Threshold { factor: 1.0, margin: 1.0 })?;
                    let [mut before, mut now] = [Sum::default(); 2];
                    for (span, is_last) in &samples.0 {
                        let period = if span.start < rise.since { &mut before } else { &mut now };
                        *period = *period + Sum::of(*is_last > 0.0);
                    }
                    if Scale::Share.score(before, now, 1.0) < CERTAIN {
                        return None;
                    }
                    let claim = format!(
                        "{} used to make further calls after {}, and now mostly stops there",
                        client.name,
                        quote(operation)
                    );
                    Some((rise.since, samples.with_trace(1.0, rise.query.shows(claim))))
                })
                .collect();
            // One client may have its own reason, such as a cache that has filled.
            let since = aborting.iter().map(|(since, _)| *since).min().filter(|_| aborting.len() >= 2)?;
            let suspect = Suspect::new(
                Role::Symptom,
                Category::Errors,
                grades::HINT,
                server,
                format!("makes its callers give up after {}", quote(operation)),
            );
            Some(
                suspect
                    .since(since)
                    .evidence(aborting.into_iter().map(|(_, evidence)| evidence))
                    .or_release()
                    .next("Check what this operation returns."),
            )
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use crate::scene::*;

    #[test]
    fn two_callers_must_give_up() {
        let trace =
            |service, client| [(service, 0, 9, 9), (client, 1, 2, 2), ("db", 2, 1, 1), (client, 1, 2, 0)];
        shop()
            .traces(&trace("web", ">web"))
            .finds("")
            .traces(&trace("api", ">api"))
            .finds("errors Deployment/db");
    }
}
