//! Owners under changes of the credentials file.

mod histories;
mod requests;

use serde_json::json;
use sextant_model::{Scope, ScopedTenant, TenantId};
use sextant_teams::{Owner, OwnerError, Right, Wish, shares, testing::TeamFile};

fn file(teams: &str) -> (tempfile::TempDir, TeamFile) {
    let directory = tempfile::tempdir().unwrap();
    let file = TeamFile::new(directory.path(), teams);
    (directory, file)
}

fn show(owner: &Owner) -> String {
    let scope = owner.scope().filter(|_| !owner.is_suspended()).map(ToString::to_string);
    format!("{}={}", owner.names().join("+"), scope.unwrap_or_default())
}

#[test]
fn a_released_owner_goes_to_the_teams_that_it_came_from() {
    let before = "shop=/cart,/shop bank=/bank ci=/web web=/web sre=/*";
    for (stored, after, expected) in [
        ("/cart,/shop", "shop=/search,/shop bank=/cart", "shop=/search,/shop"),
        ("/cart", "shop=/cart,/search", "shop=/cart"),
        ("/cart", "shop=/shop bank=/cart sre=/*", "shop="),
        ("/cart", "store=/cart,/shop", "store=/cart"),
        ("/bank,/cart,/shop", "shop=/search,/shop bank=/bank", "bank+shop=/bank,/shop"),
        ("/web", "ci=/a,/b,/web web=/a,/web", "ci+web=/a,/web"),
        ("/web", "ci=/b web=/web", "ci+web=/web"),
        ("eu/", "shop=/shop", "=eu/"),
    ] {
        let (_directory, file) = file(before);
        let follow = |owner| file.directory.of(&TenantId::anonymous()).follow(owner, Right::Write);
        let adopted = follow(Owner::new(stored.parse().ok(), ""));
        file.set(after);
        assert_eq!(show(&follow(adopted)), expected, "{stored}");
    }
}

#[test]
fn each_kind_follows_its_own_permission_and_credentials_can_share_a_team() {
    let (_directory, file) = file("");
    let entry = |name, rights: &[&str], namespace| json!({"name": name, "team": "shop", "rights": rights, "scope": [{"namespace": namespace}]});
    file.set_entries(vec![
        entry("a", &["admin"], "shop"),
        entry("b", &["admin"], "cart"),
        entry("c", &["read", "write"], "s*"),
    ]);
    let (admin, teams) = (TenantId::anonymous().unrestricted(), || file.directory.of(&TenantId::anonymous()));
    let choose =
        |caller: &ScopedTenant, right, team| teams().choose(caller, right, &Wish::new(team, None)?, None);
    let rule = choose(&admin, Right::Admin, Some("shop")).unwrap();
    assert_eq!(show(&rule), "shop=/cart,/shop");
    assert_eq!(show(&choose(&admin, Right::Write, Some("shop")).unwrap()), "shop=/s*");
    assert!(matches!(choose(&admin, Right::Admin, Some("typo")), Err(OwnerError::NoTeam(..))));

    let narrow = ScopedTenant::from_qualified("anonymous{/cart}{shop}").unwrap();
    for team in [None, Some("shop")] {
        assert_eq!(
            show(&teams().follow(choose(&narrow, Right::Admin, team).unwrap(), Right::Admin)),
            "shop=/cart"
        );
    }
    assert_eq!(choose(&narrow, Right::Admin, Some("typo")), Err(OwnerError::Wider("team")));
    assert!(!rule.is_visible_to(&narrow));

    file.set_entries(vec![entry("c", &["read"], "s*")]);
    assert_eq!(show(&teams().follow(rule, Right::Admin)), "shop=/shop");
}

