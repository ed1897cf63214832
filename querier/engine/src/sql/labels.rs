//! Plans a statement with the label columns of the heads and of the blocks in its time ranges.
//!
//! The ranges follow from a plan, and a plan needs the columns. So a draft is planned with the heads' labels, and with
//! any other name that it misses taken for a label. Its ranges choose the blocks whose labels the final plan gets. A name
//! that is still missing becomes a column of NULLs if another block has such a label, and is an error otherwise.
//!
//! An unknown label is not missed if an alias, an enclosing query or a joined table has its name. Such a draft means
//! something else. So the final plan gets the labels of all blocks if the draft reads such an outer name, loses a scan or fails.
//!
//! Most statements over `logs` depend only on the columns that they name. Their draft is final as soon as those are known.

mod ranges;

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use datafusion::{
    common::{Column, Result, SchemaError},
    error::DataFusionError,
    prelude::SessionConfig,
};
use futures::{FutureExt, future::BoxFuture};
use sextant_compile_once::compile_once;
use sextant_logql_engine::LogView;
use sextant_model::ScopedTenant;

use self::ranges::Range;
pub(super) use self::ranges::outer_names;
use super::{
    Attempt, SqlPlan, SqlRunner, SqlSession,
    guard::statement::{Parameters, Shape},
    logs::LogColumns,
};
use crate::{
    dataset::Dataset,
    engine::{Nodes, Retries, Share},
    error::QueryError,
};

/// Indexes of the signals that have label columns.
pub(super) const METRICS: usize = 0;
pub(super) const LOGS: usize = 1;
/// The tables and table functions of each.
pub(super) const TABLES: [&[&str]; 2] = [&["metrics", "samples", "promql"], &["logs", "logql"]];

/// The most plans that are tried while names are missing.
const GUESSES_MAX: usize = 64;
/// A missing label is sought in the blocks of the last hour, day and week, and only then in all.
const AGES_S: [i64; 3] = [3600, 86_400, 7 * 86_400];

/// The label names of each signal.
pub(super) type LabelNames = [BTreeSet<String>; 2];

/// For each missing column, the signal whose label it was taken for.
type Guesses = HashMap<Column, usize>;

/// Plans one statement in a session. It may be called several times.
pub type PlanIn<'a> = dyn Fn(SqlSession) -> BoxFuture<'a, Result<SqlPlan>> + Send + Sync + 'a;

/// Where a signal's labels come from.
enum Source {
    Metrics(Box<Dataset>),
    Logs(Arc<LogView>),
}

impl Source {
    async fn stored(&self, range: Range) -> Result<BTreeSet<String>, QueryError> {
        match self {
            Self::Metrics(dataset) => dataset.stored_label_names(range).await,
            Self::Logs(view) => Ok(view.stored_label_names(range).await?),
        }
    }

    fn has_blocks_outside(&self, ranges: &[Range]) -> bool {
        match self {
            Self::Metrics(dataset) => dataset.has_blocks_outside(ranges),
            Self::Logs(view) => view.has_blocks_outside(ranges),
        }
    }
}

struct Planning<'a, 'p> {
    runner: &'a SqlRunner,
    tenants: &'a [ScopedTenant],
    shape: &'a Shape,
    config: SessionConfig,
    attempt: Attempt,
    plan: &'a PlanIn<'p>,
    sources: [Option<Source>; 2],
    names: LabelNames,
    /// Whether a signal has blocks whose labels are not among the names.
    is_partial: [bool; 2],
}

