//! The messages of the method `Changes`.
//!
//! ```text
//! request    text tenant | u8 lines | cursor
//! response   a list of one: cursor | v ranges { z first, z last }
//! cursor     v position | v history
//! ```

use bytes::Bytes;

use super::{Malformed, end, list::Item, put_text, take_flag, take_tenant};
use crate::{
    ChangesRequest, ShardChanges, WalCursor,
    write_batch::{Reader, put_varint, put_zigzag},
};

pub(crate) fn encode_request(request: &ChangesRequest) -> Bytes {
    let mut out = Vec::new();
    put_text(&mut out, request.tenant.as_str());
    out.push(u8::from(request.lines));
    put_cursor(&mut out, request.since);
    out.into()
}

pub(crate) fn decode_request(body: &[u8]) -> Result<ChangesRequest, Malformed> {
    let r = &mut Reader(body);
    let request = ChangesRequest { tenant: take_tenant(r)?, lines: take_flag(r)?, since: take_cursor(r)? };
    end(r)?;
    Ok(request)
}

fn put_cursor(out: &mut Vec<u8>, cursor: WalCursor) {
    put_varint(out, cursor.position);
    put_varint(out, cursor.history);
}

fn take_cursor(r: &mut Reader<'_>) -> Result<WalCursor, Malformed> {
    Ok(WalCursor { position: r.varint()?, history: r.varint()? })
}

impl Item for ShardChanges {
    const BYTES_MIN: usize = 3;

    fn put(&self, out: &mut Vec<u8>) {
        put_cursor(out, self.cursor);
        put_varint(out, self.ranges.len() as u64);
        self.ranges.iter().flat_map(|&(first, last)| [first, last]).for_each(|t| put_zigzag(out, t));
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        let cursor = take_cursor(r)?;
        let ranges = (0..r.count(2)?).map(|_| Ok((r.zigzag()?, r.zigzag()?)));
        Ok(Self { cursor, ranges: ranges.collect::<Result<_, Malformed>>()? })
    }
}

#[cfg(test)]
mod tests {
    use sextant_model::TenantId;

    use super::{
        super::list::{ListParts, decode_list},
        *,
    };

    #[test]
    fn messages_round_trip_and_truncated_ones_fail() {
        let cursor = WalCursor { position: 300, history: u64::MAX };
        let request = ChangesRequest { tenant: TenantId::anonymous(), lines: true, since: cursor };
        let bytes = encode_request(&request);
        assert_eq!(decode_request(&bytes).unwrap(), request);
        assert!((0..bytes.len()).all(|cut| decode_request(&bytes[..cut]).is_err()));
        let changes = ShardChanges { cursor, ranges: vec![(i64::MIN, -1), (7, i64::MAX)] };
        let bytes = ListParts::new([changes.clone()], 1 << 20).next().unwrap();
        assert_eq!(decode_list::<ShardChanges>(&bytes).unwrap(), [changes]);
        assert!((0..bytes.len()).all(|cut| decode_list::<ShardChanges>(&bytes[..cut]).is_err()));
    }
}
