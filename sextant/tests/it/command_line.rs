//! Flags, environment variables and files as sources of settings, and the help.

use std::{collections::BTreeSet, process::Command};

use sextant_config::flag_name;

use crate::binary::binary;

/// The standard output of a command that succeeds, or else its standard error.
fn output(command: &mut Command) -> Result<String, String> {
    let out = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if out.status.success() { Ok(text(out.stdout)) } else { Err(text(out.stderr)) }
}

fn print_config(line: &str) -> Command {
    let mut command = Command::new(binary());
    command.args(line.split_whitespace()).arg("--print-config");
    command
}

fn with_file(command: &mut Command, yaml: &str) -> Result<String, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("c.yaml");
    std::fs::write(&path, yaml).unwrap();
    output(command.arg("--config").arg(path))
}

#[track_caller]
fn assert_settings(printed: &str, expected: &[(&str, &str)]) {
    for (key, value) in expected {
        let found = printed.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(": "));
        assert_eq!(found, Some(&*format!("{value:?}")), "{key}");
    }
}

#[test]
fn booleans_accept_a_separate_value() {
    let line = "--multi-tenancy true --agent.host-metrics false --http.admin-api querier";
    let expected = [("multi_tenancy", "true"), ("agent.host_metrics", "false"), ("http.admin_api", "true")];
    assert_settings(&output(&mut print_config(line)).unwrap(), &expected);
}

#[test]
fn limits_given_as_flags_point_to_the_limits_file() {
    for (flag, limit) in [
        ("--retention 30d", "{retention:"),
        ("--storage.tsdb.retention.time=30d", "{retention:"),
        ("--log.retention 1d", "{log_retention:"),
        ("--max-streams 5", "{max_streams:"),
    ] {
        let e = output(&mut print_config(flag)).unwrap_err();
        assert!(e.contains(limit) && e.contains("--limits-file"), "{e}");
    }
}

#[test]
fn roles_and_flags_parse() {
    let check = |line: &str, expected: &[(&str, &str)]| {
        assert_settings(&output(&mut print_config(line)).unwrap(), expected);
    };
    check(
        "--http.listen 127.0.0.1:0 --multi-tenancy",
        &[("http.listen", "127.0.0.1:0"), ("multi_tenancy", "true")],
    );
    check("all --multi-tenancy=false --ingester.flush-age=1h", &[("multi_tenancy", "false")]);
    for role in ["distributor", "ingester", "compactor", "querier", "ruler"] {
        check(&format!("{role} --data-dir x"), &[("data_dir", "x")]);
    }
    check(
        "agent check --agent.url http://a",
        &[("agent.url", "http://a"), ("http.listen", "127.0.0.1:9012")],
    );
    for (line, start) in
        [("--htp.listen x", "error: "), ("--http.listen x", "sextant: "), ("banana", "error: ")]
    {
        let e = output(&mut print_config(line)).unwrap_err();
        assert!(e.starts_with(start), "{line}: {e}");
    }
}

#[test]
fn flag_wins_over_environment_over_file() {
    let mut command = print_config("--ingester.shards 4");
    command.env("SEXTANT_INGESTER_SHARDS", "3").env("SEXTANT_HTTP_LISTEN", "127.0.0.1:2");
    let printed =
        with_file(&mut command, "ingester:\n  shards: 2\n  flush_age: 1h\nhttp.listen: 127.0.0.1:1\n");
    let expected = [
        ("ingester.shards", "4"),
        ("http.listen", "127.0.0.1:2"),
        ("ingester.flush_age", "1h"),
        ("distributor.max_request_bytes", "64MiB"),
    ];
    assert_settings(&printed.unwrap(), &expected);
}

#[test]
fn unknown_keys_name_the_nearest_known_one() {
    let e = with_file(&mut print_config(""), "ingester:\n  flush_agee: 1h\n").unwrap_err();
    assert!(e.contains("ingester.flush_agee") && e.contains("\"ingester.flush_age\""), "{e}");
    let e = output(&mut print_config("--http.lisen x")).unwrap_err();
    assert!(e.contains("http.listen"), "{e}");
}

