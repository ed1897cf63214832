//! The owner of a rule group, silence or alert: the scope in which it has an effect. `None` is the whole tenant.

use sextant_model::{Labels, Scope, ScopedTenant, TenantId};
use sextant_proto::WriteError;
use sextant_teams::{Directory, Owner, OwnerError, Right, Teams, Wish, scopes};

use crate::scope::place;

/// The configuration key for [`Directory::with_platform`].
pub const PLATFORM_KEY: &str = "ruler.platform_namespaces";
/// Why what a suspended owner has stored has no effect.
pub const SUSPENDED: &str = "the owner's team is not in auth.file, or nothing is left of the owner's scope";

/// The stored form, which is empty for the whole tenant.
pub fn encode(owner: Option<&Scope>) -> String {
    owner.map(Scope::to_string).unwrap_or_default()
}

/// The inverse of [`encode`]. Corrupt text gives a scope that has no data, never the whole tenant.
pub fn decode(text: &str) -> Option<Scope> {
    (!text.is_empty()).then(|| text.parse().unwrap_or_else(|_| scopes::empty()))
}

/// The owner of what `caller` stores: the scope that the request has `named`, or else `default`.
pub fn choose(
    caller: &ScopedTenant,
    named: Option<&str>,
    default: Option<&Scope>,
) -> Result<Option<Scope>, WriteError> {
    let default = Owner::new(default.cloned(), "");
    let owner = choose_among(&Teams::default(), caller, Right::Admin, &wish(None, named)?, Some(default))?;
    if owner.is_within(caller) {
        Ok(owner.scope().cloned())
    } else {
        Err(refusal(OwnerError::Wider("scope")))
    }
}

/// An owner from its two stored texts.
pub fn stored(scope: &str, claim: &str) -> Owner {
    Owner::new(decode(scope), claim)
}

/// Parses the parameters `team` and `scope`.
pub fn wish(team: Option<&str>, scope: Option<&str>) -> Result<Wish, WriteError> {
    Wish::new(team, scope).map_err(refusal)
}

/// [`Teams::choose`], with the error of a request.
pub fn choose_among(
    teams: &Teams,
    caller: &ScopedTenant,
    right: Right,
    wish: &Wish,
    kept: Option<Owner>,
) -> Result<Owner, WriteError> {
    teams.choose(caller, right, wish, kept).map_err(refusal)
}

/// For a request that deletes what its caller covers. With an outdated scope it would skip some, so it must be repeated.
pub fn confirm_access() -> Result<(), WriteError> {
    sextant_teams::confirm_access().map_err(refusal)
}

/// The tenant, with the scope of the team whose namespace an alert is in.
pub fn audience(directory: &Directory, tenant: &TenantId, alert: &Labels) -> ScopedTenant {
    let [cluster, namespace] = place(alert);
    let owner = namespace.map(|name| directory.of(tenant).of_namespace(cluster, name)).unwrap_or_default();
    ScopedTenant::of_owner(tenant, owner.scope().cloned()).with_teams(owner.teams())
}

fn refusal(error: OwnerError) -> WriteError {
    WriteError::new(error.class(), error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_lies_in_the_callers_scope() {
        for (caller, named, expected) in [
            ("a{eu/}", None, Ok("eu/")),
            ("a{eu/}", Some("eu/shop"), Ok("eu/shop")),
            ("a{eu/}", Some("/"), Err(403)),
            ("a{eu/}", Some(""), Err(400)),
            ("a", Some("/"), Ok("")),
        ] {
            let caller = ScopedTenant::from_qualified(caller).unwrap();
            let owner = choose(&caller, named, caller.scope());
            let text = owner.map(|owner| encode(owner.as_ref()));
            assert_eq!(text.as_deref().map_err(|e| e.class.http()), expected, "{caller:?} {named:?}");
        }
        assert!(!decode("corrupt").unwrap().contains("corrupt", ""));
    }
}
