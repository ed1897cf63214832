//! Tests of reading uploads, and of the store on a local directory.

mod config_maps;
mod retried;
mod schema_v2;
mod scopes;

use std::{fs, sync::Arc};

use proptest::{prelude::*, test_runner::RngSeed};
use serde_json::{Value, json};
use sextant_model::{ScopedTenant, TenantId};
use sextant_storage::{METRICS, ManifestOptions, Manifests, StoreOptions, open_store};
use tempfile::TempDir;

use crate::{DASHBOARDS_MAX, Dashboards, Error, fuzz_upload, upload::Upload};

fn upload(json: Value) -> Upload {
    Upload::parse(json.to_string().as_bytes()).unwrap()
}

fn open(url: &str) -> Dashboards {
    let store = open_store(url, &StoreOptions::default()).unwrap();
    Dashboards::new(Arc::new(Manifests::new(store, METRICS, ManifestOptions::default())))
}

fn on_disk() -> (TempDir, Dashboards, ScopedTenant) {
    let dir = TempDir::new().unwrap();
    let dashboards = open(&format!("file://{}", dir.path().display()));
    (dir, dashboards, TenantId::anonymous().unrestricted())
}

#[test]
fn every_form_of_an_export_reads_alike() {
    let bare = json!({"uid": "a", "title": "Café", "tags": ["x"], "version": 7, "panels": []});
    let text = format!("\u{feff}{bare:#}\n\n").replace('\n', "\r\n");
    let mut spec = bare.clone();
    spec["uid"].take();
    for body in [
        text.clone().into_bytes(),
        text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        json!({"meta": {"version": 7}, "dashboard": bare}).to_string().into(),
        json!({"kind": "Dashboard", "metadata": {"name": "a"}, "spec": spec}).to_string().into(),
    ] {
        assert_eq!(Upload::parse(&body).unwrap(), upload(bare.clone()));
    }
}

#[test]
fn uids_fit_a_url() {
    let uid = |uid: Value| upload(json!({"uid": uid, "title": "Node / USE"})).uid;
    assert_eq!([uid("a b%é?".into()), uid(12.into())], ["a b%é?", "12"]);
    assert!(uid(Value::Null).starts_with("node-use-") && uid(Value::Null) == uid("".into()));
    let derived = ["..", "a/b", "a\\b", "a\nb", &"x".repeat(200)].map(|odd| uid(odd.into()));
    assert!(
        derived
            .iter()
            .all(|uid| uid.len() <= 40 && uid.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-'))
    );
    assert_ne!(derived[1], derived[2]);
}

#[test]
fn errors_name_their_cause() {
    let nested = |levels| format!(r#"{{"title": "a", "x": {}{}}}"#, "[".repeat(levels), "]".repeat(levels));
    for (body, cause) in [
        ("{\n\"title\": }", "line 2"),
        ("[]", "JSON object"),
        (r#"{"dashboard": 1}"#, "JSON object"),
        (r#"{"panels": []}"#, "\"title\""),
        (r#"{"title": "a", "elements": {}}"#, "schema v2"),
        (r#"{"dashboard": {"title": "a"}, "version": "1"}"#, "\"version\""),
        (r#"{"dashboard": {"title": "a"}, "overwrite": 1}"#, "\"overwrite\""),
        (&json!({"title": "a", "tags": ["t".repeat(101)]}).to_string(), "\"tags\""),
        (&nested(64), "64 levels"),
        (&nested(100_000), "recursion limit"),
    ] {
        let error = Upload::parse(body.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn what_is_stored_can_be_saved_again(uid in "[./\\\\ a\n]{0,4}|.{0,80}", title in ".{0,20}", cut in 0..400_usize) {
        let body = json!({"uid": uid, "title": title}).to_string().into_bytes();
        fuzz_upload(&body[..cut.min(body.len())]);
    }
}

#[tokio::test]
async fn of_concurrent_saves_one_wins_unless_they_overwrite() {
    let (_dir, dashboards, tenant) = on_disk();
    let save = |n: u64, version: u64, overwrite: bool| {
        let dashboard = json!({"uid": "a", "title": "A", "n": n});
        dashboards.save(
            &tenant,
            upload(json!({"dashboard": dashboard, "version": version, "overwrite": overwrite})),
        )
    };
    for version in 0..5 {
        let results = futures::future::join_all((0..4).map(|n| save(n, version, false))).await;
        let conflicts = results.iter().filter(|result| matches!(result, Err(Error::Conflict { .. })));
        assert_eq!(conflicts.count(), 3, "{results:?}");
        let stored: Value =
            serde_json::from_str(dashboards.get(&tenant, "a").await.unwrap().dashboard.get()).unwrap();
        let winner = results.iter().position(Result::is_ok);
        assert_eq!(stored, json!({"uid": "a", "title": "A", "n": winner, "version": version + 1}));
    }
    let mut versions = futures::future::try_join_all((0..3).map(|n| save(n, 1, true))).await.unwrap();
    versions.sort_unstable();
    assert_eq!(versions, [6, 7, 8]);
    dashboards.delete(&tenant, "a").await.unwrap();
    assert!(save(0, 8, false).await.unwrap_err().to_string().contains("has been deleted"));
    assert_eq!(save(0, 0, false).await.unwrap(), 1);
}

#[tokio::test]
async fn a_corrupt_dashboard_hides_no_other_and_can_be_replaced() {
    let (dir, dashboards, tenant) = on_disk();
    let longest = json!({"title": "\u{1}".repeat(1000), "tags": vec!["\u{1}".repeat(100); 50]});
    dashboards.save(&tenant, upload(json!({"uid": "a", "title": "A"}))).await.unwrap();
    let only = |path| fs::read_dir(path).unwrap().next().unwrap().unwrap().path();
    fs::write(only(only(dir.path().join("tenants/anonymous/dashboards"))), "{").unwrap();
    dashboards.save(&tenant, upload(longest)).await.unwrap();
    let (summaries, warnings) = dashboards.list(&tenant).await.unwrap();
    assert_eq!((summaries.len(), summaries[0].tags.len(), warnings.len()), (1, 50, 1));
    assert!(matches!(dashboards.get(&tenant, "a").await, Err(Error::Corrupt(_))));
    dashboards
        .save(&tenant, upload(json!({"dashboard": {"uid": "a", "title": "A"}, "overwrite": true})))
        .await
        .unwrap();
    assert_eq!(dashboards.get(&tenant, "a").await.unwrap().version, 2);
}

#[tokio::test]
async fn a_full_tenant_can_only_replace() {
    let (dir, dashboards, tenant) = on_disk();
    for n in 1..DASHBOARDS_MAX {
        let directory = dir.path().join(format!("tenants/anonymous/dashboards/{n}"));
        fs::create_dir_all(&directory).and_then(|()| fs::write(directory.join("1.jsonl"), "")).unwrap();
    }
    let named = |title| upload(json!({"dashboard": {"title": title}, "overwrite": true}));
    assert_eq!(dashboards.save(&tenant, named("last")).await.unwrap(), 1);
    assert_eq!(dashboards.save(&tenant, named("last")).await.unwrap(), 2);
    assert!(matches!(dashboards.save(&tenant, named("more")).await, Err(Error::TooMany)));
    assert_eq!(
        dashboards.save(&TenantId::new("other").unwrap().unrestricted(), named("more")).await.unwrap(),
        1
    );
}
