//! The messages that are defined in `protos/sextant/v1/tenants.proto`.

use bytes::Bytes;
use prost::Message;
use sextant_model::TenantId;
use sextant_shard::{
    HeadUsage, SignalDeletion, UsageRequest,
    encoding::{Reader, put_bytes},
    messages,
};
use sextant_tables::Signal;

use super::{Malformed, list::Item, tables::decode};

fn tenant(name: &str) -> Result<TenantId, Malformed> {
    TenantId::new(name).map_err(|_| Malformed("invalid tenant id"))
}

fn signal(name: &str) -> Result<Signal, Malformed> {
    Signal::named(name).ok_or(Malformed("unknown signal"))
}

pub(crate) fn encode_usage(request: &UsageRequest) -> Bytes {
    let covered = request.covered.iter();
    let covered = covered.map(|&(of, position)| messages::Covered { signal: of.name().to_owned(), position });
    let request = messages::UsageRequest { tenant: request.tenant.to_string(), covered: covered.collect() };
    request.encode_to_vec().into()
}

pub(crate) fn decode_usage(body: &[u8]) -> Result<UsageRequest, Malformed> {
    let request: messages::UsageRequest = decode(body)?;
    let covered = request.covered.iter().map(|covered| Ok((signal(&covered.signal)?, covered.position)));
    Ok(UsageRequest { tenant: tenant(&request.tenant)?, covered: covered.collect::<Result<_, Malformed>>()? })
}

impl Item for HeadUsage {
    const BYTES_MIN: usize = 1;

    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.encode_to_vec());
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        decode(r.bytes()?)
    }
}

pub(crate) fn encode_delete_signal(deletion: &SignalDeletion) -> Bytes {
    let request = messages::DeleteSignalRequest {
        tenant: deletion.tenant.to_string(),
        signal: deletion.signal.name().to_owned(),
        id: Bytes::copy_from_slice(&deletion.id.to_le_bytes()),
        now_ms: deletion.now_ms,
    };
    request.encode_to_vec().into()
}

pub(crate) fn decode_delete_signal(body: &[u8]) -> Result<SignalDeletion, Malformed> {
    let request: messages::DeleteSignalRequest = decode(body)?;
    let id = request.id[..].try_into().map_err(|_| Malformed("invalid deletion id"))?;
    Ok(SignalDeletion {
        tenant: tenant(&request.tenant)?,
        signal: signal(&request.signal)?,
        id: u128::from_le_bytes(id),
        now_ms: request.now_ms,
    })
}

pub(crate) fn encode_signal_deleted(is_done: bool) -> Bytes {
    messages::DeleteSignalResponse { is_done }.encode_to_vec().into()
}

pub(crate) fn decode_signal_deleted(message: &[u8]) -> Result<bool, Malformed> {
    decode(message).map(|messages::DeleteSignalResponse { is_done }| is_done)
}