impl SqlRunner {
    /// Plans a statement in a session over the tenants' data. Opens only blocks of its tables and time ranges.
    #[compile_once]
    pub async fn plan_statement(
        &self,
        tenants: &[ScopedTenant],
        shape: &Shape,
        config: SessionConfig,
        attempt: Attempt,
        plan: &PlanIn<'_>,
    ) -> Result<SqlPlan> {
        let (sources, names, is_partial) = Default::default();
        let mut planning =
            Planning { runner: self, tenants, shape, config, attempt, plan, sources, names, is_partial };
        if planning.knows_all_columns()
            && let Ok(plan) = planning.once(&planning.names).boxed().await
        {
            return Ok(plan);
        }
        for signal in [METRICS, LOGS] {
            if shape.names_any(TABLES[signal]) {
                planning.discover(signal, &[]).boxed().await?;
            }
        }
        let before = (planning.names.clone(), planning.is_partial);
        let (draft, guesses) = planning.guessing().boxed().await;
        let has_guessed = !guesses.is_empty();
        let is_final = draft.is_ok() && !has_guessed && planning.knows_all_columns();
        if is_final || !before.1.contains(&true) && !shape.reads_catalog() {
            return draft;
        }
        let ranges = match draft.as_ref().map(|draft| ranges::of(draft, shape)) {
            Ok(Ok(ranges)) => ranges,
            // Only with all labels is it certain that the statement is invalid, and why.
            _ if has_guessed || shape.has_wildcard || shape.has_other_scope => ranges::everything(shape),
            _ => return draft,
        };
        if draft.is_ok() && planning.are_recent_labels(&guesses, &ranges[LOGS]).boxed().await {
            return draft;
        }
        for signal in [METRICS, LOGS] {
            if !ranges[signal].is_empty() {
                planning.discover(signal, &ranges[signal]).boxed().await?;
            }
        }
        if planning.names == before.0 && (!has_guessed || planning.is_partial == before.1) {
            return planning.confirmed(draft?, &guesses).boxed().await;
        }
        drop(draft);
        let (planned, guesses) = planning.guessing().boxed().await;
        planning.confirmed(planned?, &guesses).boxed().await
    }
}

impl Planning<'_, '_> {
    /// The names that are not yet known to be columns of `logs`. `None` if the statement depends on more than its names.
    fn unknown_columns(&self) -> Option<BTreeSet<String>> {
        let names = self.shape.columns_of("logs")?.iter();
        Some(
            names
                .filter(|name| !LogColumns::is_fixed(name) && !self.names[LOGS].contains(*name))
                .cloned()
                .collect(),
        )
    }

    fn knows_all_columns(&self) -> bool {
        self.unknown_columns().is_some_and(|unknown| unknown.is_empty())
    }

    /// Whether all unknown columns were guessed, and the newest block of the statement's range has those labels.
    async fn are_recent_labels(&self, guesses: &Guesses, ranges: &[Range]) -> bool {
        let (Some(Source::Logs(view)), [range]) = (&self.sources[LOGS], ranges) else { return false };
        let guessed = BTreeSet::from_iter(guesses.keys().map(|column| column.name.clone()));
        // After an error, the search of all blocks tries again.
        self.unknown_columns().as_ref() == Some(&guessed)
            && view.newest_block_has(&guessed, *range).await.unwrap_or(false)
    }

    /// Adds a signal's labels in the heads and in the blocks that overlap the ranges.
    async fn discover(&mut self, signal: usize, ranges: &[Range]) -> Result<(), QueryError> {
        // A statement that is only described has no other retries.
        let mut retries = Retries::new(&self.runner.engine, self.tenants);
        loop {
            match self.discover_once(signal, ranges).await {
                Err(error @ QueryError::Storage(_)) => retries.after(error).await?,
                done => return done,
            }
        }
    }

    async fn discover_once(&mut self, signal: usize, ranges: &[Range]) -> Result<(), QueryError> {
        let names = &mut self.names[signal];
        let source = match self.sources[signal].take() {
            Some(source) => source,
            // Without retention, whole blocks have their label names in the index.
            None if signal == METRICS => {
                let readers = self.runner.engine.readers(self.tenants, Nodes::With).await?;
                let dataset = Dataset::open(self.runner.engine.source(), &readers).boxed().await?;
                *names = dataset.recent_label_names().boxed().await?;
                Source::Metrics(Box::new(dataset))
            }
            None => {
                let view = self.runner.engine.log_view(self.tenants).boxed().await?;
                *names = view.recent_label_names().boxed().await?;
                Source::Logs(view)
            }
        };
        for range in ranges {
            names.extend(source.stored(*range).boxed().await?);
        }
        self.is_partial[signal] = source.has_blocks_outside(ranges);
        self.sources[signal] = Some(source);
        Ok(())
    }

