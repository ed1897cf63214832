//! Gives each moment of a target to one of the replicas that send it.
//!
//! `/ha//targets/TENANT/CLUSTER/TARGET`, with two hashes, holds a [`Lease`]. Its holder changes only after a silence of its timeout. So a copy that shows a shorter
//! silence names the holder, however long ago it was read.

use prost::Message;
use sextant_model::TenantId;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    election::{FORGET_MS, HA_PREFIX, Need, Timeouts, age_ms},
    keys::contradict,
    progress::Progress,
    targets::Target,
};

/// Every site may have an exporter at one address, and every request for it decodes the lease.
const WRITERS_MAX: usize = 256;
/// More replicas than this are probably those of several pairs.
const REPLICAS_MAX: usize = 3;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Lease {
    /// It has the tag of an election's field, and `writers` does not, so the sweep of every release keeps a lease until then.
    #[prost(int64, tag = "4")]
    forget_ms: i64,
    #[prost(message, repeated, tag = "16")]
    writers: Vec<Writer>,
}

/// A replica that sends the target.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Writer {
    /// The hash of its name.
    #[prost(fixed64, tag = "1")]
    pub replica: u64,
    #[prost(message, required, tag = "2")]
    pub progress: Progress,
    /// The labels that all its series have had. Writers that contradict each other here have never sent the same series.
    #[prost(fixed32, repeated, tag = "3")]
    pub common_labels: Vec<u32>,
    #[prost(message, optional, tag = "4")]
    pub term: Option<Term>,
}

/// The sample times that are stored from a writer. The holder's term has no end.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Term {
    #[prost(int64, optional, tag = "1")]
    pub after_ms: Option<i64>,
    #[prost(int64, optional, tag = "2")]
    pub until_ms: Option<i64>,
}

/// Why samples that are dropped may be no copies.
#[derive(Clone, Copy, Debug)]
pub(super) enum Doubt {
    OtherSeries,
    ManyReplicas,
    NoRoom,
}

/// What happens to a request's samples of one target.
#[derive(Clone, Copy, Default)]
pub(super) struct Decision {
    pub term: Option<Term>,
    pub need: Need,
    pub doubt: Option<Doubt>,
}

/// The start of the keys of a cluster's leases.
pub(super) fn prefix(tenant: &TenantId, cluster: &str) -> String {
    format!("{HA_PREFIX}/targets/{tenant}/{:016x}/", xxh3_64(cluster.as_bytes()))
}

impl Term {
    pub const ALL: Self = Self { after_ms: None, until_ms: None };

    pub fn contains(self, time_ms: i64) -> bool {
        self.after_ms.is_none_or(|after| time_ms > after)
            && self.until_ms.is_none_or(|until| time_ms <= until)
    }
}

impl Doubt {
    pub fn reason(self) -> &'static str {
        match self {
            Self::OtherSeries => "the stored replica sends other series for this job and instance",
            Self::ManyReplicas => "more than three replicas send this job and instance",
            Self::NoRoom => "the store has no room for more HA targets or replicas",
        }
    }
}

impl Writer {
    pub fn merge(&mut self, other: &Self) {
        self.progress.merge(&other.progress);
        self.common_labels.retain(|label| other.common_labels.contains(label));
    }

    fn is_holder(&self) -> bool {
        self.term.is_some_and(|term| term.until_ms.is_none())
    }

    fn may_copy(&self, other: &Self) -> bool {
        self.replica != other.replica && !contradict(&self.common_labels, &other.common_labels)
    }

    fn end_term(&mut self, until_ms: i64) {
        if let Some(term) = &mut self.term {
            term.until_ms = Some(until_ms);
        }
    }
}

impl Lease {
    /// `None` if the target is forgotten.
    pub fn read(value: &[u8], now_ms: i64) -> Option<Self> {
        Self::decode(value).ok().filter(|lease| now_ms < lease.forget_ms)
    }

    pub fn writer(&self, replica: u64) -> Option<&Writer> {
        self.writers.iter().find(|writer| writer.replica == replica)
    }

    pub fn is_full(&self) -> bool {
        self.writers.len() >= WRITERS_MAX
    }

    /// Forgets the writers whose timeout has passed. Returns whether there were any.
    pub fn make_room(&mut self, timeouts: Timeouts, now_ms: i64) -> bool {
        let before = self.writers.len();
        self.writers.retain(|writer| {
            age_ms(writer.progress.seen_ms, now_ms) < timeouts.of_lease_ms(writer.progress.pause_ms())
        });
        self.writers.len() < before
    }

    /// Whether a note is worth a commit. Several distributors get parts of each scrape, and only the first has news.
    pub fn is_news(&self, sent: &Writer, timeouts: Timeouts) -> bool {
        let Some(known) = self.writer(sent.replica) else { return false };
        let mut merged = known.clone();
        merged.merge(sent);
        merged.progress.seen_ms = known.progress.seen_ms;
        merged != *known
            || sent.progress.seen_ms.saturating_sub(known.progress.seen_ms) > timeouts.update_ms / 3
    }

    /// Whether `successor` holds the target, and `former` did.
    pub fn has_passed(&self, former: u64, successor: u64) -> bool {
        self.writer(successor).is_some_and(Writer::is_holder)
            && self.writer(former).is_some_and(|former| former.term.is_some() && !former.is_holder())
    }

    /// Adds the progress of a known writer, and forgets those that have gone.
    pub fn note(&mut self, sent: &Writer, timeouts: Timeouts) {
        let (seen_ms, kept_ms) = (sent.progress.seen_ms, timeouts.failover_ms.saturating_add(FORGET_MS));
        if let Some(writer) = self.writers.iter_mut().find(|writer| writer.replica == sent.replica) {
            writer.merge(sent);
        }
        self.writers.retain(|writer| seen_ms.saturating_sub(writer.progress.seen_ms) < kept_ms);
        self.forget_ms = self.forget_ms.max(seen_ms.saturating_add(kept_ms));
    }

