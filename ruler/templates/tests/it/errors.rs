//! Bad templates, limits and fuzzing.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use sextant_alert_templates::{Data, Format, Templates, testing::fuzz_notification_template};

use crate::{alert, notification, render};

#[test]
fn errors_name_the_file_and_line() {
    let error = Templates::parse([("good.tmpl", ""), ("bad.tmpl", "\n{{ nope }}")]).unwrap_err();
    assert_eq!(error.to_string(), r#"template: bad.tmpl:2: function "nope" not defined"#);
    assert_eq!(
        Templates::check("title", "{{ if 1 }}").unwrap_err().to_string(),
        "template: title:1: unexpected EOF"
    );

    let file = "\u{feff}{{ define \"a\" }}\r\n{{ .No }}{{ end }}{{ define \"b\" }}\r\n{{ end }}\
                {{ define \"c\" }}{{ template \"c\" }}{{ if 0 }}{{ template \"d\" }}{{ end }}{{ end }}";
    let templates = Templates::parse([("mine.tmpl", file)]).unwrap();
    assert_eq!(templates.undefined(r#"{{ template "c" }}{{ template "__subject" . }}"#), ["d"]);
    let notification = notification(vec![alert(&[("alertname", "Down")], &[])]);
    let data = Data::new(&notification);
    let renderer = templates.renderer(&data);
    assert_eq!(renderer.text(r#"{{ template "b" }}"#).unwrap(), "\n");
    assert_eq!(
        renderer.text(r#"{{ template "a" . }}"#).unwrap_err().to_string(),
        r#"template: mine.tmpl:2:3: executing "a" at <.No>: can't evaluate field No in type template.Data"#
    );
}

#[test]
fn unsafe_contexts_and_runaway_templates_fail() {
    for (template, cause) in [
        ("<script>`{{ $v }}`</script>", "template literal"),
        ("<script>/{{ $v }}/</script>", "regular expression"),
        ("<script>'\\{{ $v }}'</script>", "backslash"),
        ("<a onclick='f(&#x22;{{ $v }})'>", "character reference"),
        ("<iframe srcdoc='{{ $v }}'>", "srcdoc"),
        ("<a href='{{ $v }}", "ends inside <a>"),
        (r#"{{ define "a" }}{{ template "a" }}{{ end }}{{ template "a" }}"#, "depth"),
        ("{{ range 1000 }}{{ $v = list $v }}{{ end }}", "nested deeper"),
        ("{{ range 100 }}{{ $v = list $v $v }}{{ end }}", "steps"),
        ("{{ range 100 }}{{ $v = print $v $v }}{{ end }}", "limit"),
    ] {
        let error = render(template, "a", Format::Html).unwrap_err().to_string();
        assert!(error.contains(cause), "{template}: {error}");
    }
}

#[test]
fn a_large_group_is_within_the_limits() {
    let alerts =
        (0..10_000).map(|i| alert(&[("alertname", "Down"), ("pod", &i.to_string())], &[("summary", "a")]));
    let notification = notification(alerts.collect());
    let (templates, data) = (Templates::default(), Data::new(&notification));
    let text = templates.renderer(&data).text(r#"{{ template "msteams.default.text" . }}"#).unwrap();
    assert_eq!(text.matches("Source: ").count(), 10_000);
}

#[test]
fn random_templates_and_values() {
    let markup = "{{.CommonAnnotations.a}};{{.CommonAnnotations.a|printf \"*%s_\"}};{{.Alerts}};{{toJson .}};<;>;|;`;```;\
                  [;](;);*;_;\n; ;<a href=\";\";<script>;</script>;<style>;url(;/;http://;é";
    let data = "<;!;here;>;@;everyone;`;\\;[;](;);\n;&;lt;é;http://; ;\u{f003c}";
    let mut random = StdRng::seed_from_u64(1);
    let mut pick = |parts: &str| {
        let parts: Vec<_> = parts.split(';').collect();
        (0..random.random_range(1..9)).map(|_| *parts.choose(&mut random).unwrap()).collect::<String>()
    };
    for _ in 0..2000 {
        fuzz_notification_template(format!("{}\0{}", pick(markup), pick(data)).as_bytes());
    }
}
