//! Templates of URL paths, and the limits on their number.

use std::collections::BTreeSet;

use rand::{Rng, SeedableRng, rngs::StdRng};
use sextant_ebpf_protocols::{Limiter, Protocol, Request, Role};

use crate::{
    http1::get,
    script::{client, play},
};

fn route(target: &str) -> String {
    play(Role::Server, &[client(get(target))], || usize::MAX).remove(0).target.into()
}

#[test]
fn values_become_placeholders_and_names_stay() {
    for path in [
        "/",
        "/api/v1/orders/",
        "/apis/v1beta1/oauth2/k8s",
        "/.well-known/openid-configuration",
        "/getOrderById/app.min.js",
    ] {
        assert_eq!(route(path), path);
    }
    let values = "7 -1 1.5 user-17 u12345 123e4567-e89b-12d3-a456-426614174000 deadbeefcafe 5f2b9c1 01ARZ3NDEKTSV4RRFFQ69G5FAV \
        ann@example.com ann%40example.com eyJhbGciOiJIUzI1NiJ9.e30.abc sk_live_aBcDeFgHiJkLmNoP 2026-01-02 10.0.0.1 key=abc ü";
    for value in values.split(' ') {
        assert_eq!(route(&format!("/a/{value}/b")), "/a/{id}/b", "{value}");
    }
    assert_eq!(route("/a;jsessionid=x/b#c?d"), "/a/b");
    assert_eq!(route("http://user:password@host/a?b"), "/a");
    assert_eq!(route(&"/a".repeat(99)), "/a".repeat(12) + "/*");
}

#[test]
fn random_tokens_are_replaced_and_compound_words_stay() {
    let names = "getUserById healthz customresourcedefinitions v1beta1 oauth2 favicon.ico HTTPProxy httpproxies xmlrpc.php \
        graphql jwks.json XMLHttpRequest phpmyadmin swagger-ui.html subjectaccessreviews networking.k8s.io jquery.min.js \
        rbac.authorization.k8s.io mutatingwebhookconfigurations horizontalpodautoscalers poddisruptionbudgets query_range \
        WEB-INF getAPIKeys ListObjectsV oauthcallback volumesnapshotcontents csistoragecapacities networkpolicies \
        flowschemas checkout wishlist thumbnails postgresql workflows benutzerkonto einstellungen sitemap.xml";
    let replaced: Vec<_> = names.split(' ').filter(|name| route(&format!("/{name}")) == "/{id}").collect();
    assert_eq!(replaced, [""; 0]);
    assert_eq!(route("/ALYiDcrb/M_UzZQ_-fvUy_MgNiPDKbA"), "/{id}/{id}");

    let alphabet = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_";
    let mut random = StdRng::seed_from_u64(5);
    let kept = [(26, 20, 20), (62, 8, 40), (52, 20, 5), (64, 22, 1)].map(|(symbols, length, limit)| {
        let mut token =
            || (0..length).map(|_| char::from(alphabet[random.random_range(0..symbols)])).collect::<String>();
        ((0..1000).filter(|_| route(&format!("/{}", token())) != "/{id}").count(), limit)
    });
    assert!(kept.iter().all(|(count, limit)| count <= limit), "{kept:?}");
}

fn limited(limiter: &mut Limiter, protocol: Protocol, target: &str, status: &str) -> String {
    let mut request = Request::new(protocol, Role::Server, 0);
    (request.target, request.status) = (target.into(), status.into());
    limiter.apply(&mut request);
    request.target.into()
}

#[test]
fn only_the_segment_with_too_many_values_collapses() {
    let limiter = &mut Limiter::default();
    let routes: BTreeSet<_> =
        (0..5000).map(|n| limited(limiter, Protocol::Http, &format!("/users/n{n}/cart"), "200")).collect();
    assert!(routes.len() == 65 && routes.contains("/users/*/cart"));
    assert_eq!(limited(limiter, Protocol::Http, "/users/n0/cart", "200"), "/users/n0/cart");
    assert_eq!(limited(limiter, Protocol::Http, "/health", "200"), "/health");
}

#[test]
fn a_scanner_leaves_room_and_the_total_is_bounded() {
    let limiter = &mut Limiter::default();
    let mut count = |protocol, status| {
        let path = |n: u32| format!("/a{}/b{}/c{n}", n % 61, n % 59);
        (0..9000).map(|n| limited(limiter, protocol, &path(n), status)).collect::<BTreeSet<_>>().len()
    };
    assert!(count(Protocol::Http, "404") < 300);
    assert!((300..2048).contains(&count(Protocol::Http, "200")));
    assert_eq!(count(Protocol::Kafka, ""), 513);
}
