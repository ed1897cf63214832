//! Fuzzing entry points. Each accepts arbitrary bytes, and must neither panic nor allocate out of proportion to them.

use prost::Message;

/// Decodes a remote read request, and checks that it round-trips.
pub fn fuzz_remote_read(bytes: &[u8]) {
    let Ok(request) = crate::remote_read::ReadRequest::decode(bytes) else { return };
    let again = crate::remote_read::ReadRequest::decode(request.encode_to_vec().as_slice());
    assert!(again.is_ok_and(|again| again == request), "request did not round-trip");
}
