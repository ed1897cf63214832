//! Fuzzer entry points. Each accepts arbitrary bytes and must not panic or allocate more than a small multiple of the
//! input size. Each returns `true` if the input was accepted.

use crate::index::walk_span_index;

/// The `index` of a span block.
pub fn sidecar(bytes: &[u8]) -> bool {
    walk_span_index(bytes).is_some()
}
