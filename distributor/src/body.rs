//! Decompression and size limits for HTTP request bodies.

use std::{cell::Cell, io::Read};

use bytes::Bytes;
use http::{HeaderMap, header::AsHeaderName};
use sextant_model::ErrorClass;
use sextant_proto::WriteError;
use zstd::zstd_safe::DCtx;

use crate::{
    memory::{Budget, Buffer},
    snappy,
};

/// The content encoding of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Identity,
    Gzip,
    Deflate,
    Snappy,
    Zstd,
}

/// The encodings that the log, trace and OTLP receivers accept.
pub(crate) const EVERY_ENCODING: &[Encoding] =
    &[Encoding::Gzip, Encoding::Deflate, Encoding::Snappy, Encoding::Zstd];

/// Series in a request share labels. Expanded labels of up to this multiple of the request size are always allowed.
pub(crate) const LABEL_RATIO_MAX: usize = 32;

/// The magic bytes of snappy's framed format. Any other body is a single block.
const SNAPPY_STREAM: &[u8] = b"\xff\x06\x00\x00sNaPpY";

/// The largest zstd context that a thread keeps. It grows with the sender's window, and this fits level 1, which agents use.
const ZSTD_CONTEXT_BYTES_MAX: usize = 2 << 20;

thread_local! {
    // Creating a context takes longer than a small request.
    static ZSTD_CONTEXT: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
}

/// The value of a header, if it is a valid string.
pub(crate) fn text_of(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    headers.get(name).and_then(|v| v.to_str().ok())
}

/// A `Content-Type` in lower case, without parameters.
pub(crate) fn media_type(header: Option<&str>) -> String {
    header.unwrap_or("").split(';').next().unwrap_or("").trim().to_ascii_lowercase()
}

impl Encoding {
    const fn name(self) -> &'static str {
        match self {
            Self::Identity => "identity",
            Self::Gzip => "gzip",
            Self::Deflate => "deflate",
            Self::Snappy => "snappy",
            Self::Zstd => "zstd",
        }
    }

    /// Parses `Content-Encoding`, which must be one of `accepted`. A missing header means no compression.
    pub(crate) fn of(header: Option<&str>, accepted: &[Self]) -> Result<Self, WriteError> {
        let header = header.unwrap_or("").trim();
        if header.is_empty() || header.eq_ignore_ascii_case(Self::Identity.name()) {
            return Ok(Self::Identity);
        }
        // Aliases used by OpenTelemetry exporters. These formats are detected from their first bytes.
        let name = match header.to_ascii_lowercase().as_str() {
            "zlib" => Self::Deflate.name(),
            "x-snappy-framed" => Self::Snappy.name(),
            _ => header,
        };
        accepted.iter().copied().find(|e| name.eq_ignore_ascii_case(e.name())).ok_or_else(|| {
            let names: Vec<&str> = accepted.iter().map(|e| e.name()).collect();
            let reason =
                format!("content encoding {header:?} is not accepted; expected {} or none", names.join(", "));
            WriteError::new(ErrorClass::UnsupportedMediaType, reason)
        })
    }
}

/// Decompresses a body of at most `bytes_max` bytes, as sent and decompressed. The output is charged until it is dropped.
pub(crate) fn decompress_within(
    encoding: Encoding,
    body: Bytes,
    bytes_max: usize,
    budget: &Budget,
) -> Result<Bytes, WriteError> {
    let read = |reader: &mut dyn Read| -> Result<Bytes, WriteError> {
        let (mut out, mut size) = (Buffer::new(budget), expected_size(encoding, &body).max(4096));
        loop {
            // One spare byte distinguishes a full buffer from the end of the input.
            let capacity = size.min(bytes_max) + 1;
            out.grow_to(capacity)?;
            let room = (capacity - out.bytes.len()) as u64;
            reader.take(room).read_to_end(&mut out.bytes).map_err(undecodable)?;
            if out.bytes.len() < capacity || capacity > bytes_max {
                return Ok(out.freeze());
            }
            size = capacity.next_power_of_two();
        }
    };
    let raw = match encoding {
        _ if body.len() > bytes_max => body,
        Encoding::Identity => body,
        Encoding::Gzip => read(&mut flate2::read::MultiGzDecoder::new(body.as_ref()))?,
        Encoding::Zstd => {
            let mut context = ZSTD_CONTEXT.take().unwrap_or_default();
            // After an error, the context is dropped with its unfinished frame.
            let raw = read(&mut zstd::stream::read::Decoder::with_context(body.as_ref(), &mut context))?;
            if raw.len() <= bytes_max && context.sizeof() <= ZSTD_CONTEXT_BYTES_MAX {
                ZSTD_CONTEXT.set(Some(context));
            }
            raw
        }
        // HTTP defines `deflate` as the zlib format, but many clients send raw deflate.
        Encoding::Deflate if is_zlib(&body) => read(&mut flate2::read::ZlibDecoder::new(body.as_ref()))?,
        Encoding::Deflate => read(&mut flate2::read::DeflateDecoder::new(body.as_ref()))?,
        Encoding::Snappy if body.starts_with(SNAPPY_STREAM) => {
            read(&mut snap::read::FrameDecoder::new(body.as_ref()))?
        }
        Encoding::Snappy => {
            let mut out = Buffer::new(budget);
            out.grow_to(snappy::declared_size(&body, bytes_max as u64)?)?;
            snappy::decompress(&body, bytes_max as u64, &mut out.bytes)?;
            out.freeze()
        }
    };
    if raw.len() <= bytes_max { Ok(raw) } else { Err(too_large(bytes_max)) }
}

