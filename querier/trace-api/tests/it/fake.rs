//! A reader that has one trace and records what it is asked.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use axum::{body::Body, http::Request, response::Response};
use opentelemetry_proto::tonic::{common::v1::AnyValue, trace::v1::ResourceSpans};
use parking_lot::Mutex;
use serde_json::{Value, json};
use sextant_model::{ScopedTenant, Tenancy};
use sextant_server::tenants::resolve_tenants;
use sextant_tables::{attributes, spans::TraceId};
use sextant_trace_api::TraceApi;
use sextant_traceql::{Field, FieldExpr, Intrinsic, Scope};
use sextant_traceql_eval::reader::*;
use tower::ServiceExt;

pub const SECOND: i64 = 1_000_000_000;
/// The trace `ab`, which is complete, and `ff`, which is truncated.
const IDS: [TraceId; 2] = [0xab_u128.to_be_bytes(), 0xff_u128.to_be_bytes()];

pub fn resource_spans() -> ResourceSpans {
    let trace_id = format!("{:032x}", 0xab);
    let text = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
    let span = json!({
        "traceId": trace_id, "spanId": "0000000000000002", "parentSpanId": "0000000000000001", "name": "get \"a\"",
        "kind": 3, "flags": 257, "startTimeUnixNano": "5000000", "endTimeUnixNano": "7500999", "droppedLinksCount": 4,
        "status": {"code": 2, "message": "refused"},
        "attributes": [
            {"key": "big", "value": {"intValue": "9007199254740993"}},
            {"key": "list", "value": {"arrayValue": {"values": [{"intValue": "0"}, {"boolValue": false}]}}},
            text("network.peer.address", "192.0.2.1"),
            {"key": "network.peer.port", "value": {"intValue": "5432"}},
            text("peer.service", "db"),
            {"key": "ratio", "value": {"doubleValue": 0.5}},
            {"key": "raw", "value": {"bytesValue": "AP8="}},
        ],
        "events": [{"timeUnixNano": "6000000", "name": "retry", "attributes": [text("why", "")]}],
        "links": [{"traceId": "01".repeat(16), "spanId": "0000000000000009"}],
    });
    serde_json::from_value(json!({
        "resource": {"attributes": [text("service.name", "web"), text("zone", "north")]},
        "scopeSpans": [{"scope": {"name": "lib"}, "spans": [span]}],
    }))
    .unwrap()
}

#[derive(Default)]
pub struct Fake {
    asked: Mutex<Vec<(String, TimeRange)>>,
}

impl Fake {
    fn record(&self, what: String, range: TimeRange) {
        self.asked.lock().push((what, range));
    }
}

fn label(name: &str) -> Vec<(String, AnyValue)> {
    vec![(name.to_owned(), attributes::Value::Int(7).to_otlp())]
}

fn shown(filter: Option<FieldExpr>) -> String {
    filter.map(|filter| format!(" where {filter}")).unwrap_or_default()
}

type Result<T> = std::result::Result<T, TraceError>;

#[async_trait]
impl TraceReader for Fake {
    async fn traces(&self, _: &[ScopedTenant], ids: Vec<TraceId>, range: TimeRange) -> Result<Vec<Trace>> {
        self.record(format!("{} traces", ids.len()), range);
        let trace = |id| Trace { id, resource_spans: vec![resource_spans()], truncated: None };
        Ok(ids.into_iter().filter(|id| IDS.contains(id)).map(trace).collect())
    }

    /// Only this method tells of spans outside a scope, so every route by id must use it.
    async fn lookup(
        &self,
        tenants: &[ScopedTenant],
        ids: Vec<TraceId>,
        range: TimeRange,
    ) -> Result<Vec<Trace>> {
        let mut traces = self.traces(tenants, ids, range).await?;
        for trace in &mut traces {
            trace.truncated = (trace.id == IDS[1]).then(|| "too many spans".to_owned());
        }
        Ok(traces)
    }

    async fn search(&self, _: &[ScopedTenant], r: SearchRequest) -> Result<Answer<Vec<FoundTrace>>> {
        self.record(format!("{}; {} by {}", r.query, r.limit, r.spans_per_spanset), r.range);
        let span =
            FoundSpan { id: [2; 8], name: None, start_ns: 5, duration_ns: 6, attributes: label("size") };
        let trace = FoundTrace {
            id: IDS[0],
            root: None,
            start_ns: 5,
            duration_ns: 2_900_000,
            services: [("web".to_owned(), (2, 0))].into(),
            spansets: vec![Spanset { spans: vec![span], matched: 2, attributes: Vec::new() }],
        };
        Ok(Answer {
            value: vec![trace],
            inspected_traces: 1,
            inspected_spans: 2,
            inspected_bytes: 3,
            warning: None,
        })
    }

