//! Decides about one request, as a pure function of the stored elections and leases, and of the time.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use sextant_kv::{COMMIT_BYTES_MAX, Table};
use sextant_limits::TenantLimits;
use sextant_model::TenantId;
use sextant_shares::Shares;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    election::{FORGET_MS, NAME_BYTES_MAX, Need, Record, Rejection, Timeouts, age_ms, prefix},
    lease::{self, Candidacy, Decision, Lease, WRITERS_MAX, Writer},
    origins::{Origin, place_of},
    targets::Target,
};

/// All tenants' records share a store with the alerting state. As it fills, it stops taking these, in order.
/// A standby stops first, or it would lease a target that the elected replica has been writing without a lease.
const BYTES_MAX_FOR_STANDBYS_TARGET: u64 = 24 << 20;
const BYTES_MAX_FOR_TARGET: u64 = 28 << 20;
const BYTES_MAX_FOR_SMALL_CLUSTERS_TARGET: u64 = 36 << 20;
const BYTES_MAX_FOR_WRITER: u64 = 42 << 20;
const BYTES_MAX_FOR_CLUSTER: u64 = 48 << 20;
const SMALL_CLUSTER_TARGETS: usize = 256;
/// A full store still takes both replicas of a target.
const WRITERS_MIN: usize = 2;
/// An election ends after this many failover timeouts, even if no other replica sends its targets.
const ELECTION_TIMEOUTS_MAX: i64 = 11;

#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub tenant: &'a TenantId,
    pub limits: &'a TenantLimits,
    pub origins: &'a [Origin],
    pub targets: &'a [Target],
}

/// The decisions about a request, and the writes that go with them.
#[derive(Default)]
pub(super) struct Plan {
    /// One for each origin.
    pub rejections: Vec<Option<Rejection>>,
    /// One for each target.
    pub decisions: Vec<Decision>,
    pub elections: BTreeMap<String, Record>,
    pub leases: BTreeMap<String, Lease>,
    /// The keys of the leases whose changes cannot wait for the notes.
    pub urgent: BTreeSet<String>,
    /// The request's progress, by the key of the lease.
    pub notes: Vec<(String, Writer)>,
    pub need: Need,
    /// Whether the elections and leases have changes that cannot wait for the notes.
    pub must_write: bool,
    pub new_clusters: usize,
    pub failovers: u64,
    /// The earliest last renewal of the replicas that these replace.
    pub replaced_ms: Option<i64>,
    /// A new cluster does not fit in the store.
    pub is_full: bool,
    /// A lease has other site labels than the rows were grouped by, so its target has no decision.
    pub is_outdated: bool,
}

struct Planner<'a> {
    table: &'a Table,
    request: Request<'a>,
    timeouts: Timeouts,
    now_ms: i64,
    /// The tenant's clusters, once they are counted.
    clusters: Option<Shares>,
    written_bytes: usize,
    plan: Plan,
}

/// Where an origin's leases are, and up to which size of the store it gets new ones.
struct Leases {
    prefix: String,
    bytes_max: u64,
}

pub(super) fn plan(table: &Table, request: Request<'_>, now_ms: i64) -> Plan {
    let Request { tenant, limits, origins, targets } = request;
    let plan = Plan {
        rejections: vec![None; origins.len()],
        decisions: vec![Decision::default(); targets.len()],
        ..Plan::default()
    };
    let mut planner = Planner {
        table,
        request,
        timeouts: Timeouts::of(limits),
        now_ms,
        clusters: None,
        written_bytes: 0,
        plan,
    };
    let mut of_origin = vec![Vec::new(); origins.len()];
    for (at, target) in targets.iter().enumerate() {
        of_origin[target.origin].push(at);
    }
    let prefix = prefix(tenant);
    let mut keys =
        Vec::from_iter(origins.iter().map(|origin| format!("{prefix}{}", origin.cluster)).enumerate());
    // Elected replicas first: a request that holds their samples shows that they are alive.
    keys.sort_by_cached_key(|(at, key)| {
        planner.record(key).is_none_or(|record| record.replica != origins[*at].replica)
    });
    for (at, key) in keys {
        planner.plan.rejections[at] = planner.origin(key, &origins[at], &of_origin[at]).err();
    }
    planner.plan
}

