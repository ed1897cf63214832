//! Finds the rows that may match a selector and a time range, split into units that are read in parallel.

mod blocks;
mod bound;
mod distinct;
mod recent;
mod stored;
mod visitor;

use std::{
    borrow::Cow,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use futures::FutureExt;
use sextant_logql::LogExpr;
use sextant_model::{Labels, LineFilter, Matcher};
use sextant_promql_eval::MemoryCharge;
use sextant_shard::{LogHints, LogSelect};
use sextant_storage::{ReadOrder, ReadPlan, ReadRanges};
use sextant_storage_logs::{AnyText, FieldSearch, LogSearch, Run};

pub(crate) use self::{
    blocks::{Blocks, StoredUnit},
    bound::known_bound,
    recent::Recent,
    stored::Stored,
    visitor::{PartialRows, PartialVisitor, Visitor},
};
use crate::{
    Direction, LogError, LogView,
    fields::{required_fields, spellings},
    plan::Required,
    view::{TENANT_LABEL, TenantView},
};

/// A shorter part of a string is in nearly every batch.
const SPELLED_BYTES_MIN: usize = 5;

/// Describes what a scan reads.
#[derive(Clone, Debug)]
pub struct Scan {
    /// Stream matchers.
    pub matchers: Vec<Matcher>,
    /// First and last time, inclusive, nanoseconds.
    pub range: (i64, i64),
    /// Lines that do not satisfy all of these may be skipped.
    pub contains: Vec<AnyText>,
    /// Lines without these values may be skipped, unless their stream has them as labels.
    pub fields: Vec<Arc<FieldSearch>>,
    /// Filters that every wanted line passes.
    pub filters: Vec<Arc<dyn LineFilter>>,
    /// Whether the lines' text is wanted.
    pub text: bool,
    /// Set if every line that satisfies `contains` matches, and only the first N in this direction are needed.
    pub first: Option<(usize, Direction)>,
    /// If set, the streams of blocks may come with only these labels.
    pub labels: Option<Vec<String>>,
    /// Whether streams that agree in those may come as one, with their rows in any order.
    pub joins_runs: bool,
}

impl Scan {
    /// Creates a scan of all lines of the matching streams in a time range.
    pub fn new(matchers: Vec<Matcher>, range: (i64, i64)) -> Self {
        let (contains, fields, filters) = Default::default();
        Self {
            matchers,
            range,
            contains,
            fields,
            filters,
            text: true,
            first: None,
            labels: None,
            joins_runs: false,
        }
    }

    /// Like [`Self::new`], but it may skip lines that lack what the stages require, or one of the `hints`.
    pub(crate) fn of(expr: &LogExpr, required: &Required, hints: &[AnyText], range: (i64, i64)) -> Self {
        Self {
            contains: [&required.texts[..], hints].concat(),
            fields: required_fields(&expr.stages),
            ..Self::new(expr.matchers.clone(), range)
        }
    }

    /// Whether the amount that it reads of a tenant's blocks would tell what text occurs outside the scope. All streams share the
    /// pages of the index.
    fn is_revealing(&self, of: &TenantView) -> bool {
        of.tenant.scope().is_some()
            && !(self.contains.is_empty() && self.fields.is_empty() && self.filters.is_empty())
    }

    /// Returns the hints that shards get in addition to single strings.
    fn hints(&self) -> LogHints {
        let lists =
            self.contains.iter().filter(|any| any.texts.len() > 1 && !any.ignores_case && !any.is_unwanted);
        let lists = lists.map(|any| &any.texts[..]).chain(self.fields.iter().map(|field| field.texts()));
        let in_any_case =
            self.contains.iter().filter(|any| any.texts.len() == 1 && any.ignores_case && !any.is_unwanted);
        let spelled =
            in_any_case.map(|any| spellings(&any.texts[0])).filter(|all| all[0].len() >= SPELLED_BYTES_MIN);
        // With other kinds of strings a shard returns extra lines, and would count them towards the limit.
        let first = self.first.filter(|_| self.contains.iter().all(|any| alone(any).is_some()));
        LogHints {
            any_of: lists.map(<[String]>::to_vec).chain(spelled).collect(),
            limit: first.map_or(0, |(limit, _)| limit as u64),
            newest: matches!(first, Some((_, Direction::Backward))),
        }
    }
}

impl fmt::Display for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let matchers: Vec<String> = self.matchers.iter().map(Matcher::to_string).collect();
        write!(f, "streams={{{}}}", matchers.join(", "))?;
        if self.range != (i64::MIN, i64::MAX) {
            write!(f, ", time=[{}, {}]", self.range.0, self.range.1)?;
        }
        for any in &self.contains {
            let name = if any.is_unwanted { "lacks" } else { "contains" };
            write!(f, ", {name}{}={:?}", if any.ignores_case { "_in_any_case" } else { "" }, any.texts)?;
        }
        if !self.fields.is_empty() {
            write!(f, ", fields={:?}", self.fields)?;
        }
        if !self.filters.is_empty() {
            write!(f, ", automata={}", self.filters.len())?;
        }
        write!(f, ", text={}", self.text)
    }
}

