//! Applies the rules to lines, and encodes them as a Loki push.

use std::{
    borrow::Cow,
    collections::HashMap,
    mem,
    ops::RangeInclusive,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use prost::{Message, encoding};
use sextant_agent_source::{Request, Route};
use sextant_model::Labels;
use sextant_relabel::{Fate, Hints, Line, Masked, StreamChoice};

use crate::{
    Rewritten, Rules,
    clock::Clock,
    loki,
    rules::{Action, Counts, Rule, RuleSet},
};

const FULL_BYTES: usize = 1 << 20;
pub(crate) const SECOND_NS: i64 = 1_000_000_000;

/// The timestamp of a line that follows one at `last_ns`. It keeps their order and keeps repeats distinct, unless the clock was set back.
#[inline]
pub(crate) fn after(last_ns: i64, time_ns: i64) -> i64 {
    if time_ns <= last_ns && last_ns.abs_diff(time_ns) < SECOND_NS as u64 {
        last_ns.saturating_add(1)
    } else {
        time_ns
    }
}

/// Lines on their way into one request. It can be reused.
///
/// A line above `agent.logs.max_line_size` becomes several. Consecutive lines of a stream with one timestamp move a nanosecond
/// apart, because the backend stores equal lines once. The same calls thus give the same request.
pub struct Batch {
    rules: Rules,
    /// Fixed by the first line.
    set: Option<Arc<RuleSet>>,
    streams: Vec<Stream>,
    index: HashMap<Labels, usize>,
    /// The stream of the last line.
    last: usize,
    /// Reused, so that a line needs no allocation.
    entry: loki::Entry,
    bytes: usize,
    lines: u64,
}

/// The rules `drop` and `redact` that may affect a stream.
type TextRules = Vec<(Arc<Rule>, StreamChoice)>;

struct Stream {
    labels: Labels,
    rules: TextRules,
    /// Whether a rule can change labels or times. Later rules then depend on the line.
    is_rewritten: bool,
    /// An encoded [`loki::Stream`], which grows by appending entries. Empty until it has one.
    encoded: Vec<u8>,
    /// From the last line's own time to the time that it got.
    taken_ns: Option<RangeInclusive<i64>>,
}

/// Labels as a push states them. [`Labels::pairs`] has escapes that only Rust reads.
fn notation(labels: &Labels) -> String {
    let pairs: Vec<_> =
        labels.iter().map(|(name, value)| format!("{name}={}", serde_json::Value::from(value))).collect();
    format!("{{{}}}", pairs.join(", "))
}

impl Batch {
    pub fn new(rules: &Rules) -> Self {
        let (streams, index, entry) = Default::default();
        Self { rules: rules.clone(), set: None, streams, index, last: 0, entry, bytes: 0, lines: 0 }
    }

    /// Adds a line unless a rule drops it, and returns the last timestamp that it used. Redaction covers metadata values too.
    pub fn push(&mut self, labels: &Labels, time_ns: i64, text: &str, metadata: &[(&str, &str)]) -> i64 {
        self.push_by(None, labels, time_ns, text, metadata)
    }

    /// With the clock of the line's log, if it has one. A time that the line states does not change the result.
    pub(crate) fn push_by(
        &mut self,
        clock: Option<&mut Clock>,
        labels: &Labels,
        time_ns: i64,
        text: &str,
        metadata: &[(&str, &str)],
    ) -> i64 {
        self.select(labels);
        if self.streams[self.last].is_rewritten {
            let metadata = metadata.iter().map(|&(name, value)| (name.into(), value.into())).collect();
            return self
                .rewrite(clock, Rewritten::new(labels.clone(), time_ns, text, metadata))
                .unwrap_or(time_ns);
        }
        let (stream, shared) = (&mut self.streams[self.last], &self.rules.0);
        let pair = |(name, value): &(&str, &str)| loki::Pair { name: (*name).into(), value: (*value).into() };
        self.entry.metadata.clear();
        self.entry.metadata.extend(metadata.iter().map(pair));
        let mut text = Cow::Borrowed(text);
        if !stream.rules.is_empty() {
            let hints = Hints::default();
            let line = Line::new(labels.as_bytes(), &text, metadata, &hints);
            let Some(masked) = apply(&stream.rules, &shared.counts, &line) else { return time_ns };
            masked.apply(&mut text, self.entry.metadata.iter_mut().map(|pair| &mut pair.value));
        }
        self.append(time_ns, text)
    }

    /// Returns the last timestamp used, if the line has kept its own.
    fn rewrite(&mut self, clock: Option<&mut Clock>, line: Rewritten<'_>) -> Option<i64> {
        let mut line = self.set.as_ref()?.rewrite(line, &self.rules.0.counts)?;
        self.select(&line.labels);
        self.entry.metadata =
            line.metadata.drain(..).map(|(name, value)| loki::Pair { name, value }).collect();
        let mut send = |time_ns| self.append(time_ns, Cow::Borrowed(&line.text));
        if clock.is_some_and(|clock| clock.stamp(line.stated_ns, line.read_ns, &mut send)) {
            return None;
        }
        let last_ns = send(line.distinct_time_ns());
        line.stated_ns.is_none().then_some(last_ns)
    }

    /// Encodes a line of the selected stream, with the metadata of `self.entry`.
    #[inline]
    fn append(&mut self, time_ns: i64, mut text: Cow<'_, str>) -> i64 {
        let (stream, shared) = (&mut self.streams[self.last], &self.rules.0);
        // The backend makes this replacement, which triples the size.
        if text.len() > shared.line_bytes_max / 3 && text.contains('\0') {
            text = text.replace('\0', "\u{fffd}").into();
        }
        if text.len() > shared.line_bytes_max {
            shared.counts.split.fetch_add(1, Relaxed);
        }

        let before = stream.encoded.len();
        if before == 0 {
            stream.encoded =
                loki::Stream { labels: notation(&stream.labels), entries: vec![] }.encode_to_vec();
        }
        let taken = stream.taken_ns.as_ref().filter(|taken| taken.contains(&time_ns));
        let mut at_ns = taken.map_or(time_ns, |taken| taken.end().saturating_add(1));
        let mut rest = &*text;
        loop {
            let (piece, after) = rest.split_at(rest.floor_char_boundary(shared.line_bytes_max));
            let (seconds, nanos) = (at_ns.div_euclid(SECOND_NS), at_ns.rem_euclid(SECOND_NS) as i32);
            self.entry.time = Some(loki::Time { seconds, nanos });
            piece.clone_into(&mut self.entry.line);
            encoding::message::encode(2, &self.entry, &mut stream.encoded);
            self.lines += 1;
            if after.is_empty() {
                break;
            }
            (rest, at_ns) = (after, at_ns.saturating_add(1));
        }
        stream.taken_ns = Some(time_ns..=at_ns);
        self.bytes += stream.encoded.len() - before;
        at_ns
    }

    fn select(&mut self, labels: &Labels) {
        if self.streams.get(self.last).is_some_and(|stream| stream.labels == *labels) {
            return;
        }
        self.last = self.index.get(labels).copied().unwrap_or_else(|| {
            let set = self.set.get_or_insert_with(|| self.rules.current());
            let rules = set.text_rules(labels);
            let is_rewritten =
                set.of(labels).any(|rule| matches!(rule.action, Action::Parse(..) | Action::Relabel(_)));
            self.index.insert(labels.clone(), self.streams.len());
            self.streams.push(Stream {
                labels: labels.clone(),
                rules,
                is_rewritten,
                encoded: Vec::new(),
                taken_ns: None,
            });
            self.streams.len() - 1
        });
    }

    /// Whether it is time to [`Self::take`] the request.
    pub fn is_full(&self) -> bool {
        self.bytes >= FULL_BYTES
    }

    /// Empties the batch. Returns its request, if it has any line.
    pub fn take(&mut self) -> Option<Request> {
        let Self { streams, bytes, lines, .. } = mem::replace(self, Self::new(&self.rules));
        if lines == 0 {
            return None;
        }
        let mut request = Vec::with_capacity(bytes + 8 * streams.len());
        for stream in streams.into_iter().filter(|stream| !stream.encoded.is_empty()) {
            encoding::bytes::encode(1, &stream.encoded, &mut request);
        }
        self.rules.0.counts.sent.fetch_add(lines, Relaxed);
        // Snappy fails only above 4 GiB.
        let body = snap::raw::Encoder::new().compress_vec(&request).ok()?;
        Some(Request { route: Route::Lines, body: body.into(), items: lines })
    }
}

impl Rules {
    /// Applies only `drop` and `redact`. Returns the redacted text, or `None` if a rule drops it.
    pub fn apply<'t>(
        &self,
        labels: &Labels,
        text: &'t str,
        metadata: &mut [(String, String)],
    ) -> Option<Cow<'t, str>> {
        let hints = Hints::default();
        let line = Line::new(labels.as_bytes(), text, metadata, &hints);
        let masked = apply(&self.current().text_rules(labels), &self.0.counts, &line)?;
        let mut text = Cow::Borrowed(text);
        masked.apply(&mut text, metadata.iter_mut().map(|(_, value)| value));
        Some(text)
    }

    /// The drop and redact rules of a stream, if it has any.
    pub fn of_stream(&self, labels: &Labels) -> Option<StreamRules<'_>> {
        let rules = self.current().text_rules(labels);
        (!rules.is_empty()).then(|| StreamRules {
            rules,
            labels: labels.clone(),
            is_of_line: false,
            counts: &self.0.counts,
        })
    }

    /// `agent.logs.max_line_size`.
    pub fn line_bytes_max(&self) -> usize {
        self.0.line_bytes_max
    }
}

