//! The routes for changes and resource history.

use std::sync::Arc;

use axum::{
    Extension, Router,
    extract::RawQuery,
    response::{IntoResponse, Response},
    routing::get,
};
use serde::Serialize;
use serde_json::{Value, json, value::RawValue};
use sextant_kubernetes::{FieldChange, ObjectFilter, ObjectRef, Version};
use sextant_model::{ErrorClass, Gaps, ScopedTenant};
use sextant_proto::WriteError;
use sextant_security::routes::{self, Mount};
use sextant_server::{BadParameter, Lazy, Params, ResponseWriter, Tenants, params::now_ns};

use crate::{
    Change, ChangesRequest, HistoryReader, Outline, Pages, QueryError, TimeRange, Wanted, changes,
    differences::{first_differences, order},
    params::{MILLISECOND, nanoseconds, rfc3339, subject, time},
    search::{Survey, choose, search},
};

const HOUR: i64 = 3_600_000 * MILLISECOND;

const CHANGES_DEFAULT: usize = 100;
const OBJECTS_DEFAULT: usize = 1000;
/// The largest `limit`.
const LIMIT_MAX: usize = 10_000;

const OF_CHANGES: &[&str] = &["around", "window", "cluster", "namespace", "workload", "limit"];
const OF_ANNOTATIONS: &[&str] = &["from", "to", "cluster", "namespace", "workload", "limit"];
const OF_STATE: &[&str] = &["time", "cluster", "kind", "namespace", "name", "uid", "limit"];
const OF_RANGE: &[&str] = &["start", "end", "cluster", "kind", "namespace", "name", "uid", "limit"];

/// The history that a request reads, and whose it is.
struct Reader {
    history: Arc<dyn HistoryReader>,
    tenants: Vec<ScopedTenant>,
}

type Answer = Result<Response, QueryError>;

/// The routes, relative to `/api/v1`. They need the extension [`Tenants`].
pub fn routes(reader_of: Arc<dyn Fn(Vec<ScopedTenant>) -> Arc<dyn HistoryReader> + Send + Sync>) -> Router {
    Router::new()
        .mount(routes::CHANGES, endpoint(&reader_of, OF_CHANGES, ranked))
        .mount(routes::CHANGE_ANNOTATIONS, endpoint(&reader_of, OF_ANNOTATIONS, annotations))
        .mount(routes::RESOURCES, endpoint(&reader_of, OF_STATE, state))
        .mount(routes::RESOURCE_HISTORY, endpoint(&reader_of, OF_RANGE, history))
        .mount(routes::RESOURCE_DIFF, endpoint(&reader_of, OF_RANGE, compared))
}

fn endpoint<F: Future<Output = Answer> + Send + 'static>(
    reader_of: &Arc<dyn Fn(Vec<ScopedTenant>) -> Arc<dyn HistoryReader> + Send + Sync>,
    known: &'static [&'static str],
    answer: fn(Reader, Params) -> F,
) -> axum::routing::MethodRouter {
    let reader_of = reader_of.clone();
    get(move |Extension(tenants): Extension<Tenants>, RawQuery(query): RawQuery| async move {
        let params = Params::parse(query.as_deref(), b"");
        if let Err(e) = params.check_known(&[known, &["partial_response"]].concat()) {
            return respond(Err(e.into()));
        }
        let reader = || Reader { history: reader_of(tenants.0.clone()), tenants: tenants.0.clone() };
        respond(despite_gaps(&tenants.0, || answer(reader(), params.clone())).await)
    })
}

/// Runs a request again if it failed and has found new gaps, since it may have listed an object from a block that it now lacks.
pub async fn despite_gaps<T, F>(tenants: &[ScopedTenant], request: impl Fn() -> F) -> Result<T, QueryError>
where
    F: Future<Output = Result<T, QueryError>>,
{
    let gaps = || Gaps::of(tenants).map(|gaps| gaps.count());
    loop {
        let before = gaps();
        match request().await {
            Err(e) if e.class == ErrorClass::Unavailable && gaps() > before => {}
            done => return done,
        }
    }
}

fn respond(answer: Answer) -> Response {
    answer.unwrap_or_else(|e| sextant_server::error(e.class, &e.message))
}

impl From<WriteError> for QueryError {
    fn from(e: WriteError) -> Self {
        Self { class: e.class, message: e.reason }
    }
}

impl From<BadParameter> for QueryError {
    fn from(e: BadParameter) -> Self {
        Self { class: ErrorClass::BadRequest, message: e.0 }
    }
}

