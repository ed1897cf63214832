//! Background tasks that publish a value, shared by key.

use std::{
    collections::HashMap,
    hash::Hash,
    sync::{Arc, Weak},
};

use parking_lot::{Mutex, RecursiveRwLock, RecursiveRwLockReadGuard};
use sextant_agent_source::Finding;
use tokio::{sync::watch, task::AbortHandle};

use crate::metrics::{AgentMetrics, add};

/// How a feed is doing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Status {
    /// What the feed does, such as `watch pods`.
    pub subject: Arc<str>,
    /// Grows with each change. It is 0 until the first result.
    pub version: u64,
    /// Why the last attempt failed.
    pub problem: Option<String>,
}

impl Status {
    pub fn is_pending(&self) -> bool {
        self.version == 0 && self.problem.is_none()
    }

    pub fn finding(&self) -> Finding {
        let problem = self.problem.clone().or_else(|| self.is_pending().then(|| "no answer".to_owned()));
        Finding::new(&*self.subject, problem.map_or(Ok(()), Err))
    }
}

/// The reading side of a task, which ends when this is dropped.
pub(crate) struct Feed<T> {
    output: Arc<Output<T>>,
    task: AbortHandle,
}

impl<T> Feed<T> {
    pub fn status(&self) -> Status {
        self.output.status.lock().clone()
    }

    /// The latest result. One thread may hold it several times.
    pub fn value(&self) -> RecursiveRwLockReadGuard<'_, T> {
        self.output.value.read()
    }
}

impl<T> Drop for Feed<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The writing side.
pub(crate) struct Output<T> {
    value: RecursiveRwLock<T>,
    status: Mutex<Status>,
    changed: watch::Sender<()>,
    metrics: Arc<AgentMetrics>,
}

impl<T> Output<T> {
    /// Changes the value. `change` returns whether it is now different.
    pub fn update(&self, change: impl FnOnce(&mut T) -> bool) {
        let is_changed = change(&mut self.value.write());
        let mut status = self.status.lock();
        if is_changed || status.version == 0 {
            status.version += 1;
            drop(status);
            self.changed.send_replace(());
        }
    }

    /// Records the outcome of an attempt. A problem is logged once while it lasts.
    pub fn report(&self, problem: Option<String>) {
        add(&self.metrics.discovery_failures, problem.is_some().into());
        let mut status = self.status.lock();
        if status.problem != problem {
            if let Some(error) = &problem {
                tracing::warn!(error, "cannot {}; keeping the last targets", status.subject);
            }
            status.problem = problem;
            drop(status);
            self.changed.send_replace(());
        }
    }
}

impl<T: PartialEq> Output<T> {
    pub fn set(&self, value: T) {
        self.update(|current| std::mem::replace(current, value) != *current);
    }
}

/// The running feeds of one type.
pub(super) struct Feeds<K, T> {
    running: Mutex<HashMap<K, Weak<Feed<T>>>>,
    changed: watch::Sender<()>,
    metrics: Arc<AgentMetrics>,
}

impl<K: Clone + Eq + Hash, T: Default> Feeds<K, T> {
    pub fn new(changed: &watch::Sender<()>, metrics: &Arc<AgentMetrics>) -> Self {
        Self { running: Mutex::default(), changed: changed.clone(), metrics: metrics.clone() }
    }

    /// The feed for `key`, which `run` starts if there is none.
    pub fn share<F: Future<Output = ()> + Send + 'static>(
        &self,
        key: &K,
        subject: String,
        run: impl FnOnce(Arc<Output<T>>) -> F,
    ) -> Arc<Feed<T>> {
        let mut running = self.running.lock();
        if let Some(feed) = running.get(key).and_then(Weak::upgrade) {
            return feed;
        }
        running.retain(|_, feed| feed.strong_count() > 0);
        let output = Arc::new(Output {
            value: RecursiveRwLock::default(),
            status: Mutex::new(Status { subject: subject.into(), ..Status::default() }),
            changed: self.changed.clone(),
            metrics: self.metrics.clone(),
        });
        let feed = Arc::new(Feed { task: tokio::spawn(run(output.clone())).abort_handle(), output });
        running.insert(key.clone(), Arc::downgrade(&feed));
        feed
    }
}
