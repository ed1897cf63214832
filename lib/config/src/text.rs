//! Converts the bytes of a user's file to text.

use std::{
    borrow::Cow,
    fs::File,
    io::{self, Read},
    path::Path,
};

/// The maximum size of a file.
pub(crate) const BYTES_MAX: usize = 64 << 20;

/// Why bytes are rejected. The caller adds the file's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("the file is larger than {} MiB", BYTES_MAX >> 20)]
    TooLarge,
    #[error(
        "line {line}: the text is neither UTF-8 nor UTF-16 with a byte-order mark; save the file as UTF-8"
    )]
    Encoding { line: usize },
}

/// Reads and [`decode`]s a file.
pub fn read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    decode(&bytes).map(Cow::into_owned).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Decodes UTF-8, or the encoding that a byte-order mark names. The result has no mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Error> {
    if bytes.len() > BYTES_MAX {
        return Err(Error::TooLarge);
    }
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // No text file has a NUL, and YAML would take it for the end.
    if is_malformed || text.contains('\0') {
        let valid = text.split([char::REPLACEMENT_CHARACTER, '\0']).next().unwrap_or_default();
        return Err(Error::Encoding { line: valid.split('\n').count() });
    }
    Ok(text)
}