async fn ranked(reader: Reader, params: Params) -> Answer {
    let around = time(&params, "around")?.unwrap_or_else(now_ns);
    let window = match params.duration("window")? {
        None => HOUR,
        Some(ms) if ms > 0 => ms.saturating_mul(MILLISECOND),
        Some(_) => return Err(BadParameter::invalid("window", "it must be positive").into()),
    };
    let limit = limit(&params, CHANGES_DEFAULT)?;
    let range = around.saturating_sub(window)..=around.saturating_add(window);
    let request = request(&params, around, range, limit + 1)?;
    let Survey { changes: mut found, mut warnings, reduced, .. } = search(&*reader.history, &request).await?;
    warnings.extend(reduced);
    choose(&mut found, &request, limit);
    List::new(&reader, limit, warnings)?.of(found, |c: Change| {
        json!({
            "time": rfc3339(c.time), "cluster": c.cluster, "kind": c.kind, "namespace": c.namespace, "name": c.name,
            "uid": c.uid, "workload": c.workload, "category": c.category, "summary": c.summary, "diff": c.diff,
            "actor": c.actor, "audit_user": c.audit_user, "manager": c.manager, "score": c.score, "reasons": c.reasons,
        })
    })
}

/// A bare array in Grafana's annotation format, for a range in Unix milliseconds.
async fn annotations(reader: Reader, params: Params) -> Answer {
    let bound = |name: &str| match params.get(name).and_then(|text| text.parse::<i64>().ok()) {
        Some(ms) => nanoseconds(name, ms).map(Some),
        None => time(&params, name),
    };
    let range = range(("from", bound("from")?), ("to", bound("to")?))?;
    let request = request(&params, *range.end(), range, limit(&params, CHANGES_DEFAULT)?)?;
    let mut found = changes(&*reader.history, &request).await?;
    found.sort_by_key(|change| change.time);
    let annotation = |c: &Change| {
        let tags: Vec<_> =
            [&c.category, &c.cluster, &c.namespace].into_iter().filter(|t| !t.is_empty()).collect();
        let by = if c.actor.is_empty() { String::new() } else { format!(" (by {})", c.actor) };
        let title = format!("{} {}", c.kind, c.name);
        json!({"time": c.time / MILLISECOND, "title": title, "text": format!("{}{by}", c.summary), "tags": tags})
    };
    Ok(sextant_server::json(&Lazy(|| found.iter().map(annotation)))?)
}

async fn state(reader: Reader, params: Params) -> Answer {
    let (at, limit) = (time(&params, "time")?.unwrap_or_else(now_ns), limit(&params, OBJECTS_DEFAULT)?);
    let mut found = reader.history.outlines(&filter(&params), Wanted::State(at), limit + 1).await?;
    found.sort_by(|a, b| order(&a.version.id).cmp(&order(&b.version.id)));
    versions(&reader, &found, limit).await
}

async fn history(reader: Reader, params: Params) -> Answer {
    let (range, limit) = (start_and_end(&params)?, limit(&params, OBJECTS_DEFAULT)?);
    versions(
        &reader,
        &reader.history.outlines(&filter(&params), Wanted::Versions(range), limit + 1).await?,
        limit,
    )
    .await
}

async fn compared(reader: Reader, params: Params) -> Answer {
    let (range, limit) = (start_and_end(&params)?, limit(&params, OBJECTS_DEFAULT)?);
    let found = first_differences(&*reader.history, &filter(&params), range.into_inner(), limit + 1).await?;
    List::new(&reader, limit, Vec::new())?
        .of(found, |d| identified(d.id, json!({"action": d.action.name(), "diff": d.diff})))
}

async fn versions(reader: &Reader, outlines: &[Outline], limit: usize) -> Answer {
    let (mut list, mut pages) = (List::new(reader, limit, Vec::new())?, Pages::default());
    while !list.is_full()
        && let Some(page) = pages.next(&*reader.history, &outlines[..limit.min(outlines.len())]).await?
    {
        page.versions.iter().try_for_each(|found| list.push(&version(found)))?;
    }
    list.finish(outlines.len())
}