/// An initial estimate of the decompressed size. A gzip stream ends with the size of its last member.
fn expected_size(encoding: Encoding, body: &[u8]) -> usize {
    const DEFLATE_RATIO_MAX: usize = 1032;
    match (encoding, body.last_chunk()) {
        (Encoding::Gzip, Some(size)) => {
            (u32::from_le_bytes(*size) as usize).min(body.len() * DEFLATE_RATIO_MAX)
        }
        _ => (body.len() * 2).next_power_of_two(),
    }
}

/// The error for a body above `max_request_bytes`.
pub(crate) fn too_large(bytes_max: usize) -> WriteError {
    let reason =
        format!("limit max_request_bytes ({bytes_max}) exceeded; raise it with limits key max_request_bytes");
    WriteError::new(ErrorClass::TooLarge, reason)
}

fn undecodable(e: std::io::Error) -> WriteError {
    WriteError::new(ErrorClass::BadRequest, format!("body cannot be decompressed: {e}"))
}

/// Whether the body starts with a zlib header: the deflate method and a valid two-byte checksum.
fn is_zlib(body: &[u8]) -> bool {
    body.first_chunk().is_some_and(|b| b[0] & 0x0f == 8 && u16::from_be_bytes(*b) % 31 == 0)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_zstd_context_is_kept_only_if_it_is_small_and_has_finished_its_frame() {
        let text = b"hello ".repeat(2000);
        // A frame that does not state its size needs the whole window of its level.
        let compressed = |level| {
            let mut encoder = zstd::Encoder::new(Vec::new(), level).unwrap();
            encoder.write_all(&text).unwrap();
            Bytes::from(encoder.finish().unwrap())
        };
        let decompress = |body, max| decompress_within(Encoding::Zstd, body, max, &Budget::unlimited());
        let small = compressed(1);
        for (body, bytes_max, is_valid, is_kept) in [
            (small.clone(), text.len(), true, true),
            (small.clone(), 5000, false, false),
            (small.slice(..small.len() - 1), text.len(), false, false),
            (Bytes::from_static(b"not zstd"), text.len(), false, false),
            (compressed(3), text.len(), true, false),
        ] {
            assert_eq!(decompress(body, bytes_max).ok().as_deref(), is_valid.then_some(&text[..]));
            let context = ZSTD_CONTEXT.take();
            assert_eq!(context.is_some(), is_kept);
            ZSTD_CONTEXT.set(context);
            assert_eq!(decompress(small.clone(), text.len()).unwrap(), text);
        }
    }

    #[test]
    fn every_encoding_comes_back_and_is_bounded() {
        let text = b"hello hello hello hello hello hello".as_slice();
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        let mut zlib = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::fast());
        let mut bare = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::fast());
        let mut framed = snap::write::FrameEncoder::new(Vec::new());
        for out in [&mut gzip as &mut dyn Write, &mut zlib, &mut bare, &mut framed] {
            out.write_all(text).unwrap();
        }
        let block = snap::raw::Encoder::new().compress_vec(text).unwrap();
        for (name, body) in [
            ("gzip", gzip.finish().unwrap()),
            ("deflate", zlib.finish().unwrap()),
            ("Deflate", bare.finish().unwrap()),
            ("snappy", framed.into_inner().unwrap()),
            ("snappy", block),
            ("zstd", zstd::encode_all(text, 1).unwrap()),
            ("identity", text.to_vec()),
            ("", text.to_vec()),
        ] {
            let encoding = Encoding::of(Some(name), EVERY_ENCODING).unwrap();
            let decompress =
                |max| decompress_within(encoding, body.clone().into(), max, &Budget::unlimited());
            assert_eq!(decompress(64).unwrap(), text, "{name}");
            assert_eq!(decompress(20).unwrap_err().class, ErrorClass::TooLarge, "{name}");
        }
        let e = Encoding::of(Some("br"), &[Encoding::Gzip, Encoding::Zstd]).unwrap_err();
        assert_eq!(e.reason, "content encoding \"br\" is not accepted; expected gzip, zstd or none");
    }
}
