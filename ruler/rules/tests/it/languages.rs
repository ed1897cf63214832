//! Detecting the language of an expression, and restricting it to clusters.

use sextant_model::{MatchOp, Matcher};
use sextant_proto::QueryLanguage::{LogQl, PromQl, Sql, TraceQl};
use sextant_rules::{detect_language, restrict_query};

#[test]
fn the_default_language_comes_first() {
    for (expr, default, language) in [
        (r#"rate({app="a"}[5m]) > 1"#, PromQl, PromQl),
        (r#"rate({app="a"}[5m]) > 1"#, LogQl, LogQl),
        (r#"sum(rate({app="a"} |= "error" [5m]))"#, PromQl, LogQl),
        ("up == 0", LogQl, PromQl),
        ("select > 1", PromQl, PromQl),
        ("{ status = error } | rate() by (resource.service.name) > 1", PromQl, TraceQl),
        ("-- failures\n/* all */ Select count(*) from spans", PromQl, Sql),
        ("WITH a AS (SELECT 1) SELECT * FROM a", LogQl, Sql),
    ] {
        assert_eq!(detect_language(expr, default), Ok(language), "{expr}");
    }
}

#[test]
fn errors_are_those_of_the_intended_language() {
    for (expr, default, start) in [
        (r#"sum(rate(a{b=~"}|c"}[5m])"#, PromQl, "invalid PromQL"),
        (r#"a{b="c"} || d"#, PromQl, "invalid PromQL"),
        (r#"rate({app="a"} |= error [5m])"#, PromQl, "invalid LogQL"),
        (r#"rate({app="a"} != "x")"#, PromQl, "invalid LogQL"),
        (r#"{app="a"} |= "error""#, PromQl, "a LogQL rule needs a metric query"),
        (r#"{app="a"}"#, LogQl, "a LogQL rule needs a metric query"),
        ("{ status = } | rate()", LogQl, "invalid TraceQL"),
        ("{ duration > 1s }", PromQl, "a TraceQL rule needs a metrics query"),
    ] {
        let error = detect_language(expr, default).unwrap_err();
        assert!(error.starts_with(start), "{expr}: {error}");
    }
}

#[test]
fn every_selector_is_restricted() {
    let one = [Matcher::equal("cluster", "a\"")];
    let others = [Matcher::new("cluster", MatchOp::NotRegex, "a|b").unwrap()];
    for (language, scope, expr, expected) in [
        (
            PromQl,
            &one,
            r#"topk(scalar(k), a{cluster="b"} / rate(b[1m] @ 1))"#,
            r#"topk(scalar(k{cluster="a\""}), a{cluster="a\"",cluster="b"} / rate(b{cluster="a\""}[1m] @ 1.000))"#,
        ),
        (PromQl, &others, r#"info(a, {v=~".+"})"#, r#"info(a{cluster!~"a|b"}, {v=~".+"})"#),
        (
            LogQl,
            &others,
            r#"sum(rate({a="b"} |= "c" [1m])) / sum(rate({a="b"}[1m]))"#,
            r#"sum(rate({a="b", cluster!~"a|b"} |= "c" [1m])) / sum(rate({a="b", cluster!~"a|b"}[1m]))"#,
        ),
        (
            TraceQl,
            &one,
            "{ .a = 1 || .b = 2 } >> {} | rate()",
            r#"{ (.a = 1 || .b = 2) && resource.k8s.cluster.name = "a\"" } >> { resource.k8s.cluster.name = "a\"" } | rate()"#,
        ),
        (
            TraceQl,
            &others,
            "{} | rate() > 1",
            r#"{ resource.k8s.cluster.name !~ "a|b" || resource.k8s.cluster.name = nil } | rate() > 1"#,
        ),
    ] {
        let printed = match language {
            LogQl => sextant_logql::parse_expr(expected).unwrap().to_string(),
            TraceQl => sextant_traceql::parse_query(expected).unwrap().to_string(),
            _ => expected.to_owned(),
        };
        assert_eq!(restrict_query(expr, language, scope), Ok(printed));
    }
    let mut group = crate::simulation::group("{name: g, rules: [{alert: A, expr: SELECT 1}]}");
    let error = group.restrict(one[0].clone()).unwrap_err().to_string();
    assert_eq!(error, r#"group "g": rule "A": a rule in SQL cannot be restricted to a cluster"#);
}