fn version(v: &Version) -> impl Serialize {
    #[derive(Serialize)]
    struct Shown<'a> {
        #[serde(flatten)]
        fields: Value,
        diff: &'a [FieldChange],
        /// Null if it is not JSON.
        object: Option<&'a RawValue>,
    }
    let fields = json!({
        "time": rfc3339(v.time), "resource_version": v.resource_version, "action": v.action.name(),
        "workload": v.workload, "manager": v.manager, "audit_user": v.audit_user,
    });
    Shown {
        fields: identified(v.id.clone(), fields),
        diff: &v.diff,
        object: serde_json::from_str(&v.object).ok(),
    }
}

fn identified(id: ObjectRef, mut fields: Value) -> Value {
    let ObjectRef { cluster, api_version, kind, namespace, name, uid } = id;
    let names = ["cluster", "api_version", "kind", "namespace", "name", "uid"];
    for (key, value) in names.into_iter().zip([cluster, api_version, kind, namespace, name, uid]) {
        fields[key] = value.into();
    }
    fields
}

/// A successful response. It ends at `limit` results, or at half of the request's memory.
struct List {
    body: ResponseWriter,
    shown: usize,
    limit: usize,
    bytes_max: usize,
    tenants: Vec<ScopedTenant>,
    warnings: Vec<String>,
}

impl List {
    fn new(reader: &Reader, limit: usize, warnings: Vec<String>) -> Result<Self, QueryError> {
        let mut body = ResponseWriter::default();
        body.text(r#"{"data":["#)?;
        Ok(Self {
            body,
            shown: 0,
            limit,
            bytes_max: reader.history.memory_limit() / 2,
            tenants: reader.tenants.clone(),
            warnings,
        })
    }

    fn is_full(&self) -> bool {
        self.shown == self.limit || self.body.bytes() >= self.bytes_max
    }

    fn push(&mut self, result: &impl Serialize) -> Result<(), QueryError> {
        if !self.is_full() {
            self.body.text(if self.shown == 0 { "" } else { "," })?;
            self.body.value(result)?;
            self.shown += 1;
        }
        Ok(())
    }

    fn of<T>(mut self, found: Vec<T>, to_json: impl Fn(T) -> Value) -> Answer {
        let count = found.len();
        found.into_iter().try_for_each(|result| self.push(&to_json(result)))?;
        self.finish(count)
    }

    fn finish(self, found: usize) -> Answer {
        let Self { mut body, shown, limit, mut warnings, tenants, .. } = self;
        warnings.extend(Gaps::warnings_of(&tenants));
        if found > shown {
            let bound = if shown == limit { "`limit`" } else { "max_query_memory_bytes and --memory-limit," };
            warnings
                .push(format!("only the first {shown} results are shown; raise {bound} or narrow the query"));
        }
        body.text(r#"],"status":"success""#)?;
        if !warnings.is_empty() {
            body.text(r#","warnings":"#)?;
            body.value(&warnings)?;
        }
        body.text("}")?;
        Ok(body.into_response())
    }
}

fn request(
    params: &Params,
    around: i64,
    range: TimeRange,
    limit: usize,
) -> Result<ChangesRequest, BadParameter> {
    let [cluster, namespace, workload] = subject(params)?;
    Ok(ChangesRequest { around, range, cluster, namespace, workload, limit })
}

/// Each parameter may be repeated. An empty one is ignored, as dashboards send it for "all".
fn filter(params: &Params) -> ObjectFilter {
    let all = |name| params.all(name).into_iter().filter(|v| !v.is_empty()).map(str::to_owned).collect();
    ObjectFilter {
        clusters: all("cluster"),
        kinds: all("kind"),
        namespaces: all("namespace"),
        names: all("name"),
        uids: all("uid"),
    }
}

fn limit(params: &Params, default: usize) -> Result<usize, BadParameter> {
    match params.get("limit").filter(|text| !text.is_empty()).map(str::parse) {
        None => Ok(default),
        Some(Ok(limit @ 1..=LIMIT_MAX)) => Ok(limit),
        Some(_) => Err(BadParameter::invalid("limit", format!("expected a number from 1 to {LIMIT_MAX}"))),
    }
}

fn start_and_end(params: &Params) -> Result<TimeRange, BadParameter> {
    range(("start", time(params, "start")?), ("end", time(params, "end")?))
}

/// By default, the range ends now and is an hour long.
fn range(start: (&str, Option<i64>), end: (&str, Option<i64>)) -> Result<TimeRange, BadParameter> {
    let last = end.1.unwrap_or_else(now_ns);
    match start.1.unwrap_or(last.saturating_sub(HOUR)) {
        first if first > last => Err(BadParameter::invalid(start.0, format!("it is after {:?}", end.0))),
        first => Ok(first..=last),
    }
}