/// The smallest range that contains all `ranges`. Its start is after its end if there are none.
fn hull(ranges: impl IntoIterator<Item = (i64, i64)>) -> (i64, i64) {
    ranges.into_iter().fold((i64::MAX, i64::MIN), |(a, b), (from, to)| (a.min(from), b.max(to)))
}

/// An estimate of a run's rows in a range, if they are spread evenly.
fn rows_within(run: &Run, (start, end): (i64, i64)) -> f64 {
    if start <= run.min_ns && run.max_ns <= end {
        return run.rows.into();
    }
    let length = |from: i64, to: i64| if from <= to { from.abs_diff(to) as f64 + 1.0 } else { 0.0 };
    f64::from(run.rows) * length(run.min_ns.max(start), run.max_ns.min(end)) / length(run.min_ns, run.max_ns)
}

/// Rows that are stored together.
pub(crate) enum Unit {
    /// Rows of a row group.
    Stored(StoredUnit),
    /// Rows of a recent batch.
    Recent(Recent),
}

impl Unit {
    /// First and last time of its rows, nanoseconds.
    pub fn span(&self) -> (i64, i64) {
        match self {
            Self::Stored(unit) => unit.span,
            Self::Recent(unit) => hull(unit.times().map(|t| (t, t))),
        }
    }

    /// Passes the unit's rows to a visitor.
    pub async fn visit(&self, visitor: &mut impl Visitor) -> Result<(), LogError> {
        match self {
            Self::Stored(unit) => unit.open_distinct().await?.visit(visitor).await,
            Self::Recent(unit) => unit.visit(visitor),
        }
    }

    /// Like `visit`, for a visitor that needs only some values of a line.
    pub async fn visit_partial(&self, visitor: &mut impl PartialVisitor) -> Result<(), LogError> {
        match self {
            Self::Stored(unit) => unit.open_distinct().await?.visit_partial(visitor).await,
            Self::Recent(unit) => unit.visit(visitor),
        }
    }
}

/// The state shared by the units of one tenant's scan.
pub(crate) struct TenantScan {
    pub scan: Scan,
    pub view: LogView,
    pub of_tenant: TenantView,
    search: LogSearch,
    /// The tenant's name, if it is exposed as a label.
    tenant: Option<String>,
    /// Covers the list of units.
    memory: MemoryCharge,
}

impl TenantScan {
    /// The scan of each tenant that the matchers select.
    pub fn all(view: &LogView, scan: &Scan) -> Vec<Arc<Self>> {
        let tenants = view.views(&scan.matchers).into_iter();
        tenants.map(|(tenant, matchers)| Self::new(view, tenant, Scan { matchers, ..scan.clone() })).collect()
    }

    fn new(view: &LogView, of_tenant: &TenantView, mut scan: Scan) -> Arc<Self> {
        scan.range = of_tenant.retention.clamp(scan.range);
        // Shards would count expired lines towards the limit.
        scan.first = scan.first.filter(|_| !of_tenant.retention.affects(scan.range.0));
        let (search, tenant) = (LogSearch::new(scan.contains.iter().cloned()), view.tenant_label(of_tenant));
        Arc::new(Self {
            scan,
            view: view.clone(),
            of_tenant: of_tenant.clone(),
            search,
            tenant,
            memory: view.charge(),
        })
    }

    /// The request to shards.
    pub fn select(&self) -> LogSelect {
        let scan = &self.scan;
        LogSelect {
            contains: scan.contains.iter().filter_map(alone).collect(),
            text: scan.text,
            hints: scan.hints(),
            ..LogSelect::new(self.of_tenant.tenant.clone(), scan.matchers.clone(), scan.range)
        }
    }

    /// Adds lines of a block to the statistics, if the caller may know them.
    pub fn count_stored(&self, lines: u64, bytes: u64, kept: u64) {
        if !self.scan.is_revealing(&self.of_tenant) {
            self.view.stats.add(lines, bytes, kept);
        }
    }

    /// Whether a time is in the range.
    #[inline]
    pub fn covers(&self, timestamp_ns: i64) -> bool {
        self.scan.range.0 <= timestamp_ns && timestamp_ns <= self.scan.range.1
    }

    /// A stream's labels as the query sees them.
    #[inline]
    pub fn labels<'a>(&self, labels: &'a Labels) -> Cow<'a, Labels> {
        let Some(tenant) = &self.tenant else { return Cow::Borrowed(labels) };
        let mut labels = labels.to_builder();
        labels.set(TENANT_LABEL, tenant);
        Cow::Owned(labels.build())
    }
}

