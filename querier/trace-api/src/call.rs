//! What the handlers of all protocols share: the tenants of a request, and errors.

use std::sync::Arc;

use axum::{
    extract::FromRequestParts,
    http::{Extensions, HeaderMap, request::Parts},
    response::{IntoResponse, Response},
};
use sextant_model::{ErrorClass, ScopedTenant, with_regex_budget};
use sextant_server::{
    BadParameter, plain_error,
    tenants::{TENANT_HEADER, with_gaps},
};
use sextant_traceql_eval::reader::{TraceError, TraceReader};

use crate::TraceApi;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A failed request. As a response, it is a line of text.
#[derive(Debug)]
pub struct Error {
    pub class: ErrorClass,
    pub message: String,
}

impl Error {
    pub fn bad(message: impl ToString) -> Self {
        Self { class: ErrorClass::BadRequest, message: message.to_string() }
    }

    pub fn invalid(parameter: &str, reason: impl std::fmt::Display) -> Self {
        Self::bad(BadParameter::invalid(parameter, reason))
    }

    pub fn trace_not_found() -> Self {
        Self { class: ErrorClass::NotFound, message: "trace not found".to_owned() }
    }
}

impl From<TraceError> for Error {
    fn from(TraceError { class, message }: TraceError) -> Self {
        if class == ErrorClass::Internal {
            tracing::warn!(error = message, "trace query failed");
        }
        Self { class, message }
    }
}

/// A JSON response within the memory budget.
pub fn json(value: &impl serde::Serialize) -> Result<Response> {
    sextant_server::json(value).map_err(|error| Error { class: error.class, message: error.reason })
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        plain_error(self.class, &self.message)
    }
}

impl From<Error> for tonic::Status {
    fn from(error: Error) -> Self {
        Self::new(error.class.grpc().into(), error.message)
    }
}

/// The reader and the tenants of one request.
pub struct Call {
    pub reader: Arc<dyn TraceReader>,
    pub tenants: Vec<ScopedTenant>,
    regex_budget: usize,
}

impl Call {
    pub fn new(api: &TraceApi, headers: &HeaderMap, extensions: &Extensions) -> Result<Self> {
        let header = headers.get(TENANT_HEADER).map(|value| String::from_utf8_lossy(value.as_bytes()));
        let tenants = (api.tenants)(header.as_deref())
            .map_err(|message| Error { class: ErrorClass::Unauthenticated, message })?;
        let tenants = with_gaps(tenants, extensions);
        Ok(Self { reader: api.reader.clone(), regex_budget: (api.regex_budget)(&tenants), tenants })
    }

    /// Runs a TraceQL parser within the tenants' budget for regular expressions.
    pub fn parse<T>(&self, text: &str, parser: fn(&str) -> T) -> T {
        with_regex_budget(self.regex_budget, || parser(text)).0
    }
}

impl FromRequestParts<TraceApi> for Call {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, api: &TraceApi) -> Result<Self> {
        Self::new(api, &parts.headers, &parts.extensions)
    }
}
