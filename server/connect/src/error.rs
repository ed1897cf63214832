//! A failed call.

use sextant_model::ErrorClass;
use sextant_proto::WriteError;
use sextant_server::BadParameter;

/// A failed call. The message is meant for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    pub class: ErrorClass,
    pub message: String,
}

impl Error {
    pub fn new(class: ErrorClass, message: impl ToString) -> Self {
        Self { class, message: message.to_string() }
    }

    /// An invalid request.
    pub fn bad(message: impl ToString) -> Self {
        Self::new(ErrorClass::BadRequest, message)
    }
}

impl From<WriteError> for Error {
    fn from(error: WriteError) -> Self {
        Self::new(error.class, error.reason)
    }
}

impl From<BadParameter> for Error {
    fn from(error: BadParameter) -> Self {
        Self::bad(error)
    }
}
