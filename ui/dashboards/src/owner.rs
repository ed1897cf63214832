//! Who may see and change a dashboard. Its owner is a team, a scope, or else the whole tenant.

use sextant_model::ScopedTenant;
use sextant_teams::{Owner, OwnerError};

use crate::{
    builtin,
    error::{Error, Result},
};

impl From<OwnerError> for Error {
    fn from(error: OwnerError) -> Self {
        match error {
            OwnerError::Wider(_) => Self::WiderOwner,
            OwnerError::Unknown => Self::UnknownOwner(error),
            _ => Self::Invalid(error.to_string()),
        }
    }
}

/// Everybody sees those of the whole tenant. Their queries still run in the viewer's scope.
pub(crate) fn is_visible(caller: &ScopedTenant, owner: &Owner) -> bool {
    owner.scope().is_none() || owner.is_visible_to(caller)
}

/// Fails unless `caller` may change the dashboard, which has no owner if it is new. It holds no data, so each team that shares it may.
/// A copy under a built-in uid replaces the original for everybody.
pub(crate) fn check(caller: &ScopedTenant, uid: &str, owner: Option<&Owner>) -> Result<()> {
    let is_own = builtin::get(uid).is_none() && owner.is_none_or(|owner| owner.is_visible_to(caller));
    if is_own || caller.scope().is_none() { Ok(()) } else { Err(Error::OtherOwner(uid.to_owned())) }
}
