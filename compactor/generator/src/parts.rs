//! Counts a Zipkin span once, in whatever order it and its parts arrive.
//!
//! A named part whose span is missing counts in its place, since that span may never come. Checkpoints remember such parts.

use std::{cmp::Reverse, mem};

use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use sextant_tables::spans::{SpanId, TraceId};

use crate::span::{Kind, Span, Status};

/// How many parts without a span a checkpoint holds, and for how long.
const LONE_MAX: usize = 1 << 13;
const LONE_MS: u64 = 15 * 60_000;

/// What is known of a span that has parts.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Parted {
    id: (TraceId, SpanId),
    kind: Option<Kind>,
    since_ms: i64,
    has_error: bool,
    is_error_counted: bool,
    counted_as: Option<Status>,
    /// The WAL position of the part that has counted in place of the span.
    stand_in: Option<u64>,
    #[serde(skip)]
    has_span: bool,
}

/// What a new row adds.
pub(crate) enum Adds {
    Call(Status),
    /// The failure of a call that has counted with this status.
    LateError(Status),
    Nothing,
}

/// Both sides of a call may have one id, so the kind tells them apart.
#[derive(Default)]
pub(crate) struct Parts(HashMap<(TraceId, SpanId), Vec<Parted>>);

impl Parts {
    pub(crate) fn new(lone: Vec<Parted>, now_ms: i64) -> Self {
        let mut parts = Self::default();
        for parted in lone.into_iter().filter(|parted| parted.since_ms.abs_diff(now_ms) < LONE_MS) {
            parts.0.entry(parted.id).or_default().push(parted);
        }
        parts
    }

    fn find(&mut self, span: &Span) -> Option<&mut Parted> {
        let kind = Some(span.kind).filter(|kind| *kind != Kind::Unspecified);
        let mut all = self.0.get_mut(&(span.trace, span.id))?.iter_mut();
        let found = all.find(|parted| parted.kind.zip(kind).is_none_or(|(a, b)| a == b))?;
        found.kind = found.kind.or(kind);
        Some(found)
    }

    /// Notes a new part, before any row of its step counts.
    pub(crate) fn note_new(&mut self, part: &Span, since_ms: i64) {
        if self.find(part).is_none() {
            let id = (part.trace, part.id);
            self.0.entry(id).or_default().push(Parted { id, since_ms, ..Parted::default() });
        }
        if let Some(parted) = self.find(part) {
            parted.has_error |= part.status == Status::Error;
        }
    }

    /// Notes a row of an earlier step.
    pub(crate) fn note_old(&mut self, row: &Span, is_part: bool) {
        let Some(parted) = self.find(row) else { return };
        parted.is_error_counted |= row.status == Status::Error;
        if !is_part {
            (parted.has_span, parted.counted_as) = (true, Some(row.status));
        }
    }

    /// Takes a step's spans, and then its named parts with their positions.
    pub(crate) fn add(&mut self, row: &Span, part_at: Option<u64>) -> Adds {
        let Some(parted) = self.find(row) else { return Adds::Call(row.status) };
        let is_further_span = part_at.is_none() && mem::replace(&mut parted.has_span, true);
        if let Some(counted) = parted.counted_as.filter(|_| !is_further_span) {
            let is_news = row.status == Status::Error && !mem::replace(&mut parted.is_error_counted, true);
            return if is_news { Adds::LateError(counted) } else { Adds::Nothing };
        }
        let status = if mem::take(&mut parted.has_error) { Status::Error } else { row.status };
        parted.is_error_counted |= status == Status::Error;
        (parted.counted_as, parted.stand_in) = (Some(status), part_at);
        Adds::Call(status)
    }

    pub(crate) fn is_stand_in(&mut self, part: &Span, position: u64) -> bool {
        self.find(part).is_some_and(|parted| parted.stand_in == Some(position))
    }

    /// The newest parts that matter if their span still comes.
    pub(crate) fn into_lone(self) -> Vec<Parted> {
        let matters = |parted: &Parted| !parted.has_span && (parted.has_error || parted.stand_in.is_some());
        let mut lone = Vec::from_iter(self.0.into_values().flatten().filter(matters));
        lone.sort_by_key(|parted| (Reverse(parted.since_ms), parted.id));
        lone.truncate(LONE_MAX);
        lone
    }
}
