//! Routes of the Pyroscope and Parca receivers.

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::Bytes,
    extract::State,
    http::{HeaderMap, StatusCode, Uri},
    response::{IntoResponse, Response},
    routing::MethodRouter,
};
use sextant_connect::{Error, Request, Service};
use sextant_profiles::{
    push::{decode_batch, decode_parca},
    wire::{parca::WriteRawResponse, push::PushResponse},
};
use sextant_proto::WriteError;
use sextant_security::routes::{self, Mount};
use sextant_server::{TenantResolver, Tenants, body::BodyKind};

use super::traces::{failure, tenant};
use crate::{
    Caller, Distributor,
    profiles::{Decoder, parca},
    rate::QueueId,
};

pub fn ingest_routes(distributor: Arc<Distributor>) -> Router {
    Router::new().mount(routes::PYROSCOPE_INGEST, ingest).with_state(distributor)
}

async fn ingest(
    State(distributor): State<Arc<Distributor>>,
    Extension(tenants): Extension<Tenants>,
    queue: Option<QueueId>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let (tenant, query) = (tenant(&distributor, &tenants, "", &headers), uri.query().unwrap_or(""));
    let result =
        async { distributor.ingest_profile(Caller { tenant: &tenant?, queue }, query, &headers, body).await };
    result.await.map_or_else(|e| failure(&e), |()| StatusCode::OK.into_response())
}

/// The methods that speak Connect, gRPC and gRPC-web. They identify tenants and bound bodies themselves.
pub fn rpc_routes(distributor: &Arc<Distributor>, tenants: TenantResolver) -> Router {
    let (for_limit, for_usage) = (distributor.clone(), distributor.clone());
    let service = Service {
        kind: BodyKind::Write,
        tenants,
        bytes_max: Arc::new(move |tenants| {
            tenants.first().map_or(0, |tenant| for_limit.max_request_bytes(tenant))
        }),
        on_rejected: Arc::new(move |tenants, error| {
            let error = WriteError::new(error.class, error.message.clone());
            tenants.iter().for_each(|tenant| for_usage.usage().failed(tenant, &error));
        }),
    };
    let for_stream = distributor.clone();
    let stream = service.exchange(move |requests| Box::pin(parca::write(for_stream.clone(), requests)));
    Router::new()
        .mount(routes::PYROSCOPE_PUSH, method::<PushResponse>(&service, distributor, decode_batch))
        .mount(routes::PARCA_WRITE, method::<WriteRawResponse>(&service, distributor, decode_parca))
        .mount(
            routes::PARCA_WRITE_ARROW,
            method::<WriteRawResponse>(&service, distributor, parca::decode_arrow),
        )
        .mount(routes::PARCA_WRITE_STREAM, stream)
        .mount(routes::PARCA_OFFER_SYMBOLS, service.unary(parca::decline_symbols))
}

fn method<T>(service: &Service, distributor: &Arc<Distributor>, decoder: Decoder) -> MethodRouter
where
    T: prost::Message + serde::Serialize + Default + 'static,
{
    let distributor = distributor.clone();
    service.unary(move |request: Request| {
        let distributor = distributor.clone();
        async move {
            // All of it, so that its memory stays reserved.
            let request = request;
            let tenant = request.tenants.first().ok_or_else(|| Error::bad("the request names no tenant"))?;
            let caller = Caller { tenant, queue: QueueId::of(&request.headers, &request.extensions) };
            distributor.push_profiles(caller, request.message.clone(), request.is_json, decoder).await?;
            Ok(T::default())
        }
    })
}
