//! Charges the series of a request to `ingestion_rate`. A known series has its place in a tag, so its labels are not parsed again.

use sextant_model::ErrorClass;
use sextant_proto::{WriteError, WriteRequest};
use sextant_shares::Place;

use super::{Demand, Limit, demand::key_of};
use crate::{
    Caller,
    rows::{NO_ENTRY, REFUSED},
    send::Sender,
    usage::Reason,
    workspace::Workspace,
};

impl Sender<'_> {
    /// Admits the workspace's rows, and removes those of floods. Only the first rows of a request can fail it.
    pub(crate) fn charge(
        &mut self,
        w: &mut Workspace,
        decoded: Option<&WriteRequest>,
    ) -> Result<(), WriteError> {
        self.uncharged = self.uncharged.saturating_sub(w.rows.item_count());
        let mut demand = Demand::new(self.distributor.now_ms());
        (demand.later, demand.has_begun) = (self.uncharged, self.is_admitted);
        demand.is_derived = self.conditions.fence.is_some();
        demand.is_local = !self.has_own_clock;
        let of_row = self.positions(w, decoded, &mut demand);
        for item in w.rows.items(&w.rows.all_items()) {
            if let Some(position) = of_row[item.row as usize] {
                demand.add(position, 1, item.t);
                self.is_admitted = true;
            }
        }
        let caller = Caller { tenant: self.tenant, queue: self.queue };
        self.distributor.ration(caller, &self.limits, Limit::Samples, &mut demand)?;
        if !demand.has_shed() {
            return Ok(());
        }
        let rows = &mut w.rows;
        let is_shed = |row: u32| of_row[row as usize].is_some_and(|position| demand.parts[position].is_shed);
        (0..)
            .zip(&mut rows.series)
            .filter(|(index, _)| is_shed(*index))
            .for_each(|(_, row)| row.sent = REFUSED);
        rows.misses.retain(|miss| !is_shed(miss.row));
        let items = rows.remove_items(is_shed).iter().sum();
        rows.refused.items += items;
        rows.refused.by_reason.add(Reason::RateLimit, items);
        for part in demand.parts.iter().filter(|part| part.is_shed) {
            let texts = || ("all series".to_owned(), part.reason(Limit::Samples, &self.limits));
            rows.refused.push(ErrorClass::TooManyRequests, texts);
        }
        Ok(())
    }

    /// The part of each valid series.
    fn positions(
        &self,
        w: &Workspace,
        decoded: Option<&WriteRequest>,
        demand: &mut Demand,
    ) -> Vec<Option<usize>> {
        let (mut labels, mut learned, tags) = (Vec::new(), Vec::new(), self.state.places.read());
        let positions = Vec::from_iter((0..).zip(&w.rows.series).map(|(index, row)| {
            let tag = (row.sent != REFUSED).then(|| tags.get(w.rows.generation, row.entry))?;
            demand.known(tag).or_else(|| {
                labels.clear();
                w.canonical_labels(index, decoded, &self.limits, &mut labels).ok()?;
                let names = w.counted(index, Place::names(&labels));
                if row.entry != NO_ENTRY && tag != key_of(names) {
                    learned.push((row.entry as usize, key_of(names)));
                }
                Some(demand.position(names))
            })
        }));
        drop(tags);
        if !learned.is_empty() {
            self.state.places.write().learn(w.rows.generation, &learned, self.distributor.memory());
        }
        positions
    }
}
