//! Debts that are repaid in equal parts, as in fair queueing. A repayment costs nothing for the debtors that it does not clear.

use std::collections::BTreeSet;

use hashbrown::HashMap;

use crate::bounded;

#[derive(Default)]
pub(crate) struct Debts<T> {
    pub total: f64,
    /// What each debtor has been repaid since there was no debt.
    level: f64,
    /// The level at which each debtor is cleared.
    ends: HashMap<u64, (f64, T)>,
    /// The same by level. The bits of positive floats sort as the floats do.
    order: BTreeSet<(u64, u64)>,
}

impl<T: Default> Debts<T> {
    /// The number of debtors if `id` is one.
    pub fn debtors_with(&self, id: u64) -> usize {
        self.ends.len() + usize::from(!self.ends.contains_key(&bounded(&self.ends, id)))
    }

    pub fn of(&mut self, id: u64) -> Option<(f64, &mut T)> {
        let id = bounded(&self.ends, id);
        self.ends.get_mut(&id).map(|(end, inner)| (*end - self.level, inner))
    }

    pub fn add(&mut self, id: u64, amount: f64) -> &mut T {
        let id = bounded(&self.ends, id);
        let (end, inner) = self.ends.entry(id).or_insert_with(|| (self.level, T::default()));
        self.order.remove(&(end.to_bits(), id));
        (*end, self.total) = (*end + amount, self.total + amount);
        self.order.insert((end.to_bits(), id));
        inner
    }

    /// Returns what is left of `amount`.
    pub fn repay(&mut self, amount: f64) -> f64 {
        let mut left = amount.max(0.0);
        self.total -= left;
        while let Some(&(end, id)) = self.order.first() {
            let (end, debtors) = (f64::from_bits(end), self.ends.len() as f64);
            let needed = (end - self.level) * debtors;
            if left < needed {
                self.level += left / debtors;
                return 0.0;
            }
            (left, self.level) = (left - needed, end);
            self.order.pop_first();
            self.ends.remove(&id);
        }
        (self.total, self.level) = (0.0, 0.0);
        left
    }
}
