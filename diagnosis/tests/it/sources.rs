//! The table of sources. `dev/e2e/tests/it/diagnosis/sources.rs` runs its queries on a real backend.

use sextant_diagnosis::{Harm, Sources, fuzz_sources};

#[test]
fn a_mistake_in_a_row_is_named() {
    for (fields, cause) in [
        ("side: service", "row 1 (a): it needs `count` or `duration`"),
        ("side: inside, count: c", "side"),
        ("side: service, count: c, colour: red", "colour"),
        ("side: service, count: 'c{}'", "is not a metric name"),
        ("side: service, count: c, match: 'a=\"b\"'", "invalid selector"),
        ("side: service, count: c, failures: ['{a=~\"(\"}']", "invalid selector"),
        ("side: service, count: c, match: other", "must not name a metric"),
        ("side: service, count: c, server: {name: [a-b]}", "\"a-b\" is not a label name"),
        ("side: service, count: c, server: {namespace: [n]}", "need `name`, `pod` or `host`"),
        ("side: service, count: c, client: {name: [n]}", "has no `client`"),
        ("side: service, count: c, failures: [a, a, a, a, a, a, a, a, a]", "at most 8"),
        ("side: client, count: c", "needs `client` or `server`"),
        ("side: backlog, duration: d", "only a `count`"),
    ] {
        let error = Sources::with_yaml(&format!("- {{name: a, {fields}}}")).unwrap_err();
        assert!(error.contains(cause), "{fields}: {error}");
    }
    assert!(
        Sources::with_yaml(&"- {name: a, side: service, count: c}\n".repeat(33))
            .unwrap_err()
            .contains("limit is 32")
    );
}

#[test]
fn a_row_replaces_the_built_in_ones_of_its_name() {
    let sources = Sources::with_yaml("- {name: linkerd, side: backlog, count: c}").unwrap();
    let harms = ["c", "response_total", "istio_requests_total"].map(|metric| sources.harm_of(metric));
    assert_eq!(harms, [Some(Some(Harm::Backlog)), None, Some(None)]);
}

#[test]
fn every_accepted_row_gives_a_valid_query() {
    fuzz_sources(include_bytes!("../../sources/src/builtin.yaml"));
    let row = br#"- {name: a, side: client, duration: d, match: '{a="b"}', failures: ['f{c=~"5"}'], server: {host: [h]}}"#;
    for (position, byte) in (0..row.len()).flat_map(|position| b"\"\\{,: 1".map(|byte| (position, byte))) {
        let mut mutated = *row;
        mutated[position] = byte;
        fuzz_sources(&mutated);
    }
}
