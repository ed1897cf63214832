//! Why a profile cannot be read.

use std::fmt::Display;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Malformed(String),
    /// It exceeds a limit, which the text names.
    #[error("{0}")]
    TooLarge(String),
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Says where the error is.
    pub fn within(self, place: impl Display) -> Self {
        match self {
            Self::Malformed(reason) => Self::Malformed(format!("{place}: {reason}")),
            Self::TooLarge(reason) => Self::TooLarge(format!("{place}: {reason}")),
        }
    }
}

pub fn malformed(reason: impl Display) -> Error {
    Error::Malformed(reason.to_string())
}

/// The start of a user's text, in quotes.
pub(crate) fn shown(text: &str) -> String {
    format!("{:?}", &text[..text.floor_char_boundary(100)])
}

impl From<prost::DecodeError> for Error {
    fn from(error: prost::DecodeError) -> Self {
        malformed(error)
    }
}
