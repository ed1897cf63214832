//! The walk: a single pass that splits one line.

use std::ops::Range;

use super::{
    Found, Value,
    names::{self, Names, Word},
    read::{Form, Key, Place, Read, Reader, Sort, is_word},
    tracks::{Branch, Clock, Next, Tracks},
};
use crate::{
    clock,
    columns::{ColumnId, Columns, Kind, Origin, Slot},
    masks::Masks,
    template::{put_clock, put_value},
};

/// Maximum trie branches tried per line.
const STEPS_MAX: usize = 256;
/// A template ends at the first word after this many bytes.
const TEMPLATE_BYTES_MAX: usize = 16 << 10;
/// Maximum newlines in a template.
const LINES_MAX: usize = 3;

pub(super) struct Walk<'a> {
    line: &'a [u8],
    text: &'a str,
    /// The line's byte masks.
    masks: &'a Masks,
    read: Reader<'a>,
    ts: i64,
    columns: &'a mut Columns,
    key: &'a mut Vec<u8>,
    found: &'a mut Vec<Found>,
    /// Everything before this offset is already in the key.
    done: usize,
    /// Slots used so far, by type.
    used: [usize; 8],
    dt: Option<i64>,
    clock: Option<Clock>,
    /// The line is a JSON object, so quotes are syntax.
    is_json: bool,
    /// Prose is a value, not part of the template.
    is_coarse: bool,
    /// Newlines in the template so far.
    lines: usize,
    names: &'a Names,
    /// Words of free text that stay in the template.
    words: &'a mut Vec<Word>,
    /// Hashes of the last two words or values.
    before: [u32; 2],
}

impl<'a> Walk<'a> {
    pub fn new(
        text: &'a str,
        masks: &'a Masks,
        ts: i64,
        columns: &'a mut Columns,
        key: &'a mut Vec<u8>,
        found: &'a mut Vec<Found>,
        names: &'a Names,
        words: &'a mut Vec<Word>,
    ) -> Self {
        let line = text.as_bytes();
        let is_json = line.first() == Some(&b'{');
        let used = [0; 8];
        let (done, dt, lines, before) = (0, None, 0, [0; 2]);
        Self {
            line,
            text,
            masks,
            read: Reader { line, masks },
            ts,
            columns,
            key,
            found,
            done,
            used,
            dt,
            clock: None,
            is_json,
            is_coarse: false,
            lines,
            names,
            words,
            before,
        }
    }

    /// The offset of the time in the text from the line's timestamp.
    pub fn dt(&self) -> i64 {
        self.dt.unwrap_or(0)
    }

    /// The position of the timestamp in the line.
    pub fn clock(&self) -> Option<Clock> {
        self.clock
    }

    /// Parses a line that matches a known format and returns the format's ID. Returns `None`, with no side effects, if
    /// there is no match.
    pub fn follow(&mut self, tracks: &Tracks) -> Option<u32> {
        let like = self.follow_from(tracks, 0, 0, &mut { STEPS_MAX });
        if like.is_none() {
            self.dt = None;
            self.found.clear();
        }
        like
    }

