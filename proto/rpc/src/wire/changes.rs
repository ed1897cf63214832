//! The messages of the methods `Changes` and `Activity`.
//!
//! ```text
//! Changes    text tenant | u8 lines | cursor  →  a list of one: cursor | v ranges { z first, z last }
//! Activity   cursor  →  a list of one: cursor | u8 complete | v signals { text tenant, text signal, v load }
//! cursor     v position | v history
//! ```

use bytes::Bytes;
use sextant_model::varint::{put as put_varint, put_zigzag};
use sextant_shard::{ActiveSignal, ChangesRequest, ShardActivity, ShardChanges, WalCursor, encoding::Reader};

use super::{Malformed, end, list::Item, put_text, take_flag, take_tenant};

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

pub(crate) fn encode_cursor(cursor: WalCursor) -> Bytes {
    let mut out = Vec::new();
    put_cursor(&mut out, cursor);
    out.into()
}

pub(crate) fn decode_cursor(body: &[u8]) -> Result<WalCursor, Malformed> {
    let r = &mut Reader(body);
    let cursor = take_cursor(r)?;
    end(r)?;
    Ok(cursor)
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

impl Item for ShardActivity {
    const BYTES_MIN: usize = 4;

    fn put(&self, out: &mut Vec<u8>) {
        put_cursor(out, self.cursor);
        out.push(self.is_complete.into());
        put_varint(out, self.signals.len() as u64);
        for active in &self.signals {
            active.tenant.put(out);
            active.signal.put(out);
            put_varint(out, active.load);
        }
    }

    fn take(r: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (cursor, is_complete) = (take_cursor(r)?, take_flag(r)?);
        let signals =
            (0..r.count(4)?).map(|_| Ok(ActiveSignal::new(take_tenant(r)?, String::take(r)?, r.varint()?)));
        Ok(Self { cursor, is_complete, signals: signals.collect::<Result<_, Malformed>>()? })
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
        assert_eq!(decode_cursor(&encode_cursor(cursor)).unwrap(), cursor);
        let signals = vec![ActiveSignal::new(request.tenant, "logs".to_owned(), 1 << 40)];
        let activity = ShardActivity { cursor, is_complete: true, signals };
        let bytes = ListParts::new([activity.clone()], 1 << 20).next().unwrap();
        assert_eq!(decode_list::<ShardActivity>(&bytes).unwrap(), [activity]);
    }
}