#[test]
fn bad_values_name_key_and_place() {
    for (text, word) in [
        ("ingester.shards: many", "ingester.shards"),
        ("ingester.flush_age: 5 parsecs", "ingester.flush_age"),
        ("http.listen: nowhere", "http.listen"),
        ("multi_tenancy: maybe", "multi_tenancy"),
        ("querier.cache_bytes: 12XB", "querier.cache_bytes"),
        ("ingester.shards: [1, 2]", "ingester.shards"),
        ("- a", "mapping"),
        ("log.level: verbose", "not a log level"),
        ("log.level: hyper=off,warning", "not a log level"),
        ("retention: 30d", "--limits-file"),
    ] {
        let e = with_file(&mut print_config(""), text).unwrap_err();
        assert!(e.contains(word), "{text}: {e}");
    }
}

#[test]
fn half_a_pair_names_the_other_half() {
    let yaml = |text: &str| with_file(&mut print_config(""), text);
    for (text, missing) in [
        ("tls.cert_file: c.pem", "tls.key_file is missing"),
        ("tls.key_file: k.pem", "tls.cert_file is missing"),
        ("tls.client_ca_file: a.pem", "tls.cert_file is missing"),
        (
            "tls: {cert_file: c, key_file: k, require_client_cert: true}",
            "tls.client_ca_file is missing: tls.require_client_cert needs it (from file ",
        ),
        ("cluster_tls: {cert_file: c, key_file: k}", "cluster_tls.ca_file is missing"),
        ("cluster_tls.ca_file: a.pem", "cluster_tls.cert_file is missing"),
        ("security.reload_interval: 0s", "security.reload_interval: must be greater than 0"),
    ] {
        let e = yaml(text).unwrap_err();
        assert!(e.contains(missing), "{text}: {e}");
    }
    yaml("tls: {cert_file: c, key_file: k, client_ca_file: a, require_client_cert: true}").unwrap();
    yaml("cluster_tls: {cert_file: c, key_file: k, ca_file: a}").unwrap();
}

/// The names of the long flags that a help describes. Descriptions are indented further.
fn flags(help: &str) -> BTreeSet<String> {
    let entries = help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
    let name = |line: &str| Some(line.split_once("--")?.1.split([' ', '[']).next()?.to_owned());
    entries.filter_map(name).collect()
}

fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let list =
        help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    list.filter_map(|line| line.strip_prefix("  ")?.split(' ').next())
        .filter(|name| !["", "help"].contains(name))
}

#[test]
fn the_short_help_of_every_command_fits_two_screens_and_the_long_one_has_every_key() {
    const TWO_SCREENS: usize = 48;
    const COLUMNS: usize = 100;
    let printed = output(&mut print_config("")).unwrap();
    let keys = printed.lines().map(|line| flag_name(line.split_once(':').unwrap().0));
    let global = BTreeSet::from_iter(keys.chain(["config", "print-config"].map(String::from)));
    let mut pending = Vec::from(["", "config-reference", "metrics-reference"].map(String::from));
    let mut seen = BTreeSet::new();
    while let Some(path) = pending.pop() {
        let help = |flag| output(Command::new(binary()).args(path.split_whitespace()).arg(flag)).unwrap();
        let (short, long) = (help("-h"), flags(&help("--help")));
        pending.extend(subcommands(&short).map(|name| format!("{path} {name}")));
        let rows: usize = short.lines().map(|line| line.len().div_ceil(COLUMNS).max(1)).sum();
        assert!(rows <= TWO_SCREENS, "{rows} rows:\n{short}");
        for own in &long - &global {
            assert!(short.contains(&format!("--{own}")), "--{own}:\n{short}");
        }
        assert_eq!(&global - &long, BTreeSet::new(), "{path}");
        seen.insert(path);
    }
    assert!(seen.contains(" ingester drain"), "{seen:?}");
}
