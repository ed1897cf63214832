//! A process's view of the record.

use std::{fmt, sync::Arc};

use parking_lot::RwLock;

use crate::{Behaviour, Record};

type Source = Box<dyn Fn() -> Option<Record> + Send + Sync>;

/// Clones share the record. Ask at each use, because the level can be raised while the process runs.
#[derive(Clone, Default)]
pub struct Compatibility(Arc<RwLock<Option<Source>>>);

impl Compatibility {
    /// While the record is unknown, nothing is renamed or discarded, and queries have the usual defaults.
    pub fn has(&self, behaviour: Behaviour) -> bool {
        match self.record() {
            Some(record) => record.has(behaviour),
            None => matches!(
                behaviour,
                Behaviour::PostgresDialect | Behaviour::ConciseMcpResults | Behaviour::StandingProblemsApart
            ),
        }
    }

    /// `None` until the process has reached its cluster, or an agent its backend.
    pub fn record(&self) -> Option<Record> {
        self.0.read().as_ref()?()
    }

    /// Whether a record is set or expected. A program that embeds a role may have none.
    pub fn is_followed(&self) -> bool {
        self.0.read().is_some()
    }

    pub fn set(&self, record: Record) {
        self.follow(move || Some(record.clone()));
    }

    /// Takes the record from `source` at each use.
    pub fn follow(&self, source: impl Fn() -> Option<Record> + Send + Sync + 'static) {
        *self.0.write() = Some(Box::new(source));
    }
}

impl fmt::Debug for Compatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.record().fmt(f)
    }
}
