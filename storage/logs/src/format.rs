//! The versions of the block format.

/// The key of the version in every table's key-value metadata.
pub(crate) const FORMAT_KEY: &str = "sextant.logs.format";

/// A version of the block format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogFormat {
    /// Values may have control characters, and addresses inside strings have no hashes. It is only read.
    V2 = 2,
    /// It is written until the cluster has format 5.
    V3 = 3,
    /// Metadata needs no template, and long text has small pages and a word index.
    V4 = 4,
}

impl LogFormat {
    /// Returns `None` for a version that this release cannot read.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        [Self::V2, Self::V3, Self::V4].into_iter().find(|format| format.text() == text)
    }

    /// The value of [`FORMAT_KEY`].
    pub(crate) fn text(self) -> String {
        (self as u8).to_string()
    }
}
