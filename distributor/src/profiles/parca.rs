//! The methods that Parca's agent calls. Their messages are those of `proto/parca` in <https://github.com/parca-dev/parca>.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use serde::Serialize;
use sextant_connect::{Error, Reply, Request, Requests};
use sextant_profiles::{Batch, Limits};

use super::receive::undecodable;
use crate::{Caller, Distributor, memory::Budget, rate::QueueId};

/// `WriteRequest`, `WriteResponse` and `WriteArrowRequest`.
#[derive(Message)]
struct Record {
    #[prost(bytes = "bytes", tag = "1")]
    stream: Bytes,
}

/// A `ShouldInitiateUploadResponse` that says no. The agent then stops offering that file.
#[derive(Message, Serialize)]
pub(crate) struct NoUpload {
    #[prost(string, tag = "2")]
    reason: String,
}

pub(crate) async fn decline_symbols(_: Request) -> Result<NoUpload, Error> {
    Ok(NoUpload { reason: "Sextant does not store debug symbols.".to_owned() })
}

/// Decodes a request of `WriteArrow`.
pub(crate) fn decode_arrow(
    message: Bytes,
    is_json: bool,
    limits: &Limits<'_>,
) -> Result<Batch, sextant_profiles::Error> {
    if is_json {
        return Err(sextant_profiles::Error::Malformed("WriteArrow needs protobuf, not JSON".to_owned()));
    }
    decode(message, Bytes::new(), limits)
}

fn decode(samples: Bytes, stacks: Bytes, limits: &Limits<'_>) -> Result<Batch, sextant_profiles::Error> {
    Ok(sextant_parca::decode(&Record::decode(samples)?.stream, &Record::decode(stacks)?.stream, limits)?
        .into())
}

/// Serves `Write`: the agent sends samples, is asked for their stacks, and sends those. It then waits for the status without closing
/// its side.
pub(crate) async fn write(distributor: Arc<Distributor>, mut requests: Requests) -> Result<Reply, Error> {
    let samples = requests.receive().await?.ok_or_else(|| Error::bad("the stream has no samples"))?;
    let tenant = samples.tenants.first().cloned().ok_or_else(|| Error::bad("the request names no tenant"))?;
    distributor.usage().received(&tenant, samples.message.len());
    let request_stacks = |budget: &Budget| {
        let reserve = |bytes| budget.charge(bytes).is_ok();
        let limits = Limits::reserving(distributor.max_request_bytes(&tenant), &reserve);
        let record = Record::decode(samples.message.clone()).map_err(|e| undecodable(e.into()))?;
        sextant_parca::request_stacks(&record.stream, &limits).map_err(undecodable)
    };
    let wanted =
        distributor.admit(request_stacks).await.inspect_err(|e| distributor.usage().failed(&tenant, e))?.0;
    let needs_stacks = !wanted.is_empty();
    let store = Box::pin(async move {
        // The whole requests, so that their memory stays reserved.
        let samples = samples;
        let reply = if needs_stacks { requests.receive().await? } else { None };
        let stacks = reply.as_ref().map(|reply| reply.message.clone()).unwrap_or_default();
        distributor.usage().received(&tenant, stacks.len());
        let profiles = |limits: &Limits<'_>, _: &Budget| {
            decode(samples.message.clone(), stacks.clone(), limits).map_err(undecodable)
        };
        let caller = Caller { tenant: &tenant, queue: QueueId::of(&samples.headers, &samples.extensions) };
        distributor.receive_profiles(caller, profiles).await?.into_error().map_err(Error::from)
    });
    if needs_stacks {
        return Ok((Record { stream: wanted.into() }.encode_to_vec(), store));
    }
    // The agent takes an empty response for success.
    store.await?;
    Ok((Vec::new(), Box::pin(async { Ok(()) })))
}
