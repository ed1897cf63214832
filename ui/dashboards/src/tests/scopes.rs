//! Dashboards of teams that share a tenant.

use std::{fs, sync::Arc};

use serde_json::json;
use sextant_model::{ScopedTenant, TenantId};
use sextant_storage::{METRICS, ManifestOptions, Manifests};
use sextant_teams::{Wish, testing::TeamFile};

use super::on_disk;
use crate::{Dashboards, Error, error::Result, upload::Upload};

fn caller(scope: &str) -> ScopedTenant {
    TenantId::anonymous().unrestricted().with_scope(scope.parse().unwrap())
}

async fn save(dashboards: &Dashboards, caller: &ScopedTenant, uid: &str, owner: Option<&str>) -> Result<u64> {
    let body = json!({"dashboard": {"uid": uid, "title": "Overview"}, "overwrite": true}).to_string();
    dashboards.save(caller, Upload::parse_for(body.as_bytes(), caller, Wish::new(None, owner)?)?).await
}

async fn listed(dashboards: &Dashboards, caller: &ScopedTenant) -> Vec<String> {
    let (summaries, warnings) = dashboards.list(caller).await.unwrap();
    assert_eq!(warnings, [""; 0]);
    summaries.into_iter().map(|summary| summary.uid).collect()
}

#[tokio::test]
async fn a_team_changes_only_its_own_and_keeps_them_when_others_edit() {
    let (_dir, all, admin) = on_disk();
    let [shop, pay, both] = ["/shop-*,/tools", "/pay,/tools", "/shop-*,/pay,/tools"].map(caller);
    for (creator, uid) in [(&admin, "platform"), (&shop, "shop"), (&pay, "pay")] {
        save(&all, creator, uid, None).await.unwrap();
    }
    for editor in [&admin, &both, &shop] {
        save(&all, editor, "shop", None).await.unwrap();
    }
    assert_eq!(listed(&all, &shop).await, ["platform", "shop"]);
    assert_eq!(listed(&all, &pay).await, ["pay", "platform"]);
    assert!(matches!(all.get(&pay, "shop").await, Err(Error::NotFound(_))));
    for uid in ["shop", "platform"] {
        assert!(matches!(all.delete(&pay, uid).await, Err(Error::OtherOwner(_))));
    }
    for (uid, owner) in [("shop", None), ("shop", Some("/pay")), ("platform", None), ("builtin-redis", None)]
    {
        assert!(matches!(save(&all, &pay, uid, owner).await, Err(Error::OtherOwner(_))), "{uid}");
    }
    for (uid, version) in [("shop", 4), ("platform", 1), ("builtin-redis", 0)] {
        assert_eq!(all.get(&shop, uid).await.unwrap().version, version);
    }
    all.delete(&shop, "shop").await.unwrap();
}

#[tokio::test]
async fn a_save_can_name_an_owner_within_the_callers_scope() {
    let (_dir, all, admin) = on_disk();
    let [shop, pay, both] = ["/shop", "/pay", "/shop,/pay"].map(caller);
    save(&all, &both, "a", Some("/shop")).await.unwrap();
    save(&all, &shop, "a", None).await.unwrap();
    for wider in ["/", "/pay", "/shop*"] {
        assert!(matches!(save(&all, &shop, "a", Some(wider)).await, Err(Error::WiderOwner)));
    }
    assert!(matches!(save(&all, &shop, "a", Some("shop")).await, Err(Error::Invalid(_))));
    save(&all, &admin, "a", Some("/")).await.unwrap();
    assert_eq!(all.get(&pay, "a").await.unwrap().scope, None);
}

#[tokio::test]
async fn teams_of_any_size_can_use_the_same_title() {
    let (_dir, all, _) = on_disk();
    let large = Vec::from_iter((0..900).map(|n| format!("eu/{n:060}"))).join(",");
    for team in ["/shop", &large].map(caller) {
        assert_eq!(save(&all, &team, "", None).await.unwrap(), 1);
        assert_eq!(save(&all, &team, "", None).await.unwrap(), 2);
        assert_eq!(listed(&all, &team).await.len(), 1);
    }
}

#[tokio::test]
async fn released_and_corrupt_dashboards_belong_to_the_whole_tenant() {
    let ((dir, all, _), shop) = (on_disk(), caller("/shop"));
    save(&all, &shop, "a", None).await.unwrap();
    let only = |path| fs::read_dir(path).unwrap().next().unwrap().unwrap().path();
    let file = only(only(dir.path().join("tenants/anonymous/dashboards")));
    let summary = r#"{"uid":"a","title":"A","tags":[],"version":1,"updated":"2026-01-02T03:04:05Z"}"#;
    for (content, count) in [(format!("{summary}\n{{}}\n"), 1), ("{".to_owned(), 0)] {
        fs::write(&file, content).unwrap();
        assert_eq!(listed(&all, &shop).await.len(), count);
        assert!(matches!(save(&all, &shop, "a", None).await, Err(Error::OtherOwner(_))));
    }
}

#[tokio::test]
async fn dashboards_follow_their_team_from_a_released_owner_through_a_rename() {
    let ((dir, released, _), mut known) = (on_disk(), Default::default());
    save(&released, &caller("/cart,/shop"), "old", None).await.unwrap();
    let file = TeamFile::new(dir.path(), "shop=/cart,/shop bank=/bank");
    let all = released.with_teams(file.directory.clone());
    save(&all, &file.member("shop"), "new", None).await.unwrap();
    save(&all, &file.member("bank shop"), "both", None).await.unwrap();
    for (name, teams) in [
        ("shop", "shop=/cart,/shop bank=/bank"),
        ("shop", "shop=/search bank=/bank,/cart,/shop"),
        ("store", "store=/search bank=/bank"),
        ("store", "store=/store bank=/search"),
    ] {
        file.set(teams);
        all.rename_all(&mut known).await.unwrap();
        assert_eq!(listed(&all, &file.member(name)).await, ["both", "new", "old"], "{teams}");
        assert_eq!(listed(&all, &file.member("bank")).await, ["both"], "{teams}");
    }
    let edit = json!({"dashboard": {"uid": "old", "title": "A"}, "version": 1}).to_string();
    all.save(&file.member("store"), Upload::parse(edit.as_bytes()).unwrap()).await.unwrap();
}

#[tokio::test]
async fn a_team_that_fills_the_limit_leaves_room_for_another() {
    let dir = tempfile::tempdir().unwrap();
    let (file, store) =
        (TeamFile::new(dir.path(), "shop=/shop bank=/bank"), object_store::memory::InMemory::new());
    let manifests = Manifests::new(Arc::new(store), METRICS, ManifestOptions::default());
    let all = Dashboards::new(Arc::new(manifests)).with_teams(file.directory.clone());
    for n in 0..=crate::DASHBOARDS_MAX {
        let saved = save(&all, &file.member("bank"), &n.to_string(), None).await;
        assert_eq!(saved.is_ok(), n < crate::DASHBOARDS_MAX);
    }
    save(&all, &file.member("shop"), "a", None).await.unwrap();
}
