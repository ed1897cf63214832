//! Divides work between the compactors of a cluster (ADR 19).
//!
//! A tenant has one *owner*, which follows from the live compactors and needs no lease. A job has a lease while it runs.
//! Neither guards data: of two jobs with a common input, the manifest accepts one.

use std::{
    collections::{BTreeSet, HashSet},
    time::Duration,
};

use sextant_cluster_client::leases::{Claim, Leases};
use sextant_model::TenantId;
use sextant_process::Process;
use sextant_storage::BlockId;
use sextant_tables::Signal;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Followed by `<tenant>/<signal>/<oldest input>`. The lease's text is a flag, and a hash of each input.
const JOBS: &str = "compaction/";
/// The flag of a job that is not the last of its plan.
const MORE: &str = "more";
/// Bounds a lease's size, since every process receives the metadata whole.
const INPUTS_LISTED: usize = 64;
/// Followed by a compactor's name. Alerts wait for span metrics, and this lease expires three times as fast as a process's.
const GENERATORS: &str = "generator/";
const CLAIM_INTERVAL: Duration = Duration::from_secs(1);
/// How long a large job is left to the compactor that is first for it.
const HEAD_START: Duration = Duration::from_secs(2);

/// Divides the tenants among the generators of span metrics. The result keeps those of this process.
/// Without the metadata, the leases of the others expire and it keeps all. `address` is where it takes their tasks, or empty.
pub fn share_tenants(
    process: &mut Process,
    leases: Leases,
    address: String,
) -> impl Fn(&mut BTreeSet<TenantId>) + Send + Sync + use<> {
    let (own, shutdown) = (leases.clone(), process.until_shutdown());
    process.add_task(async move {
        let mut claim = None;
        let hold = async {
            loop {
                // Every process receives each renewal, so a lone compactor does without.
                if own.members("compactor").len() < 2 {
                    claim = None;
                } else if claim.is_none() {
                    claim = own.claim(format!("{GENERATORS}{}", own.name()), &address).await.ok().flatten();
                }
                tokio::time::sleep(CLAIM_INTERVAL).await;
            }
        };
        tokio::select! {
            () = shutdown => {}
            () = hold => {}
        }
        if let Some(claim) = claim {
            claim.release().await;
        }
    });
    move |tenants| {
        let others = leases.of_others(GENERATORS).into_iter().map(|(name, _)| name);
        let others = others.filter(|name| name != leases.name()).collect();
        let members = Members { own: leases.name().to_owned(), others };
        tenants.retain(|tenant| members.owns(tenant));
    }
}

/// The addresses that other compactors have passed to [`share_tenants`].
pub fn generator_addresses(leases: &Leases) -> Vec<String> {
    let others = leases.of_others(GENERATORS).into_iter();
    others
        .filter(|(name, address)| name != leases.name() && !address.is_empty())
        .map(|(_, address)| address)
        .collect()
}

/// The compactors, as one process sees them. Outside a cluster it is alone.
#[derive(Default)]
pub(crate) struct Team(pub Option<Leases>);

/// The compactors that are alive at one moment.
#[derive(Default, PartialEq, Eq)]
pub(crate) struct Members {
    own: String,
    others: Vec<String>,
}

impl Members {
    pub(crate) fn owns(&self, tenant: &TenantId) -> bool {
        self.wins(tenant.as_str().as_bytes())
    }

    /// Whether the others should leave the job with these inputs to this compactor.
    pub(crate) fn is_first_for(&self, blocks: &[BlockId]) -> bool {
        blocks.iter().min().is_none_or(|oldest| self.wins(&oldest.0.to_bytes()))
    }

    /// Rendezvous hashing: a compactor that comes or goes moves only its own keys.
    fn wins(&self, key: &[u8]) -> bool {
        let score = |name: &str| xxh3_64_with_seed(name.as_bytes(), xxh3_64(key));
        self.others.iter().all(|other| score(other) < score(&self.own))
    }
}

/// The outcome of asking for a job.
pub(crate) enum Permit {
    /// Without a claim if there is no cluster, or its metadata is unavailable.
    Granted(Option<Box<Claim>>),
    Taken,
}

fn prefix(tenant: &TenantId, signal: Signal) -> String {
    format!("{JOBS}{tenant}/{}/", signal.name())
}

fn short(block: &BlockId) -> String {
    format!("{:08x}", xxh3_64(&block.0.to_bytes()) as u32)
}

