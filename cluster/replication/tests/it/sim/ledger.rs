//! Records what each member applied and what was acknowledged to each client, and checks the invariants between them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use sextant_replication::{RestoreError, StateMachine};

use super::head::{Applied, Command, Head};

/// One proposal. A retry is another attempt.
pub type Attempt = u64;

/// The state that all members of a group agree on, and the responses to clients.
#[derive(Debug, Default)]
pub struct Rules {
    /// The applied payloads in order, with their Raft indexes and outcomes. Every member must match the first one that
    /// applied them.
    order: Vec<(u64, Attempt, Applied)>,
    places: BTreeMap<Attempt, usize>,
    /// Attempts that were reported as never to be applied.
    refused: BTreeSet<Attempt>,
    /// How much of the order is acknowledged.
    acknowledged: usize,
    violations: Vec<String>,
}

impl Rules {
    pub fn violate(&mut self, what: String) {
        self.violations.push(what);
    }

    pub fn violation(&self) -> Option<&String> {
        self.violations.first()
    }

    /// The part of the order that a read has to see if it begins now.
    pub fn acknowledged(&self) -> usize {
        self.acknowledged
    }

    /// Payloads applied by any member.
    pub fn applied(&self) -> usize {
        self.order.len()
    }

    fn apply(&mut self, who: &str, place: usize, index: u64, attempt: Attempt, applied: Applied) {
        if let Some(known) = self.order.get(place) {
            if *known != (index, attempt, applied) {
                let known = *known;
                self.violate(format!(
                    "{who} applied {attempt:x} of {index} at place {place} ({applied:?}), others {known:x?}"
                ));
            }
            return;
        }
        if place != self.order.len() || self.order.last().is_some_and(|last| last.0 > index) {
            self.violate(format!("{who} applied {attempt:x} of {index} at place {place}: out of order"));
        }
        self.order.push((index, attempt, applied));
        if self.places.insert(attempt, place).is_some() {
            self.violate(format!("{who} applied {attempt:x} twice"));
        }
        if self.refused.contains(&attempt) {
            self.violate(format!("{who} applied {attempt:x}, which had been refused"));
        }
    }

    /// A client was told that its payload was applied at this index.
    pub fn acknowledge(&mut self, attempt: Attempt, output: Output) {
        let Output { index, place, applied } = output;
        if self.order.get(place) != Some(&(index, attempt, applied)) {
            self.violate(format!(
                "{attempt:x} was acknowledged as {index} at place {place}, where it is not"
            ));
        }
        self.acknowledged = self.acknowledged.max(place + 1);
    }

    pub fn refuse(&mut self, attempt: Attempt) {
        self.refused.insert(attempt);
        if self.places.contains_key(&attempt) {
            self.violate(format!("{attempt:x} was refused, and had been applied"));
        }
    }
}

/// A proposal's result: where it was applied, and its outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Output {
    pub index: u64,
    /// In the order of all payloads.
    pub place: usize,
    pub applied: Applied,
}

type Note = Box<dyn Fn(&str) + Send + Sync>;

/// The state machine: a record of all payloads, and a shard's head. Its checkpoint holds the record and the state that
/// outlives generations.
pub struct Ledger {
    who: String,
    rules: Arc<Mutex<Rules>>,
    state: Mutex<State>,
    note: Note,
}

#[derive(Default)]
struct State {
    applied: Vec<(u64, Attempt)>,
    /// The last index that was applied or restored.
    index: u64,
    head: Head,
}

impl State {
    fn encode(&self) -> Bytes {
        let mut numbers = vec![self.applied.len() as u64];
        numbers.extend(self.applied.iter().flat_map(|(index, attempt)| [*index, *attempt]));
        self.head.encode(&mut numbers);
        numbers.into_iter().flat_map(u64::to_le_bytes).collect()
    }

    fn decode(index: u64, bytes: &[u8]) -> Option<Self> {
        let numbers: Vec<u64> = bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
        let (&n, rest) = numbers.split_first()?;
        let (applied, rest) = rest.split_at_checked(2 * n as usize)?;
        let applied = applied.as_chunks().0.iter().map(|&[first, second]| (first, second)).collect();
        Some(Self { applied, index, head: Head::decode(index, rest)? })
    }
}

impl Ledger {
    pub fn new(who: String, rules: Arc<Mutex<Rules>>, note: Note) -> Self {
        Self { who, rules, state: Mutex::default(), note }
    }

    pub fn len(&self) -> usize {
        self.state.lock().applied.len()
    }

    /// The last index that holds a payload, and a checkpoint there. It loses the rows in the head.
    pub fn checkpoint(&self) -> (u64, Bytes) {
        let state = self.state.lock();
        (state.index, state.encode())
    }

    pub fn with_head<T>(&self, f: impl FnOnce(&mut Head) -> T) -> T {
        f(&mut self.state.lock().head)
    }
}

impl StateMachine for Ledger {
    type Output = Output;

    fn is_read_on_followers(&self) -> bool {
        false
    }

    fn apply(&self, index: u64, payload: &Bytes) -> Output {
        let mut state = self.state.lock();
        let mut rules = self.rules.lock();
        let Some((attempt, command)) = Command::decode(payload) else {
            rules.violate(format!("{} got a payload at {index} that nobody proposed", self.who));
            return Output { index, place: 0, applied: Applied::Noted };
        };
        if index < state.index {
            rules.violate(format!("{} applied index {index} after {}", self.who, state.index));
        }
        let place = state.applied.len();
        let applied = state.head.apply(index, command);
        rules.apply(&self.who, place, index, attempt, applied);
        state.applied.push((index, attempt));
        state.index = index;
        if matches!(applied, Applied::Sealed(_)) {
            let checkpoint = state.encode();
            state.head.keep_checkpoint(checkpoint);
        }
        (self.note)(&format!("{} applies {attempt:x} at {index}: {applied:?}", self.who));
        Output { index, place, applied }
    }

    fn restore(&self, index: u64, app: &[u8]) -> Result<(), RestoreError> {
        let mut state = self.state.lock();
        let mut rules = self.rules.lock();
        let restored = State::decode(index, app).ok_or_else(|| RestoreError("cut".to_owned()))?;
        (self.note)(&format!("{} restores {index} with {}", self.who, restored.applied.len()));
        if state.index > 0 && index <= state.index {
            rules.violate(format!("{} restored {index} after {}", self.who, state.index));
        }
        let covered = rules.order.partition_point(|known| known.0 <= index);
        let known = rules.order[..covered].iter().map(|(index, attempt, _)| (*index, *attempt));
        if !known.eq(restored.applied.iter().copied()) {
            rules.violate(format!("{} restored a checkpoint at {index} that is not true", self.who));
        }
        *state = restored;
        Ok(())
    }
}
