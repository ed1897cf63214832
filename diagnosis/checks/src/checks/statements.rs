//! Database statements that became slow, and waits for locks.

use crate::{
    Category, SECOND,
    curve::{Curve, FRESH, Rise, Threshold, median},
    grades,
    suspect::{Role, Suspect},
    view::{Health, Trouble, View, rows},
    words::{quote, seconds},
};

const SLOW: Threshold = Threshold { factor: 3.0, margin: 0.015 };

pub fn check(view: &View<'_>) -> Vec<Suspect> {
    let slow = rows(&view.snapshot.statements).filter_map(|statement| {
        let means = statement
            .intervals
            .iter()
            .filter(|(_, count, _)| *count > 0.0)
            .map(|(end, count, sum)| (*end, sum / count));
        let curve = Curve { points: means.collect(), query: statement.query };
        let now = curve
            .points
            .range(view.at - FRESH..)
            .map(|(_, mean)| *mean)
            .reduce(f64::max)
            .filter(|now| *now >= SLOW.margin)?;
        let (client, named) = (
            view.cluster.resolve(&statement.client),
            view.cluster.resolve_server(&statement.client, &statement.server),
        );
        let server = if named.name.is_empty() { &client } else { &named };
        // Blocking reads and batch queries are slow by design, so requests must suffer.
        let harm = view.traffic.services.get(&client)?.since()?;
        let since = view.traffic.edge(&client, server).and_then(Health::since).unwrap_or(harm);
        let before = median(curve.points.range(..since - 15 * SECOND).map(|(_, mean)| *mean));
        let is_minor = view.traffic.slowdown(&client).is_some_and(|own| now < 0.1 * own.added());
        let is_normal = view
            .traffic
            .edge(&client, server)
            .is_some_and(|edge| edge.is_measured && edge.slow.or(edge.waiting).is_none())
            && view.traffic.slowdown(&client).is_none();
        if is_minor
            || is_normal
            || view.metrics.is_starved(&client)
            || before.is_some_and(|before| now < SLOW.factor * before + SLOW.margin)
        {
            return None;
        }
        let rise = Rise { since, before: before.unwrap_or(now), now, query: statement.query };
        let evidence = rise.shows(&format!("The duration of {}", quote(&statement.text)), seconds);
        let suspect = Suspect::new(
            Role::Symptom,
            Category::Errors,
            grades::SLOW_STATEMENT + grades::STEP * now / (now + 1.0),
            server,
            "is slow to run a statement",
        );
        // A statement that never ran before may have come with a release of the client.
        let suspect = if before.is_none() { suspect.within([server, &client]).or_release() } else { suspect };
        Some(
            suspect
                .since(since)
                .detail(Some(evidence))
                .next("Check the statement's plan, and the locks that it waits for."),
        )
    });
    let locks = view.complaints(Trouble::Lock).into_iter().map(|complaint| {
        let suspect = Suspect::new(
            Role::Cause,
            Category::Errors,
            complaint.confidence,
            complaint.origin(),
            "has statements that wait for a lock",
        );
        suspect
            .since(complaint.since)
            .detail(Some(complaint.evidence))
            .next("Find the transaction that holds the lock, and end it.")
    });
    slow.chain(locks).collect()
}

#[cfg(test)]
mod tests {
    use crate::scene::*;

    #[test]
    fn the_statement_that_slowed_is_named() {
        let mut scene = shop().traffic().slow("db").slow("api");
        for (text, before, now) in [("SELECT a", 0.01, 1.0), ("BLPOP", 5.0, 5.0)] {
            let intervals = steps(before, now).map(|(time, seconds)| (time, 1.0, seconds)).collect();
            push(
                &mut scene.0.statements,
                crate::Statement {
                    client: name("api"),
                    server: name("db"),
                    text: text.into(),
                    intervals,
                    ..Default::default()
                },
            );
        }
        scene
            .finds("errors Deployment/db")
            .says("SELECT a")
            .log("api", "ERROR: lock timeout")
            .finds("errors Deployment/db")
            .says("wait for a lock");
    }
}
