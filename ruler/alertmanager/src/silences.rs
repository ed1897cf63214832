//! Creates, updates and expires silences.

use prost::Message;
use sextant_alert::{owner, scope};
use sextant_alert_routing::{Matcher, MatcherError, Matchers};
use sextant_kv::{KvError, Priority};
use sextant_model::{
    CLUSTER_LABELS, ErrorClass, MatchOp, NAMESPACE_LABELS, SCOPE_LABEL, Scope, ScopedTenant,
};
use sextant_proto::WriteError;
use sextant_teams::{Owner, Right, Teams, Wish, scopes, shares};
use uuid::Uuid;

use crate::{
    manager::{Manager, store_error},
    owners::share_error,
    records::{Key, Silence, SilenceMatcher, read, silences_prefix},
};

/// How long an expired silence is kept.
pub const RETENTION_MS: i64 = 5 * 24 * 3_600_000;
const SILENCE_BYTES_MAX: usize = 256 << 10;
/// The memory of a tenant's compiled matchers.
const COMPILED_BYTES_MAX: u64 = 128 << 20;

/// In the order in which silences are listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    Active,
    Pending,
    Expired,
}

impl SilenceMatcher {
    pub fn op(&self) -> MatchOp {
        match (self.is_regex, self.is_equal) {
            (false, true) => MatchOp::Equal,
            (false, false) => MatchOp::NotEqual,
            (true, true) => MatchOp::Regex,
            (true, false) => MatchOp::NotRegex,
        }
    }
}

impl Silence {
    /// The matchers that were posted.
    pub fn label_matchers(&self) -> impl Iterator<Item = &SilenceMatcher> {
        self.matchers.iter().filter(|matcher| !matcher.name.is_empty())
    }

    /// It mutes only alerts in this scope.
    pub fn owner(&self) -> Option<Scope> {
        owner::decode(&self.matchers.iter().find(|matcher| matcher.name.is_empty())?.value)
    }

    pub fn stored_owner(&self) -> Owner {
        Owner::new(self.owner(), &self.claim)
    }

    /// Whether a caller may see and change it. Entries of its owner that the matchers rule out do not count, so someone in two
    /// teams shares a silence with the team that it is about.
    fn belongs_to(&self, caller: &ScopedTenant, owner: &Owner) -> bool {
        owner.is_within(caller) || caller.covers(self.reach(owner).as_ref())
    }

    /// A team also sees a shared silence that can mute its alerts.
    pub fn is_visible_to(&self, caller: &ScopedTenant, teams: &Teams) -> bool {
        let Some(own) = caller.scope() else { return true };
        let owner = teams.current(self.stored_owner(), Right::Write);
        let overlaps = |reach| !scopes::is_empty(&scopes::intersection(&reach, own));
        self.belongs_to(caller, &owner)
            || owner.is_shared_with(caller) && self.reach(&owner).is_some_and(overlaps)
    }

    /// The entries of a scoped owner that the matchers allow.
    fn reach(&self, owner: &Owner) -> Option<Scope> {
        let required = |name: &str| {
            let matcher = self.matchers.iter().find(|m| m.name == name && m.op() == MatchOp::Equal)?;
            Some(matcher.value.as_str()).filter(|value| !value.is_empty())
        };
        let place = match required(SCOPE_LABEL) {
            Some(_) => [None; 2],
            None => [CLUSTER_LABELS[0], NAMESPACE_LABELS[0]].map(required),
        };
        scope::entries_for(owner.scope().filter(|_| !owner.is_suspended())?, place)
    }

    pub fn owned_by(mut self, owner: &Owner) -> Self {
        let matcher = |value| SilenceMatcher { value, is_equal: true, ..SilenceMatcher::default() };
        self.matchers.retain(|matcher| !matcher.name.is_empty());
        self.matchers.extend(owner.scope().map(|scope| matcher(scope.to_string())));
        self.claim = owner.claim();
        self
    }

    pub fn compile(&self) -> Result<Matchers, MatcherError> {
        Matchers::new(self.label_matchers().map(|m| Matcher::new(&m.name, m.op(), &m.value)))
    }

    pub fn phase(&self, now: i64) -> Phase {
        match now {
            _ if now >= self.ends_at => Phase::Expired,
            _ if now < self.starts_at => Phase::Pending,
            _ => Phase::Active,
        }
    }

    pub fn validate(&self, now: i64) -> Result<Matchers, String> {
        let size = self.encoded_len();
        if size > SILENCE_BYTES_MAX {
            return Err(format!("it has {size} bytes; the limit is {SILENCE_BYTES_MAX}"));
        }
        if self.starts_at >= self.ends_at {
            return Err("start time must be before end time".to_owned());
        }
        if self.ends_at < now {
            return Err("end time can't be in the past".to_owned());
        }
        if self.matchers.iter().any(|matcher| matcher.name.is_empty()) {
            return Err("invalid label name \"\"".to_owned());
        }
        let matchers = self.compile().map_err(|error| error.to_string())?;
        if matchers.iter().all(|m| matches!(m.op(), MatchOp::Equal | MatchOp::Regex) && m.matches("")) {
            return Err("at least one matcher must not match the empty string".to_owned());
        }
        Ok(matchers)
    }

