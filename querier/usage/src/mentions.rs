//! Finds the metrics that a stored query would read. A dashboard's queries have variables and do not parse, so this works on the text.

use std::{collections::BTreeSet, sync::LazyLock};

use regex::Regex;
use serde_json::Value;
use sextant_model::{METRIC_NAME, MatchOp, Matcher};

use crate::pending::{Target, selects_everything};

/// Stands for a variable. It is valid in names, strings and regular expressions.
const ANY: &str = "__variable__";
/// The keys under which panels, variables and annotations have queries.
const QUERY_KEYS: [&str; 6] = ["expr", "expression", "query", "definition", "rawSql", "queryText"];
/// Their selectors look like those of PromQL.
const OTHER_SOURCES: [&str; 3] = ["loki", "tempo", "grafana-pyroscope-datasource"];

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a valid pattern")
}

static VARIABLE: LazyLock<Regex> = LazyLock::new(|| regex(r"\$\{[^}]*\}|\$\w+|\[\[\w[\w:.]*\]\]"));
/// A word, or braces with their matchers.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    regex(r#"[a-zA-Z_:][\w:.]*|\{(?:[^{}"'`]|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|`[^`]*`)*\}"#)
});
/// SQL that compares the column `name` with a pattern: the function, the operator or comma, and the string.
static NAME_PATTERN: LazyLock<Regex> = LazyLock::new(|| {
    regex(r#"(?i)(?:(\w+)\s*\(\s*(?:\w+\.)?"?)?\bname"?\s*\)?\s*(i?like|similar\s+to|~~?\*?|,)\s*'([^']*)'"#)
});
/// An action of a Go template, and a string in it.
static ACTION: LazyLock<Regex> = LazyLock::new(|| regex(r#"\{\{(?:"(?:[^"\\]|\\.)*"|`[^`]*`|[^"`}])*\}\}"#));
static STRING: LazyLock<Regex> = LazyLock::new(|| regex(r#""((?:[^"\\]|\\.)*)"|`([^`]*)`"#));
static PRINTF_VERB: LazyLock<Regex> = LazyLock::new(|| regex(r"%[-+#.\[\]0-9]*[a-zA-Z]"));

/// What some queries refer to. It may have too much, such as the names of functions.
#[derive(Debug, Default)]
pub struct Mentions {
    names: BTreeSet<String>,
    /// Selectors with only matchers on the name.
    name_patterns: BTreeSet<String>,
    /// Selectors that only the series can resolve.
    pub(crate) selectors: BTreeSet<String>,
}

impl Mentions {
    /// Adds a query in PromQL or SQL, with or without variables.
    pub fn add_query(&mut self, text: &str) {
        let text = VARIABLE.replace_all(text, ANY);
        self.add_sql_patterns(&text);
        let mut word_end = None;
        for token in TOKEN.find_iter(&text) {
            let (has_name, word) = (
                word_end.take().is_some_and(|end| text[end..token.start()].trim().is_empty()),
                token.as_str(),
            );
            if !word.starts_with('{') {
                let is_operator =
                    ["and", "or", "unless", "bool", "atan2"].iter().any(|op| op.eq_ignore_ascii_case(word));
                word_end = (!is_operator).then_some(token.end());
                self.add_selector(vec![Matcher::equal(METRIC_NAME, word)]);
                // The function `info` reads it without naming it.
                self.names.extend((word == "info").then(|| "target_info".to_owned()));
            } else if !has_name {
                match sextant_promql::parse_metric_selector(word) {
                    Ok(matchers) => self.add_selector(matchers),
                    Err(_) => self.add_query(&word.replace(['{', '}'], " ")),
                }
            }
        }
    }

    fn add_sql_patterns(&mut self, text: &str) {
        for found in NAME_PATTERN.captures_iter(text) {
            let function = found.get(1).map_or("", |name| name.as_str()).to_ascii_lowercase();
            let (operator, string) = (found[2].to_ascii_lowercase(), &found[3]);
            let literal = regex::escape(string);
            let wildcards = |pattern: &str| pattern.replace(ANY, "%").replace('%', ".*").replace('_', ".");
            let pattern = match (&*operator, &*function) {
                ("like" | "ilike" | "~~" | "~~*", _) => wildcards(&regex::escape(&string.replace('\\', ""))),
                ("~" | "~*", _) | (",", "regexp_like" | "regexp_match") => format!(".*(?:{string}).*"),
                (",", "starts_with") => format!("{literal}.*"),
                (",", "ends_with") => format!(".*{literal}"),
                (",", "contains" | "strpos") => format!(".*{literal}.*"),
                (",", _) => continue,
                _ => wildcards(string),
            };
            if let Ok(matcher) = Matcher::new(METRIC_NAME, MatchOp::Regex, format!("(?i:{pattern})")) {
                self.add_selector(vec![matcher]);
            }
        }
    }

    /// Adds what a rule's label or annotation may pass to the function `query`, which is any string of its actions.
    pub fn add_template(&mut self, text: &str) {
        let actions = || ACTION.find_iter(text).map(|action| action.as_str());
        if !actions().any(|action| action.contains("query")) {
            return;
        }
        for string in actions().flat_map(|action| STRING.captures_iter(action)) {
            let (whole, [content]) = string.extract();
            let query = serde_json::from_str(whole).unwrap_or_else(|_| content.to_owned());
            self.add_query(&PRINTF_VERB.replace_all(&query, ANY));
        }
    }

    /// Adds the queries of a dashboard in Grafana's JSON.
    pub fn add_dashboard(&mut self, json: &Value) {
        self.add_part(json, "");
    }

    fn add_part(&mut self, json: &Value, source: &str) {
        let source = json["datasource"]["type"].as_str().unwrap_or(source);
        let queries = QUERY_KEYS.iter().filter_map(|key| json[key].as_str());
        queries.filter(|_| !OTHER_SOURCES.contains(&source)).for_each(|text| self.add_query(text));
        let fields = json.as_object().into_iter().flat_map(|fields| fields.values());
        fields.chain(json.as_array().into_iter().flatten()).for_each(|part| self.add_part(part, source));
    }

    fn add_selector(&mut self, matchers: Vec<Matcher>) {
        let mut matchers = Vec::from_iter(matchers.into_iter().filter_map(widened));
        let is_by_name =
            matchers.iter().any(|m| m.name == METRIC_NAME && !m.is_negative() && !m.matches(ANY));
        matchers.retain(|m| !is_by_name || m.name == METRIC_NAME);
        match Target::of(&matchers) {
            _ if selects_everything(&matchers) => false,
            Target::Name(name) => self.names.insert(name),
            Target::Pattern(text) if is_by_name => self.name_patterns.insert(text),
            Target::Pattern(text) => self.selectors.insert(text),
        };
    }

    /// Those of `names` that are mentioned, other than by [`Self::selectors`].
    pub(crate) async fn among(&self, names: &[String]) -> BTreeSet<String> {
        let mut found = BTreeSet::from_iter(names.iter().filter(|name| self.names.contains(*name)).cloned());
        for pattern in &self.name_patterns {
            let matchers = crate::counter::matchers_of(pattern);
            found.extend(names.iter().filter(|name| matchers.iter().all(|m| m.matches(name))).cloned());
            tokio::task::yield_now().await;
        }
        found
    }
}

/// The matcher for all values of its variables. `None` if that is any series.
fn widened(matcher: Matcher) -> Option<Matcher> {
    if matcher.name.contains(ANY) || !matcher.value.contains(ANY) {
        return (!matcher.name.contains(ANY)).then_some(matcher);
    }
    // Such as the range `[${hours}h:$step]`.
    let is_vague = matcher.value.split(ANY).all(|part| part.trim_matches(':').len() <= 2);
    let pattern = match matcher.op {
        MatchOp::Equal if !is_vague => regex::escape(&matcher.value),
        MatchOp::Regex if !is_vague => matcher.value,
        _ => return None,
    };
    Matcher::new(matcher.name, MatchOp::Regex, pattern.replace(ANY, "(?:.*)")).ok()
}

/// Reads the bytes as a query, a template and a dashboard.
pub fn fuzz_mentions(bytes: &[u8]) {
    let mut mentions = Mentions::default();
    mentions.add_query(&String::from_utf8_lossy(bytes));
    mentions.add_template(&String::from_utf8_lossy(bytes));
    mentions.add_dashboard(&serde_json::from_slice(bytes).unwrap_or_default());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn names_are_found_despite_variables() {
        let names = ["a.b", "job:up:sum", "length", "node_rx_total", "node_tx_total", "target_info", "up"]
            .map(String::from);
        for (query, expected, selectors) in [
            (r#"rate(up{job=~"$job", a="length}"}[${hours}h:$step])"#, "up", 0),
            ("label_values(job:up:sum {a='b'}, pod)", "job:up:sum", 0),
            ("node_${direction}_total + [[x]]", "node_rx_total node_tx_total", 0),
            (r#"up or {__name__=~"node_r.*", code="500"}"#, "node_rx_total up", 0),
            (r#"info({"a.b", $filters})"#, "a.b target_info", 0),
            (r#"{__name__=~".+", job="a", pod="$pod"} unless {job="b"}"#, "", 2),
            ("SELECT * FROM samples WHERE name IN ('up', 'a.b')", "a.b up", 0),
            (
                r"FROM samples s WHERE (s.name LIKE 'node\_r%' OR lower(name) ILIKE 'U_')",
                "node_rx_total up",
                0,
            ),
            ("FROM samples WHERE name ~ '^job:' OR starts_with(name, 'len')", "job:up:sum length", 0),
            ("FROM samples WHERE name LIKE 'node_${x}_total'", "node_rx_total node_tx_total", 0),
            ("FROM samples WHERE name LIKE '%' OR name LIKE '$x%' OR pod_name LIKE 'u%'", "", 0),
            (r#"count({__name__=~".+"}) + count({__name__!="", job=~"$job"})"#, "", 0),
        ] {
            let mut mentions = Mentions::default();
            let logs =
                serde_json::json!({"datasource": {"type": "loki"}, "targets": [{"expr": "{app='a'}"}]});
            mentions.add_dashboard(
                &serde_json::json!({"panels": [logs, {"title": "length", "targets": [{"expr": query}]}]}),
            );
            let found = Vec::from_iter(mentions.among(&names).await).join(" ");
            assert_eq!((&*found, mentions.selectors.len()), (expected, selectors), "{query}");
            sextant_testkit::mutations(query, 50).for_each(|bytes| fuzz_mentions(&bytes));
        }
    }
}