#[test]
fn a_namespace_belongs_to_the_teams_that_name_it() {
    let (_directory, file) = file("shop=/common,/monitoring,/shop*,us/x bank=/*-pay,/common sre=/*,eu/ web");
    let directory = file.directory.clone().with_platform(&["monitor*".to_owned()]);
    let owner =
        |namespace, stored| show(&directory.of(&TenantId::anonymous()).of_object("eu", namespace, stored));
    assert_eq!([owner("x", None), owner("x", Some(Owner::default()))], ["=eu/x", "="]);
    file.label(Some("a=web b=web *=web x=nobody"));
    for (namespace, expected) in [
        ("shop", "shop=eu/common,eu/monitoring,eu/shop*"),
        ("common", "bank+shop=eu/common"),
        ("shop-pay", "bank+shop=eu/common,eu/shop-pay"),
        ("a", "web=eu/a,eu/b"),
        ("monitoring", "="),
        ("x", "="),
    ] {
        assert_eq!(owner(namespace, None), expected);
    }
}

#[test]
fn a_shared_admin_joins_no_teams_and_a_guest_narrows_none() {
    let (_directory, file) = file("");
    let entry = |name, right, scope: &str| json!({"name": name, "rights": [right], "scope": scope.parse::<Scope>().unwrap()});
    file.set_entries(vec![
        entry("ci", "admin", "/bank,/cart,/shop"),
        entry("shop", "read", "/cart,/shop"),
        entry("bank", "read", "/bank"),
        entry("web", "admin", "/cdn,/web"),
        entry("guest", "read", "/web"),
        entry("auditor", "read", "/*"),
    ]);
    let teams = file.directory.of(&TenantId::anonymous());
    assert_eq!(
        ["shop", "bank", "web"].map(|name| show(&teams.of_object("eu", name, None))),
        ["ci+shop=eu/cart,eu/shop", "bank+ci=eu/bank", "web=eu/cdn,eu/web"]
    );
}

#[test]
fn a_full_limit_shuts_no_team_out_and_is_exact_for_one() {
    let mut holders = vec!["noisy".to_owned(); 1000];
    assert!(shares::has_room(&holders, "second", 400, 1000));
    for team in (0..500).map(|n| n.to_string()) {
        assert!(shares::has_room(&holders, &team, 3, 1000) && !shares::has_room(&holders, "noisy", 1, 1000));
        holders.extend(vec![team; 3]);
    }
    assert!(shares::has_room([""; 8], "", 2, 10) && !shares::has_room([""; 8], "", 3, 10));
}

#[test]
fn an_object_that_arrives_before_its_namespace_reads_only_that() {
    let (_directory, file) = file("shop");
    for (labels, expected) in [
        ("web=shop", Some("eu/cart")),
        ("web=shop cart=shop", Some("eu/cart,eu/web")),
        ("web=shop cart=nobody", None),
    ] {
        file.label(Some(labels));
        let owner = file.directory.of(&TenantId::anonymous()).of_object("eu", "cart", None);
        assert_eq!(owner.scope().map(ToString::to_string).as_deref(), expected, "{labels}");
    }
}

#[test]
fn an_object_whose_team_has_left_reads_only_its_namespace_until_that_is_given_away() {
    let (_directory, file) = file("");
    file.label(Some("shop=nobody"));
    let mut stored = None;
    for (teams, platform, expected) in [
        ("shop=/cart,/shop", "monitoring", "shop=eu/cart,eu/shop"),
        ("bank=/cart", "monitoring", "=eu/shop"),
        ("", "monitoring", "=eu/shop"),
        ("bank=/bank,/shop", "monitoring", "bank=eu/bank,eu/shop"),
        ("bank", "monitoring", "=eu/shop"),
        ("bank", "shop", "="),
    ] {
        file.set(teams);
        let directory = file.directory.clone().with_platform(&[platform.to_owned()]);
        let owner = directory.of(&TenantId::anonymous()).of_object("eu", "shop", stored);
        assert_eq!(show(&owner), expected, "{teams}");
        stored = Some(Owner::new(owner.scope().cloned(), &owner.claim()));
    }
}