    /// Whether `new` can take its place without changing what it has muted so far.
    fn can_become(&self, new: &Self, now: i64) -> bool {
        self.matchers == new.matchers
            && match self.phase(now) {
                // Some clients drop the fraction of a second.
                Phase::Active => self.starts_at.div_euclid(1000) == new.starts_at.div_euclid(1000),
                Phase::Pending => new.starts_at >= now,
                Phase::Expired => false,
            }
    }

    /// `None` if it has expired already.
    fn expired(self, now: i64) -> Option<Self> {
        let starts_at = self.starts_at.min(now);
        (self.ends_at > now).then_some(Self { starts_at, ends_at: now, updated_at: now, ..self })
    }
}

pub fn not_found() -> WriteError {
    WriteError::new(ErrorClass::NotFound, "silence not found")
}

impl Manager {
    /// The owner of a silence that the caller may change. No request changes the matchers or the scope under one id, so this needs no transaction.
    fn own_silence(&self, caller: &ScopedTenant, id: Uuid) -> Result<Owner, WriteError> {
        let silence: Silence =
            read(&self.store.view(), &Key::Silence(id).of(caller)).ok_or_else(not_found)?;
        let owner = self.teams.directory.of(caller).current(silence.stored_owner(), Right::Write);
        if !silence.belongs_to(caller, &owner) {
            return Err(WriteError::new(ErrorClass::Forbidden, "the silence belongs to another scope"));
        }
        Ok(owner)
    }

    /// Stores a silence and returns its id. If the one that it `replaces` cannot be updated, that one expires and the id is new.
    pub async fn set_silence(
        &self,
        tenant: &ScopedTenant,
        replaces: Option<Uuid>,
        silence: Silence,
        wish: &Wish,
    ) -> Result<Uuid, WriteError> {
        let invalid = |reason| WriteError::new(ErrorClass::BadRequest, format!("invalid silence: {reason}"));
        let needed = silence.validate(self.clock.now()).map_err(invalid)?.memory_bytes();
        let (known, limits) = (self.current(tenant).await?, self.limits.of(tenant));
        let kept = replaces.map(|id| self.own_silence(tenant, id)).transpose()?;
        let (teams, kept) = (self.teams.directory.of(tenant), kept.filter(|kept| kept.is_within(tenant)));
        let silence = silence.owned_by(&owner::choose_among(&teams, tenant, Right::Write, wish, kept)?);
        let over_limit = {
            let silences = &mut self.state(&known).silences;
            let (team, max) = (shares::holder(&silence.claim), limits.max_silences);
            let compiled = (silences.compact(self.clock.earliest()) + needed) as u64;
            let own = if team.is_empty() { 0 } else { silences.compiled_bytes_of(&team) as u64 };
            if max > 0 && silences.ids().len() >= max && !shares::has_room(silences.holders(), &team, 1, max)
            {
                Some(format!(
                    "limit max_silences ({max}) exceeded by a new silence; raise it with limits key max_silences"
                ))
            } else {
                let max = shares::bytes_max(COMPILED_BYTES_MAX, own);
                (compiled > max)
                    .then(|| format!("the matchers of all silences would need more than {max} bytes"))
            }
        };
        let share = self.byte_share(tenant, &silences_prefix(tenant), &silence.claim, silence.encoded_len());
        let new_id = Uuid::new_v4();
        let stored = self.store.update(|table, transaction| {
            let now = self.clock.now();
            let mut new = Silence { updated_at: now, ..silence.clone() };
            transaction.limit_growth(share.max, Priority::Highest, silences_prefix(tenant));
            if let Some(id) = replaces {
                let key = Key::Silence(id).of(tenant);
                let Some(old) = read::<Silence>(table, &key) else { return Ok(None) };
                if old.can_become(&new, now) {
                    transaction.put(key, new.encode_to_vec());
                    return Ok(Some(id));
                }
                if let Some(expired) = old.expired(now) {
                    transaction.put(key, expired.encode_to_vec());
                }
            }
            if let Some(reason) = &over_limit {
                return Err(KvError::Limit(reason.clone()));
            }
            new.starts_at = new.starts_at.max(now).min(new.ends_at);
            transaction.put(Key::Silence(new_id).of(tenant), new.encode_to_vec());
            Ok(Some(new_id))
        });
        stored.await.map_err(|error| share_error(share, error))?.ok_or_else(not_found)
    }

    pub async fn expire_silence(&self, tenant: &ScopedTenant, id: Uuid) -> Result<(), WriteError> {
        self.store.sync().await.map_err(store_error)?;
        self.own_silence(tenant, id)?;
        let key = Key::Silence(id).of(tenant);
        let found = self.store.update(|table, transaction| {
            let Some(silence) = read::<Silence>(table, &key) else { return Ok(None) };
            if let Some(expired) = silence.expired(self.clock.now()) {
                transaction.put(&key, expired.encode_to_vec());
            }
            Ok(Some(()))
        });
        found.await.map_err(store_error)?.ok_or_else(not_found)
    }
}
