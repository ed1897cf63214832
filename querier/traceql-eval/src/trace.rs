//! Assembles whole traces from batches of spans in any order.

use std::{cell::OnceCell, cmp::Reverse, collections::BTreeMap, ops::RangeInclusive};

use arrow_array::RecordBatch;
use sextant_tables::{
    ArrowError, Column,
    attributes::Value,
    row_hashes,
    spans::{SpanId, TraceId, column},
};
use sextant_traceql::Intrinsic;

use crate::{
    Inputs, Spans,
    expr::At,
    inputs::{Slot, View},
    scalar::Scalar,
    tree::Tree,
};

/// The columns that every assembled trace has. They come first, in this order.
const BASE: [usize; 10] = [
    column::TRACE_ID,
    column::SPAN_ID,
    column::TIME,
    column::DURATION,
    column::KIND,
    column::NAME,
    column::PARENT_SPAN_ID,
    column::STATUS,
    column::SERVICE_NAME,
    column::FLAGS,
];
pub(crate) const TRACE_ID: Slot = 0;
pub(crate) const SPAN_ID: Slot = 1;
const TIME: Slot = 2;
const DURATION: Slot = 3;
const KIND: Slot = 4;
const NAME: Slot = 5;
pub(crate) const PARENT: Slot = 6;
const STATUS: Slot = 7;
const SERVICE: Slot = 8;

impl Inputs {
    /// The columns of a query that needs whole traces.
    pub fn of_traces() -> Self {
        let mut inputs = Self::default();
        BASE.into_iter().for_each(|index| _ = inputs.slot(Column::Stored(index)));
        inputs
    }
}

/// A span, ordered by trace and then by start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    trace: u128,
    time: i64,
    id: u64,
    batch: u32,
    row: u32,
}

impl Place {
    fn parts(&self) -> (TraceId, usize, usize) {
        (self.trace.to_be_bytes(), self.batch as usize, self.row as usize)
    }
}

/// Sorts the spans. Those of a trace with the same id, start, kind and name are one span, of which the longest version is kept,
/// or with `keeps_versions` each that differs.
fn sorted_places(
    batches: &[RecordBatch],
    spans: &[Spans],
    slots: [Slot; 6],
    keeps_versions: bool,
) -> Result<Vec<Place>, ArrowError> {
    let mut places = Vec::with_capacity(spans.iter().map(|spans| spans.rows).sum());
    for (batch, spans) in (0..).zip(spans) {
        let [trace, id, time, ..] = slots.map(|slot| &spans.views[slot]);
        places.extend((0..spans.rows).map(|row| Place {
            trace: u128::from_be_bytes(trace.id(row)),
            time: time.int(row),
            id: u64::from_be_bytes(id.id(row)),
            batch,
            row: row as u32,
        }));
    }
    // A block has a run of each trace for every few seconds. Ordering the runs leaves little to the sort of the spans.
    let mut runs = Vec::from_iter(places.chunk_by(|a, b| a.trace == b.trace));
    runs.sort_unstable_by_key(|run| run[0]);
    places = runs.concat();
    places.chunk_by_mut(|a, b| a.trace == b.trace).for_each(<[Place]>::sort);
    let is_tied = |a: &Place, b: &Place| (a.trace, a.time, a.id) == (b.trace, b.time, b.id);
    if !places.windows(2).any(|pair| is_tied(&pair[0], &pair[1])) {
        return Ok(places);
    }
    // The hash makes the choice independent of the order of arrival.
    let hash = |batch: &RecordBatch| row_hashes(batch, &Vec::from_iter(0..batch.num_columns()));
    let hashes = batches.iter().map(hash).collect::<Result<Vec<_>, _>>()?;
    let version = |place: &Place| {
        let (batch, row) = (place.batch as usize, place.row as usize);
        let [.., duration, kind, name] = slots.map(|slot| &spans[batch].views[slot]);
        ((kind.text(row), name.text(row)), Reverse(duration.int(row)), hashes[batch][row])
    };
    places.chunk_by_mut(is_tied).for_each(|tied| tied.sort_by_key(version));
    places.dedup_by(|a, b| {
        is_tied(a, b) && if keeps_versions { version(a) == version(b) } else { version(a).0 == version(b).0 }
    });
    Ok(places)
}

fn spans_of(batches: &[RecordBatch]) -> Vec<Spans> {
    batches.iter().map(|batch| Spans::new(batch.columns(), batch.num_rows())).collect()
}

