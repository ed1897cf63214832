//! The messages of the method `Layout`.
//!
//! ```text
//! request    v version | z start
//! response   v version | { text tenant, z newest timestamp } to the end
//! ```

use bytes::Bytes;
use sextant_model::varint::{put as put_varint, put_zigzag};
use sextant_shard::{RowsAhead, encoding::Reader};

use super::{Malformed, answer, end, open_answer, put_text, take_tenant};

pub(crate) fn encode_request(version: u64, from_ms: i64) -> Bytes {
    let mut out = Vec::new();
    put_varint(&mut out, version);
    put_zigzag(&mut out, from_ms);
    out.into()
}

pub(crate) fn decode_request(body: &[u8]) -> Result<(u64, i64), Malformed> {
    let mut r = Reader(body);
    let request = (r.varint()?, r.zigzag()?);
    end(&r).map(|()| request)
}

pub(crate) fn encode_recorded(version: u64, ahead: &[RowsAhead]) -> Bytes {
    let mut out = answer();
    put_varint(&mut out, version);
    for (tenant, newest_ms) in ahead {
        put_text(&mut out, tenant.as_str());
        put_zigzag(&mut out, *newest_ms);
    }
    out.into()
}

pub(crate) fn decode_recorded(message: &[u8]) -> Result<(u64, Vec<RowsAhead>), Malformed> {
    let mut r = open_answer(message)?;
    let (version, mut ahead) = (r.varint()?, Vec::new());
    while !r.0.is_empty() {
        ahead.push((take_tenant(&mut r)?, r.zigzag()?));
    }
    Ok((version, ahead))
}
