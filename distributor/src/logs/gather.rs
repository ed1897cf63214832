//! Groups interleaved lines by stream, preserving their order, so that a batch rarely repeats a stream's labels.

use std::{borrow::Cow, ops::Range};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sextant_model::place::Sent;

use super::{Intake, Pair, Row, canonical_labels, fault::Fault, fields::sanitise};

/// Bounds memory, and is enough for long runs of each stream.
const GATHERED_BYTES_MAX: usize = 2 << 20;

/// The fallback label for lines without labels, because a stream needs at least one.
const NO_LABELS: &[u8] = b"\x0cservice_name\x0funknown_service";

#[derive(Debug)]
struct Line<'a> {
    stream: u32,
    row: Row,
    text: Cow<'a, str>,
    metadata: Range<usize>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Stream {
    /// Canonically encoded.
    labels: Vec<u8>,
    /// What else is known about its place, encoded.
    place: String,
}

/// A buffer of lines waiting to be grouped.
#[derive(Debug, Default)]
pub(crate) struct Gather<'a> {
    /// Whether the lines have not been searched for a place yet.
    pub has_unread_lines: bool,
    numbers: HashMap<Stream, u32, RandomState>,
    lines: Vec<Line<'a>>,
    metadata: Vec<Pair<'a>>,
    current: Stream,
    bytes: usize,
}

impl<'a> Gather<'a> {
    /// Sets the place of the following lines.
    pub(crate) fn set_place(&mut self, place: &Sent<'_>) {
        self.current.place.clear();
        place.encode(&mut self.current.place);
    }

    /// Adds a line, draining `labels` and `metadata`.
    pub(crate) fn add(
        &mut self,
        row: Row,
        text: Cow<'a, str>,
        labels: &mut Vec<Pair<'_>>,
        metadata: &mut Vec<Pair<'a>>,
    ) {
        self.current.labels.clear();
        sanitise(labels, usize::MAX);
        canonical_labels(labels, &mut self.current.labels);
        labels.clear();
        if self.current.labels.is_empty() {
            self.current.labels.extend_from_slice(NO_LABELS);
        }
        let next = self.numbers.len() as u32;
        let stream = match self.numbers.get(&self.current) {
            Some(stream) => *stream,
            None => {
                self.bytes += self.current.labels.len() + self.current.place.len();
                *self.numbers.entry(self.current.clone()).or_insert(next)
            }
        };
        let first = self.metadata.len();
        self.bytes += text.len() + metadata.iter().map(|(n, v)| n.len() + v.len() + 48).sum::<usize>() + 80;
        self.metadata.append(metadata);
        let metadata = first..self.metadata.len();
        self.lines.push(Line { stream, row, text, metadata });
    }

    /// Whether it is time to flush.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= GATHERED_BYTES_MAX
    }

    /// Adds the lines to the request's batches, stream by stream.
    pub(crate) fn flush(&mut self, intake: &mut Intake, mut rejected: impl FnMut(Row, Fault)) {
        let mut streams = Vec::from_iter(&self.numbers);
        streams.sort_unstable_by_key(|(_, number)| **number);
        self.lines.sort_by_key(|line| line.stream);
        let (mut open, mut metadata) = (None, Vec::new());
        for line in &self.lines {
            if open != Some(line.stream) {
                open = Some(line.stream);
                let (stream, _) = streams[line.stream as usize];
                intake.stream_at(&stream.labels, &Sent::decode(&stream.place));
                if !self.has_unread_lines {
                    intake.keep_stream_whole();
                }
            }
            metadata.clear();
            let pairs = &self.metadata[line.metadata.clone()];
            metadata.extend(pairs.iter().map(|(n, v)| (Cow::Borrowed(&**n), Cow::Borrowed(&**v))));
            if let Err(fault) = intake.row(line.row, (&*line.text).into(), &mut metadata, pairs.len()) {
                rejected(line.row, fault);
            }
        }
        drop(metadata);
        self.numbers.clear();
        self.lines.clear();
        self.metadata.clear();
        self.bytes = 0;
    }
}