/// The trace, batch and row of each distinct span in batches with all columns of the table, ordered by trace and start.
pub fn distinct_spans(batches: &[RecordBatch]) -> Result<Vec<(TraceId, usize, usize)>, ArrowError> {
    let places = sorted_places(batches, &spans_of(batches), std::array::from_fn(|slot| BASE[slot]), false)?;
    Ok(places.iter().map(Place::parts).collect())
}

/// All spans of some traces.
pub struct Traces {
    spans: Vec<Spans>,
    places: Vec<Place>,
}

impl Traces {
    /// What assembling and evaluating a trace takes per span, besides the batches.
    pub const SPAN_BYTES: usize = 160;

    /// The batches have the columns of inputs that began as [`Inputs::of_traces`].
    pub fn new(batches: &[RecordBatch]) -> Result<Self, ArrowError> {
        Self::of(batches, false)
    }

    /// Like [`Self::new`], but only rows that are equal in all columns are one span.
    pub fn with_versions(batches: &[RecordBatch]) -> Result<Self, ArrowError> {
        Self::of(batches, true)
    }

    fn of(batches: &[RecordBatch], keeps_versions: bool) -> Result<Self, ArrowError> {
        let spans = spans_of(batches);
        Ok(Self {
            places: sorted_places(batches, &spans, std::array::from_fn(|slot| slot), keeps_versions)?,
            spans,
        })
    }

    /// Whether some rows were copies of others.
    pub fn has_dropped_rows(&self) -> bool {
        self.places.len() < self.spans.iter().map(|spans| spans.rows).sum()
    }

    /// Like [`distinct_spans`].
    pub fn places(&self) -> Vec<(TraceId, usize, usize)> {
        self.places.iter().map(Place::parts).collect()
    }

    /// The traces that have no root span.
    pub fn rootless(&self) -> Vec<TraceId> {
        self.iter().filter(|trace| trace.root.is_none()).map(|trace| trace.id()).collect()
    }

    pub fn iter(&self) -> impl Iterator<Item = Trace<'_>> {
        self.places.chunk_by(|a, b| a.trace == b.trace).map(|places| {
            let mut trace =
                Trace { spans: &self.spans, places, end: i64::MIN, root: None, tree: OnceCell::new() };
            let ends =
                (0..places.len()).map(|span| trace.start_of(span).saturating_add(trace.duration_of(span)));
            trace.end = ends.fold(i64::MIN, i64::max);
            trace.root = (0..places.len()).find(|&span| trace.parent_id(span).is_none());
            trace
        })
    }
}

/// One trace. Its spans are numbered in order of their start.
pub struct Trace<'a> {
    spans: &'a [Spans],
    places: &'a [Place],
    end: i64,
    /// The first span without a parent id.
    root: Option<usize>,
    tree: OnceCell<Tree>,
}

impl<'a> Trace<'a> {
    pub fn id(&self) -> TraceId {
        let (view, row) = self.cell(0, TRACE_ID);
        view.id(row)
    }

    pub(crate) fn len(&self) -> usize {
        self.places.len()
    }

    /// From the first start to the last end.
    pub fn time(&self) -> RangeInclusive<i64> {
        self.start_of(0)..=self.end
    }

    /// Whether `range` overlaps the time of its spans that reach into `window`. A gap that outlasts the window is no overlap.
    pub fn overlaps(&self, range: &RangeInclusive<i64>, window: &RangeInclusive<i64>) -> bool {
        let (mut first, mut last) = self.time().into_inner();
        if first < *window.start() || last > *window.end() {
            (first, last) = (i64::MAX, i64::MIN);
            for span in 0..self.len() {
                let start = self.start_of(span);
                let end = start.saturating_add(self.duration_of(span));
                if start <= *window.end() && *window.start() <= end {
                    first = first.min(start);
                    last = last.max(end);
                }
            }
        }
        first <= *range.end() && *range.start() <= last
    }

    /// The batch and the row of a span.
    pub fn place(&self, span: usize) -> (usize, usize) {
        (self.places[span].batch as usize, self.places[span].row as usize)
    }

    fn cell(&self, span: usize, slot: Slot) -> (&'a View, usize) {
        let (batch, row) = self.place(span);
        (&self.spans[batch].views[slot], row)
    }

