//! Decoders on malformed input.

use sextant_storage::{Manifest, StorageError, fuzz};
use sextant_storage_metrics::{
    BlockOptions,
    fuzz::{rollup_runs, sample_page, sidecar},
    write_block,
};
use sextant_testkit::{Mutator, mutations};

use crate::support::hard_set;

fn object(name: &str) -> Vec<u8> {
    let files = write_block(&hard_set(3, 200, 5), BlockOptions::default()).unwrap().unwrap();
    files.objects.iter().find(|(n, _)| n == name).unwrap().1.to_vec()
}

/// Fixes the sidecar's footer checksum, so that the decoder gets past it.
fn with_footer_checksum(mut bytes: Vec<u8>) -> Vec<u8> {
    let trailer = bytes.len() - 24;
    let at = u64::from_le_bytes(bytes[trailer..trailer + 8].try_into().unwrap()) as usize;
    let len = u32::from_le_bytes(bytes[trailer + 8..trailer + 12].try_into().unwrap()) as usize;
    if let Some(footer) = at.checked_add(len).and_then(|end| bytes.get(at..end)) {
        let crc = crc32c::crc32c(footer).to_le_bytes();
        bytes[trailer + 12..trailer + 16].copy_from_slice(&crc);
    }
    bytes
}

#[test]
fn sidecars() {
    let good = object("index");
    assert!(sidecar(&good));
    for cut in 0..good.len() {
        assert!(!sidecar(&good[..cut]), "cut at {cut}");
    }
    let mut mutator = Mutator::new(1, &[]);
    for round in 0..20_000 {
        let mut bad = good.clone();
        mutator.overwrite(&mut bad, 1 + round % 3);
        sidecar(&with_footer_checksum(bad));
    }
    // Trailers that point anywhere.
    for at in [0u64, 1, u64::MAX, u64::MAX - 23, good.len() as u64] {
        for len in [0u32, 1, u32::MAX] {
            let mut bad = good.clone();
            let trailer = bad.len() - 24;
            bad[trailer..trailer + 8].copy_from_slice(&at.to_le_bytes());
            bad[trailer + 8..trailer + 12].copy_from_slice(&len.to_le_bytes());
            assert!(!sidecar(&with_footer_checksum(bad)));
        }
    }
}

#[test]
fn tables_of_checksums() {
    let good = object("checksums");
    assert!(fuzz::checksums(&good));
    mutations(&good, 20_000).for_each(|bad| _ = fuzz::checksums(&bad));
    // Sizes that need more checksums than there are bytes.
    let mut huge = b"SXCK".to_vec();
    huge.extend(1u32.to_le_bytes());
    huge.extend((64u32 << 10).to_le_bytes());
    huge.extend(1u32.to_le_bytes());
    huge.extend(1u16.to_le_bytes());
    huge.push(b'a');
    huge.extend(u64::MAX.to_le_bytes());
    huge.extend([0; 4]);
    assert!(!fuzz::checksums(&huge));
}

#[test]
fn manifests() {
    let cases: &[(&str, &str)] = &[
        ("", "invalid manifest header"),
        ("{}", "invalid manifest header"),
        ("{\"crc32c\":\"0000", "truncated"),
        ("{\"crc32c\":\"00000000\",\"manifest\":{}}", "invalid manifest trailer"),
        ("{\"crc32c\":\"00000000\",\"manifest\":{}}\n", "checksum"),
    ];
    for (text, reason) in cases {
        let e = Manifest::decode("m", text.as_bytes()).unwrap_err();
        assert!(matches!(&e, StorageError::Corrupt { reason: r, .. } if r.contains(reason)), "{text:?}: {e}");
    }
    let body = r#"{"tenant":"a","signal":"metrics","version":1,"commit":"x","blocks":[],"covered":{"0":5},"retired":[]}"#;
    assert!(fuzz::manifest(body.as_bytes()));
    for bad in [
        body.replace("\"version\":1", "\"version\":-1"),
        body.replace("\"version\":1", "\"version\":99999999999999999999999"),
        body.replace("\"retired\":[]", "\"retired\":[{\"id\":\"nonsense\",\"retired_ms\":1}]"),
        body.replace("\"retired\":[]", "\"retired\":[],\"more\":1"),
        body.replace("{\"0\":5}", "{\"zero\":5}"),
        "[".repeat(100_000),
    ] {
        assert!(!fuzz::manifest(bad.as_bytes()), "{bad:.80}");
    }
}

#[test]
fn pages() {
    let mut page = vec![3, 0];
    page.extend(2u32.to_le_bytes());
    page.extend([3 << 1, 1]);
    page.extend([1, 2, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    assert!(sample_page(&page));
    for cut in 0..page.len() {
        assert!(!sample_page(&page[..cut]));
    }
    mutations(&page, 20_000).for_each(|bad| _ = sample_page(&bad));
}

#[test]
fn runs_of_a_rollup() {
    let words =
        [[0u32, 240_000, 17, 3, 300_000, 1000, 0, 0, 0], [0, 200_000, 9, 1, 300_000, 901_000, 0, 0, 0]];
    let rows: Vec<u8> = words.iter().flatten().flat_map(|word| word.to_le_bytes()).collect();
    assert!(rollup_runs(&rows) && !rollup_runs(&[0; 36]) && !rollup_runs(&[]));
    mutations(&rows, 4000).for_each(|bad| _ = rollup_runs(&bad));
}
