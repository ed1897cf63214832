//! Turns a handler into a route that identifies tenants and buffers the body within the memory budget.

use std::sync::Arc;

use axum::{
    Extension,
    extract::{Request as HttpRequest, State},
    http::request::Parts,
    middleware::{Next, from_fn_with_state},
    response::Response,
    routing::{MethodFilter, MethodRouter, on},
};
use serde::Serialize;
use sextant_model::{ErrorClass, ScopedTenant};
use sextant_server::{
    TenantResolver, Tenants,
    body::{self, BodyKind},
    one_tenant,
    tenants::{TENANT_HEADER, with_gaps},
};

use crate::{Error, Request, protocol::Protocol};

/// What the methods of a service share. Their routes need no middleware for tenants or bodies.
#[derive(Clone)]
pub struct Service {
    /// A write names exactly one tenant. A query may also be sent by `GET`.
    pub kind: BodyKind,
    pub tenants: TenantResolver,
    /// The largest message of these tenants, as sent and decompressed.
    pub bytes_max: Arc<dyn Fn(&[ScopedTenant]) -> usize + Send + Sync>,
    /// Called when a request of known tenants fails before it reaches its handler.
    pub on_rejected: Arc<dyn Fn(&[ScopedTenant], &Error) + Send + Sync>,
}

/// What is known before the body is read.
#[derive(Clone)]
struct Accepted {
    protocol: Protocol,
    tenants: Vec<ScopedTenant>,
    bytes_max: usize,
}

impl Service {
    /// The route of one method, to be mounted at `/package.Service/Method`.
    pub fn unary<H, F, T>(&self, handler: H) -> MethodRouter
    where
        H: Fn(Request) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
        T: prost::Message + Serialize + 'static,
    {
        let methods = match self.kind {
            BodyKind::Write => MethodFilter::POST,
            BodyKind::Query | BodyKind::Flight => MethodFilter::POST.or(MethodFilter::GET),
        };
        let service = self.clone();
        let serve = move |Extension(accepted): Extension<Accepted>, request: HttpRequest| async move {
            let protocol = accepted.protocol;
            let result = match service.read(accepted, request).await {
                Ok(request) => handler(request).await,
                Err(error) => Err(error),
            };
            result.map_or_else(|error| protocol.fail(&error), |message| protocol.respond(&message))
        };
        on(methods, serve).route_layer(from_fn_with_state(self.clone(), accept))
    }

    async fn read(&self, accepted: Accepted, request: HttpRequest) -> Result<Request, Error> {
        let Accepted { protocol, tenants, bytes_max } = accepted;
        let (parts, body) = request.into_parts();
        // `accept` has buffered the body and checked its size.
        let body = axum::body::to_bytes(body, usize::MAX).await.map_err(Error::bad)?;
        let request = Request::read(protocol, tenants.clone(), parts, body, self.kind, bytes_max).await;
        request.inspect_err(|error| (self.on_rejected)(&tenants, error))
    }

    pub(crate) fn identify(&self, parts: &Parts) -> Result<Vec<ScopedTenant>, Error> {
        let header = parts.headers.get(TENANT_HEADER).map(|value| String::from_utf8_lossy(value.as_bytes()));
        let tenants =
            (self.tenants)(header.as_deref()).map_err(|e| Error::new(ErrorClass::Unauthenticated, e))?;
        match self.kind {
            BodyKind::Write => Ok(vec![one_tenant(&Tenants(tenants)).map_err(Error::bad)?]),
            BodyKind::Query | BodyKind::Flight => Ok(with_gaps(tenants, &parts.extensions)),
        }
    }
}

async fn accept(State(service): State<Service>, request: HttpRequest, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let protocol = Protocol::of(&parts);
    let for_errors = protocol.as_ref().copied().unwrap_or(Protocol::CONNECT_JSON);
    let tenants = match service.identify(&parts) {
        Ok(tenants) => tenants,
        Err(error) => return for_errors.fail(&error),
    };
    let error = match protocol {
        Ok(protocol) => {
            let bytes_max = (service.bytes_max)(&tenants);
            parts.extensions.insert(Accepted { protocol, tenants: tenants.clone(), bytes_max });
            match body::serve(service.kind, bytes_max, HttpRequest::from_parts(parts, body), next).await {
                Ok(response) => return response,
                Err(error) => Error::from(error),
            }
        }
        Err(error) => error,
    };
    (service.on_rejected)(&tenants, &error);
    for_errors.fail(&error)
}
