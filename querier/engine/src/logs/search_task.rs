//! Distributes log queries. Each querier returns the first lines of a slice, as in [`super::leaf_task`], and the coordinator
//! merges them.

use std::sync::Arc;

use datafusion::{execution::SendableRecordBatchStream, physical_plan::ExecutionPlan};
use datafusion_distributed::NetworkCoalesceExec;
use futures::{FutureExt, future::BoxFuture};
use prost::Message;
use sextant_logql::{LogExpr, parse_log_expr};
use sextant_logql_engine::{Direction, FoundLine, LinesOptions, LogView, Slice, drops_lines};
use sextant_model::Labels;
use sextant_promql_eval::{CancelFlag, MemoryCharge};
use tokio::sync::mpsc;

use super::lines;
use crate::{
    distribute::{Done, FragmentExec, Part, Report, Task, Views, charged_answer_of, unexpected},
    engine::{Engine, Peers},
    error::QueryError,
};

/// A message ends with the line that exceeds this size.
const MESSAGE_BYTES: usize = 1 << 20;

/// A log query without its interval, which the coordinator applies.
#[derive(Clone, PartialEq, Message)]
pub struct SearchTask {
    #[prost(string, tag = "1")]
    query: String,
    #[prost(message, required, tag = "2")]
    views: Views,
    #[prost(uint32, tag = "3")]
    slices: u32,
    #[prost(sint64, tag = "4")]
    start_ns: i64,
    #[prost(sint64, tag = "5")]
    end_ns: i64,
    #[prost(uint64, tag = "6")]
    limit: u64,
    #[prost(bool, tag = "7")]
    is_forward: bool,
    #[prost(bool, tag = "8")]
    categorize: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Lines {
    #[prost(message, repeated, tag = "1")]
    lines: Vec<Line>,
}

/// A [`FoundLine`]. Pairs are flattened.
#[derive(Clone, PartialEq, Message)]
struct Line {
    #[prost(sfixed64, tag = "1")]
    timestamp_ns: i64,
    #[prost(fixed64, tag = "2")]
    written: u64,
    #[prost(string, tag = "3")]
    text: String,
    #[prost(bytes = "vec", tag = "4")]
    labels: Vec<u8>,
    #[prost(string, repeated, tag = "5")]
    metadata: Vec<String>,
    #[prost(string, repeated, tag = "6")]
    parsed: Vec<String>,
}

impl From<FoundLine> for Line {
    fn from(FoundLine { timestamp_ns, written, text, labels, metadata, parsed }: FoundLine) -> Self {
        let [metadata, parsed] =
            [metadata, parsed].map(|pairs| pairs.into_iter().flat_map(<[String; 2]>::from).collect());
        Self { timestamp_ns, written, text, labels: labels.as_bytes().to_vec(), metadata, parsed }
    }
}

impl Line {
    fn found(self) -> Result<FoundLine, QueryError> {
        let Self { timestamp_ns, written, text, labels, metadata, parsed } = self;
        let labels = Labels::from_canonical(labels.into()).map_err(|e| QueryError::Worker(e.to_string()))?;
        let [metadata, parsed] = [metadata, parsed].map(|texts| {
            let mut texts = texts.into_iter();
            std::iter::from_fn(|| texts.next().zip(texts.next())).collect()
        });
        Ok(FoundLine { timestamp_ns, written, text, labels, metadata, parsed })
    }
}

/// Whether a log query may read enough lines to be distributed.
pub(crate) async fn is_heavy_search(
    peers: &Peers,
    view: &LogView,
    expr: &LogExpr,
    options: &LinesOptions,
) -> Result<bool, QueryError> {
    let range = (options.start_ns, options.end_ns.saturating_sub(1));
    Ok((drops_lines(expr) || options.limit as u64 >= peers.lines_min())
        && view.has_stored_lines(&expr.matchers, range, peers.lines_min()).boxed().await?)
}

/// Returns a plan that searches on all queriers, one partition each. `None` if distributing is not worthwhile.
pub(crate) async fn shared_search(
    engine: &Engine,
    view: &LogView,
    expr: &LogExpr,
    options: &LinesOptions,
) -> Result<Option<Arc<dyn ExecutionPlan>>, QueryError> {
    let Some(peers) = engine.others_for(view.versions().map(|(tenant, _)| tenant)) else {
        return Ok(None);
    };
    if !is_heavy_search(&peers, view, expr, options).await? {
        return Ok(None);
    }
    let slices = peers.slices();
    let task = SearchTask {
        query: expr.to_string(),
        views: Views::new(engine, view.versions()),
        slices: slices as u32,
        start_ns: options.start_ns,
        end_ns: options.end_ns,
        limit: options.limit as u64,
        is_forward: options.direction == Direction::Forward,
        categorize: options.categorize,
    };
    let fragment = Arc::new(FragmentExec::new(Arc::new(task)));
    Ok(Some(Arc::new(NetworkCoalesceExec::try_new(fragment, slices, 1)?)))
}

impl SearchTask {
    /// Searches one slice.
    async fn answer(
        &self,
        engine: &Engine,
        index: usize,
        results: &mpsc::Sender<Part>,
    ) -> Result<Report, QueryError> {
        let expr = parse_log_expr(&self.query).ok().filter(|expr| expr.to_string() == self.query);
        let expr = expr.ok_or_else(|| {
            QueryError::Worker("task query differs: the queriers run different releases".to_owned())
        })?;
        let options = LinesOptions {
            start_ns: self.start_ns,
            end_ns: self.end_ns,
            limit: usize::try_from(self.limit).unwrap_or(usize::MAX),
            direction: if self.is_forward { Direction::Forward } else { Direction::Backward },
            interval_ns: 0,
            categorize: self.categorize,
        };
        let slice = Slice { index, count: self.slices as usize };
        let view = self.views.lines(engine, slice, self.views.memory(engine)?).boxed().await?;
        let plan = lines::LinePlan::local(engine, &view, &expr, &options).await?;
        let mut found = plan.run().await?.into_iter().peekable();
        while found.peek().is_some() {
            let (mut lines, mut bytes) = (Vec::new(), 0);
            while let Some(line) = found.next_if(|_| bytes < MESSAGE_BYTES) {
                bytes += line.memory();
                lines.push(Line::from(line));
            }
            let message = Part::Block(Lines { lines }.encode_to_vec());
            results.send(message).await.map_err(|_| QueryError::Cancelled)?;
        }
        Ok(Report::of_lines(&view.stats))
    }
}

/// Decodes the lines in a task's response, and adds the task's statistics to the view's. `memory` is charged for the
/// lines and one copy.
pub async fn lines_of(
    answer: SendableRecordBatchStream,
    view: &LogView,
    memory: &MemoryCharge,
) -> Result<Vec<FoundLine>, QueryError> {
    let received = view.charge();
    let Done { results, report } = charged_answer_of(answer, &received).await?;
    report.add_lines_to(&view.stats)?;
    let mut found = Vec::new();
    for part in results {
        let Part::Block(bytes) = part else { return Err(unexpected()) };
        let Lines { lines } = Lines::decode(&bytes[..]).map_err(|e| QueryError::Worker(e.to_string()))?;
        let lines = lines.into_iter().map(Line::found).collect::<Result<Vec<_>, _>>()?;
        received.shrink(bytes.len());
        memory.grow(2 * lines.iter().map(FoundLine::memory).sum::<usize>())?;
        found.extend(lines);
    }
    Ok(found)
}

impl Task for SearchTask {
    fn slices(&self) -> usize {
        self.slices as usize
    }

    fn describe(&self) -> String {
        format!("{}, time=[{}, {}), limit={}", self.query, self.start_ns, self.end_ns, self.limit)
    }

    fn run<'a>(
        &'a self,
        engine: &'a Engine,
        slice: usize,
        _: CancelFlag,
        results: &'a mpsc::Sender<Part>,
    ) -> BoxFuture<'a, Result<Report, QueryError>> {
        Box::pin(self.answer(engine, slice, results))
    }
}
