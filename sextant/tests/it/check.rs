//! `sextant check` refuses what a start would, and touches nothing.

use std::{fs, net::TcpListener, process::Command};

use crate::binary::binary;

const GOOD: [(&str, &str); 5] = [
    ("limits.yaml", "defaults: {retention: 1d}"),
    ("auth.yaml", "credentials: [{name: a, token_file: token, tenants: '*', rights: [read]}]"),
    ("token", "a-token-that-is-long-enough"),
    ("rules.yml", "groups: [{name: a, rules: [{alert: A, expr: up == 0}]}]"),
    ("routes.yml", "{route: {receiver: a}, receivers: [{name: a}]}"),
];

/// Whether it passed, and what it said.
fn check(files: &[(&str, &str)], flags: &str) -> (bool, String) {
    let (dir, taken) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    GOOD.iter().chain(files).for_each(|(name, text)| fs::write(dir.path().join(name), text).unwrap());
    let address = taken.local_addr().unwrap();
    let settings = format!(
        "{{limits_file: limits.yaml, auth.file: auth.yaml, ruler.rule_files: rules.yml, alertmanager.config_file: routes.yml, data_dir: data, \
         querier.cache_dir: cache, http.listen: '{address}', object_store: 's3://a', s3.endpoint: 'http://{address}', s3.allow_http: true, \
         s3.access_key_id: a, s3.secret_access_key: b}}"
    );
    fs::write(dir.path().join("sextant.yaml"), settings).unwrap();
    let mut command = Command::new(binary());
    command.current_dir(&dir).args(["check", "--config=sextant.yaml"]).args(flags.split_whitespace());
    let output = command.output().unwrap();
    taken.set_nonblocking(true).unwrap();
    assert!(taken.accept().is_err() && fs::read_dir(&dir).unwrap().count() == GOOD.len() + 1);
    (output.status.success(), String::from_utf8([output.stderr, output.stdout].concat()).unwrap())
}

#[test]
fn each_kind_of_mistake_is_named() {
    let template = "groups: [{name: a, rules: [{alert: A, expr: up, labels: {a: '{{ .Nope'}}]}]";
    for (files, flags, text) in [
        (&[("routes.yml", "{route: {receiver: storefrnt}, receivers: [{name: a}]}")][..], "", "storefrnt"),
        (&[("rules.yml", "groups: [{name: a, rules: [{alert: A, expr: 'up =='}]}]")], "", "rules.yml"),
        (&[("rules.yml", template)], "", "rules.yml"),
        (&[("limits.yaml", "defaults: {retension: 1d}")], "", "retension"),
        (
            &[("auth.yaml", "credentials: [{name: a, token_file: token, tenants: '*', rights: [reed]}]")],
            "",
            "rights",
        ),
        (&[("token", "short")], "", "auth.file"),
        (&[], "--ruler.rule-files=absent.yml", "absent.yml"),
        (&[], "--ruler.tuning=[{threshold:1}]", "ruler.tuning"),
        (&[], "--ruler.heartbeat-url=example.org", "ruler.heartbeat_url"),
        (&[], "--ingester.wal-sync=sometimes", "ingester.wal_sync"),
        (&[], "--http.cors-origin=(", "http.cors_origin"),
        (&[], "--tls.cert-file=absent --tls.key-file=absent", "absent"),
        (&[], "--store.options=regoin=a", "regoin"),
        (&[], "--cluster.peers=no-port", "cluster.peers"),
        (&[], "--cluster.peers=ingester:9011", "cluster.key"),
        (&[], "--cluster.replication=0", "cluster.replication"),
        (&[], "--http.listen=127.0.0.1:9 --postgres.listen=127.0.0.1:9", "are both"),
        (&[], "--log.format=xml", "log.format"),
    ] {
        let (has_passed, said) = check(files, flags);
        assert!(!has_passed && said.contains(text), "{files:?} {flags}: {said}");
    }
}

#[test]
fn what_a_start_survives_passes_with_a_warning() {
    assert_eq!(check(&[], ""), (true, "the settings and their files are valid\n".to_owned()));
    let retired =
        |receiver: &str| format!("{{route: {{receiver: a}}, receivers: [{{name: a, {receiver}}}]}}");
    let (teams, opsgenie) = (
        retired("msteams_configs: [{webhook_url: 'https://example.org'}]"),
        retired("opsgenie_configs: [{api_key: a}]"),
    );
    for (files, flags, text) in [
        (&[][..], "--ruler.disabled-rules=NoSuchAlert", "NoSuchAlert"),
        (
            &[],
            "--skip-missing --tls.cert-file=absent --tls.key-file=absent --cluster.peers=ingester:9011",
            "not checked",
        ),
        (&[], "--skip-missing --ruler.rule-files=rules.yml,absent.yml", "absent.yml"),
        (&[("auth.yaml", &*GOOD[1].1.replace(": token", ": absent"))], "--skip-missing", "not checked"),
        (&[("routes.yml", &*teams)], "", "msteamsv2"),
        (&[("routes.yml", &*opsgenie)], "", "Jira Service Management"),
    ] {
        let (has_passed, said) = check(files, flags);
        assert!(has_passed && said.contains(text), "{files:?} {flags}: {said}");
    }
}
