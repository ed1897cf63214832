//! Bounds the memory of all receivers together.
//!
//! Requests are read into a small shared pool. One at a time may outgrow its share, so readers cannot block each other for good. Only one
//! request at a time is decompressed and converted.

use std::{borrow::Cow, io::Read};

use sextant_model::ErrorClass;
use sextant_proto::WriteError;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::keys::MAX_REQUEST_BYTES;

/// A request's share of the pool. Large ones that wait must leave room for small ones.
const SHARE_BYTES_MAX: usize = 512 << 10;

static POOL_BYTES: Semaphore = Semaphore::const_new(4 << 20);
static OVERFLOW: Semaphore = Semaphore::const_new(1);
static TURN: Semaphore = Semaphore::const_new(1);

/// The right to hold a request in memory, until it is dropped.
#[derive(Default)]
pub(crate) struct Reservation {
    pooled: Option<SemaphorePermit<'static>>,
    overflow: Option<SemaphorePermit<'static>>,
}

impl Reservation {
    /// Waits until the request may have this size.
    pub async fn cover(&mut self, bytes: usize) {
        let missing = bytes.saturating_sub(self.pooled.as_ref().map_or(0, SemaphorePermit::num_permits));
        if missing == 0 || self.overflow.is_some() {
            return;
        }
        tokio::select! {
            biased;
            Ok(more) = POOL_BYTES.acquire_many(missing as u32), if bytes <= SHARE_BYTES_MAX => match &mut self.pooled {
                Some(pooled) => pooled.merge(more),
                None => self.pooled = Some(more),
            },
            overflow = OVERFLOW.acquire() => *self = Self { pooled: None, overflow: overflow.ok() },
        }
    }
}

/// Converts a request on a thread that may block, when no other is being converted.
pub(crate) async fn in_turn<T: Send + 'static>(
    convert: impl FnOnce() -> Result<T, WriteError> + Send + 'static,
) -> Result<T, WriteError> {
    let turn = TURN.acquire().await;
    let task = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        convert()
    });
    task.await.map_err(|e| WriteError::new(ErrorClass::Internal, e.to_string()))?
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compression {
    None,
    Gzip,
    Zlib,
    Zstd,
}

impl Compression {
    pub fn named(name: &str) -> Result<Self, WriteError> {
        match name.trim().to_ascii_lowercase().as_str() {
            "" | "identity" => Ok(Self::None),
            "gzip" => Ok(Self::Gzip),
            "deflate" | "zlib" => Ok(Self::Zlib),
            "zstd" => Ok(Self::Zstd),
            other => Err(WriteError::new(
                ErrorClass::UnsupportedMediaType,
                format!("compression \"{other:.32}\" is not accepted; expected gzip, deflate, zstd or none"),
            )),
        }
    }

    pub fn decompress(self, body: &[u8], bytes_max: usize) -> Result<Cow<'_, [u8]>, WriteError> {
        let (mut raw, limit) = (Vec::new(), (bytes_max as u64).saturating_add(1));
        let mut read = |reader: &mut dyn Read| reader.take(limit).read_to_end(&mut raw);
        let bytes = match self {
            Self::None => return Ok(body.into()),
            Self::Gzip => read(&mut flate2::bufread::MultiGzDecoder::new(body)),
            Self::Zlib => read(&mut flate2::bufread::ZlibDecoder::new(body)),
            Self::Zstd => zstd::Decoder::with_buffer(body).and_then(|mut reader| read(&mut reader)),
        };
        match bytes.map_err(|e| malformed(format!("cannot decompress the request: {e}")))? > bytes_max {
            true => Err(too_large(bytes_max)),
            false => Ok(raw.into()),
        }
    }
}

pub(crate) fn malformed(reason: impl Into<String>) -> WriteError {
    WriteError::new(ErrorClass::BadRequest, reason)
}

pub(crate) fn too_large(bytes_max: usize) -> WriteError {
    let reason =
        format!("the request exceeds {MAX_REQUEST_BYTES} ({bytes_max}); send smaller ones or raise it");
    WriteError::new(ErrorClass::TooLarge, reason)
}

pub(crate) fn unavailable(reason: impl Into<String>) -> WriteError {
    WriteError::new(ErrorClass::Unavailable, reason)
}
