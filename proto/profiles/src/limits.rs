//! Bounds the memory and the work of decoding one request. Every format refers to shared data, so a small input can expand without end.

use std::{borrow::Cow, cell::Cell, io::Read};

use crate::error::{Error, Result, malformed};

/// A deeper stack keeps its innermost frames.
pub(crate) const DEPTH_MAX: usize = 2048;
/// Longer names of functions and files are cut.
pub(crate) const NAME_BYTES_MAX: usize = 4096;
pub(crate) const LABELS_MAX: usize = 256;
pub(crate) const TYPES_MAX: usize = 32;
/// The frames of all samples, counted once for each sample type.
const FRAMES_MAX: usize = 1 << 25;
const DECODED_BYTES_MAX: usize = 1 << 30;
/// Memory is reserved in steps, since that takes a lock.
const STEP_BYTES: usize = 64 << 10;

/// What one request may still use.
pub struct Limits<'a> {
    bytes_max: usize,
    reserve: &'a dyn Fn(usize) -> bool,
    inflated: Cell<usize>,
    used: Cell<usize>,
    reserved: Cell<usize>,
    frames: Cell<usize>,
    is_exceeded: Cell<bool>,
}

impl<'a> Limits<'a> {
    /// `bytes_max` bounds the decompressed size of all files together.
    pub fn new(bytes_max: usize) -> Self {
        Self::reserving(bytes_max, &|_| true)
    }

    /// Calls `reserve` before it allocates that many more bytes, and fails if it returns `false`.
    pub fn reserving(bytes_max: usize, reserve: &'a dyn Fn(usize) -> bool) -> Self {
        let (inflated, used, reserved, frames) = Default::default();
        Self { bytes_max, reserve, inflated, used, reserved, frames, is_exceeded: Cell::new(false) }
    }

    /// Accounts for memory that is about to be allocated.
    #[doc(hidden)]
    pub fn charge(&self, bytes: usize) -> Result<()> {
        let used = self.used.get().saturating_add(bytes);
        if used > DECODED_BYTES_MAX {
            return Err(self.exceed("the profiles take more than 1 GiB when decoded".to_owned()));
        }
        if used > self.reserved.get() {
            if !(self.reserve)(used + STEP_BYTES - self.reserved.get()) {
                return Err(self.exceed("the profiles do not fit into memory".to_owned()));
            }
            self.reserved.set(used + STEP_BYTES);
        }
        self.used.set(used);
        Ok(())
    }

    #[doc(hidden)]
    pub fn count_frames(&self, frames: usize) -> Result<()> {
        self.frames.set(self.frames.get().saturating_add(frames));
        if self.frames.get() <= FRAMES_MAX {
            return Ok(());
        }
        Err(self.exceed(format!(
            "the stacks hold more than {FRAMES_MAX} frames, counted for each sample type; send shorter profiles"
        )))
    }

    /// Decompresses a file if it starts like gzip.
    pub(crate) fn inflate<'b>(&self, file: &'b [u8]) -> Result<Cow<'b, [u8]>> {
        if !file.starts_with(&[0x1f, 0x8b]) {
            return self.check_size(file.len()).map(|()| file.into());
        }
        let (mut reader, mut out) = (flate2::read::MultiGzDecoder::new(file), Vec::new());
        loop {
            let left = self.bytes_max.saturating_sub(self.inflated.get());
            let step = out.len().max(4096).min(left.saturating_add(1));
            self.charge(step)?;
            out.reserve_exact(step);
            let read = (&mut reader).take(step as u64).read_to_end(&mut out);
            let read = read.map_err(|e| malformed(format_args!("invalid gzip: {e}")))?;
            self.count_inflated(read)?;
            if read < step {
                return Ok(out.into());
            }
        }
    }

    #[doc(hidden)]
    pub fn count_inflated(&self, bytes: usize) -> Result<()> {
        self.inflated.set(self.inflated.get().saturating_add(bytes));
        self.check_size(self.inflated.get())
    }

    /// Whether the request as a whole is too large.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.is_exceeded.get()
    }

    fn exceed(&self, reason: String) -> Error {
        self.is_exceeded.set(true);
        Error::TooLarge(reason)
    }

    fn check_size(&self, bytes: usize) -> Result<()> {
        if bytes <= self.bytes_max {
            return Ok(());
        }
        let reason = format!("limit max_request_bytes ({}) exceeded after decompression", self.bytes_max);
        Err(self.exceed(reason))
    }
}

/// Fails if there are more than `max` of `what`.
pub fn at_most(max: usize, count: usize, what: &str) -> Result<()> {
    if count <= max {
        Ok(())
    } else {
        Err(Error::TooLarge(format!("{count} {what} exceed the limit of {max}")))
    }
}
