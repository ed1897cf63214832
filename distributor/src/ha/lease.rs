//! Gives a target to one of the replicas that send it.
//!
//! `/ha//targets/TENANT/CLUSTER/TARGET`, with two hashes, holds a [`Lease`]. Its holder changes only after a silence of its timeout. So a copy that shows a shorter
//! silence names the holder, however long ago it was read.

use prost::Message;
use sextant_model::TenantId;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    election::{FORGET_MS, HA_PREFIX, Need, Timeouts, age_ms},
    gaps::{LAG_MS_MAX, Standing},
    keys::{contradict, is_scraped},
    progress::{INTERVAL_MS_MAX, Progress},
    sites::Example,
    targets::Target,
};

/// Every site may have an exporter at one address, and every request for it decodes the lease.
pub(super) const WRITERS_MAX: usize = 256;
/// More replicas than this are probably those of several pairs.
const REPLICAS_MAX: usize = 3;
/// Once its interval is known, a standby is noted only so that it is not forgotten.
const STANDBY_RENEWAL_MS: i64 = 5 * 60_000;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Lease {
    /// It has the tag of an election's field, and the others do not, so the sweep keeps a lease until then.
    #[prost(int64, tag = "4")]
    forget_ms: i64,
    #[prost(message, repeated, tag = "16")]
    writers: Vec<Writer>,
    /// See [`Standing`] for this field and the next.
    #[prost(int64, optional, tag = "17")]
    handed_over_ms: Option<i64>,
    #[prost(int64, optional, tag = "18")]
    resumed_ms: Option<i64>,
    #[prost(message, optional, tag = "19")]
    example: Option<Example>,
    /// The labels that [`Example::teach`] has added. They are written only from format 5 on.
    #[prost(fixed32, repeated, tag = "20")]
    pub site_labels: Vec<u32>,
}

/// The part of a [`Lease`] that is needed to group a request.
#[derive(Message)]
struct Sites {
    #[prost(int64, tag = "4")]
    forget_ms: i64,
    #[prost(fixed32, repeated, tag = "20")]
    labels: Vec<u32>,
}

/// The [`Lease::site_labels`] of a stored value.
pub(super) fn site_labels(value: &[u8], now_ms: i64) -> Vec<u32> {
    Sites::decode(value)
        .ok()
        .filter(|sites| now_ms < sites.forget_ms)
        .map(|sites| sites.labels)
        .unwrap_or_default()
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
    #[prost(bool, tag = "4")]
    pub is_holder: bool,
}

/// Why samples that are dropped may be no copies.
#[derive(Clone, Copy, Debug)]
pub(super) enum Doubt {
    OtherSeries,
    ManyReplicas,
    NotStored,
}

/// What the cluster's election says about a replica.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Candidacy {
    Ordinary,
    /// The elected replica has sent nothing at all for the failover timeout.
    Successor,
}

/// What happens to a request's samples of one target.
#[derive(Clone, Copy, Default)]
pub(super) struct Decision {
    pub standing: Standing,
    /// Whether the request takes the target from another replica.
    pub is_hand_over: bool,
    /// The holder is overdue and lacks these samples, so their sender must retry.
    pub is_deferred: bool,
    pub need: Need,
    pub doubt: Option<Doubt>,
}

/// The start of the keys of a cluster's leases.
pub(super) fn prefix(tenant: &TenantId, cluster: &str) -> String {
    format!("{HA_PREFIX}/targets/{tenant}/{:016x}/", xxh3_64(cluster.as_bytes()))
}

pub(super) fn key(prefix: &str, target: u64) -> String {
    format!("{prefix}{target:x}")
}

impl Doubt {
    pub fn reason(self) -> &'static str {
        match self {
            Self::OtherSeries => "the stored replica sends other series for this job and instance",
            Self::ManyReplicas => "more than three replicas send this job and instance",
            Self::NotStored => "the series is not stored from the replica that holds this job and instance",
        }
    }
}

impl Writer {
    pub fn merge(&mut self, other: &Self) {
        self.progress.merge(&other.progress);
        self.common_labels.retain(|label| other.common_labels.contains(label));
    }

    /// Servers whose external labels differ send different series, so dropping either would lose them.
    fn may_copy(&self, other: &Self) -> bool {
        let (own, others) = (&self.common_labels, &other.common_labels);
        // A label that only one has may also be that of its only job, so their series must differ too.
        let lacks_label = own.len() != others.len() || own.iter().any(|label| !others.contains(label));
        // An exporter may override an external label, which is then not common. It cannot override one of `up`.
        let is_other_server = contradict(own, others)
            || self.progress.has_other_up(&other.progress)
            || (lacks_label && self.progress.has_other_witness(&other.progress));
        self.replica != other.replica && !is_other_server
    }

    fn is_measured_standby(&self) -> bool {
        !self.is_holder && self.progress.interval_ms.is_some()
    }
}