    /// Adds a request's samples, and decides about them. Without `may_hold`, their writer does not become a holder.
    pub fn decide(&mut self, sent: &Writer, target: &Target, may_hold: bool, timeouts: Timeouts) -> Decision {
        let now_ms = sent.progress.seen_ms;
        // What a wrong clock has written would block the target.
        self.writers
            .retain(|writer| writer.progress.seen_ms.saturating_sub(now_ms) < timeouts.unmeasured_ms());
        let need = match self.writer(sent.replica) {
            Some(own) if own.is_holder() => {
                timeouts.need_of_holder(age_ms(own.progress.seen_ms, now_ms), own.progress.pause_ms())
            }
            Some(_) => Need::Nothing,
            None => Need::Renewal,
        };
        let earlier_ms = self.writer(sent.replica).map(|own| own.progress.newest_ms);
        self.note(sent, timeouts);
        let own =
            self.writers.iter().position(|writer| writer.replica == sent.replica).unwrap_or_else(|| {
                self.writers.push(sent.clone());
                self.writers.len() - 1
            });
        let mut decision = Decision { need: Need::Confirmation, ..Decision::default() };
        match (self.rival(own, target), self.writers[own].is_holder()) {
            (None, true) => decision.need = need,
            (None, false) if may_hold => self.writers[own].term = Some(Term::ALL),
            (None, false) => {}
            // Their first series made two replicas look like different servers.
            (Some(_), true) => self.writers[own].end_term(target.oldest_ms.saturating_sub(1)),
            (Some(holder), false) => {
                let pause_ms =
                    self.writers[holder].progress.pause_ms().or(self.writers[own].progress.pause_ms());
                let timeout_ms = timeouts.of_lease_ms(pause_ms);
                let silence_ms = age_ms(self.writers[holder].progress.seen_ms, now_ms);
                if silence_ms >= timeout_ms && may_hold {
                    // A backlog may begin with the rest of a scrape whose first part was dropped.
                    let skipped_ms =
                        sent.progress.interval_ms.filter(|_| earlier_ms == Some(target.oldest_ms));
                    self.hand_over(
                        holder,
                        own,
                        target.oldest_ms.saturating_add(skipped_ms.unwrap_or(0)),
                        earlier_ms,
                    );
                } else {
                    decision.need = match (need, timeouts.need_of_standby(silence_ms, pause_ms)) {
                        (Need::Renewal, Need::Reading) => Need::Confirmation,
                        (to_join, to_drop) => to_join.max(to_drop),
                    };
                    decision.doubt = self.doubt(own, holder, now_ms.saturating_sub(timeout_ms));
                }
            }
        }
        Decision { term: self.writers[own].term, ..decision }
    }

    /// The holder whose samples are stored instead of this writer's.
    fn rival(&self, own: usize, target: &Target) -> Option<usize> {
        let writer = &self.writers[own];
        let copied = self.writers.iter().position(|other| other.is_holder() && other.may_copy(writer));
        if writer.is_holder() {
            return copied.filter(|holder| *holder < own);
        }
        // A label that differs may name the site or the replica. It names the site if two writers agree on it.
        let has_pair = || {
            self.writers.iter().any(|one| {
                self.writers.iter().any(|other| one.may_copy(other) && one.progress.overlaps(&other.progress))
            })
        };
        if copied.is_some() || target.scraper.is_some() || has_pair() {
            return copied;
        }
        self.writers.iter().position(Writer::is_holder)
    }

    /// The boundary is half an interval after the holder's last scrape, so that scrape is not stored twice and no counter goes back.
    /// If the successor begins later, the holder may still deliver the scrapes in between. `earlier_ms` is its newest sample before this request.
    fn hand_over(&mut self, holder: usize, successor: usize, first_ms: i64, earlier_ms: Option<i64>) {
        let ended = &self.writers[holder].progress;
        let interval_ms = ended.interval_ms.or(self.writers[successor].progress.interval_ms).unwrap_or(0);
        let margin_ms = interval_ms / 2;
        let boundary_ms =
            ended.newest_ms.saturating_add(margin_ms).max(first_ms.saturating_sub(margin_ms + 1));
        // The holder may have stopped before it reached its own term.
        let boundary_ms =
            boundary_ms.max(self.writers[holder].term.and_then(|term| term.after_ms).unwrap_or(i64::MIN));
        // If the successor does not lag, its samples before the boundary are those that the exporter dates back.
        let dates_back = ended.spread_ms > interval_ms + margin_ms && earlier_ms >= Some(ended.newest_ms);
        let after_ms = boundary_ms.saturating_sub(if dates_back { ended.spread_ms } else { 0 });
        self.writers[holder].end_term(boundary_ms);
        self.writers[successor].term = Some(Term { after_ms: Some(after_ms), until_ms: None });
    }

    fn doubt(&self, own: usize, holder: usize, alive_since_ms: i64) -> Option<Doubt> {
        let holder = &self.writers[holder];
        if !self.writers[own].may_copy(holder) || self.writers[own].progress.differs_from(&holder.progress) {
            return Some(Doubt::OtherSeries);
        }
        let standbys = self
            .writers
            .iter()
            .filter(|writer| writer.progress.seen_ms > alive_since_ms && writer.may_copy(holder));
        (standbys.count() >= REPLICAS_MAX).then_some(Doubt::ManyReplicas)
    }
}
