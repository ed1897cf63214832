//! Tells which language an expression is in, and checks it.

use sextant_proto::QueryLanguage::{self, LogQl, PromQl, Sql, TraceQl};

/// The value of the key `language`.
pub fn language_name(language: QueryLanguage) -> &'static str {
    match language {
        LogQl => "logql",
        TraceQl => "traceql",
        Sql => "sql",
        _ => "promql",
    }
}

pub(crate) fn parse_language(name: &str) -> Result<QueryLanguage, String> {
    // vmalert writes `type: prometheus`.
    let name = if name == "prometheus" { "promql" } else { name };
    [PromQl, LogQl, TraceQl, Sql]
        .into_iter()
        .find(|language| language_name(*language).eq_ignore_ascii_case(name))
        .ok_or_else(|| format!("{name:?} is not one of promql, logql, traceql and sql"))
}

/// The language of a valid expression, which is `default` if possible. The error is that of the language that it resembles.
pub fn detect_language(expr: &str, default: QueryLanguage) -> Result<QueryLanguage, String> {
    let Err(error) = check(expr, default) else { return Ok(default) };
    if is_sql(expr) {
        return Ok(Sql);
    }
    // A stream selector is valid PromQL too, but whoever writes it for Loki means logs.
    if default == LogQl && sextant_logql::parse_expr(expr).is_ok() {
        return Err(error);
    }
    let mut others = [PromQl, LogQl, TraceQl].into_iter().filter(|language| *language != default);
    match others.find(|language| check(expr, *language).is_ok()) {
        Some(language) => Ok(language),
        None => Err(resembles(expr).and_then(|language| check(expr, language).err()).unwrap_or(error)),
    }
}

/// Checks that an expression can be that of a rule. SQL is checked when it runs.
pub(crate) fn check(expr: &str, language: QueryLanguage) -> Result<(), String> {
    match language {
        PromQl => sextant_promql::parse_expr(expr).map(drop).map_err(|e| format!("invalid PromQL: {e}")),
        LogQl => match sextant_logql::parse_expr(expr).map_err(|e| format!("invalid LogQL: {e}"))? {
            sextant_logql::Expr::Sample(_) => Ok(()),
            sextant_logql::Expr::Log(_) => {
                Err("a LogQL rule needs a metric query, such as count_over_time(… [5m])".to_owned())
            }
        },
        TraceQl => {
            match sextant_traceql::parse_query(expr).map_err(|e| format!("invalid TraceQL: {e}"))?.expr {
                sextant_traceql::Expr::Metrics(_) => Ok(()),
                _ => Err("a TraceQL rule needs a metrics query, such as {…} | rate()".to_owned()),
            }
        }
        _ => Ok(()),
    }
}

/// Whether the first word, after comments and parentheses, is `SELECT` or `WITH`.
fn is_sql(expr: &str) -> bool {
    let mut rest = expr;
    loop {
        rest = rest.trim_start_matches(|c: char| c.is_whitespace() || c == '(');
        let end = match rest.get(..2) {
            Some("--") => "\n",
            Some("/*") => "*/",
            _ => break,
        };
        rest = rest.split_once(end).map_or("", |(_, after)| after);
    }
    rest.split_once(|c: char| c.is_whitespace() || c == '*')
        .is_some_and(|(word, _)| word.eq_ignore_ascii_case("select") || word.eq_ignore_ascii_case("with"))
}

/// The language whose own syntax an invalid expression uses.
fn resembles(expr: &str) -> Option<QueryLanguage> {
    const TRACEQL: &[&str] = &[
        "|rate(",
        "|count_over_time(",
        "|sum_over_time(",
        "|min_over_time(",
        "|max_over_time(",
        "|avg_over_time(",
        "|quantile_over_time(",
        "|histogram_over_time(",
        "{.",
        "{span.",
        "{span:",
        "{resource.",
    ];
    const LOGQL: &[&str] = &["}|", "]|", "}!=\"", "}!~\"", "}!>\"", "bytes_rate({", "bytes_over_time({"];
    let skeleton = skeleton(expr);
    let has = |signs: &[&str]| signs.iter().any(|sign| skeleton.contains(sign));
    if has(TRACEQL) || (skeleton.starts_with('{') && sextant_traceql::parse_query(expr).is_ok()) {
        Some(TraceQl)
    } else {
        // `||` is a common mistake for `or`.
        (has(LOGQL) && !skeleton.contains("}||")).then_some(LogQl)
    }
}

/// An expression without spaces and comments, and with `"` for each string.
fn skeleton(expr: &str) -> String {
    let mut skeleton = String::new();
    let mut chars = expr.chars();
    while let Some(first) = chars.next() {
        match first {
            '#' => drop(chars.find(|c| *c == '\n')),
            '"' | '\'' | '`' => {
                while let Some(inner) = chars.next().filter(|c| *c != first) {
                    if inner == '\\' && first != '`' {
                        chars.next();
                    }
                }
                skeleton.push('"');
            }
            _ if first.is_whitespace() => {}
            _ => skeleton.push(first),
        }
    }
    skeleton
}
