//! A statement that altered or locked a database just before its clients began to suffer.

use crate::{
    Category, SECOND, grades,
    suspect::{Role, Suspect},
    view::{Health, View, rows},
    words::quote,
};

const VERBS: [&str; 5] = ["ALTER", "DROP", "LOCK", "REVOKE", "TRUNCATE"];

pub fn check(view: &View<'_>) -> Vec<Suspect> {
    let suspects = rows(&view.snapshot.statements).filter_map(|statement| {
        statement
            .text
            .split_whitespace()
            .next()
            .filter(|word| VERBS.iter().any(|verb| verb.eq_ignore_ascii_case(word)))?;
        let client = view.cluster.resolve(&statement.client);
        let server = view.cluster.resolve_server(&statement.client, &statement.server);
        let calls = view
            .dependencies
            .callers
            .of(&server)
            .iter()
            .filter_map(|caller| view.traffic.edge(caller, &server));
        let since = calls.filter_map(Health::since).min()?;
        // One that also ran earlier is routine. Its interval ends up to 30 seconds after it.
        statement
            .intervals
            .first()
            .filter(|(end, ..)| (since - 45 * SECOND..=since + 30 * SECOND).contains(end))?;
        let evidence = statement.query.shows(format!("{client} ran {}", quote(&statement.text)));
        let mut suspect = Suspect::new(
            Role::Symptom,
            Category::Errors,
            grades::ALTERED,
            &server,
            "has been failing or slow since it was altered",
        );
        suspect = match &*client.kind {
            "Job" => suspect.setting(&client, ""),
            // A new version migrates as it starts.
            _ => suspect.setting(&client, "template.spec").or_release(),
        };
        Some(suspect.since(since).detail(Some(evidence)).next("End its transaction, or undo it."))
    });
    suspects.collect()
}

#[cfg(test)]
mod tests {
    use crate::{Statement, scene::*};

    #[test]
    fn a_release_is_blamed_for_what_it_altered_as_it_started() {
        for (age, expected) in [(100, "errors Deployment/web changed"), (900, "errors Deployment/db")] {
            let mut scene = shop().traffic().failing("db").release("web", age);
            let (client, server, intervals) = (name("web"), name("db"), vec![(ago(90), 1.0, 0.001)]);
            let text = "ALTER TABLE a RENAME TO b".into();
            push(
                &mut scene.0.statements,
                Statement { client, server, text, intervals, ..Default::default() },
            );
            scene.finds(expected);
        }
    }

    #[test]
    fn a_job_is_blamed_only_if_it_altered_the_database_then() {
        for (text, age, expected) in [
            ("DROP TABLE a", 90, "errors Job/sync changed"),
            ("DROP TABLE a", 400, "errors Deployment/db"),
            ("SELECT a", 90, "errors Deployment/db"),
        ] {
            let mut scene =
                shop().traffic().failing("db").set("Job/sync", json!({})).change("Job/sync", "", age + 10);
            let (client, server, intervals) = (name("sync"), name("db"), vec![(ago(age), 1.0, 0.001)]);
            push(
                &mut scene.0.statements,
                Statement { client, server, text: text.into(), intervals, ..Default::default() },
            );
            scene.finds(expected);
        }
    }
}