    /// Like `follow`, starting at `node` and offset `at`. Does not undo its changes if there is no match.
    fn follow_from(
        &mut self,
        tracks: &Tracks,
        mut node: u32,
        mut at: usize,
        steps: &mut usize,
    ) -> Option<u32> {
        let line = self.line;
        'node: loop {
            let here = tracks.node(node);
            let mut untried = here.longest(&line[at..]);
            while let Some(branch) = untried {
                untried = here.shorter(branch);
                *steps = steps.checked_sub(1)?;
                let (dt, found) = (self.dt, self.found.len());
                let Some((next, end)) = self.step(branch, at) else { continue };
                let behind = match next {
                    Next::End { line } => return Some(line),
                    Next::Clock { node, .. } | Next::Value { node, .. } => node,
                };
                if untried.is_none() {
                    (node, at) = (behind, end);
                    continue 'node;
                }
                if let Some(like) = self.follow_from(tracks, behind, end, steps) {
                    return Some(like);
                }
                self.dt = dt;
                self.found.truncate(found);
            }
            return None;
        }
    }

    /// Returns the continuation of `branch` that matches the line, and its end offset.
    #[inline(always)]
    fn step(&mut self, branch: &Branch, at: usize) -> Option<(Next, usize)> {
        let start = at + branch.text.len();
        let not_met = if self.dt.is_none() { Some(self.ts) } else { None };
        for (i, &next) in branch.next.iter().enumerate() {
            match next {
                Next::End { .. } if start == self.line.len() => return Some((next, start)),
                Next::Clock { style, .. } => {
                    let found = clock::read(self.line, start, self.ts).filter(|f| f.style == style);
                    if let Some(found) = found {
                        self.dt = Some(found.dt);
                        return Some((next, found.end));
                    }
                }
                Next::Value { form: Form { place, .. }, .. } => {
                    // Parse a value only once for all continuations with the same context.
                    if branch.next[..i].iter().any(|n| n.place() == Some(place)) {
                        continue;
                    }
                    let Some(read) = self.read.at(place, start, not_met) else { continue };
                    let like = |n: &&Next| n.is_like(place, &read);
                    if let Some(&next @ Next::Value { column, .. }) = branch.next[i..].iter().find(like) {
                        let end = read.end;
                        self.found.push(Found::again(read, column));
                        return Some((next, end));
                    }
                }
                Next::End { .. } => {}
            }
        }
        None
    }

    /// Splits the line word by word.
    pub fn run(&mut self, is_coarse: bool) {
        self.is_coarse = is_coarse;
        let line = self.line;
        let mut i = 0;
        loop {
            let found = self.found.len();
            let (start, is_word) = self.masks.next(i);
            if !is_word {
                let Some(&b) = line.get(start) else { break };
                i = match self.between(start, b) {
                    Some(next) => next,
                    None => return,
                };
                if self.found.len() > found {
                    self.passed(names::VALUE);
                }
                continue;
            }
            if self.key.len() + (start - self.done) > TEMPLATE_BYTES_MAX {
                self.rest(start);
                return;
            }
            i = self.masks.word_end(start);
            let name_end = self.read.name_end(start, i);
            let next = match self.read.key(self.done, start, name_end) {
                Some(key) => {
                    i = key.end;
                    self.field(key)
                }
                None if self.masks.has_digit(start, i) => Some(self.word(start, i)),
                None if name_end > i => Some(self.text(Slot::Name, start, name_end, Place::Name)),
                None => self.prose(start, i),
            };
            let is_value = self.found.len() > found;
            self.passed(if is_value { names::VALUE } else { names::number_of(line, start..i) });
            match next {
                Some(usize::MAX) => return,
                // Values never start inside a word, so the rest of a word after a timestamp or version is literal text.
                Some(next) => i = if self.is_within_word(next) { self.masks.word_end(next) } else { next },
                None => {}
            }
        }
        self.text_until(line.len());
    }

    /// Handles a single word without digits. Returns `None` if it is part of the template.
    fn prose(&mut self, start: usize, end: usize) -> Option<usize> {
        // Syslog timestamps start with the month.
        if (start, end) == (0, 3)
            && let Some(next) = self.time(0)
        {
            return Some(next);
        }
        if self.is_coarse && !self.is_json {
            return Some(self.rest(start));
        }
        let before = names::both(self.before[0], self.before[1]);
        let word = Word { before, start: start as u32, end: end as u32 };
        if self.is_coarse || self.names.has(self.line, self.masks, word) {
            return Some(self.text(Slot::Name, start, end, Place::Known));
        }
        if start > 0 {
            self.words.push(word);
        }
        None
    }

    /// Records the hash of a word or value.
    #[inline]
    fn passed(&mut self, number: u32) {
        self.before = [self.before[1], number];
    }

    /// Whether `at` is in the middle of a word.
    #[inline]
    fn is_within_word(&self, at: usize) -> bool {
        at > 0 && self.line.get(at - 1..=at).is_some_and(|pair| pair.iter().all(|b| is_word(*b)))
    }

    fn text_until(&mut self, at: usize) {
        self.key.extend_from_slice(&self.line[self.done..at]);
        self.done = at;
    }

    /// Emits the rest of the line as one value. Returns `usize::MAX`, which ends the walk.
    pub fn rest(&mut self, from: usize) -> usize {
        let sort = Sort::Field(Kind::Text);
        let rest = Read { sort, start: from, end: self.line.len(), width: 0, value: Value::Text };
        self.put(self.columns.rest, rest, None);
        usize::MAX
    }

    /// Emits a value. `form` says how to parse the same position in another line.
    fn put(&mut self, column: ColumnId, read: Read, form: Option<Form>) -> usize {
        let Read { start, end, width, value, .. } = read;
        // Searches rely on this.
        debug_assert!(!self.is_within_word(start), "a value begins within a word");
        self.text_until(start);
        put_value(self.key, column, width);
        self.found.push(Found { column, start: start as u32, end: end as u32, width, value, form });
        self.done = end;
        end
    }

    /// Emits a value to the next free slot, or ends the walk if there is none.
    fn slot(&mut self, slot: Slot, read: Read, form: Option<Form>) -> usize {
        let n = self.used[slot as usize];
        self.used[slot as usize] += 1;
        match self.columns.slot(slot, n) {
            Some(column) => self.put(column, read, form),
            None => self.rest(read.start),
        }
    }

    /// Emits a string to a slot.
    fn text(&mut self, slot: Slot, start: usize, end: usize, place: Place) -> usize {
        let sort = Sort::Slot(slot);
        self.slot(slot, Read { sort, start, end, width: 0, value: Value::Text }, Some(Form { place, sort }))
    }

    /// Handles a byte between words. Returns the next offset to inspect, or `None` if the walk is finished.
    fn between(&mut self, i: usize, b: u8) -> Option<usize> {
        let before = i.checked_sub(1).map_or(b' ', |p| self.line[p]);
        let next = match b {
            b'\n' => self.line_end(i),
            b'/' if matches!(before, b' ' | b'"' | b'\'' | b'(') => {
                match self.read.path_end(i) {
                    Some(end) => self.path(i, end),
                    None if self.read.until_space(i) < i + 3 => i + 1,
                    // The path was truncated, so the next value would start inside a word.
                    None => self.rest(i),
                }
            }
            b'"' if !self.is_json && before == b' ' => match self.read.quoted(i + 1) {
                Some(end) => self.text(Slot::Quoted, i + 1, end, Place::Quoted),
                None => i + 1,
            },
            _ => i + 1,
        };
        (next != usize::MAX).then_some(next)
    }

    /// Handles a newline. Indented lines are stack frames or a document, with few distinct variants, so they become one
    /// value.
    fn line_end(&mut self, at: usize) -> usize {
        self.lines += 1;
        let is_indented = self.line.get(at + 1).is_none_or(|b| matches!(b, b' ' | b'\t' | b'\n' | b'\r'));
        if is_indented || self.lines > LINES_MAX { self.rest(at) } else { at + 1 }
    }

    fn path(&mut self, start: usize, end: usize) -> usize {
        let number = self.read.number_of_path(start, end).and_then(|name| self.read.number(name));
        let Some(number) = number else { return self.text(Slot::Token, start, end, Place::Path) };
        match self.text(Slot::Token, start, number.start, Place::Path) {
            usize::MAX => usize::MAX,
            _ => self.slot(Slot::Int, number, Some(Form { place: Place::Number, sort: number.sort })),
        }
    }

    /// Handles the value of a key. Returns `None` if it is prose.
    fn field(&mut self, Key { start, end, is_json }: Key) -> Option<usize> {
        let line = self.line;
        let mut from = end + 1 + usize::from(is_json);
        if is_json && line.get(from) == Some(&b' ') {
            from += 1;
        }
        let is_quoted = line.get(from) == Some(&b'"');
        from += usize::from(is_quoted);
        let Some(to) = self.read.field_end(from, is_json, is_quoted) else {
            return (self.is_coarse && is_quoted).then(|| self.message(from));
        };
        let has_digit = self.masks.has_digit(from, to);
        let next = if has_digit && to - from >= 15 && self.dt.is_none() { self.time(from) } else { None };
        let next = match next {
            Some(next) => next,
            None => self.in_column(
                start..end,
                self.read.field(from, to, has_digit)?,
                Place::Field { is_json, is_quoted },
                to,
            ),
        };
        Some(if is_quoted && next == to { to + 1 } else { next })
    }

    /// Emits everything up to the closing quote as one value.
    fn message(&mut self, from: usize) -> usize {
        match self.read.quote_end(from) {
            Some(end) if end == from => end + 1,
            Some(end) => self.text(Slot::Quoted, from, end, Place::Quoted).saturating_add(1),
            None => self.rest(from),
        }
    }

    /// Emits a value to its key's column, or to a slot if the key has none. A unit between the value's end and `next`
    /// stays literal text.
    fn in_column(&mut self, key: Range<usize>, read: Read, place: Place, next: usize) -> usize {
        let Sort::Field(kind) = read.sort else { return next };
        // A key may occur twice in a line, but a column holds one value per row.
        let is_free = |column: &ColumnId| self.found.iter().all(|f| f.column != *column);
        let column = self.columns.keyed(Origin::Field, self.text.get(key.clone()).unwrap_or_default(), kind);
        // If the key may still get a column, keep this line out of the trie: matching lines would never request one.
        let may_get_one = column.is_none() && self.columns.has_room(Origin::Field);
        let form = (!may_get_one).then_some(Form { place, sort: read.sort });
        let done = match column.filter(is_free) {
            None if column.is_none() && self.is_coarse => self.rest(key.start),
            Some(column) => self.put(column, read, form),
            None if kind == Kind::Decimal => {
                self.slot(Slot::Token, Read { width: 0, value: Value::Text, ..read }, None)
            }
            None => self.slot(Slot::of(kind), read, form),
        };
        if done == usize::MAX { done } else { next }
    }

    /// Parses the line's first timestamp at `at`. The time zone stays literal text.
    fn time(&mut self, at: usize) -> Option<usize> {
        let found = clock::read(self.line, at, self.ts)?;
        self.text_until(at);
        put_clock(self.key, found.style);
        self.dt = Some(found.dt);
        self.clock = Some(Clock { start: at, end: found.end, style: found.style });
        self.done = found.end;
        let zone = &self.line[found.end..];
        let zone = &zone[usize::from(zone.first() == Some(&b' '))..];
        let digits = |text: &[u8]| text.iter().take(4).filter(|b| b.is_ascii_digit()).count();
        let length = match zone {
            [b'+' | b'-', a, b, b':', rest @ ..]
                if digits(&[*a, *b]) == 2 && digits(&rest[..rest.len().min(2)]) == 2 =>
            {
                6
            }
            [b'+' | b'-', rest @ ..] if digits(rest) == 4 => 5,
            _ => return Some(found.end),
        };
        Some(self.line.len() - zone.len() + length)
    }

    /// Handles a word of free text that contains a digit.
    fn word(&mut self, start: usize, end: usize) -> usize {
        if self.dt.is_none()
            && let Some(at) = self.read.time_in_word(start, end)
            && let Some(next) = self.time(at)
        {
            return next;
        }
        if self.read.is_version(start, end) {
            let version = self.line[end..].iter().take_while(|b| b.is_ascii_digit() || **b == b'.');
            return end + version.count();
        }
        let Some(read) = self.read.word(start, end) else { return end };
        let Sort::Slot(slot) = read.sort else { return end };
        // A unit after a number stays literal text.
        match self.slot(slot, read, Some(Form { place: Place::Word, sort: read.sort })) {
            usize::MAX => usize::MAX,
            next => next.max(end),
        }
    }
}