    async fn metrics(&self, _: &[ScopedTenant], r: MetricsRequest) -> Result<Answer<Vec<Series>>> {
        self.record(
            format!("step {:?} ms; {} exemplars", r.step.map(|ns| ns / 1_000_000), r.exemplars),
            r.range,
        );
        let series = Series {
            labels: label("code"),
            samples: vec![(SECOND, f64::NAN), (2 * SECOND, 0.0)],
            exemplars: vec![Exemplar { trace_id: IDS[0], time_ns: SECOND, value: 1.5 }],
        };
        Ok(Answer { value: vec![series; 2], ..Answer::default() })
    }

    async fn tag_names(
        &self,
        _: &[ScopedTenant],
        scopes: Vec<Scope>,
        filter: Option<FieldExpr>,
        range: TimeRange,
    ) -> Result<BTreeMap<Scope, Vec<String>>> {
        self.record(format!("names{}", shown(filter)), range);
        Ok(scopes.into_iter().map(|scope| (scope, vec!["a".to_owned(), scope.as_str().to_owned()])).collect())
    }

    async fn tag_values(
        &self,
        _: &[ScopedTenant],
        field: Field,
        filter: Option<FieldExpr>,
        range: TimeRange,
        _: Option<usize>,
    ) -> Result<Vec<TagValue>> {
        self.record(format!("{field}{}", shown(filter)), range);
        Ok(match field {
            Field::Intrinsic(Intrinsic::Kind) => {
                ["server", "unspecified"].map(|k| TagValue::Keyword(k.into())).into()
            }
            _ => vec![TagValue::String("7".into()), TagValue::Int(7), TagValue::Float(7.0)],
        })
    }

    async fn dependencies(&self, _: &[ScopedTenant], range: TimeRange) -> Result<Answer<Vec<Dependency>>> {
        self.record("dependencies".to_owned(), range);
        let value = vec![Dependency { parent: "web".into(), child: "db".into(), calls: 3, errors: 1 }];
        Ok(Answer { value, ..Answer::default() })
    }
}

pub struct Reply {
    pub head: Response<()>,
    pub body: Vec<u8>,
    /// A description and the range of each call to the reader.
    pub asked: Vec<(String, TimeRange)>,
}

impl Reply {
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&self.body)))
    }
}

/// Sends a request. Characters that a URL cannot have are encoded.
pub fn get_as(url: &str, accept: &str) -> Reply {
    const UNSAFE: &percent_encoding::AsciiSet =
        &percent_encoding::CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');
    let fake = Arc::new(Fake::default());
    let tenants = Arc::new(|name: Option<&str>| resolve_tenants(name, Tenancy::Off));
    let api = TraceApi { reader: fake.clone(), tenants, regex_budget: Arc::new(|_| 1 << 20) };
    let url = percent_encoding::utf8_percent_encode(url, UNSAFE).to_string();
    let request = Request::get(url).header("Accept", accept).body(Body::empty()).unwrap();
    futures::executor::block_on(async {
        let (head, body) = api.http_routes().oneshot(request).await.unwrap().into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap().into();
        Reply { head: Response::from_parts(head, ()), body, asked: fake.asked.lock().clone() }
    })
}

pub fn get(url: &str) -> Reply {
    get_as(url, "*/*")
}

/// The first call to the reader.
pub fn asked(url: &str) -> (String, TimeRange) {
    let mut reply = get(url);
    assert_eq!(reply.head.status(), 200, "{url}: {}", String::from_utf8_lossy(&reply.body));
    reply.asked.remove(0)
}

/// Checks that each request gets a 400 with the given text, without reaching the reader.
pub fn assert_rejected(prefix: &str, cases: &[(&str, &str)]) {
    for (url, cause) in cases {
        let reply = get(&format!("{prefix}{url}"));
        let text = String::from_utf8_lossy(&reply.body);
        assert!(
            reply.head.status() == 400 && text.contains(cause) && reply.asked.is_empty(),
            "{url}: {text}"
        );
    }
}
