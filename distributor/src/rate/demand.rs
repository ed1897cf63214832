//! What a request asks of a rate limit for each cluster and namespace, and what becomes of it.

use hashbrown::HashMap;
use sextant_limits::TenantLimits;
use sextant_proto::WriteError;
use sextant_shares::{Place, Request, Verdict};

use super::{Limit, queues::Source};
use crate::{Caller, Distributor, tags::UNKNOWN, usage::Reason};

/// Of one request. Further places count as one without names.
const PLACES_MAX: usize = 8192;
/// Bounds the effect of a wrong timestamp on the mean age.
const AGE_MS_MAX: i64 = 3_600_000;
const NAME_BYTES_MAX: usize = 253;
/// Alerts need the results of rules and the span metrics, so these have a share of their own, like a team.
const DERIVED_TEAM: u32 = 1;

/// Identifies a cluster and a namespace. It is never [`UNKNOWN`].
pub(crate) fn key_of([cluster, namespace]: [&str; 2]) -> u64 {
    let place = Place::new(cluster, namespace);
    place.part(place.cluster).namespace.max(UNKNOWN + 1)
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Demand {
    positions: HashMap<u64, usize>,
    pub parts: Vec<Part>,
    now_ms: i64,
    newest_ms: i64,
    /// The sum over all rows.
    age_ms: i64,
    /// These two are as in [`Request`].
    pub later: u64,
    pub has_begun: bool,
    /// Whether Sextant itself has derived the rows.
    pub is_derived: bool,
    /// Whether the rows come from this process, so that they never wait in the queue of another sender.
    pub is_local: bool,
    /// Whether rows have their arrival time, with which a backlog looks like a flood.
    pub is_untimed: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Part {
    names: [String; 2],
    rows: u64,
    tokens: u64,
    /// Set by [`Distributor::ration`] if the rows must be dropped.
    pub is_shed: bool,
}

impl Part {
    fn names(&self) -> [&str; 2] {
        self.names.each_ref().map(String::as_str)
    }

    /// Why it was shed.
    pub(crate) fn reason(&self, limit: Limit, limits: &TenantLimits) -> String {
        let [cluster, namespace] = self.names();
        limit.flood_reason(limits, &format!("namespace {namespace:?} of cluster {cluster:?}"))
    }
}

impl Demand {
    pub(crate) fn new(now_ms: i64) -> Self {
        Self { now_ms, ..Self::default() }
    }

    /// The position of the part with this [`key_of`], if there is one.
    pub(crate) fn known(&self, key: u64) -> Option<usize> {
        self.positions.get(&key).copied()
    }

    /// The position of a place's part, which is added if it is new.
    pub(crate) fn position(&mut self, names: [&str; 2]) -> usize {
        self.known(key_of(names)).unwrap_or_else(|| {
            let names = if self.parts.len() < PLACES_MAX { names } else { ["", ""] };
            *self.positions.entry(key_of(names)).or_insert_with(|| {
                let names = names.map(|name| name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned());
                self.parts.push(Part { names, ..Part::default() });
                self.parts.len() - 1
            })
        })
    }

    /// Adds a row to a part.
    #[inline]
    pub(crate) fn add(&mut self, position: usize, tokens: u64, time_ms: i64) {
        self.newest_ms = self.newest_ms.max(time_ms.min(self.now_ms));
        self.age_ms += self.now_ms.saturating_sub(time_ms).clamp(0, AGE_MS_MAX);
        let part = &mut self.parts[position];
        (part.rows, part.tokens) = (part.rows + 1, part.tokens + tokens);
    }

    pub(crate) fn has_shed(&self) -> bool {
        self.parts.iter().any(|part| part.is_shed)
    }
}

impl Distributor {
    /// Charges a request to a rate limit, and marks the parts that the caller must drop and report. After an error, nothing may be stored.
    pub(crate) fn ration(
        &self,
        Caller { tenant, queue }: Caller<'_>,
        limits: &TenantLimits,
        limit: Limit,
        demand: &mut Demand,
    ) -> Result<(), WriteError> {
        let Demand { later, newest_ms: time_ms, has_begun, is_derived, is_local, .. } = *demand;
        let mut parts = Vec::from_iter(demand.parts.iter_mut().filter(|part| part.rows > 0));
        if parts.is_empty() {
            return Ok(());
        }
        let (teams, now_ms) = (self.teams(tenant), self.now_ms());
        let placed = Vec::from_iter(parts.iter().map(|part| {
            let names @ [cluster, namespace] = part.names();
            let team = if is_derived { DERIVED_TEAM } else { teams.of(names) };
            (Place::new(cluster, namespace).in_team(team), part.tokens as f64)
        }));
        let may_be_backlog = demand.is_untimed && parts.len() == 1;
        let may_shed = limit.may_shed() && !is_derived && !may_be_backlog;
        let (rows, tokens) = parts.iter().fold((0, 0), |sum, part| (sum.0 + part.rows, sum.1 + part.tokens));
        let period_ms = 2 * (demand.age_ms / rows as i64 - (demand.now_ms - time_ms));
        let request =
            Request { parts: &placed, later: later as f64, time_ms, period_ms, has_begun, may_shed };
        let source =
            if is_local { Source::Local } else { Source::Remote(queue.map(|queue| queue.within(tenant))) };
        let wait_s = match self.rates.admit(tenant, limits, limit, request, source, now_ms) {
            Verdict::Accept => return Ok(()),
            Verdict::Wait(seconds) => Some(seconds),
            Verdict::Shed(is_shed) => {
                parts.iter_mut().zip(&is_shed).for_each(|(part, is_shed)| part.is_shed = *is_shed);
                None
            }
        };
        for part in parts.iter().filter(|part| part.is_shed || wait_s.is_some()) {
            self.losses.add(tenant, limit.signal(), part.names(), Reason::RateLimit, part.rows, now_ms);
        }
        let Some(wait_s) = wait_s else { return Ok(()) };
        let (usage, reason, rows) = (self.usage(), Reason::RateLimit, rows + later);
        match limit {
            Limit::Samples => usage.update(tenant, |usage| usage.rejected_samples.add(reason, rows)),
            Limit::Logs => usage.update(tenant, |usage| usage.rejected_lines.add(reason, rows)),
            Limit::Table(name) => usage.update_table(tenant, name, |usage| usage.rejected.add(reason, rows)),
        }
        Err(limit.rejection(limits, rows, tokens, wait_s))
    }
}