    /// Returns the plan once a block is found for each guessed label. A misspelled name would make a condition match nothing.
    async fn confirmed(&mut self, plan: SqlPlan, guesses: &Guesses) -> Result<SqlPlan> {
        // A statement that is only described opens no block. It is planned again when it runs.
        if guesses.is_empty() || matches!(self.shape.parameters, Parameters::Unbound) {
            return Ok(plan);
        }
        let now_s = sextant_model::clock::now_s();
        for age_s in AGES_S {
            for (signal, per_second) in [(METRICS, 1_000), (LOGS, 1_000_000_000)] {
                if self.lacks(guesses, signal) {
                    let range = ((now_s - age_s).saturating_mul(per_second), i64::MAX);
                    self.discover(signal, &[range]).boxed().await?;
                }
            }
        }
        if !self.lacks(guesses, METRICS) && !self.lacks(guesses, LOGS) {
            return Ok(plan);
        }
        // In a join, the name may be a label of the other signal.
        for (signal, ranges) in ranges::everything(self.shape).into_iter().enumerate() {
            if !ranges.is_empty() {
                self.discover(signal, &ranges).boxed().await?;
            }
        }
        if !self.lacks(guesses, METRICS) && !self.lacks(guesses, LOGS) {
            return Ok(plan);
        }
        drop(plan);
        self.once(&self.names).boxed().await
    }

    /// Whether a name that was taken for a label of the signal is not yet known to be one.
    fn lacks(&self, guesses: &Guesses, signal: usize) -> bool {
        guesses.iter().any(|(column, own)| *own == signal && !self.names[signal].contains(&column.name))
    }

    /// Plans with missing names taken for labels of unopened blocks.
    async fn guessing(&self) -> (Result<SqlPlan>, Guesses) {
        let (mut names, mut guesses) = (self.names.clone(), Guesses::new());
        let mut planned = self.once(&names).await;
        for _ in 0..GUESSES_MAX {
            let Err(error) = &planned else { break };
            let mut has_added = false;
            for column in missing_columns(error) {
                let wrong = guesses.get(&column).copied();
                let next = (wrong.map_or(0, |signal| signal + 1)..names.len())
                    .find(|&signal| self.is_partial[signal] && !names[signal].contains(&column.name));
                let Some(signal) = next else { continue };
                if let Some(wrong) = wrong {
                    names[wrong].remove(&column.name);
                }
                names[signal].insert(column.name.clone());
                guesses.insert(column, signal);
                has_added = true;
            }
            if !has_added {
                break;
            }
            planned = self.once(&names).await;
        }
        (planned, guesses)
    }

    async fn once(&self, names: &LabelNames) -> Result<SqlPlan> {
        let mut attempt = self.attempt.clone();
        loop {
            let config = self.config.clone();
            let session = self.runner.sql_session(self.tenants, self.shape, config, attempt.clone(), names);
            let plan = (self.plan)(session.boxed().await?).await?;
            if !plan.must_run_alone() {
                return Ok(plan);
            }
            attempt.share = Share::Alone;
        }
    }
}

/// The columns that planning did not find, one for each name.
fn missing_columns(error: &DataFusionError) -> Vec<Column> {
    let missing = |error: &DataFusionError| match error.find_root() {
        DataFusionError::SchemaError(cause, _) => match &**cause {
            SchemaError::FieldNotFound { field, .. } => Some((field.name.clone(), (**field).clone())),
            _ => None,
        },
        _ => None,
    };
    error.iter().filter_map(missing).collect::<HashMap<_, _>>().into_values().collect()
}
