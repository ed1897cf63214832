//! A tool's request to a route of this process.

use axum::{
    Router,
    body::Body,
    http::{Method, Request, Response, header, request::Parts},
};
use futures::StreamExt;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use sextant_changes::params::rfc3339;
use sextant_kubernetes::items;
use sextant_runtime::memory::{MemoryUse, Reservation, pool};
use sextant_security::{Access, Identity, Right, access, routes};
use sextant_server::tenants::TENANT_HEADER;
use tower::ServiceExt;

use crate::{arguments::Arguments, output::shorten_text, prefix::Prefix};

const ERROR_BYTES_MAX: usize = 4096;

pub struct Call {
    path: String,
    query: Vec<(&'static str, String)>,
    /// A further path. The body gets its response as the field `also`, and its failure is a warning.
    also: Option<&'static str>,
}

pub struct Reply {
    pub body: Value,
    pub warnings: Vec<Value>,
    /// Whether the body lacks the end of the response.
    pub is_cut: bool,
    memory: Vec<Reservation>,
}

/// A tool error. The audit trail records its HTTP status.
pub struct Failure {
    pub status: u16,
    pub message: String,
}

impl Failure {
    pub fn new(status: u16, message: impl ToString) -> Self {
        Self { status, message: shorten_text(message.to_string().trim_end(), ERROR_BYTES_MAX) }
    }
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Self::new(400, message)
    }
}

impl Call {
    pub fn get(path: &'static str) -> Self {
        Self { path: path.to_owned(), query: Vec::new(), also: None }
    }

    pub fn also(self, path: &'static str) -> Self {
        Self { also: Some(path), ..self }
    }

    /// Fills in the path's `{}`.
    pub fn segment(self, value: &str) -> Self {
        Self {
            path: self.path.replace("{}", &utf8_percent_encode(value, NON_ALPHANUMERIC).to_string()),
            ..self
        }
    }

    /// Adds a parameter, unless it is empty.
    pub fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.query.extend(Some((name, value.to_string())).filter(|(_, value)| !value.is_empty()));
        self
    }

    /// Adds arguments under their own names.
    pub fn pass(self, arguments: &Arguments, names: &[&'static str]) -> Self {
        names.iter().fold(self, |call, name| call.with(name, arguments.text(name)))
    }

    pub fn time(self, name: &'static str, time: Option<i64>) -> Self {
        self.with(name, time.map(rfc3339).unwrap_or_default())
    }

    pub fn range(self, [start, end]: [i64; 2]) -> Self {
        self.time("start", Some(start)).time("end", Some(end))
    }

    /// Requests one result more than is shown, which tells whether there are more.
    pub fn limit(self, arguments: &Arguments) -> Self {
        self.with("limit", arguments.limit + 1)
    }

    pub async fn send(self, api: Router, caller: &Parts) -> Result<Reply, Failure> {
        let also = self.also;
        let mut reply = self.send_one(api.clone(), caller).await?;
        let Some(path) = also else { return Ok(reply) };
        match Self::get(path).send_one(api, caller).await {
            Ok(more) => {
                reply.body["also"] = more.body;
                reply.is_cut |= more.is_cut;
                reply.memory.extend(more.memory);
            }
            Err(failure) => reply.warnings.push(format!("cannot read {path}: {}", failure.message).into()),
        }
        Ok(reply)
    }

    async fn send_one(self, api: Router, caller: &Parts) -> Result<Reply, Failure> {
        // The caller was authorized only for reading within their scope.
        if access(&Method::GET, &self.path) != Access::Tenants(Right::Read)
            || !routes::find(&Method::GET, &self.path).is_ok_and(|route| route.applies_scope)
        {
            return Err(Failure::new(403, format!("tools may not request {}", self.path)));
        }
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(self.query).finish();
        let mut request = Request::get(format!("{}?{query}", self.path))
            .header("x-loki-response-encoding-flags", "categorize-labels");
        if let Some(tenants) = caller.headers.get(TENANT_HEADER) {
            request = request.header(TENANT_HEADER, tenants);
        }
        if let Some(identity) = caller.extensions.get::<Identity>() {
            request = request.extension(identity.clone());
        }
        let request = request.body(Body::empty()).map_err(|error| error.to_string())?;
        let Ok(response) = api.oneshot(request).await;
        read(response).await
    }
}

/// Dropping the rest of a long response cancels its query.
async fn read(response: Response<Body>) -> Result<Reply, Failure> {
    let (head, body) = response.into_parts();
    let (mut chunks, mut prefix) = (body.into_data_stream(), Prefix::default());
    let memory = pool(MemoryUse::Query).reservation();
    while !prefix.is_cut
        && let Some(chunk) = chunks.next().await
    {
        let bytes = prefix.push(&chunk.map_err(|error| Failure::new(500, error))?);
        memory.try_grow(bytes).map_err(|full| Failure::new(503, full))?;
    }
    let (status, is_cut) = (head.status.as_u16(), prefix.is_cut);
    if !head.status.is_success() {
        let text = String::from_utf8_lossy(&prefix.bytes);
        let json: Value = serde_json::from_str(&text).unwrap_or_default();
        let hint = if text.starts_with("404 page") { "only queriers serve the tools: " } else { "" };
        return Err(Failure::new(status, format!("{hint}{}", json["error"].as_str().unwrap_or(&text))));
    }
    let body = prefix.parse().map_err(|reason| Failure::new(422, reason))?;
    let in_headers = head.headers.get_all(header::WARNING).into_iter();
    let in_headers = in_headers.filter_map(|value| Some(value.to_str().ok()?.split('"').nth(1)?.into()));
    let in_body = items(&body, "/warnings").iter().chain(items(&body, "/infos")).chain(body.get("message"));
    // Its count would include the result that is not shown.
    let in_body =
        in_body.filter(|warning| !warning.as_str().is_some_and(|text| text.contains("raise `limit`")));
    let warnings = in_body.cloned().chain(in_headers).collect();
    Ok(Reply { body, warnings, is_cut, memory: vec![memory] })
}
