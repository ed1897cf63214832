//! Why a request about dashboards failed.

use sextant_model::ErrorClass;
use sextant_runtime::fault::InjectedFault;

use crate::DASHBOARDS_MAX;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid dashboard: {0}")]
    Invalid(String),
    #[error("{0}")]
    Tenants(&'static str),
    #[error("there is no dashboard with the uid {0:?}")]
    NotFound(String),
    #[error("the dashboard {uid:?} {reason}; load it again, or save it with \"overwrite\": true")]
    Conflict { uid: String, reason: String },
    #[error("a tenant may have {DASHBOARDS_MAX} dashboards, and this owner has its share; delete one first")]
    TooMany,
    #[error("the dashboard is being changed by others; try again")]
    Contended,
    #[error("the object {0} is corrupt; save the dashboard with \"overwrite\": true, or delete it")]
    Corrupt(String),
    #[error(transparent)]
    Store(#[from] object_store::Error),
    #[error(transparent)]
    Storage(#[from] sextant_storage::StorageError),
    #[error(transparent)]
    Fault(#[from] InjectedFault),
    #[error("the dashboard {0:?} is built in and cannot be deleted")]
    Builtin(String),
    #[error(
        "the dashboard {0:?} belongs to an owner outside your scope; yours needs another uid, or none to have one derived for your team"
    )]
    OtherOwner(String),
    #[error("the owner of a dashboard must be within your scope")]
    WiderOwner,
    #[error("the dashboard comes from the ConfigMap {0}; change it there, or save a copy under another uid")]
    ReadOnly(String),
    #[error("cannot read the dashboards in ConfigMaps: {0}")]
    History(#[from] sextant_changes::QueryError),
    #[error(transparent)]
    UnknownOwner(sextant_teams::OwnerError),
}

impl Error {
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Invalid(_) | Self::Tenants(_) | Self::Builtin(_) | Self::Conflict { .. } => {
                ErrorClass::BadRequest
            }
            Self::NotFound(_) => ErrorClass::NotFound,
            Self::OtherOwner(_) | Self::WiderOwner | Self::ReadOnly(_) => ErrorClass::Forbidden,
            Self::History(error) => error.class,
            Self::UnknownOwner(error) => error.class(),
            Self::TooMany => ErrorClass::Unprocessable,
            Self::Corrupt(_) => ErrorClass::Internal,
            Self::Contended | Self::Store(_) | Self::Storage(_) | Self::Fault(_) => ErrorClass::Unavailable,
        }
    }
}

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;