/// For lines whose metadata is not a list of strings.
pub struct StreamRules<'a> {
    rules: TextRules,
    labels: Labels,
    /// Whether all the rules are known to select what they are applied to.
    is_of_line: bool,
    counts: &'a Counts,
}

impl StreamRules<'_> {
    /// A line's redacted text, or `None` if a rule drops it. The text is borrowed if it is unchanged.
    pub fn line<'t>(&self, text: &'t str) -> Option<Cow<'t, str>> {
        self.record(text, &[], &Hints::default()).map(|(text, _)| text)
    }

    /// Like [`Self::line`], for one with these fields. Also returns the rules for their values.
    pub fn record<'t>(
        &self,
        text: &'t str,
        fields: &[(String, String)],
        hints: &Hints,
    ) -> Option<(Cow<'t, str>, Self)> {
        let line = Line::new(self.labels.as_bytes(), text, fields, hints);
        let mut text = Cow::Borrowed(text);
        apply(&self.rules, self.counts, &line)?.apply::<String>(&mut text, std::iter::empty());
        let mut rules = self.rules.clone();
        rules.retain(|(rule, choice)| {
            rule.text().is_some_and(|rule| rule.redacts() && line.is_selected(rule, *choice))
        });
        Some((text, Self { rules, labels: self.labels.clone(), is_of_line: true, counts: self.counts }))
    }

    /// A redacted value of metadata, or `None` if it is unchanged.
    pub fn value(&self, text: &str) -> Option<String> {
        self.field("", text, &Hints::default())
    }

    /// Like [`Self::value`], with its name.
    pub fn field(&self, name: &str, text: &str, hints: &Hints) -> Option<String> {
        let stream = Line::<&str>::new(self.labels.as_bytes(), "", &[], hints);
        let mut redacted = None::<String>;
        for (rule, choice) in &self.rules {
            if let Some(rule) =
                rule.text().filter(|rule| self.is_of_line || stream.is_selected(rule, *choice))
            {
                redacted = rule.redacted_field(name, redacted.as_deref().unwrap_or(text), hints).or(redacted);
            }
        }
        redacted
    }
}

/// `None` if the line is dropped.
fn apply<T: AsRef<str>>(rules: &TextRules, counts: &Counts, line: &Line<'_, T>) -> Option<Masked> {
    match line.fate(rules.iter().filter_map(|(rule, choice)| Some((rule.text()?, *choice))), &mut Vec::new())
    {
        Fate::Dropped => {
            counts.dropped.fetch_add(1, Relaxed);
            None
        }
        Fate::Masked(masked) => {
            counts.redacted.fetch_add(1, Relaxed);
            Some(masked)
        }
        _ => Some(Masked::default()),
    }
}
