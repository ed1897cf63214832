//! The dashboards of teams. Each request resolves a team's scope, so an owner is stored again only if its names change.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectMeta;
use serde_json::json;
use sextant_model::{ScopedTenant, TenantId};
use sextant_teams::{Directory, Owner, Right, Teams, shares};

use super::{CONCURRENT_READS, DASHBOARDS_MAX, DIRECTORY, Dashboards, Summary, is_gone, path_of, version_of};
use crate::{
    error::{Error, Result},
    upload::Upload,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// A full cache of holders is emptied.
const HOLDERS_MAX: usize = 50_000;

impl Dashboards {
    /// Lets teams own dashboards. The caller runs [`Self::follow_teams`].
    #[must_use]
    pub fn with_teams(self, teams: Directory) -> Self {
        Self { teams, ..self }
    }

    /// Gives the dashboards of earlier releases and of renamed teams to their teams. Never returns.
    pub async fn follow_teams(self) {
        let (mut done, mut known) = (None, HashMap::new());
        while let Some(revision) = self.teams.revision() {
            if done != Some(revision) {
                match self.rename_all(&mut known).await {
                    Ok(()) => done = Some(revision),
                    Err(error) => {
                        tracing::warn!(%error, "some dashboards keep their last owner; retrying");
                        tokio::time::sleep(RETRY_PAUSE).await;
                    }
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        std::future::pending().await
    }

    /// `known` has the teams of the last call.
    pub(crate) async fn rename_all(&self, known: &mut HashMap<TenantId, Arc<Teams>>) -> Result<()> {
        let names =
            |teams: &Teams| Vec::from_iter(teams.with_right(Right::Write).map(|(name, _)| name.to_owned()));
        for tenant in self.manifests.tenants().await? {
            let (before, now) = (known.get(&tenant).cloned().unwrap_or_default(), self.teams.of(&tenant));
            if !now.is_complete() {
                continue;
            }
            if names(&before) != names(&now) {
                let renames = self
                    .current(&tenant)
                    .await?
                    .into_iter()
                    .map(|object| self.rename(&tenant, object, &before, &now));
                stream::iter(Vec::from_iter(renames))
                    .buffer_unordered(CONCURRENT_READS)
                    .try_collect::<()>()
                    .await?;
            }
            known.insert(tenant, now);
        }
        Ok(())
    }

    /// The new object has the `version` of the last, so that open editors can still save.
    async fn rename(&self, tenant: &TenantId, object: ObjectMeta, before: &Teams, now: &Teams) -> Result<()> {
        let Some(summary) = readable(self.summary(object.clone()).await)? else { return Ok(()) };
        let old = summary.stored_owner();
        let new = now.follow(before.current(old.clone(), Right::Write), Right::Write);
        if new.teams().eq(old.teams()) && new.is_suspended() == old.is_suspended() {
            return Ok(());
        }
        let Some((_, dashboard)) = readable(self.read(&object.location).await)? else { return Ok(()) };
        let path = path_of(tenant, &summary.uid, version_of(&object).unwrap_or(0) + 1);
        let summary = json!(Summary { scope: new.scope().cloned(), claim: new.claim(), ..summary });
        self.manifests.verify_store().await?;
        self.create(&path, format!("{summary}\n{dashboard}\n").into()).await?;
        self.manifests.changes().announce(tenant, DIRECTORY);
        Ok(())
    }

    pub(super) fn owner(&self, tenant: &TenantId, summary: &Summary) -> Owner {
        self.teams.of(tenant).follow(summary.stored_owner(), Right::Write)
    }

    /// Derives a missing uid from the team's name, so that it outlasts the scope, unless the team has one from its scope already.
    pub(crate) async fn derive_uid(&self, caller: &ScopedTenant, upload: &mut Upload) -> Result<()> {
        let owner = self.teams.of(caller).choose(caller, Right::Write, &upload.wish, None)?;
        let (of_scope, of_teams) =
            (upload.uid_for(owner.scope()), upload.uid_for(Some(owner.names().join("\n"))));
        if of_scope != of_teams && owner.teams().next().is_some() {
            upload.uid = match self.changeable(caller, &of_scope).await {
                Ok((versions, _)) if !versions.is_empty() => of_scope,
                Ok(_) | Err(Error::OtherOwner(_)) => of_teams,
                Err(error) => return Err(error),
            };
        }
        Ok(())
    }

    /// Whether the tenant is below its limit, or else the owner below its share.
    pub(super) async fn has_room(&self, tenant: &TenantId, owner: &Owner) -> Result<bool> {
        let all = self.current(tenant).await?;
        if all.len() < DASHBOARDS_MAX {
            return Ok(true);
        }
        let reads = stream::iter(all).map(|object| self.holder(object)).buffer_unordered(CONCURRENT_READS);
        let holders: Vec<_> = reads.try_collect().await?;
        Ok(shares::has_room(holders, &shares::holder(&owner.claim()), 1, DASHBOARDS_MAX))
    }

    async fn holder(&self, object: ObjectMeta) -> Result<String> {
        let key = (object.location.clone(), object.last_modified);
        if let Some(known) = self.holders.lock().get(&key) {
            return Ok(known.clone());
        }
        let holder = shares::holder(&readable(self.summary(object).await)?.unwrap_or_default().claim);
        let mut holders = self.holders.lock();
        if holders.len() >= HOLDERS_MAX {
            holders.clear();
        }
        Ok(holders.entry(key).or_insert(holder).clone())
    }
}

impl Summary {
    fn stored_owner(&self) -> Owner {
        Owner::new(self.scope.clone(), &self.claim)
    }
}

/// `None` if the object is gone or corrupt.
fn readable<T>(read: Result<T>) -> Result<Option<T>> {
    if is_gone(&read) || matches!(read, Err(Error::Corrupt(_))) { Ok(None) } else { read.map(Some) }
}
