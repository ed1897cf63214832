//! Lets equal requests share a diagnosis, so that its cost does not grow with the people who watch an incident.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use sextant_model::{ErrorClass, ScopedTenant};
use sextant_server::params::now_ns;
use tokio::time::{Instant, timeout_at};

use crate::{
    Claim, Diagnosis, QueryError, ReadSlots, Request, Result, SignalReader, SymptomQuery, Turns,
    diagnose::{USEFUL_DIVISOR, diagnose},
    outside::Whole,
};

/// Browsers keep no more of a time.
const MILLISECOND: i64 = 1_000_000;
pub const AGE_MAX: Duration = Duration::from_secs(60);
/// Further results are dropped once nobody waits for them.
const RESULTS_MAX: usize = 100;
/// Of diagnoses, and of their reads. One tenant gets two, which is half of the smallest default of `querier.max_concurrent`.
const RUNNING_MAX: usize = 3;

/// The tenants with their scopes; the cluster, namespace and workload; the time, unless it is the present; the timeout; the symptom.
type Key = (Vec<String>, [String; 3], Option<i64>, Duration, SymptomQuery);
/// A result and when it was complete. Whoever holds the lock runs the diagnosis.
type Latest<T> = tokio::sync::Mutex<Option<(Instant, Arc<T>)>>;

#[derive(Debug, Default)]
struct Results<T>(Mutex<HashMap<Key, Arc<Latest<T>>>>);

/// Lets a request share its diagnosis beyond the scope with those of other scopes.
#[derive(Clone, Debug)]
pub struct Sharing {
    wholes: Arc<Results<Whole>>,
    at: Option<i64>,
    age_max: Duration,
}

pub struct SharedDiagnoses {
    results: Results<Diagnosis>,
    wholes: Arc<Results<Whole>>,
    running: Turns,
    slots: ReadSlots,
}

impl SharedDiagnoses {
    pub fn new() -> Self {
        Self {
            results: Results::default(),
            wholes: Arc::default(),
            running: Turns::new(RUNNING_MAX),
            slots: ReadSlots::new(RUNNING_MAX),
        }
    }

    /// The result of an equal request that ended at most `age_max` ago, or else a new one. `at` is `None` for the present.
    pub async fn get(
        &self,
        (tenants, reader): (Vec<ScopedTenant>, Arc<dyn SignalReader>),
        request: Request,
        at: Option<i64>,
        age_max: Duration,
    ) -> Result<Arc<Diagnosis>> {
        let names = [&request.cluster, &request.namespace, &request.workload].map(String::clone);
        let (arrived, timeout, symptom_query) = (Instant::now(), request.timeout, request.symptom_query);
        let key = |at| {
            (tenants.iter().map(ScopedTenant::qualified).collect(), names.clone(), at, timeout, symptom_query)
        };
        let latest = self.results.latest(key(at));
        // Those ahead came earlier with the same timeout, which therefore bounds this wait.
        let mut latest = latest.lock().await;
        if let Some((_, diagnosis)) = latest.as_ref().filter(|(ended, _)| ended.elapsed() <= age_max) {
            return Ok(diagnosis.clone());
        }
        let claim = Claim::of(&tenants);
        let turn = timeout_at(arrived + timeout - timeout / USEFUL_DIVISOR, self.running.take(claim.clone()));
        let _turn = turn.await.map_err(|_| QueryError {
            class: ErrorClass::Timeout,
            message: format!(
                "other diagnoses held all slots for most of the timeout of {timeout:?}; retry later"
            ),
        })?;
        let sharing = Some(Sharing { wholes: self.wholes.clone(), at, age_max });
        let request = Request {
            at: at.unwrap_or_else(|| now_ns() / MILLISECOND * MILLISECOND),
            sharing,
            waited: arrived.elapsed(),
            ..request
        };
        let diagnosis = Arc::new(diagnose(&*self.slots.claimed(claim).limit(reader), &request).await?);
        *latest = Some((Instant::now(), diagnosis.clone()));
        // A link to one of its findings names its time.
        if let Ok(mut at_that_time) = self.results.latest(key(Some(request.at))).try_lock() {
            at_that_time.clone_from(&latest);
        }
        Ok(diagnosis)
    }
}

impl Sharing {
    /// A recent result for the same widened tenants, or else that of `run`.
    pub async fn get(
        &self,
        tenants: &[ScopedTenant],
        cluster: &str,
        request: &Request,
        deadline: Instant,
        run: impl Future<Output = Result<Arc<Whole>>>,
    ) -> Result<Arc<Whole>> {
        let tenants = tenants.iter().map(ScopedTenant::qualified).collect();
        let names = [cluster, &request.namespace, ""].map(str::to_owned);
        let latest = self.wholes.latest((tenants, names, self.at, request.timeout, request.symptom_query));
        let Ok(mut latest) = timeout_at(deadline, latest.lock()).await else {
            return Ok(Arc::new(Whole::unchecked()));
        };
        match latest.as_ref().filter(|(ended, _)| ended.elapsed() <= self.age_max) {
            Some((_, whole)) => Ok(whole.clone()),
            None => run.await.inspect(|whole| *latest = Some((Instant::now(), whole.clone()))),
        }
    }
}

impl<T> Results<T> {
    fn latest(&self, key: Key) -> Arc<Latest<T>> {
        let (mut results, mut kept) = (self.0.lock(), 0);
        results.retain(|_, latest| {
            let Some(idle) = Arc::get_mut(latest) else { return true };
            let is_recent = idle.get_mut().as_ref().is_some_and(|(ended, _)| ended.elapsed() <= AGE_MAX);
            kept += usize::from(is_recent);
            is_recent && kept <= RESULTS_MAX
        });
        results.entry(key).or_default().clone()
    }
}
