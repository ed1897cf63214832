//! Teams that share a tenant.

use axum::{body::Body, http::Request};
use sextant_server::Tenants;
use tower::ServiceExt;

use super::*;
use crate::{api, messages::Definition};

const ALL: &str = "/";
const SHOP: &str = "/shop";
const BANK: &str = "/bank";

impl World {
    /// Calls Prometheus' API or Mimir's.
    pub(super) async fn call(&self, scope: &str, line: &str, body: &str) -> (u16, String) {
        self.call_as(tenant().unrestricted().with_scope(scope.parse().unwrap()), line, body).await
    }

    pub(super) async fn call_as(&self, caller: ScopedTenant, line: &str, body: &str) -> (u16, String) {
        let ((method, path), catalog) = (line.split_once(' ').unwrap(), self.catalog(self.store().await));
        let request = Request::builder().method(method).uri(path).extension(Tenants(vec![caller]));
        let routes = api::read_routes(catalog.clone(), 0, sextant_rule_pack::replacement_warning)
            .merge(api::ruler_api(catalog, Source::Mimir, Arc::default(), false));
        let _turn = sextant_alert::testing::listing_turn(method).await;
        let response = routes.oneshot(request.body(Body::from(body.to_owned())).unwrap()).await.unwrap();
        let status = response.status().as_u16();
        let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        (status, String::from_utf8_lossy(&body).into())
    }

    async fn upload(&self, scope: &str, query: &str, group: &str, rule: &str) -> u16 {
        self.call(scope, &format!("POST /rules/n{query}"), &format!("{{name: {group}, rules: [{rule}]}}"))
            .await
            .0
    }

    /// Those of `words` that a response has.
    async fn mentions(&self, scope: &str, path: &str, words: &str) -> String {
        let (_, body) = self.call(scope, &format!("GET {path}"), "").await;
        Vec::from_iter(words.split(' ').filter(|word| body.contains(word))).join(" ")
    }

    pub(super) fn firing_namespaces(&self) -> Vec<String> {
        self.firing()
            .iter()
            .map(|alert| alert.labels.get("namespace").unwrap_or_default().to_owned())
            .collect()
    }
}

fn start() -> (Arc<World>, Node) {
    let world = World::new(TenantLimits::default());
    world.answer(Script::Series(1));
    let node = world.start(None);
    (world, node)
}

