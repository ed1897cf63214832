//! Fuzzer entry points. Each accepts arbitrary bytes and must not panic or allocate more than a small multiple of the
//! input size. Each returns `true` if the input was accepted.

use crate::{sidecar::walk_index, split::check_lines};

/// A block's `index`, `summary`, `outline` or `opening`.
pub fn sidecar(bytes: &[u8]) -> bool {
    walk_index(bytes).is_some()
}

/// Log lines separated by carriage returns, encoded as for a block and then reconstructed.
pub fn log_lines(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).map(|text| check_lines(text.split('\r'))).is_ok()
}
