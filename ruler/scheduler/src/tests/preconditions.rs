//! Clients that change one group at the same time.

use axum::{
    Router,
    body::{Body, to_bytes},
    http::Request,
};
use futures::future::join_all;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};
use sextant_server::Tenants;
use tower::ServiceExt;

use super::*;
use crate::api;

const ALWAYS: [&str; 2] = ["accept", "*/*"];
const IF_ABSENT: [&str; 2] = ["if-none-match", "*"];
const READ: &str = "GET /rules/n/g";
const SAVE: &str = "POST /rules/n";
const DELETE: &str = "DELETE /rules/n/g";

/// Each client has a process of its own.
struct Client {
    api: Router,
    caller: ScopedTenant,
}

struct Reply {
    status: u16,
    etag: String,
    rules: Vec<Value>,
}

impl Client {
    async fn new(world: &World, scope: &str) -> Self {
        let api = api::ruler_api(world.catalog(world.store().await), Source::Mimir, Arc::default(), false);
        Self { api, caller: tenant().unrestricted().with_scope(scope.parse().unwrap()) }
    }

    async fn send(&self, line: &str, [name, value]: [&str; 2], rules: &[Value]) -> Reply {
        let (method, path) = line.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(path).header(name, value);
        let request = request.extension(Tenants(vec![self.caller.clone()]));
        let request = request.body(Body::from(json!({"name": "g", "rules": rules}).to_string())).unwrap();
        let (head, body) = self.api.clone().oneshot(request).await.unwrap().into_parts();
        let group: Value = serde_yaml_ng::from_slice(&to_bytes(body, usize::MAX).await.unwrap()).unwrap();
        Reply {
            status: head.status.as_u16(),
            etag: head.headers.get("etag").map_or("", |tag| tag.to_str().unwrap()).to_owned(),
            rules: group["rules"].as_array().cloned().unwrap_or_default(),
        }
    }

    async fn add(&self, rule: Value, delay: u64) {
        loop {
            let mut read = self.send(READ, ALWAYS, &[]).await;
            read.rules.push(rule.clone());
            pass(delay).await;
            let condition = if read.status == 404 { IF_ABSENT } else { ["if-match", &read.etag] };
            match self.send(SAVE, condition, &read.rules).await.status {
                412 => {}
                status => return assert_eq!(status, 202),
            }
        }
    }
}

fn rule(n: usize) -> Value {
    json!({"alert": format!("A{n}"), "expr": "up"})
}

#[tokio::test(start_paused = true)]
async fn no_conditional_save_is_lost() {
    const CLIENTS: usize = 6;
    for seed in 0..10 {
        let (world, mut random) = (World::new(TenantLimits::default()), StdRng::seed_from_u64(seed));
        let clients = join_all((0..CLIENTS).map(|_| Client::new(&world, "/"))).await;
        join_all((0..CLIENTS).map(|n| clients[n].add(rule(n), random.random_range(0..3)))).await;
        let mut stored = clients[0].send(READ, ALWAYS, &[]).await.rules;
        stored.sort_by_key(Value::to_string);
        assert_eq!(stored, Vec::from_iter((0..CLIENTS).map(rule)), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_current_version_passes_and_only_for_its_owner() {
    let world = World::new(TenantLimits::default());
    let (shop, bank) = (Client::new(&world, "/shop").await, Client::new(&world, "/bank").await);
    shop.send(SAVE, ALWAYS, &[rule(0)]).await;
    let old = shop.send(READ, ALWAYS, &[]).await.etag;
    shop.send(SAVE, ALWAYS, &[rule(1)]).await;
    let new = shop.send(READ, ALWAYS, &[]).await.etag;
    let among_others = format!("{old}, W/{new}");
    for (client, line, condition, status) in [
        (&shop, SAVE, ["if-match", old.as_str()], 412),
        (&shop, SAVE, ["if-match", ""], 412),
        (&shop, SAVE, IF_ABSENT, 412),
        (&shop, DELETE, ["if-match", &old], 412),
        (&shop, "DELETE /rules/n", ["if-match", &new], 400),
        (&bank, SAVE, ["if-match", &old], 403),
        (&bank, DELETE, ["if-match", &old], 403),
        (&bank, DELETE, ["if-match", &new], 403),
        (&shop, DELETE, ["if-match", &among_others], 202),
        (&shop, SAVE, ["if-match", &new], 412),
        (&shop, SAVE, ["if-match", "*"], 412),
        (&shop, SAVE, IF_ABSENT, 202),
    ] {
        assert_eq!(client.send(line, condition, &[rule(2)]).await.status, status, "{line} {condition:?}");
    }
}