    fn text(&self, span: usize, slot: Slot) -> &'a str {
        let (view, row) = self.cell(span, slot);
        view.text(row).unwrap_or("")
    }

    pub(crate) fn at(&'a self, span: usize) -> At<'a> {
        let (batch, row) = self.place(span);
        At { trace: Some((self, span)), ..At::row(&self.spans[batch], row) }
    }

    pub(crate) fn span_id(&self, span: usize) -> SpanId {
        let (view, row) = self.cell(span, SPAN_ID);
        view.id(row)
    }

    pub(crate) fn parent_id(&self, span: usize) -> Option<SpanId> {
        let (view, row) = self.cell(span, PARENT);
        view.bytes(row)?.try_into().ok()
    }

    pub(crate) fn start_of(&self, span: usize) -> i64 {
        let (view, row) = self.cell(span, TIME);
        view.int(row)
    }

    pub(crate) fn duration_of(&self, span: usize) -> i64 {
        let (view, row) = self.cell(span, DURATION);
        view.int(row).max(0)
    }

    pub(crate) fn kind(&self, span: usize) -> &'a str {
        self.text(span, KIND)
    }

    pub(crate) fn service(&self, span: usize) -> &'a str {
        self.text(span, SERVICE)
    }

    pub(crate) fn has_error(&self, span: usize) -> bool {
        self.text(span, STATUS) == "error"
    }

    /// For each service, its spans and those with an error.
    pub(crate) fn services(&self) -> BTreeMap<String, (u32, u32)> {
        let mut services = hashbrown::HashMap::<_, (u32, u32)>::new();
        for span in 0..self.len() {
            let (spans, errors) = services.entry(self.service(span)).or_default();
            *spans += 1;
            *errors += u32::from(self.has_error(span));
        }
        services.into_iter().map(|(service, counts)| (service.to_owned(), counts)).collect()
    }

    /// The service and the name of the root span.
    pub(crate) fn root(&self) -> Option<(&'a str, &'a str)> {
        self.root.map(|span| (self.service(span), self.text(span, NAME)))
    }

    pub(crate) fn tree(&self) -> &Tree {
        self.tree.get_or_init(|| Tree::of(self))
    }

    pub(crate) fn intrinsic(&self, intrinsic: Intrinsic, span: usize) -> Scalar<'a> {
        let node = || &self.tree().nodes[span];
        match intrinsic {
            Intrinsic::TraceDuration => Scalar::Duration(self.end.saturating_sub(self.start_of(0))),
            Intrinsic::RootService => Scalar::String(self.root().unwrap_or_default().0),
            Intrinsic::RootName => Scalar::String(self.root().unwrap_or_default().1),
            Intrinsic::ChildCount => Scalar::Int(node().children.into()),
            Intrinsic::NestedSetLeft => Scalar::Int(node().left.into()),
            Intrinsic::NestedSetRight => Scalar::Int(node().right.into()),
            Intrinsic::NestedSetParent if self.parent_id(span).is_none() => Scalar::Int(-1),
            Intrinsic::NestedSetParent => {
                Scalar::Int(node().parent.map_or(0, |parent| self.tree().nodes[parent as usize].left.into()))
            }
            _ => Scalar::Nil,
        }
    }

    /// The calls between services whose child span starts in `range`: the parent's service, the child's, and whether it failed.
    pub fn calls(&self, range: &RangeInclusive<i64>) -> impl Iterator<Item = (&'a str, &'a str, bool)> {
        (0..self.len()).filter(|&span| range.contains(&self.start_of(span))).filter_map(|span| {
            let (parent, child) =
                (self.service(self.tree().nodes[span].parent? as usize), self.service(span));
            (parent != child && !parent.is_empty() && !child.is_empty())
                .then(|| (parent, child, self.has_error(span)))
        })
    }

    /// Like [`Self::calls`], for client and producer spans whose callee sent no span. The attribute in the slot `peers` names it.
    pub fn peer_calls(
        &self,
        peers: usize,
        range: &RangeInclusive<i64>,
    ) -> impl Iterator<Item = (&'a str, &'a str, bool)> {
        let mut is_answered = vec![false; self.len()];
        for (span, node) in self.tree().nodes.iter().enumerate() {
            if let Some(parent) = node.parent.map(|parent| parent as usize) {
                is_answered[parent] |= matches!(self.kind(span), "server" | "consumer")
                    || self.service(span) != self.service(parent);
            }
        }
        let is_open = move |&span: &usize| {
            !is_answered[span]
                && matches!(self.kind(span), "client" | "producer")
                && range.contains(&self.start_of(span))
        };
        (0..self.len()).filter(is_open).filter_map(move |span| {
            let ((view, row), service) = (self.cell(span, peers), self.service(span));
            let Value::String(peer) = Value::decode(view.bytes(row)?) else { return None };
            (service != peer && !service.is_empty() && !peer.is_empty())
                .then(|| (service, peer, self.has_error(span)))
        })
    }
}