impl Lease {
    /// `None` if the target is forgotten.
    pub fn read(value: &[u8], now_ms: i64) -> Option<Self> {
        Self::decode(value).ok().filter(|lease| now_ms < lease.forget_ms)
    }

    /// Returns whether a series has shown another site.
    pub fn learn(&mut self, example: &Example) -> bool {
        let known = self.site_labels.len();
        self.example.get_or_insert_with(|| example.clone()).teach(example, &mut self.site_labels);
        self.site_labels.len() > known
    }

    pub fn writer(&self, replica: u64) -> Option<&Writer> {
        self.writers.iter().find(|writer| writer.replica == replica)
    }

    pub fn standing(&self, replica: u64) -> Standing {
        let own = self.writer(replica);
        let is_copy = |other: &&Writer| other.replica == replica || own.is_none_or(|own| own.may_copy(other));
        let holders = || self.writers.iter().filter(|writer| writer.is_holder);
        let copied = holders().find(is_copy);
        let interval_ms =
            self.writers.iter().filter(is_copy).filter_map(|one| one.progress.interval_ms).min();
        // The holder may be another site's, which only the replica's next scrape shows. Its first must be kept until then.
        let awaited = copied.or_else(|| holders().next().filter(|_| interval_ms.is_some()));
        let unbegun_ms = copied.map(|holder| holder.progress.witness_first_ms.saturating_sub(1));
        Standing {
            is_holder: own.is_some_and(|own| own.is_holder),
            handed_over_ms: copied.and(self.handed_over_ms),
            resumed_ms: copied.and(self.resumed_ms).max(unbegun_ms),
            interval_ms,
            holder_newest_ms: awaited.map(|holder| holder.progress.newest_ms),
        }
    }

    /// Lets any replica store the samples that the series lack up to a time, without a failover. Returns whether that is a change.
    pub fn release(&mut self, time_ms: i64) -> bool {
        // Only then does a sample count as a backlog, which waits for no later one of the holder.
        let until_ms = Some(time_ms.saturating_add(LAG_MS_MAX + 1));
        let is_change = until_ms > self.handed_over_ms;
        self.handed_over_ms = self.handed_over_ms.max(until_ms);
        is_change
    }

    /// Lets a new replica take the place of another, if possible that of a standby.
    pub fn make_room(&mut self, replica: u64, writers_max: usize) {
        if self.writers.len() >= writers_max && self.writer(replica).is_none() {
            let oldest = self.writers.iter().min_by_key(|writer| (writer.is_holder, writer.progress.seen_ms));
            let oldest = oldest.map(|writer| writer.replica);
            self.writers.retain(|writer| Some(writer.replica) != oldest);
        }
    }

    /// Whether a note is worth a commit. Several distributors get parts of each scrape, and only the first has news.
    pub fn is_news(&self, sent: &Writer, timeouts: Timeouts) -> bool {
        let Some(known) = self.writer(sent.replica) else { return false };
        let silence_ms = sent.progress.seen_ms.saturating_sub(known.progress.seen_ms);
        let mut merged = known.clone();
        merged.merge(sent);
        if known.is_measured_standby() {
            return merged.common_labels != known.common_labels
                || merged.progress.up() != known.progress.up()
                || silence_ms >= STANDBY_RENEWAL_MS;
        }
        merged.progress.seen_ms = known.progress.seen_ms;
        merged != *known || silence_ms > timeouts.update_ms / 3
    }

    /// Adds the progress of a known writer, and forgets those that have gone.
    pub fn note(&mut self, sent: &Writer, timeouts: Timeouts) {
        let (seen_ms, kept_ms) = (sent.progress.seen_ms, timeouts.failover_ms.saturating_add(FORGET_MS));
        if let Some(writer) = self.writers.iter_mut().find(|writer| writer.replica == sent.replica) {
            if writer.is_holder {
                self.resumed_ms = self.resumed_ms.max(writer.progress.resumed_ms(&sent.progress));
            }
            // Most scrapes of a standby are not noted, so the time since the last note is no interval.
            let measured_ms = writer.progress.interval_ms.filter(|_| !writer.is_holder);
            writer.merge(sent);
            writer.progress.interval_ms = measured_ms.or(writer.progress.interval_ms);
        }
        self.writers.retain(|writer| seen_ms.saturating_sub(writer.progress.seen_ms) < kept_ms);
        self.forget_ms = self.forget_ms.max(seen_ms.saturating_add(kept_ms));
    }

