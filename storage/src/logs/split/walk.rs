//! The pass over one line.

use super::{
    Found, Value,
    masks::Masks,
    names::{self, Names, Word},
    read::{Form, Place, Read, Reader, Sort, is_word},
    tracks::{Branch, Clock, Next, Tracks},
};
use crate::logs::{
    clock,
    columns::{ColumnId, Columns, Kind, Origin, Slot},
    template::{put_clock, put_value},
};

/// So many branches are tried for one line.
const STEPS_MAX: usize = 256;
/// Line ends that a template may have.
const LINES_MAX: usize = 3;

pub(super) struct Walk<'a> {
    line: &'a [u8],
    text: &'a str,
    /// What the line's bytes are.
    masks: &'a Masks,
    read: Reader<'a>,
    ts: i64,
    columns: &'a mut Columns,
    key: &'a mut Vec<u8>,
    found: &'a mut Vec<Found>,
    /// What lies before is in the key.
    done: usize,
    /// Slots used so far, by sort.
    used: [usize; 8],
    dt: Option<i64>,
    clock: Option<Clock>,
    /// The line is an object: quotes are JSON's.
    is_json: bool,
    /// Line ends in the template.
    lines: usize,
    names: &'a Names,
    /// Words of free text that stay in the template.
    words: &'a mut Vec<Word>,
    /// Numbers of the last two words or values.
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
            lines,
            names,
            words,
            before,
        }
    }

    /// The distance of the line's time from its timestamp.
    pub fn dt(&self) -> i64 {
        self.dt.unwrap_or(0)
    }

    /// Where the line's time is.
    pub fn clock(&self) -> Option<Clock> {
        self.clock
    }

    /// Reads the values of a line that is like one before, and returns its number. `None`: nothing was done.
    pub fn follow(&mut self, tracks: &Tracks) -> Option<u32> {
        let like = self.follow_from(tracks, 0, 0, &mut { STEPS_MAX });
        if like.is_none() {
            self.dt = None;
            self.found.clear();
        }
        like
    }

    /// The same from behind a value on. What was read of a line that is like none stays.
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

    /// What of a branch the line goes on with, and where that ends.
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
                    // A value is read once, for all that may stand there.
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

    pub fn run(&mut self) {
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
            i = self.masks.word_end(start);
            let has_digit = self.masks.has_digit(start, i);
            let next = match line.get(i) {
                Some(b'=') => self.field(start, i, i + 1, false),
                Some(b'"') if line.get(i + 1) == Some(&b':') => self.field(start, i, i + 2, true),
                Some(b'-' | b'.') if !has_digit => {
                    self.read.name(start, i).map(|end| self.text(Slot::Name, start, end, Place::Name))
                }
                _ if has_digit || start == 0 => Some(self.word(start, i)),
                _ => {
                    let before = names::both(self.before[0], self.before[1]);
                    let word = Word { before, start: start as u32, end: i as u32 };
                    if self.names.has(line, self.masks, word) {
                        Some(self.text(Slot::Name, start, i, Place::Known))
                    } else {
                        self.words.push(word);
                        None
                    }
                }
            };
            let is_value = self.found.len() > found;
            self.passed(if is_value { names::VALUE } else { names::number_of(line, start..i) });
            match next {
                Some(usize::MAX) => return,
                // No value begins within a word: what is left of one, behind a time or a version, is text.
                Some(next) => i = if self.is_within_word(next) { self.masks.word_end(next) } else { next },
                None => {}
            }
        }
        self.text_until(line.len());
    }

    /// Takes note of a word or a value.
    #[inline]
    fn passed(&mut self, number: u32) {
        self.before = [self.before[1], number];
    }

    /// Whether the bytes before and at a place are of one word.
    #[inline]
    fn is_within_word(&self, at: usize) -> bool {
        at > 0 && self.line.get(at - 1..=at).is_some_and(|pair| pair.iter().all(|b| is_word(*b)))
    }

    fn text_until(&mut self, at: usize) {
        self.key.extend_from_slice(&self.line[self.done..at]);
        self.done = at;
    }

    /// Takes everything from a byte on as one value. The walk ends with it: `usize::MAX`.
    pub fn rest(&mut self, from: usize) -> usize {
        let sort = Sort::Field(Kind::Text);
        let rest = Read { sort, start: from, end: self.line.len(), width: 0, value: Value::Text };
        self.put(self.columns.rest, rest, None);
        usize::MAX
    }

    /// Takes a value. `form` says how one is read that stands there in another line.
    fn put(&mut self, column: ColumnId, read: Read, form: Option<Form>) -> usize {
        let Read { start, end, width, value, .. } = read;
        // Searches rely on it.
        debug_assert!(!self.is_within_word(start), "a value begins within a word");
        self.text_until(start);
        put_value(self.key, column, width);
        self.found.push(Found { column, start: start as u32, end: end as u32, width, value, form });
        self.done = end;
        end
    }

    /// Takes a value into the next free slot, or ends the walk where there is none.
    fn slot(&mut self, slot: Slot, read: Read, form: Option<Form>) -> usize {
        let n = self.used[slot as usize];
        self.used[slot as usize] += 1;
        match self.columns.slot(slot, n) {
            Some(column) => self.put(column, read, form),
            None => self.rest(read.start),
        }
    }

    /// Takes a text into a slot.
    fn text(&mut self, slot: Slot, start: usize, end: usize, place: Place) -> usize {
        let sort = Sort::Slot(slot);
        self.slot(slot, Read { sort, start, end, width: 0, value: Value::Text }, Some(Form { place, sort }))
    }

    /// A byte between words; the next one to look at, or `None` where the walk is over.
    fn between(&mut self, i: usize, b: u8) -> Option<usize> {
        let before = i.checked_sub(1).map_or(b' ', |p| self.line[p]);
        let next = match b {
            b'\n' => self.line_end(i),
            b'/' if matches!(before, b' ' | b'"' | b'\'' | b'(') => {
                match self.read.path_end(i) {
                    Some(end) => self.path(i, end),
                    None if self.read.until_space(i) < i + 3 => i + 1,
                    // Cut off: the next value would begin within a word.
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

    /// Indented lines are a stack's frames or a document: there are not many different ones.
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

    /// A key whose last word is from `start` to `end`, and its value at `value`. `None`: the value is prose, or there is no key.
    fn field(&mut self, mut start: usize, end: usize, value: usize, is_json: bool) -> Option<usize> {
        let line = self.line;
        let is_key = |b: u8| is_word(b) || matches!(b, b'.' | b'-' | b'@' | b'/');
        while start > self.done && is_key(line[start - 1]) {
            start -= 1;
        }
        let before = start.checked_sub(1).map_or(b' ', |p| line[p]);
        let begins = if is_json {
            before == b'"'
        } else {
            matches!(before, b' ' | b'\t' | b',' | b'(' | b'[' | b'{' | b';')
        };
        if !begins {
            return None;
        }
        let mut from = value;
        if is_json && line.get(from) == Some(&b' ') {
            from += 1;
        }
        let is_quoted = line.get(from) == Some(&b'"');
        from += usize::from(is_quoted);
        let to = self.read.field_end(from, is_json, is_quoted)?;
        let has_digit = self.masks.has_digit(from, to);
        let next = if has_digit && to - from >= 15 && self.dt.is_none() { self.time(from) } else { None };
        let next = match next {
            Some(next) => next,
            None => {
                let key = self.text.get(start..end)?;
                self.in_column(
                    key,
                    self.read.field(from, to, has_digit),
                    Place::Field { is_json, is_quoted },
                    to,
                )
            }
        };
        Some(if is_quoted && next == to { to + 1 } else { next })
    }

    /// Takes a value into its key's column, or into a slot where the key has none. What lies between the value's end and
    /// `next`, a unit, stays text.
    fn in_column(&mut self, key: &str, read: Read, place: Place, next: usize) -> usize {
        let Sort::Field(kind) = read.sort else { return next };
        // A key that the line has twice: a column has one value a row.
        let is_free = |column: &ColumnId| self.found.iter().all(|f| f.column != *column);
        let form = Some(Form { place, sort: read.sort });
        let done = match self.columns.keyed(Origin::Field, key, kind).filter(is_free) {
            Some(column) => self.put(column, read, form),
            None if kind == Kind::Decimal => {
                self.slot(Slot::Token, Read { width: 0, value: Value::Text, ..read }, None)
            }
            None => self.slot(Slot::of(kind), read, form),
        };
        if done == usize::MAX { done } else { next }
    }

    /// The line's time at a byte, if it is the first; its zone stays text.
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

    /// A word of free text that has a digit, or the line's first one.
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
        // A unit behind a number stays text.
        match self.slot(slot, read, Some(Form { place: Place::Word, sort: read.sort })) {
            usize::MAX => usize::MAX,
            next => next.max(end),
        }
    }
}
