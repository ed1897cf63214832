//! The targets of stored encodings that need more than one call.

use sextant_ingester::head::{Head, TenantFlush};
use sextant_model::{Histogram, Labels, ScopedTenant, SeriesBuf};

/// Applies Raft log commands to a head, then queries its contents. Each command is a two-byte length and a payload.
pub fn head_apply(data: &[u8]) {
    let head = Head::new();
    let (mut rest, mut index) = (data, 1);
    while let Some((length, after)) = rest.split_first_chunk::<2>() {
        let length = usize::from(u16::from_le_bytes(*length)).min(after.len());
        let (payload, after) = after.split_at(length);
        let _ = head.apply(index, payload);
        (rest, index) = (after, index + 1);
    }
    let mut buf = SeriesBuf::default();
    for tenant in head.sealed().iter().flat_map(|g| g.tenants()) {
        let flush = TenantFlush::new(tenant);
        (0..flush.len()).for_each(|i| flush.read(i, &mut buf));
    }
    let _ = (head.memory(), head.position(), head.active(), head.sealed());
}

/// The native histogram encoding. A decoded histogram must survive a round trip.
pub fn histogram(data: &[u8]) {
    let Ok(histogram) = Histogram::decode(&mut &*data) else { return };
    let mut encoded = Vec::new();
    histogram.encode(&mut encoded);
    let again = Histogram::decode(&mut encoded.as_slice()).expect("what was encoded");
    let mut twice = Vec::new();
    again.encode(&mut twice);
    assert_eq!(encoded, twice);
    let _ = histogram.validate();
}

/// Canonical label bytes.
pub fn labels(data: &[u8]) {
    let Ok(labels) = Labels::from_canonical_bytes(data) else { return };
    assert_eq!(labels.as_bytes(), data);
    assert_eq!(Labels::from_pairs(labels.iter()).expect("labels"), labels);
    let _ = labels.to_string();
}

/// Bytes behind the footer: its offset (`u64`), length and checksum (`u32` each), version, magic.
const TRAILER_BYTES: usize = 24;

/// A block's `index` object, both unmodified and with the footer checksum fixed so that fuzzing gets past that check.
pub fn sidecar(data: &[u8]) {
    read_sidecar(data);
    let Some(at) = data.len().checked_sub(TRAILER_BYTES) else { return };
    let offset = u64::from_le_bytes(std::array::from_fn(|i| data[at + i]));
    let length = u32::from_le_bytes(std::array::from_fn(|i| data[at + 8 + i]));
    let Some(end) = offset.checked_add(u64::from(length)).and_then(|end| usize::try_from(end).ok()) else {
        return;
    };
    let Some(footer) = data.get(offset as usize..end) else { return };
    let mut whole = data.to_vec();
    whole[at + 12..at + 16].copy_from_slice(&crc32c::crc32c(footer).to_le_bytes());
    read_sidecar(&whole);
}

fn read_sidecar(data: &[u8]) {
    let _ = sextant_storage_metrics::fuzz::sidecar(data);
    let _ = sextant_storage_logs::fuzz::sidecar(data);
    let _ = sextant_storage_table::fuzz::sidecar(data);
}

/// A tenant with a scope reads back as it was written, and covers itself.
pub fn scope(data: &[u8]) {
    if let Ok(tenant) = ScopedTenant::from_qualified(&String::from_utf8_lossy(data)) {
        let again = ScopedTenant::from_qualified(&tenant.qualified());
        assert!(again.is_ok_and(|again| again.scope() == tenant.scope()) && tenant.covers(tenant.scope()));
    }
}