#[tokio::test(start_paused = true)]
async fn a_group_keeps_its_scope_through_edits_and_restarts_until_it_is_handed_over() {
    let (world, node) = start();
    let rule = r#"{alert: A, expr: up, annotations: {q: '{{ query "x" | len }}', l: '{{ $externalURL }}{{ graphLink "x" }}'}}"#;
    assert_eq!(world.upload(SHOP, "", "g", "{alert: A, expr: up}").await, 202);
    pass(15).await;
    assert_eq!(world.upload(ALL, "", "g", rule).await, 202);
    drop(node);
    let mut node = world.start(None);
    pass(15).await;
    assert_eq!(Vec::from_iter(world.tenants.lock().clone()), ["anonymous{/shop}"]);
    assert_eq!((world.firing_namespaces(), world.resolved()), (vec!["shop".to_owned()], 0));
    assert_eq!(
        world.firing()[0].annotations["l"],
        "http://sextant/graph?tenant=anonymous&g0.expr=x&g0.tab=0"
    );

    let key = keys::GroupId::new(&tenant(), Source::Mimir, "n", "g").key(keys::GROUP);
    let stored: Definition = keys::read(&world.store().await.view(), &key).unwrap();
    let as_older_release = Definition { owner: String::new(), ..stored };
    assert!(as_older_release.parse(Source::Mimir).is_err());
    assert!(node.catalog.unscoped_groups(&tenant()).is_empty());

    for (namespace, restarts) in [("bank", false), ("", true), ("shop", true)] {
        let running = (!restarts).then_some(node);
        assert_eq!(world.upload(ALL, &format!("?scope=/{namespace}"), "g", rule).await, 202);
        node = running.unwrap_or_else(|| world.start(None));
        pass(15).await;
        assert_eq!(world.firing_namespaces(), [namespace]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rule_that_replaces_a_built_in_one_is_listed_with_a_warning() {
    let ((world, node), rule) = (start(), "{alert: ServiceErrors, expr: up}");
    let warnings =
        async || world.call(ALL, "GET /rules", "").await.1.matches("replaces the built-in").count();
    for (scope, group) in [(ALL, "platform"), (SHOP, "shop")] {
        assert_eq!(world.upload(scope, "", group, rule).await, 202);
    }
    assert_eq!(warnings().await, 0);
    node.store_builtin(&tenant(), vec![super::builtin::rules(60)]).await;
    // A team's rule replaces nothing.
    assert_eq!(warnings().await, 1);
}

#[tokio::test(start_paused = true)]
async fn teams_neither_change_nor_inherit_each_others_rules() {
    let (world, _node) = start();
    let (rule, names) = ("{alert: A, expr: up, keep_firing_for: 1h}", "platform bank shop");
    for (scope, group) in [(ALL, "platform"), (BANK, "bank"), (SHOP, "shop")] {
        assert_eq!(world.upload(scope, "", group, rule).await, 202);
        pass(15).await;
    }
    assert_eq!(world.keys("active").await, 3);
    for group in ["platform", "bank"] {
        assert_eq!(world.upload(SHOP, "?scope=/shop", group, rule).await, 403);
        assert_eq!(world.call(SHOP, &format!("DELETE /rules/n/{group}"), "").await.0, 403);
        assert_eq!(world.call(SHOP, &format!("GET /rules/n/{group}"), "").await.0, 404);
    }
    for path in ["/rules", "/rules/n", "/alerts"] {
        assert_eq!(world.mentions(SHOP, path, names).await, "shop", "{path}");
    }
    assert_eq!(world.call(SHOP, "DELETE /rules/n", "").await.0, 202);
    assert_eq!(world.mentions(ALL, "/rules/n", names).await, "platform bank");
    pass(15).await;
    assert_eq!(world.firing_namespaces(), ["bank", ""]);
}

#[tokio::test(start_paused = true)]
async fn a_team_sees_its_alerts_of_a_wider_rule_without_causes_and_errors() {
    let (world, node) = start();
    let found = [("likely_cause", "finding"), ("incident_url", "link")];
    *world.context.lock() =
        Some(Arc::new(found.map(|(name, text)| (name.to_owned(), text.to_owned())).into()));
    let rules =
        "{name: g, rules: [{alert: Ours, expr: up, labels: {namespace: shop}}, {alert: Theirs, expr: up}]}";
    let objects = [("ops/a", rules), ("ops/broken", "{}"), ("shop/typo", "{}")].map(|(name, groups)| {
        Namespace { cluster: Some("eu".to_owned()), ..namespace(&format!("kubernetes/eu/{name}"), groups) }
    });
    node.catalog.replace(&tenant(), Source::Kubernetes, &objects, None).await.unwrap();
    pass(15).await;
    world.answer(Script::Invalid);
    pass(15).await;
    let words = "Ours link typo Theirs broken bad finding";
    for (scope, seen) in
        [(ALL, words), ("eu/", "Ours link typo Theirs broken bad"), (SHOP, "Ours link typo"), (BANK, "")]
    {
        assert_eq!(world.mentions(scope, "/rules", words).await, seen, "{scope}");
    }
    assert_eq!(world.mentions(SHOP, "/alerts", words).await, "Ours link");
    let words = "typo rejected partly_used Theirs broken bad";
    let without_errors = "rejected partly_used Theirs broken";
    for (scope, seen) in [(ALL, words), ("eu/ops", without_errors), (SHOP, "typo rejected"), ("us/", "")] {
        assert_eq!(world.mentions(scope, "/objects/rules", words).await, seen, "{scope}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_object_is_confined_to_its_cluster_only_where_scopes_are_in_use() {
    let (world, node) = start();
    let objects = [("a", "eu".to_owned()), ("b", "x".repeat(300))].map(|(name, cluster)| Namespace {
        cluster: Some(cluster),
        ..namespace(name, "{name: g, rules: [{record: r, expr: up}]}")
    });
    node.catalog.replace(&tenant(), Source::Kubernetes, &objects, None).await.unwrap();
    let long = format!("anonymous{{{}*/}}", "x".repeat(63));
    for (has_scopes, readers) in [(false, vec!["anonymous"]), (true, vec!["anonymous{eu/}", &long])] {
        world.has_scopes.store(has_scopes, SeqCst);
        pass(15).await;
        world.tenants.lock().clear();
        pass(15).await;
        assert_eq!(Vec::from_iter(world.tenants.lock().clone()), readers);
    }
}

#[tokio::test(start_paused = true)]
async fn a_teams_failing_rule_stops_only_its_own_heartbeat() {
    let (world, _node) = start();
    for (scope, name, expr) in
        [(ALL, "Platform", "vector(1)"), (SHOP, "Shop", "vector(1)"), (SHOP, "Slow", "up")]
    {
        assert_eq!(world.upload(scope, "", name, &format!("{{alert: {name}, expr: {expr}}}")).await, 202);
    }
    pass(15).await;
    world.answer(Script::Fail);
    pass(150).await;
    world.assert_firing("Platform SextantRulesNotEvaluated Slow");
}