/// Returns the string if the list requires exactly one, case-sensitively. Readers of recent lines search for these.
fn alone(any: &AnyText) -> Option<String> {
    let is_alone = any.texts.len() == 1 && !any.ignores_case && !any.is_unwanted;
    any.texts.first().filter(|_| is_alone).cloned()
}

impl LogView {
    /// Whether a plan may show the number of a scan's units, or depend on it.
    pub(crate) fn shows_units(&self, scan: &Scan) -> bool {
        !self.tenants.iter().any(|of| scan.is_revealing(of) && !of.manifest.blocks.is_empty())
    }

    /// Plans the reads of units, with a step for each. `ranges` adds what is read of a row group's distinct rows.
    pub(crate) fn plan<'a>(
        &self,
        units: impl IntoIterator<Item = &'a Unit>,
        order: ReadOrder,
        ranges: impl Fn(&Stored, &mut ReadRanges) + Send + Sync + 'static,
    ) -> ReadPlan {
        let stored = |unit: &Unit| if let Unit::Stored(unit) = unit { Some(unit.clone()) } else { None };
        let units: Vec<_> = units.into_iter().map(stored).collect();
        self.reads().plan(units.len(), order, move |step, out| {
            if let Some(stored) = units[step].as_ref().and_then(|unit| unit.ahead(true, out)) {
                ranges(&stored, out);
            }
        })
    }

    /// All units of a scan, in the order in which they were written.
    pub(crate) async fn units(&self, scan: &Scan) -> Result<Vec<Unit>, LogError> {
        let find = |of: Arc<TenantScan>| async move {
            let mut select = of.select();
            loop {
                let ((mut parts, flushed), blocks) =
                    futures::try_join!(of.recent(&of.of_tenant, select.clone()), Blocks::of_manifest(&of))?;
                let blocks = blocks.with(flushed).await?;
                if Box::pin(blocks.drop_stored(&mut parts, select.text)).await?.is_some() {
                    return Ok::<_, LogError>((of, parts, blocks));
                }
                // With the text, one request is enough.
                select.text = true;
            }
        };
        let scans = TenantScan::all(self, scan).into_iter().map(|of| find(of).boxed()).collect();
        let (mut stored, mut recent, mut groups) = (Vec::new(), Vec::new(), 0);
        for (of, parts, blocks) in self.reads().all(scans).await? {
            for mut unit in blocks.units() {
                unit.number = unit.number.map(|number| number + groups);
                stored.push(unit);
            }
            groups += blocks.groups();
            recent.extend(parts.into_iter().map(|part| Recent { part, of: of.clone() }));
        }
        Ok(stored.into_iter().map(Unit::Stored).chain(recent.into_iter().map(Unit::Recent)).collect())
    }
}

/// A work queue that partitions take items from as they become free.
pub(crate) struct Queue<T> {
    items: Vec<T>,
    /// Ranges of items, as next index and end. A partition starts with one lane, then steals from the others.
    lanes: Vec<(AtomicUsize, usize)>,
    takers: AtomicUsize,
    /// The number of partitions worth running.
    pub partitions: usize,
}

impl<T> Queue<T> {
    /// Creates a queue whose items are taken in order.
    pub fn in_order(items: Vec<T>, threads: usize) -> Self {
        let (partitions, lanes) = (threads.min(items.len()).max(1), vec![(AtomicUsize::new(0), items.len())]);
        Self { items, lanes, takers: AtomicUsize::new(0), partitions }
    }

    /// Creates a queue whose partitions start far apart. On the same block they would all wait for the one that scans
    /// its templates.
    pub fn spread(items: Vec<T>, threads: usize) -> Self {
        let queue = Self::in_order(items, threads);
        let start = |lane: usize| queue.len() * lane / queue.partitions;
        let lanes = (0..queue.partitions).map(|i| (AtomicUsize::new(start(i)), start(i + 1))).collect();
        Self { lanes, ..queue }
    }

    /// The total number of items.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// The items of one partition, with their positions.
    pub fn take(&self) -> impl Iterator<Item = (usize, &T)> + Send
    where
        T: Sync,
    {
        let first = self.takers.fetch_add(1, Relaxed);
        let mut lanes = (first..first + self.lanes.len()).peekable();
        std::iter::from_fn(move || {
            loop {
                let (next, end) = &self.lanes[lanes.peek()? % self.lanes.len()];
                let position = next.fetch_add(1, Relaxed);
                match self.items[..*end].get(position) {
                    None => _ = lanes.next(),
                    Some(item) => return Some((position, item)),
                }
            }
        })
    }
}

/// Yields to the runtime periodically. Reading from memory never waits, so it would otherwise starve other queries and
/// delay cancellation.
pub(crate) struct Pauses(Instant);

impl Pauses {
    const EVERY: Duration = Duration::from_millis(5);

    pub fn new() -> Self {
        Self(Instant::now())
    }

    pub async fn when_due(&mut self) {
        if self.0.elapsed() > Self::EVERY {
            tokio::task::yield_now().await;
            self.0 = Instant::now();
        }
    }
}
