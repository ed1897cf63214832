//! Slots for which tenants take turns.
//!
//! - A free slot goes to the tenant that holds the fewest, and among those to the one that has waited longest since its last turn.
//! - Within a tenant, it goes to the team that holds the fewest.
//! - A tenant's ordinary claims never hold all slots, so that slow ones leave room for another tenant or an urgent claim.
//! - Each waiter is a request or a task of its caller, who bounds their number and their wait.

use std::sync::Arc;

use parking_lot::Mutex;
use sextant_model::{ScopedTenant, TenantId};
use tokio::sync::oneshot;

/// A number of slots. Clones share them.
#[derive(Clone)]
pub struct Turns(Arc<Mutex<State>>);

/// Who wants a slot.
#[derive(Clone, Debug)]
pub struct Claim {
    tenant: Option<TenantId>,
    team: Option<Arc<str>>,
    /// Whether it may take the slot that its tenant otherwise leaves free.
    pub is_urgent: bool,
    /// Of a tenant's claims, the lowest comes first, and then the oldest.
    pub rank: (u8, i64),
}

/// Holds a slot until it is dropped.
pub struct Turn {
    turns: Turns,
    id: u64,
}

#[derive(Default)]
struct State {
    slots: usize,
    /// Counts arrivals and grants.
    clock: u64,
    running: Vec<(u64, Claim)>,
    waiting: Vec<Waiter>,
}

struct Waiter {
    id: u64,
    claim: Claim,
    /// When its tenant began to wait, or last got a slot.
    since: u64,
    grant: oneshot::Sender<()>,
}

impl Claim {
    /// An ordinary claim. As a query does, it counts for its first tenant.
    pub fn of(tenants: &[ScopedTenant]) -> Self {
        Self {
            tenant: tenants.first().map(|tenant| tenant.id().clone()),
            team: tenants.iter().find_map(ScopedTenant::team),
            is_urgent: false,
            rank: (0, 0),
        }
    }
}

impl Turns {
    pub fn new(slots: usize) -> Self {
        Self(Arc::new(Mutex::new(State { slots, ..State::default() })))
    }

    /// Waits for a slot. Dropping the future withdraws the claim.
    pub async fn take(&self, claim: Claim) -> Turn {
        let (grant, granted) = oneshot::channel();
        let turn = Turn { turns: self.clone(), id: self.0.lock().add(claim, grant) };
        // Only dropping `turn` removes the sender without a grant.
        _ = granted.await;
        turn
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut state = self.turns.0.lock();
        state.running.retain(|(id, _)| *id != self.id);
        state.waiting.retain(|waiter| waiter.id != self.id);
        state.grant();
    }
}

impl State {
    fn add(&mut self, claim: Claim, grant: oneshot::Sender<()>) -> u64 {
        self.clock += 1;
        let id = self.clock;
        let since = self.waiting.iter().find(|w| w.claim.tenant == claim.tenant).map_or(id, |w| w.since);
        self.waiting.push(Waiter { id, claim, since, grant });
        self.grant();
        id
    }

    fn grant(&mut self) {
        while self.running.len() < self.slots
            && let Some(index) = self.next()
        {
            let Waiter { id, claim, grant, .. } = self.waiting.swap_remove(index);
            self.clock += 1;
            for waiter in self.waiting.iter_mut().filter(|waiter| waiter.claim.tenant == claim.tenant) {
                waiter.since = self.clock;
            }
            self.running.push((id, claim));
            _ = grant.send(());
        }
    }

    fn next(&self) -> Option<usize> {
        let ranked =
            self.waiting.iter().enumerate().filter_map(|(index, Waiter { id, claim, since, .. })| {
                let held = self.running.iter().filter(|(_, other)| other.tenant == claim.tenant);
                let ordinary = held.clone().filter(|(_, other)| !other.is_urgent).count();
                let of_team = held.clone().filter(|(_, other)| other.team == claim.team).count();
                (claim.is_urgent || ordinary < (self.slots - 1).max(1))
                    .then(|| (held.count(), since, of_team, claim.rank, id, index))
            });
        ranked.min().map(|(.., index)| index)
    }
}
