//! Imports that meet limits, credentials and wrong state files.

use std::fs;

use sextant_testkit_fixtures::remote_read::{ONE_SLICE, STREAM, Script, frame, samples};

use super::{OLD, QUIET, dump, expect, import, start, write};
use crate::{binary::Sextant, ledger::eventually, security, tls::Authority};

#[test]
fn rejected_samples_stop_it_until_the_limit_is_raised() {
    let temporary = tempfile::tempdir().unwrap();
    let (dir, limits) = (temporary.path(), temporary.path().join("limits.yml"));
    fs::write(&limits, "overrides: {copy: {max_label_value_length: 4}}").unwrap();
    let sextant = start(dir, "both", &["--multi-tenancy", &format!("--limits-file={}", limits.display())]);
    write(&sextant.url, vec![samples("m", [OLD * 1000]), samples("longer", [(OLD + 7200) * 1000])]);
    let run = |more: &[&str]| {
        let args = ["--source-tenant=anonymous", "--tenant=copy", "--state-file=state", "--start=2020-09-13"];
        import(dir, &sextant.url, &sextant.url, &[&args, more].concat(), "")
    };
    expect(run(&[]), false, "limit max_label_value_length (4)");
    expect(run(&["--match=m"]), false, "another import, whose --match is");
    fs::write(&limits, "defaults: {}").unwrap();
    let output = eventually("the new limit", || match run(&[]) {
        (true, output) => Ok(output),
        (false, output) => Err(output),
    });
    assert!(
        output.contains("resuming at 2020-09-13T16:00:00Z") && output.contains("imported 2 samples"),
        "{output}"
    );
    assert_eq!(dump(&sextant.url, "copy"), dump(&sextant.url, "anonymous"));
    fs::write(dir.join("state"), "notes").unwrap();
    expect(run(&[]), false, "not the state of an import");
    assert_eq!(fs::read_to_string(dir.join("state")).unwrap(), "notes");
}

#[test]
fn credentials_and_certificates_work_on_both_sides_and_are_not_shown() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    Authority::new(dir, "ca").certify_as(dir, "server", None);
    let auth = security::credentials(dir, "token_file: reads-b.token");
    fs::write(dir.join("reads-b.token"), "token-that-only-the-user-grafana-has-6").unwrap();
    let [cert, key] = [("cert", "crt"), ("key", "key")].map(|(flag, ending)| {
        format!("--tls.{flag}-file={}", dir.join(format!("server.{ending}")).display())
    });
    let sextant = Sextant::spawn(dir, &[QUIET, "--multi-tenancy", &auth, &cert, &key], None).unwrap();
    let url = sextant.url.replace("http:", "https:");
    let token = fs::read_to_string(dir.join("reads-a.token")).unwrap().trim().to_owned();
    fs::write(dir.join("windows.token"), format!("\u{feff}{token}\r\n")).unwrap();

    let source = Script::new(vec![(200, STREAM, frame(1))]);
    let to_sextant =
        |args: &[&str]| import(dir, &source.url, &url, &[&ONE_SLICE, args, &["--tenant=a"]].concat(), "");
    expect(to_sextant(&["--token-file=writes-a.token"]), false, "certificate");
    expect(to_sextant(&["--ca-file=ca.pem", "--token-file=reads-a.token"]), false, "403");
    expect(
        to_sextant(&["--ca-file=ca.pem", "--username=writes-a", "--password-file=writes-a.token"]),
        true,
        "imported 1",
    );

    let destination = Script::new(vec![(204, "text/plain", Vec::new())]);
    let from = |source: &str, args: &[&str]| {
        import(dir, source, &destination.url, &[&ONE_SLICE, args, &["--source-ca-file=ca.pem"]].concat(), "")
    };
    expect(
        from(&url, &["--source-tenant=a", "--source-token-file=windows.token", "--state-file=1"]),
        true,
        "imported 1",
    );
    let secret_url =
        url.replace("://", &format!("://reads-a:{token}@")) + &format!("/prometheus?key={token}");
    for (tenant, success, text) in [("a", true, "imported 1"), ("b", false, "403")] {
        let outcome = from(&secret_url, &["--source-tenant", tenant, "--state-file", tenant]);
        assert!(
            !outcome.1.contains(&token) && !fs::read_to_string(dir.join(tenant)).unwrap().contains(&token)
        );
        expect(outcome, success, text);
    }
}
