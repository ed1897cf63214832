//! Turns a template into the rule file of a tenant.
//!
//! | text | effect |
//! |---|---|
//! | `# if NAME` … `# end` | keeps the lines between them if the condition holds |
//! | `# otherwise: TEXT` | within those, becomes `TEXT` if it does not |
//! | `# insert NAME` | becomes generated lines with its indentation |
//! | `$count`, `$info`, `$memory` | become those of the [`Period`] |

use crate::{period::Period, rows::Rows};

const COUNTS: &str = include_str!("../templates/counts.yaml");
const EVENTS: &str = include_str!("../templates/events.yaml");

pub(crate) fn render(template: &str, rows: &Rows<'_>, period: Period) -> String {
    // Generated lines may have users' text, so the variables are replaced first.
    let variables = [("$count", period.count()), ("$info", period.info()), ("$memory", period.memory())];
    let template =
        variables.iter().fold(template.to_owned(), |text, (name, value)| text.replace(name, value));
    let (mut out, mut conditions) = (String::new(), Vec::new());
    for line in template.lines() {
        let words = line.trim_start();
        let indent = &line[..line.len() - words.len()];
        let all_hold = |conditions: &[bool]| conditions.iter().all(|holds| *holds);
        let mut push = |text: &str| text.lines().for_each(|line| out.extend([indent, line, "\n"]));
        if let Some(name) = words.strip_prefix("# if ") {
            conditions.push(holds(name, rows));
        } else if words == "# end" {
            conditions.pop();
        } else if let Some(text) = words.strip_prefix("# otherwise: ") {
            if conditions.split_last().is_some_and(|(own, outer)| !own && all_hold(outer)) {
                push(text);
            }
        } else if all_hold(&conditions) {
            match words.strip_prefix("# insert ") {
                Some(name) => push(&generated(name, rows, period)),
                None => push(words),
            }
        }
    }
    out
}

fn holds(condition: &str, rows: &Rows<'_>) -> bool {
    match condition {
        "scraped" => rows.has_scraped(),
        "collector" => rows.has_collector(),
        "hosts" => rows.rows.iter().any(|row| !row.server().host.is_empty()),
        _ => unreachable!("the templates have no condition {condition:?}"),
    }
}

fn generated(name: &str, rows: &Rows<'_>, period: Period) -> String {
    match name {
        "counts" => render(COUNTS, rows, Period::Minute),
        "events" => render(EVENTS, rows, Period::Minute),
        "hourly counts" => render(COUNTS, rows, Period::Hour),
        "hourly events" => render(EVENTS, rows, Period::Hour),
        "lookups" => rows.lookups(),
        "rows" => rows.counts(period),
        "recent rows" => rows.recent_counts(),
        "choice" => rows.choice(period),
        "series of one source" => rows.of_one_source(),
        "buckets" => rows.buckets(period),
        "default bounds of spans" => rows.span_buckets(period, r#", le=~"0.512|[+]Inf""#),
        "all bounds of spans" => rows.span_buckets(period, ""),
        "own bounds" => rows.own_bounds(period),
        "percentiles" => rows.percentiles(),
        "latency by outcome" => rows.latency_by_outcome(),
        _ => unreachable!("the templates insert nothing named {name:?}"),
    }
}
