//! Tells whether requests overlap on an unreadable connection. A turn then ends with the response to an earlier request, and is too short.

use std::ops::Range;

/// A shorter call may have only control frames or an acknowledgement, and a longer one a part of an upload.
const REQUEST_BYTES: Range<usize> = 57..4096;
/// A body follows its headers sooner. With gRPC, they are sent together.
const BODY_DELAY_NS: u64 = 2_000_000;
/// One request takes two calls: headers and a body. The first may follow a certificate, `Finished` and the preface of HTTP/2.
const REQUEST_CALLS_MAX: u8 = 2;
const FIRST_REQUEST_CALLS_MAX: u8 = 5;
/// A busy worker sends its next request sooner after its response.
const REST_NS: u64 = 20_000_000;
/// For how many exchanges one sign of overlap is remembered.
const EXCHANGES_PER_SIGN: u16 = 16;
/// The start of a connection may give a few signs.
const SCORE_TOLERATED: u16 = 3 * EXCHANGES_PER_SIGN;
const SIGNS_MAX: u16 = 32;

#[derive(Default)]
pub(crate) struct Overlap {
    /// When the client last sent what may be a whole request, unless the server has spoken since.
    asked_ns: Option<u64>,
    /// How many such calls its turn has had.
    calls: u8,
    has_finished: bool,
    /// Some of the signs cannot have been headers and their body.
    has_burst: bool,
    score: u16,
    /// With the signs that hold only for HTTP/2, which may be recognized after them.
    http2_score: u16,
}

impl Overlap {
    /// `record_bytes` is the size of the call's first TLS record, if that is known.
    pub fn request(&mut self, arrived_ns: u64, length: usize, record_bytes: Option<usize>) {
        if !REQUEST_BYTES.contains(&length) {
            self.asked_ns.take_if(|_| length >= REQUEST_BYTES.end);
            return;
        }
        self.calls = self.calls.saturating_add(1);
        self.has_burst |=
            self.calls > if self.has_finished { REQUEST_CALLS_MAX } else { FIRST_REQUEST_CALLS_MAX };
        if let Some(asked_ns) = self.asked_ns.replace(arrived_ns) {
            add_sign(&mut self.http2_score);
            if arrived_ns.saturating_sub(asked_ns) >= BODY_DELAY_NS {
                add_sign(&mut self.score);
            }
        }
        // A busy server reads several requests at once. Records of different sizes may be headers and their body.
        if record_bytes.is_some_and(|first| {
            (REQUEST_BYTES.start..length).contains(&first) && length.is_multiple_of(first)
        }) {
            self.has_burst = true;
            add_sign(&mut self.http2_score);
        }
    }

    pub fn response(&mut self) {
        (self.asked_ns, self.calls) = (None, 0);
    }

    /// Ends an exchange that `silence_ns` has followed, and returns whether others may have overlapped with it.
    pub fn finish(&mut self, is_http2: bool, silence_ns: u64) -> bool {
        // A pool of busy workers seems to take turns for as long as it runs, so only a client that rests shows that the overlap is over.
        let is_pool = self.has_burst && self.score(is_http2) > SCORE_TOLERATED;
        if silence_ns >= REST_NS || !is_pool {
            self.score = self.score.saturating_sub(1);
            self.http2_score = self.http2_score.saturating_sub(1);
        }
        self.has_finished = true;
        self.has_burst &= self.score(is_http2) > 0;
        self.score(is_http2) > SCORE_TOLERATED
    }

    fn score(&self, is_http2: bool) -> u16 {
        if is_http2 { self.http2_score } else { self.score }
    }
}

fn add_sign(score: &mut u16) {
    *score = (*score + EXCHANGES_PER_SIGN).min(SIGNS_MAX * EXCHANGES_PER_SIGN);
}