impl Planner<'_> {
    fn record(&self, key: &str) -> Option<Record> {
        self.plan.elections.get(key).cloned().or_else(|| Record::read(self.table.get(key)?, self.now_ms))
    }

    fn origin(&mut self, key: String, origin: &Origin, targets: &[usize]) -> Result<(), Rejection> {
        if origin.cluster.len().max(origin.replica.len()) > NAME_BYTES_MAX {
            return Err(Rejection::NameTooLong);
        }
        let record = match self.record(&key) {
            Some(record) => record,
            None => self.add_cluster(&key, origin)?,
        };
        let silence_ms = age_ms(record.seen_ms, self.now_ms);
        let is_expired = silence_ms >= self.timeouts.failover_ms;
        let mut may_succeed = silence_ms >= self.timeouts.failover_ms.saturating_mul(ELECTION_TIMEOUTS_MAX);
        let leases = self.leases_of(origin, &record);
        for at in targets {
            may_succeed |= self.target(*at, origin, &record, &leases);
            self.require(self.plan.decisions[*at].need);
        }
        if record.replica == origin.replica {
            // Half, so that the record is renewed in time by a replica that writes once per update timeout.
            if silence_ms >= self.timeouts.update_ms / 2 {
                self.renew(key, record, if is_expired { Need::Confirmation } else { Need::Renewal });
            }
        } else if is_expired && may_succeed {
            self.plan.replaced_ms = Some(record.seen_ms.min(self.plan.replaced_ms.unwrap_or(i64::MAX)));
            self.plan.failovers += 1;
            self.renew(key, record.passed_to(&origin.replica, self.now_ms), Need::Confirmation);
        }
        Ok(())
    }

    fn add_cluster(&mut self, key: &str, origin: &Origin) -> Result<Record, Rejection> {
        let (table, now_ms, prefix) = (self.table, self.now_ms, prefix(self.request.tenant));
        let shares = self.clusters.get_or_insert_with(|| {
            let live = table.scan(&prefix).filter(|(_, value)| Record::read(value, now_ms).is_some());
            live.map(|(key, _)| place_of(key)).collect()
        });
        let (place, limit) = (place_of(key), self.request.limits.ha_max_clusters);
        if (1..=shares.counted()).contains(&limit) && !shares.is_owed(place, limit) {
            return Err(Rejection::TooManyClusters);
        }
        shares.add(place);
        let record = Record {
            replica: origin.replica.clone(),
            elected_ms: now_ms,
            seen_ms: now_ms,
            ..Record::default()
        };
        self.renew(key.to_owned(), record.clone(), Need::Confirmation);
        self.plan.is_full |= !self.has_room(BYTES_MAX_FOR_CLUSTER);
        self.plan.new_clusters += 1;
        Ok(record)
    }

    fn renew(&mut self, key: String, mut record: Record, need: Need) {
        record.seen_ms = self.now_ms;
        record.forget_ms = self.now_ms.saturating_add(self.timeouts.failover_ms).saturating_add(FORGET_MS);
        record.leased_from_ms = Some(0);
        self.written_bytes += key.len() + record.encoded_len();
        self.plan.elections.insert(key, record);
        self.require(need);
    }

    fn require(&mut self, need: Need) {
        self.plan.need = self.plan.need.max(need);
        self.plan.must_write |= matches!(need, Need::Renewal | Need::Confirmation);
    }

    fn leases_of(&self, origin: &Origin, record: &Record) -> Leases {
        let prefix = lease::prefix(self.request.tenant, &origin.cluster);
        let mut bytes_max = if record.replica == origin.replica {
            BYTES_MAX_FOR_TARGET
        } else {
            BYTES_MAX_FOR_STANDBYS_TARGET
        };
        if !self.has_room(bytes_max) && self.table.scan(&prefix).nth(SMALL_CLUSTER_TARGETS).is_none() {
            bytes_max = BYTES_MAX_FOR_SMALL_CLUSTERS_TARGET;
        }
        Leases { prefix, bytes_max }
    }

    fn has_room(&self, bytes_max: u64) -> bool {
        self.table.bytes() + self.written_bytes as u64 <= bytes_max
    }

    /// Decides about a target. Returns whether the origin has it in place of the elected replica, if that is silent.
    fn target(&mut self, at: usize, origin: &Origin, record: &Record, leases: &Leases) -> bool {
        let (target, replica) = (&self.request.targets[at], xxh3_64(origin.replica.as_bytes()));
        let key = lease::key(&leases.prefix, target.hash);
        let stored =
            self.plan.leases.get(&key).cloned().or_else(|| Lease::read(self.table.get(&key)?, self.now_ms));
        let decision = |standing, need| Decision { standing, need, ..Decision::default() };
        let Some(progress) = target.progress else {
            // Exemplars may come without their samples, and through a distributor that has not read the lease yet.
            self.plan.decisions[at] = match stored {
                Some(lease) => decision(lease.standing(replica), Need::Nothing),
                None => decision(record.standing(&origin.replica), Need::Renewal),
            };
            return false;
        };
        let mut sent =
            Writer { replica, progress, common_labels: origin.common_labels.clone(), is_holder: false };
        if let Some(scraper) = target.scraper {
            sent.common_labels.retain(|label| self.request.origins[scraper].common_labels.contains(label));
        }
        let silence_ms = age_ms(record.seen_ms, self.now_ms);
        let candidacy = if record.replica != origin.replica && silence_ms >= self.timeouts.failover_ms {
            Candidacy::Successor
        } else {
            Candidacy::Ordinary
        };
        let fits = self.written_bytes < COMMIT_BYTES_MAX / 2;
        let mut lease = match stored {
            Some(lease) if fits => lease,
            None if fits && self.has_room(leases.bytes_max) => Lease::default(),
            Some(lease) => {
                self.plan.decisions[at] = decision(lease.standing(replica), Need::Reading);
                self.plan.notes.push((key, sent));
                return false;
            }
            None => {
                let standing = match candidacy {
                    Candidacy::Successor => {
                        record.passed_to(&origin.replica, self.now_ms).standing(&origin.replica)
                    }
                    Candidacy::Ordinary => record.standing(&origin.replica),
                };
                self.plan.decisions[at] = decision(standing, self.timeouts.need_of_standby(silence_ms, None));
                return true;
            }
        };
        if let Some(grouped_by) = &target.site_labels {
            if target.example.as_ref().is_some_and(|example| lease.learn(example)) {
                self.written_bytes += key.len() + lease.encoded_len();
                self.plan.urgent.insert(key.clone());
                self.plan.leases.insert(key.clone(), lease.clone());
                self.require(Need::Confirmation);
            }
            if lease.site_labels != *grouped_by {
                self.plan.is_outdated = true;
                return false;
            }
        }
        lease.make_room(replica, if self.has_room(BYTES_MAX_FOR_WRITER) { WRITERS_MAX } else { WRITERS_MIN });
        // What the tenant has stated does not hold for a cluster label that an exporter has set.
        let is_stated_pair = origin.is_stated_pair && target.scraper.is_none();
        let decided = lease.decide(&sent, target, candidacy, is_stated_pair, self.timeouts);
        let is_elected_overdue = lease
            .writer(xxh3_64(record.replica.as_bytes()))
            .and(decided.standing.interval_ms)
            .is_some_and(|interval_ms| silence_ms >= self.timeouts.after_pause_ms(interval_ms));
        if matches!(decided.need, Need::Renewal | Need::Confirmation) {
            self.written_bytes += key.len() + lease.encoded_len();
            self.plan.urgent.insert(key.clone());
        }
        self.plan.decisions[at] = decided;
        self.plan.leases.insert(key.clone(), lease);
        self.plan.notes.push((key, sent));
        decided.is_hand_over || (decided.standing.is_holder && is_elected_overdue)
    }
}
