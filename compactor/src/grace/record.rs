//! The policies that have been in force during the grace period, for all tenants. This module is pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use sextant_limits::{LimitDuration, Limits};
use sextant_model::TenantId;
use sextant_tables::Signal;

use super::upgrade::Version;
use crate::{
    policy::{Periods, Policy},
    size::SizeLimit,
};

/// Beyond this, the oldest policies of a history are replaced by one that keeps everything.
const EARLIER_MAX: usize = 100;
/// A shorter period is probably months that were written as `m`.
const PLAUSIBLE_PERIOD_MIN: LimitDuration = LimitDuration::from_secs(3600);

/// The times with which a history is brought up to date.
#[derive(Clone, Copy)]
pub(crate) struct Moment {
    pub now_ms: i64,
    /// The end of a grace period that begins now.
    pub until_ms: i64,
}

/// A policy and those that it has replaced. `T::default()` keeps everything, and stands for an unknown one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct History<T> {
    pub current: T,
    /// In the order in which they end.
    pub earlier: Vec<Earlier<T>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Earlier<T> {
    pub policy: T,
    /// Stored instead of the time of the change, so that a mistyped grace period ends none that has begun.
    pub until_ms: i64,
}

impl<T: Default + PartialEq> History<T> {
    pub fn only(current: T) -> Self {
        Self { current, earlier: Vec::new() }
    }

    pub fn advance(&mut self, current: T, at: Moment) {
        let policy = std::mem::replace(&mut self.current, current);
        self.earlier.push(Earlier { policy, until_ms: at.until_ms });
        self.earlier.retain(|old| old.policy != self.current && at.now_ms < old.until_ms);
        self.earlier.sort_by_key(|old| old.until_ms);
        if self.earlier.len() > EARLIER_MAX {
            self.earlier.drain(..self.earlier.len() - EARLIER_MAX);
            self.earlier[0].policy = T::default();
        }
    }
}

impl History<Periods> {
    /// Expires a row only if each of the policies does.
    pub fn policy(&self, signal: Signal) -> Policy {
        let earlier = self.earlier.iter().map(|old| Policy::new(signal, &old.policy));
        earlier.fold(Policy::new(signal, &self.current), |all, old| all.or_longer(&old))
    }
}

/// By the name of the signal.
type Histories = BTreeMap<String, History<Periods>>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    #[serde(default = "Version::missing")]
    pub(super) version: Version,
    /// They also protect tenants that have no blocks yet.
    defaults: Histories,
    /// Those that differ from the defaults.
    tenants: BTreeMap<String, Histories>,
    pub size: History<SizeLimit>,
}

impl Record {
    /// Stands for a lost record, and keeps everything.
    pub(super) fn unknown(version: Version) -> Self {
        Self { version, ..Self::default() }
    }

    /// That of a new installation. Its first periods replace no policy, so only an implausible one gets a grace period.
    pub fn first(file: &Limits, at: Moment) -> Self {
        let mut record = Self::default().advanced(file, at);
        for history in record.histories_mut() {
            let Periods { rows, rollup_5m, rollup_1h, rules, .. } = &history.current;
            let mut periods = rules.iter().map(|(_, period)| period).chain([rows, rollup_5m, rollup_1h]);
            if !periods.any(|period| PLAUSIBLE_PERIOD_MIN.outlasts(period.get_ms())) {
                history.earlier.clear();
            }
        }
        record
    }

    pub fn history(&self, tenant: &TenantId, signal: Signal) -> History<Periods> {
        let own = self.tenants.get(tenant.as_str()).and_then(|own| own.get(signal.name()));
        own.or_else(|| self.defaults.get(signal.name())).cloned().unwrap_or_default()
    }

    pub fn set(&mut self, tenant: &TenantId, signal: Signal, history: History<Periods>) {
        let own = self.tenants.entry(tenant.as_str().to_owned()).or_default();
        if self.defaults.get(signal.name()) == Some(&history) {
            own.remove(signal.name());
        } else {
            own.insert(signal.name().to_owned(), history);
        }
        if own.is_empty() {
            self.tenants.remove(tenant.as_str());
        }
    }

    /// The record with the periods of `file` in force.
    pub fn advanced(&self, file: &Limits, at: Moment) -> Self {
        let mut next = self.clone();
        for signal in Signal::stored() {
            next.defaults
                .entry(signal.name().to_owned())
                .or_default()
                .advance(Periods::of(file, None, signal), at);
        }
        let recorded = self.tenants.keys().filter_map(|name| TenantId::new(name).ok());
        for tenant in BTreeSet::from_iter(recorded.chain(file.tenants().cloned())) {
            for signal in Signal::of(&tenant) {
                let mut history = self.history(&tenant, signal);
                history.advance(Periods::of(file, Some(&tenant), signal), at);
                next.set(&tenant, signal, history);
            }
        }
        next
    }

    pub(super) fn histories_mut(&mut self) -> impl Iterator<Item = &mut History<Periods>> {
        self.tenants.values_mut().chain([&mut self.defaults]).flat_map(BTreeMap::values_mut)
    }

    pub(super) fn histories_of_mut(&mut self, signal: &str) -> impl Iterator<Item = &mut History<Periods>> {
        self.tenants
            .values_mut()
            .chain([&mut self.defaults])
            .filter_map(move |histories| histories.get_mut(signal))
    }

    /// When the next grace period ends, if any is running.
    pub fn next_end_ms(&self) -> Option<i64> {
        let histories = self.tenants.values().chain([&self.defaults]).flat_map(BTreeMap::values);
        let ends = histories.flat_map(|history| &history.earlier).map(|old| old.until_ms);
        ends.chain(self.size.earlier.iter().map(|old| old.until_ms)).min()
    }
}
