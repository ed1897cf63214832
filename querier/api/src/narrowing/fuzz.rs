//! The fuzz function of request filters.

use axum::{body::Body, extract::Request, http::header};
use sextant_model::Matcher;
use sextant_promql::{Expr, parse_expr, parse_metric_selector};
use sextant_security::routes::*;
use sextant_server::Params;

use super::{matchers::SELECTING, narrow, reads_form, refused, route_of};

/// Adds a filter to a request's URL, as a proxy does, and panics if a handler would get a selector without it.
///
/// The input is `PATH?PARAMETERS`. For a POST, the content type and the body follow on further lines. Returns `None` if it is refused.
pub fn fuzz_filters(data: &[u8]) -> Option<()> {
    let mut lines = data.splitn(3, |byte| *byte == b'\n');
    let (uri, kind, body) = (lines.next()?, lines.next(), lines.next().unwrap_or_default());
    if !uri.contains(&b'?') || uri.contains(&b'#') {
        return None;
    }
    let request = Request::builder()
        .method(if kind.is_some() { "POST" } else { "GET" })
        .uri([uri, b"&extra_label=team=shop"].concat())
        .header(header::CONTENT_TYPE, kind.unwrap_or_default())
        .body(Body::empty())
        .ok()?;
    let (route, mut parts) = (route_of(&request)?, request.into_parts().0);
    refused::check_parameters(route, parts.uri.query()?.as_bytes()).ok()?;
    assert!(SELECTING.contains(&route), "{} ignores the filter", route.path);
    let has_form = reads_form(route, &parts);
    let body =
        narrow(route, &mut parts, if has_form { body } else { &[] }).ok()?.expect("the request changes");

    let params = Params::parse(parts.uri.query(), if has_form { body.as_bytes() } else { &[] });
    let check =
        |matchers: &[Matcher]| assert!(matchers.contains(&Matcher::equal("team", "shop")), "{matchers:?}");
    if [SERIES, LABELS, LABEL_VALUES, FEDERATE].contains(&route) {
        let selectors = params.all("match[]");
        // Without a selector, the other routes list everything.
        assert!(!selectors.is_empty() || [SERIES, FEDERATE].contains(&route));
        return selectors
            .into_iter()
            .try_for_each(|text| parse_metric_selector(text).ok().map(|found| check(&found)));
    }
    let root = parse_expr(params.get("query")?).ok()?;
    let mut open = vec![&root];
    while let Some(expr) = open.pop() {
        match expr {
            Expr::VectorSelector(vector) => check(&vector.matchers),
            Expr::MatrixSelector(matrix) => check(&matrix.selector.matchers),
            other => open.extend(other.children()),
        }
    }
    Some(())
}
