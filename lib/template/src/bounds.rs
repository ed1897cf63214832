//! Resource limits for rendering, and a size-limited output buffer.

use std::fmt;

/// Limits for a single render.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum size in bytes of the output, and of any string a function produces.
    pub output: usize,
    /// Maximum number of steps. Each node, call and loop iteration costs one step, as does every 64 bytes that a
    /// function reads or writes.
    pub steps: usize,
    /// Maximum runtime nesting of templates, blocks and parentheses. Each level uses stack space.
    pub depth: usize,
}

impl Default for Limits {
    /// 4 MiB, one million steps (tens of milliseconds), and a depth of 200.
    fn default() -> Self {
        Self { output: 4 << 20, steps: 1_000_000, depth: 200 }
    }
}

/// The output size limit was exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the text is longer than the limit")]
pub struct Full;

impl From<Full> for String {
    fn from(full: Full) -> Self {
        full.to_string()
    }
}

impl From<fmt::Error> for Full {
    fn from(_: fmt::Error) -> Self {
        Full
    }
}

/// Appends to a string, up to a byte limit.
#[derive(Debug)]
pub struct Sink<'o> {
    text: &'o mut String,
    longest: usize,
}

impl<'o> Sink<'o> {
    /// Creates a sink that appends at most `room` bytes to `text`.
    pub fn new(text: &'o mut String, room: usize) -> Self {
        let longest = text.len().saturating_add(room);
        Self { text, longest }
    }

    /// Appends a string. Fails without writing if it does not fit.
    #[inline]
    pub fn push_str(&mut self, text: &str) -> Result<(), Full> {
        self.reserve(text.len())?;
        self.text.push_str(text);
        Ok(())
    }

    /// Appends a character.
    pub fn push(&mut self, c: char) -> Result<(), Full> {
        self.reserve(c.len_utf8())?;
        self.text.push(c);
        Ok(())
    }

    /// Appends a string `times` times.
    pub fn repeat(&mut self, text: &str, times: usize) -> Result<(), Full> {
        self.reserve(text.len().checked_mul(times).ok_or(Full)?)?;
        (0..times).for_each(|_| self.text.push_str(text));
        Ok(())
    }

    /// Returns the length of the whole string in bytes, including its initial contents.
    pub fn len(&self) -> usize {
        self.text.len()
    }

    /// Returns whether the whole string is empty.
    pub fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    /// Returns the contents from byte offset `from` on, for in-place modification.
    pub(crate) fn tail(&mut self, from: usize) -> &mut str {
        self.text.get_mut(from..).unwrap_or_default()
    }

    #[inline]
    fn reserve(&self, more: usize) -> Result<(), Full> {
        if more > self.longest - self.text.len() { Err(Full) } else { Ok(()) }
    }
}

impl fmt::Write for Sink<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.push_str(text).map_err(|Full| fmt::Error)
    }
}
