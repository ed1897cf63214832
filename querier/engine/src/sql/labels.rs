//! Plans a statement with the label columns of the heads and of the blocks in its time ranges.
//!
//! The ranges follow from a plan, and a plan needs the columns. So a draft is planned with the heads' labels, and with
//! any other name that it misses taken for a label. Its ranges choose the blocks whose labels the final plan gets. While
//! blocks remain unopened, a missing name may be one of their labels, and becomes a column of NULLs with a warning.
//!
//! An unknown label is not missed if an alias, an enclosing query or a joined table has its name. Such a draft means
//! something else. So the final plan gets the labels of all blocks if the draft reads such an outer name, loses a scan or fails.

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
use super::{Attempt, SqlPlan, SqlRunner, SqlSession, guard::statement::Shape};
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
/// Warnings are sent in headers, whose size proxies limit.
const WARNINGS_MAX: usize = 8;

/// The label names of each signal.
pub(super) type LabelNames = [BTreeSet<String>; 2];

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
        for signal in [METRICS, LOGS] {
            if shape.names_any(TABLES[signal]) {
                planning.discover(signal, &[]).boxed().await?;
            }
        }
        let before = (planning.names.clone(), planning.is_partial);
        let (draft, has_guessed) = planning.guessing().boxed().await;
        if !before.1.contains(&true) && !shape.reads_catalog() {
            return draft;
        }
        let ranges = match draft.as_ref().map(|draft| ranges::of(draft, shape)) {
            Ok(Ok(ranges)) => ranges,
            // Only with all labels is it certain that the statement is invalid, and why.
            _ if has_guessed || shape.has_wildcard || shape.has_other_scope => ranges::everything(shape),
            _ => return draft,
        };
        for signal in [METRICS, LOGS] {
            if !ranges[signal].is_empty() {
                planning.discover(signal, &ranges[signal]).boxed().await?;
            }
        }
        if planning.names == before.0 && (!has_guessed || planning.is_partial == before.1) {
            return draft;
        }
        drop(draft);
        planning.guessing().boxed().await.0
    }
}

impl Planning<'_, '_> {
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

    /// Plans with missing names taken for labels of unopened blocks. Also returns whether any was.
    async fn guessing(&self) -> (Result<SqlPlan>, bool) {
        // For each missing column, the signal that it was last added to.
        let (mut names, mut guesses) = (self.names.clone(), HashMap::<Column, usize>::new());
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
        if let Ok(plan) = &mut planned {
            let unknown = BTreeSet::from_iter(guesses.keys().map(|column| column.name.as_str()));
            plan.warnings = unknown.into_iter().take(WARNINGS_MAX).map(warning).collect();
        }
        (planned, !guesses.is_empty())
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

fn warning(column: &str) -> String {
    format!(
        "the column {column:.64} is NULL, because no row in the time range has such a label; check its spelling, and put strings in single quotes"
    )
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
