//! Fuzzer entry points. Each accepts arbitrary bytes and must not panic or allocate more than a small multiple of the
//! input size. Each returns `true` if the input was accepted.

use sextant_model::TenantId;

use crate::{Checksums, Manifest, frames::Frames, manifest::Edit, store::settings};

/// The `checksums` object, also with its trailing checksum corrected so that parsing gets past it.
pub fn checksums(bytes: &[u8]) -> bool {
    let Some((body, _)) = bytes.split_last_chunk::<4>() else { return false };
    let mut whole = body.to_vec();
    whole.extend(crc32c::crc32c(body).to_le_bytes());
    Checksums::decode("fuzz", bytes).is_ok() | Checksums::decode("fuzz", &whole).is_ok()
}

/// A dictionary page in several zstd frames, after a byte with its number of entries and one with the frames that are needed.
pub fn dictionary_frames(bytes: &[u8]) -> bool {
    let [entries, needed, page @ ..] = bytes else { return false };
    let Some(frames) = Frames::of(page, usize::from(*entries)) else { return false };
    assert!(frames.numbers().all(|frame| frame < frames.count()));
    let is_needed = Vec::from_iter((0..frames.count()).map(|frame| needed >> (frame % 8) & 1 == 1));
    frames.decompress(&is_needed, 1 << 20).is_ok()
}

/// A manifest, as stored and as the inner object alone.
pub fn manifest(bytes: &[u8]) -> bool {
    Manifest::decode("fuzz", bytes).is_ok() | Manifest::decode("fuzz", &framed("manifest", bytes)).is_ok()
}

/// An edit of a manifest, as stored and as the inner object alone. Applying it and its inverse must restore the manifest.
pub fn manifest_edit(bytes: &[u8]) -> bool {
    let decoded = Edit::decode("fuzz", bytes).or_else(|_| Edit::decode("fuzz", &framed("edit", bytes)));
    let Ok(edit) = decoded else { return false };
    let empty = Manifest::empty(&TenantId::anonymous(), "metrics");
    let (mut manifest, inverse) = (empty.clone(), edit.inverse(&empty));
    edit.apply(&mut manifest);
    assert!(manifest.blocks.is_sorted_by(|a, b| a.id < b.id));
    inverse.apply(&mut manifest);
    assert_eq!(manifest, empty);
    true
}

fn framed(key: &str, body: &[u8]) -> Vec<u8> {
    [format!("{{\"crc32c\":\"{:08x}\",\"{key}\":", crc32c::crc32c(body)).as_bytes(), body, b"}\n"].concat()
}

/// An Azure connection string or an AWS credentials file.
pub fn store_settings(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    settings::connection_string(&text).len() + settings::ini_section(&text, "default").len() > 0
}
