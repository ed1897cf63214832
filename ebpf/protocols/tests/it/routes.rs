//! Templates of URL paths, and the limits on their number.

use std::collections::BTreeSet;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_ebpf_protocols::{Limiter, Patterns, Protocol, Request, Role, fuzz};

use crate::{
    http1::get,
    script::{attributes, client, play},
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

/// The route in the metrics, if no further request follows.
fn label(limiter: &mut Limiter, path: &str) -> String {
    let route = limited(limiter, Protocol::Http, path, "200");
    limiter.one_off_label(&route).map_or(route, Into::into)
}

#[test]
fn frequent_paths_displace_one_off_ones_which_are_no_labels() {
    let shapes: [fn(u32) -> String; 2] = [|n| format!("/n{n}"), |n| format!("/a{}/n{n}/x/y", n % 20)];
    for (one_off, mut random) in shapes.map(|shape| (shape, StdRng::seed_from_u64(6))) {
        let (limiter, mut labels) = (&mut Limiter::default(), BTreeSet::new());
        let frequent = ["/checkout", "/login", "/api/orders/open"];
        for n in 0..5000 {
            labels.insert(label(limiter, &one_off(n)));
            if n > 2000 && random.random_bool(0.05) {
                label(limiter, frequent[random.random_range(0..3)]);
            }
        }
        assert_eq!(frequent.map(|path| label(limiter, path)), frequent);
        assert!(labels.iter().filter(|label| label.contains("/n")).count() <= 8, "{labels:?}");
    }
    assert_eq!(label(&mut Limiter::default(), "/patients/john-smith/conditions/diabetes"), "/patients/*");
}

#[test]
fn equally_popular_paths_do_not_keep_replacing_each_other() {
    for paths in [300, 5000] {
        let (limiter, mut random) = (&mut Limiter::default(), StdRng::seed_from_u64(7));
        let labels = BTreeSet::from_iter(
            (0..30_000).map(|_| label(limiter, &format!("/n{}", random.random_range(0..paths)))),
        );
        assert!(labels.len() < 90, "{}", labels.len());
        assert!((0..300).any(|_| label(limiter, "/checkout") == "/checkout"));
    }
}

#[test]
fn the_most_specific_pattern_replaces_route_and_path() {
    let all = ["/patients/:name/*", "/patients/{name}", "/patients/new", "/api/2026-01/*/notes", "/"];
    let patterns = Patterns::new(all).unwrap();
    for (path, expected) in [
        ("/patients/secret/conditions/secret", "/patients/:name/*"),
        ("//Patients/secret/?a=b", "/patients/{name}"),
        ("/patients/7", "/patients/{name}"),
        ("/patients/new", "/patients/new"),
        ("/api/2026-01/secret/notes", "/api/{id}/*/notes"),
        ("/patients", "/patients"),
    ] {
        let mut request = play(Role::Server, &[client(get(path))], || usize::MAX).remove(0);
        assert_eq!(patterns.apply(&mut request), path != "/patients");
        assert!(
            attributes(&request).contains(&format!("http.route={expected} url.path={expected} ")),
            "{path}"
        );
    }
    for (pattern, fault) in [
        ("a/b", "slash"),
        ("/a/{b", "\"{b\""),
        ("/*.png", "plain"),
        ("/a?b", "plain"),
        (&"/a".repeat(13), "at most"),
    ] {
        assert!(Patterns::new([pattern]).unwrap_err().contains(fault), "{pattern}");
    }
    assert!(Patterns::new(["/a"; 501]).unwrap_err().contains("limit of 500"));
    let seed = format!("/patients/a/b\n{}", all.join("\n"));
    sextant_testkit::mutations(seed.into_bytes(), 500).for_each(|input| fuzz::fuzz_patterns(&input));
}
