//! Rule templates: the shared conformance suite, and alert variables.

use serde_json::Value as Json;
use sextant_template::{
    Map, MapKind, Missing, Text, Value,
    rules::{RuleTemplate, Sample, Source},
};

/// Returns the same result for every query.
struct Server(Vec<Sample>);

impl Source for Server {
    fn query(&self, _: &str) -> Result<Vec<Sample>, String> {
        Ok(self.0.clone())
    }

    fn external_url(&self) -> &str {
        "http://testhost:9090/path/prefix"
    }

    fn timestamp_ms(&self) -> i64 {
        1_353_755_652_000
    }
}

#[sextant_testkit::needs(suite = "rule-templates")]
#[test]
fn expansion_suite() {
    let text = std::fs::read_to_string(sextant_testkit::suite("rule-templates/expansion.json")).unwrap();
    let suite: Json = serde_json::from_str(&text).expect("a suite is JSON");
    // The cases in HTML are of console pages, which Sextant does not serve.
    let cases = suite["cases"].as_array().expect("cases").iter().filter(|case| case["html"] != true);
    let results: Vec<_> = cases.map(|case| run(case).map_err(|e| format!("{case}: {e}"))).collect();
    let failures: Vec<String> = results.iter().filter_map(|result| result.clone().err()).collect();
    println!("{} passed, {} failed", results.len() - failures.len(), failures.len());
    assert!(failures.is_empty(), "{} cases failed:\n{}", failures.len(), failures.join("\n"));
}

fn run(case: &Json) -> Result<(), String> {
    let samples = case["queryResult"].as_array().map_or(Vec::new(), |samples| {
        let labels = |s: &Json| s["Metric"].as_object().into_iter().flatten().map(label).collect();
        samples.iter().map(|s| Sample { labels: labels(s), value: s["F"].as_f64().unwrap_or(0.0) }).collect()
    });
    let missing = if case["options"][0] == "missingkey=error" { Missing::Error } else { Missing::Empty };
    let text = case["text"].as_str().unwrap_or_default();
    let got = RuleTemplate::parse("test", text, missing)
        .and_then(|template| template.render(value(&case["input"]), &Server(samples)))
        .map_err(|e| e.to_string());
    match (got, case["shouldFail"] == true) {
        (Ok(got), false) if got == case["output"] => Ok(()),
        (Err(e), true) if case["errorMsg"].as_str().is_some_and(|want| want.ends_with(&e)) => Ok(()),
        (got, _) => Err(format!("{got:?}")),
    }
}

fn label((name, value): (&String, &Json)) -> (String, String) {
    (name.clone(), value.as_str().unwrap_or_default().to_owned())
}

fn value(json: &Json) -> Value<'static> {
    match json {
        Json::Number(n) => n.as_i64().map_or_else(|| Value::Float(n.as_f64().unwrap_or(0.0)), Value::Int),
        Json::String(text) => Value::from(text.clone()),
        Json::Array(items) => Value::List(items.iter().map(value).collect()),
        _ => Value::Nil,
    }
}

#[test]
fn alerts() {
    let map = |kind, entries: Vec<(&'static str, Value<'static>)>| {
        let entries = entries.into_iter().map(|(name, value)| (Text::Borrowed(name), value));
        Value::Map(Map::new(kind, entries.collect()).into())
    };
    let alert = || {
        let fields = vec![
            ("Labels", map(MapKind::Texts, vec![("instance", Value::from("db.example.com:9100"))])),
            ("ExternalLabels", map(MapKind::Texts, vec![("cluster", Value::from("eu"))])),
            ("ExternalURL", Value::from("http://testhost:9090/path/prefix")),
            ("Value", Value::Float(0.1234)),
        ];
        map(MapKind::Struct("struct"), fields)
    };
    let expand = |text: &str| {
        let template = RuleTemplate::parse_alert("__alert_Down", text).map_err(|e| e.to_string())?;
        template.render(alert(), &Server(Vec::new())).map_err(|e| e.to_string())
    };
    for (text, want) in [
        (
            "{{ $labels.instance | stripPort }} is at {{ $value | humanizePercentage }}",
            "db.example.com is at 12.34%",
        ),
        ("{{ $externalLabels.cluster }}{{ $labels.missing }} {{ .Value }}", "eu 0.1234"),
        ("{{ with printf \"up{instance='%s'}\" $labels.instance | query }}x{{ else }}none{{ end }}", "none"),
        (
            "{{ $externalURL }}{{ graphLink \"up == 0\" }}",
            "http://testhost:9090/path/prefix/graph?g0.expr=up+%3D%3D+0&g0.tab=0",
        ),
    ] {
        assert_eq!(expand(text).as_deref(), Ok(want), "{text}");
    }
    for (text, reason) in [
        ("{{ $label.instance }}", "undefined variable"),
        ("{{$labels.quantile * 100}}", "unexpected \"*\" in operand"),
        ("{{ .Nothing }}", "can't evaluate field Nothing"),
        ("{{ query 5 }}", "expected string; found 5"),
        ("{{ parseDuration \"1s1h\" }}", "not a valid duration"),
    ] {
        assert!(expand(text).is_err_and(|e| e.contains(reason)), "{text}: {:?}", expand(text));
    }
}

#[test]
fn structs_and_maps() {
    let fields = vec![(Text::Borrowed("B"), Value::Int(2)), (Text::Borrowed("A"), Value::from("x"))];
    let template =
        RuleTemplate::parse("t", "{{.}} {{.A}} {{printf \"%+v\" .}}", Missing::Empty).expect("a template");
    for (kind, want) in
        [(MapKind::Struct("t.T"), "{x 2} x {A:x B:2}"), (MapKind::Any, "map[A:x B:2] x map[A:x B:2]")]
    {
        let map = Value::Map(Map::new(kind, fields.clone()).into());
        assert_eq!(template.render(map, &Server(Vec::new())).as_deref(), Ok(want));
    }
}
