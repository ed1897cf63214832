//! Scrapes a target that looks like an exporter or a component until it has once served its series (ADR 63).

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::future::join_all;
use regex::bytes::Regex;
use tokio::{sync::Semaphore, time::Instant};

use crate::scrape::{Job, Target};

/// A target that has failed is tried again after as long as it has been known, within these bounds.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// A target, and what its response must contain.
pub(super) struct Candidate {
    pub job: Arc<Job>,
    pub target: Arc<Target>,
    pub names: Option<&'static Regex>,
}

#[derive(Clone, Copy)]
struct Trial {
    known_since: Instant,
    /// `None` once the target has answered.
    due: Option<Instant>,
}

/// By the job's generation and the URL, so that new credentials are tried at once.
#[derive(Default)]
pub(super) struct Trials(HashMap<(u64, String), Trial>);

impl Trials {
    /// Whether each candidate has ever answered. All others are forgotten.
    pub async fn answered(&mut self, candidates: &[Candidate]) -> Vec<bool> {
        let (now, bodies, known) = (Instant::now(), Arc::new(Semaphore::new(1)), &self.0);
        let trials =
            join_all(Vec::from_iter(candidates.iter().map(|one| one.tried(known, now, &bodies)))).await;
        let answered = trials.iter().map(|trial| trial.due.is_none()).collect();
        self.0 = candidates.iter().map(Candidate::key).zip(trials).collect();
        answered
    }
}

impl Candidate {
    fn key(&self) -> (u64, String) {
        (self.job.generation, self.target.url.to_string())
    }

    async fn tried(
        &self,
        known: &HashMap<(u64, String), Trial>,
        now: Instant,
        bodies: &Arc<Semaphore>,
    ) -> Trial {
        let mut trial = known.get(&self.key()).copied().unwrap_or(Trial { known_since: now, due: Some(now) });
        if trial.due.is_some_and(|due| due <= now) {
            let fetched = self.job.fetcher.fetch(&self.target, bodies).await;
            // Every format has the names as plain bytes.
            let has_answered =
                fetched.is_ok_and(|fetched| self.names.is_none_or(|names| names.is_match(&fetched.body)));
            let pause = trial.known_since.elapsed().clamp(PAUSE_MIN, PAUSE_MAX);
            trial.due = (!has_answered).then(|| Instant::now() + pause);
        }
        trial
    }
}