impl Team {
    pub(crate) fn members(&self) -> Members {
        let Some(leases) = &self.0 else { return Members::default() };
        let mut others = leases.members("compactor");
        others.retain(|name| name != leases.name());
        Members { own: leases.name().to_owned(), others }
    }

    /// Makes each compactor start a plan at another job, so that they do not compete for every one.
    pub(crate) fn shuffle<J>(&self, jobs: &mut [J]) {
        let turn = self.0.as_ref().map_or(0, |leases| xxh3_64(leases.name().as_bytes()) as usize);
        jobs.rotate_left(turn % jobs.len().max(1));
    }

    /// Whether another process runs a job with one of these inputs. Plans of different moments may group blocks differently.
    pub(crate) fn is_taken(&self, tenant: &TenantId, signal: Signal, blocks: &[BlockId]) -> bool {
        let running =
            Vec::from_iter(self.0.iter().flat_map(|leases| leases.of_others(&prefix(tenant, signal))));
        let busy: HashSet<&str> = running.iter().flat_map(|(_, text)| text.split(' ')).collect();
        !busy.is_empty() && blocks.iter().any(|block| busy.contains(short(block).as_str()))
    }

    /// Gives other compactors the time to take a job. The tenant's owner invites them, with a lease that lists no input.
    pub(crate) async fn give_way(&self, tenant: &TenantId, signal: Signal, blocks: &[BlockId]) {
        let (Some(leases), Some(oldest)) = (&self.0, blocks.iter().min()) else { return };
        let _invitation = match self.members().owns(tenant) {
            true => leases.claim(format!("{}{oldest}/open", prefix(tenant, signal)), MORE).await.ok(),
            false => None,
        };
        tokio::time::sleep(HEAD_START).await;
    }

    /// Asks for the job with these inputs. `has_more` invites other compactors to the rest of the plan.
    pub(crate) async fn permit(
        &self,
        tenant: &TenantId,
        signal: Signal,
        blocks: &[BlockId],
        has_more: bool,
    ) -> Permit {
        let (Some(leases), Some(oldest)) = (&self.0, blocks.iter().min()) else {
            return Permit::Granted(None);
        };
        if self.is_taken(tenant, signal, blocks) {
            return Permit::Taken;
        }
        let (prefix, inputs) =
            (prefix(tenant, signal), Vec::from_iter(blocks.iter().take(INPUTS_LISTED).map(short)));
        let text = format!("{} {}", if has_more { MORE } else { "last" }, inputs.join(" "));
        match leases.claim(format!("{prefix}{oldest}"), &text).await {
            Ok(None) => Permit::Taken,
            Ok(claim) => Permit::Granted(claim.map(Box::new)),
            Err(error) => {
                tracing::warn!(%tenant, %error, "cannot lease a compaction job; running it anyway");
                Permit::Granted(None)
            }
        }
    }

    /// The plans in which another process has more jobs than it is running. `seen` holds the leases that were returned
    /// before, and so are skipped.
    pub(crate) fn backlogs(&self, seen: &mut HashSet<String>) -> Vec<(TenantId, Signal)> {
        let running = self.0.iter().flat_map(|leases| leases.of_others(JOBS));
        let names = running.filter(|(_, text)| text.starts_with(MORE)).map(|(name, _)| name).collect();
        let before = std::mem::replace(seen, names);
        let plan = |name: &String| {
            let mut parts = name.split('/');
            Some((TenantId::new(parts.next()?).ok()?, Signal::named(parts.next()?)?))
        };
        seen.difference(&before).filter_map(plan).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_tenant_has_one_owner_and_keeps_it_when_another_leaves() {
        let view = |own: usize, count: usize| {
            let name = |n| format!("compactor-{n}");
            Members { own: name(own), others: (0..count).filter(|n| *n != own).map(name).collect() }
        };
        let mut owned = [0; 4];
        for n in 0..400 {
            let tenant = TenantId::new(&format!("t{n}")).unwrap();
            let owners: Vec<usize> = (0..4).filter(|&own| view(own, 4).owns(&tenant)).collect();
            let [owner] = owners[..] else { panic!("{tenant}: {owners:?}") };
            assert!(owner == 3 || view(owner, 3).owns(&tenant));
            owned[owner] += 1;
        }
        assert!(owned.iter().all(|count| (70..130).contains(count)), "{owned:?}");
    }
}