    /// Adds a request's samples, and decides about them.
    pub fn decide(
        &mut self,
        sent: &Writer,
        target: &Target,
        candidacy: Candidacy,
        is_stated_pair: bool,
        timeouts: Timeouts,
    ) -> Decision {
        let now_ms = sent.progress.seen_ms;
        // What a wrong clock has written would block the target.
        self.writers.retain(|writer| writer.progress.seen_ms.saturating_sub(now_ms) < INTERVAL_MS_MAX);
        let need = match self.writer(sent.replica) {
            Some(own) if own.is_holder => {
                timeouts.need_of_holder(age_ms(own.progress.seen_ms, now_ms), own.progress.pause_ms())
            }
            Some(_) => Need::Nothing,
            None => Need::Renewal,
        };
        let has_hole = target.has_hole(self.writer(sent.replica).and_then(|own| own.progress.interval_ms));
        self.note(sent, timeouts);
        let own =
            self.writers.iter().position(|writer| writer.replica == sent.replica).unwrap_or_else(|| {
                self.writers.push(sent.clone());
                self.writers.len() - 1
            });
        let mut decision = Decision { need: Need::Confirmation, ..Decision::default() };
        match (self.rival(own, is_stated_pair), self.writers[own].is_holder) {
            (None, true) => decision.need = need,
            (None, false) => self.writers[own].is_holder = true,
            // Their first series made two replicas look like different servers.
            (Some(holder), true) => self.hand_over(own, holder, target.oldest_ms),
            (Some(holder), false) => {
                let (of_holder, of_own) = (self.writers[holder].progress, self.writers[own].progress);
                let pause_ms = of_holder.pause_ms().or(of_own.pause_ms());
                let is_deserted = candidacy == Candidacy::Successor && of_holder.interval_ms.is_none();
                let timeout_ms = match pause_ms {
                    Some(pause_ms) if is_deserted => timeouts.failover_ms.max(pause_ms),
                    Some(pause_ms) => timeouts.after_pause_ms(pause_ms),
                    None if is_deserted && !is_scraped(target.hash) => timeouts.failover_ms,
                    // Only a second scrape of either replica tells a slow target from a dead holder.
                    None => timeouts.after_pause_ms(INTERVAL_MS_MAX),
                };
                let silence_ms = age_ms(of_holder.seen_ms, now_ms);
                if silence_ms >= timeout_ms {
                    self.hand_over(holder, own, target.oldest_ms);
                    decision.is_hand_over = true;
                } else {
                    decision.is_deferred = silence_ms > timeouts.overdue_ms(pause_ms.unwrap_or(0))
                        && self.standing(sent.replica).is_ahead(sent.progress.newest_ms);
                    let to_drop = match decision.is_deferred {
                        true => Need::Reading,
                        false => timeouts.need_of_standby(silence_ms, pause_ms),
                    };
                    decision.need = match (need, to_drop) {
                        (Need::Renewal, Need::Reading) => Need::Confirmation,
                        (to_join, to_drop) => to_join.max(to_drop),
                    };
                    decision.doubt = self.doubt(own, holder);
                }
            }
        }
        // A note has only the ends of a request, so it would not show this.
        if has_hole && self.writers[own].is_holder && self.resumed_ms < Some(sent.progress.newest_ms) {
            self.resumed_ms = Some(sent.progress.newest_ms);
            decision.need = decision.need.max(Need::Renewal);
        }
        Decision { standing: self.standing(sent.replica), ..decision }
    }

    /// The holder whose samples are stored instead of this writer's.
    fn rival(&self, own: usize, is_stated_pair: bool) -> Option<usize> {
        let writer = &self.writers[own];
        let copied = self.writers.iter().position(|other| other.is_holder && other.may_copy(writer));
        if writer.is_holder {
            return copied.filter(|holder| *holder < own);
        }
        // In a stated pair, a label that differs names the replica. It names the site only if two writers agree on it.
        let has_pair = || {
            self.writers.iter().any(|one| {
                self.writers.iter().any(|other| one.may_copy(other) && one.progress.overlaps(&other.progress))
            })
        };
        if copied.is_some() || !is_stated_pair || has_pair() {
            return copied;
        }
        self.writers.iter().position(|other| other.is_holder)
    }

    /// `first_ms` is the oldest sample of the request.
    fn hand_over(&mut self, holder: usize, successor: usize, first_ms: i64) {
        let interval_ms = self.standing(self.writers[holder].replica).interval_ms.unwrap_or(0);
        // The note of the holder's last scrape may have been lost with its distributor.
        let end_ms = self.writers[holder].progress.newest_ms.saturating_add(interval_ms * 3 / 2);
        self.handed_over_ms = self.handed_over_ms.max(Some(end_ms.max(first_ms.saturating_sub(1))));
        self.writers[holder].is_holder = false;
        self.writers[successor].is_holder = true;
        self.writers[successor].progress.forget_old_witness(first_ms);
    }

    fn doubt(&self, own: usize, holder: usize) -> Option<Doubt> {
        let (own, holder) = (&self.writers[own], &self.writers[holder]);
        if !own.may_copy(holder) {
            return Some(Doubt::OtherSeries);
        }
        let standbys = self.writers.iter().filter(|writer| {
            writer.may_copy(holder)
                && writer.progress.overlaps(&own.progress)
                && age_ms(writer.progress.seen_ms, own.progress.seen_ms) < STANDBY_RENEWAL_MS
        });
        (standbys.count() >= REPLICAS_MAX).then_some(Doubt::ManyReplicas)
    }
}
