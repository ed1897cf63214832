//! Splits lines into templates and values, in one pass and without learning.
//!
//! Rules: the value of a JSON or logfmt key goes to the key's column; numbers, ids, addresses and paths in other text to slots; all else
//! is the template. A value is taken out only if its text follows from it, so that every line comes back to the byte whatever is in it.
//!
//! What fails: nothing. Text that mints templates (names, tokens, other languages) would make as many templates as lines; a stream that
//! does is stored as plain text from then on ([`Guard`]).

mod masks;
mod names;
mod read;
mod tracks;
mod walk;

use super::{
    columns::{ColumnId, Columns, Kind, Origin},
    template::{Templates, put_more, put_name, put_value},
    value,
};
use masks::Masks;
use names::{Names, Word};
use read::Form;
use tracks::{Clock, Told, Tracks};
use walk::Walk;

/// So many templates of one writer, and lines that fit none of them are stored as plain text.
const TEMPLATES_MAX: usize = 100_000;
/// The same for one stream.
const STREAM_TEMPLATES_MAX: u32 = 2000;

/// A value found in a line.
#[derive(Clone, Copy, Debug)]
pub(super) struct Found {
    column: ColumnId,
    /// Where it stands in the line.
    start: u32,
    end: u32,
    /// Digits with leading zeros, as the template says.
    width: u8,
    value: Value,
    /// How one is read that stands there in another line; `None` where the walk has to find it.
    form: Option<Form>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Value {
    Int(i64),
    /// The bytes as a little-endian number: that is moved in registers.
    Id(u128),
    Text,
}

impl Value {
    #[inline]
    fn id(bytes: [u8; 16]) -> Self {
        Self::Id(u128::from_le_bytes(bytes))
    }
}

/// What a stream's lines were like so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Guard {
    lines: u32,
    /// Templates that it brought.
    minted: u32,
    /// Lines stored as plain text.
    plain: u32,
}

impl Guard {
    /// Whether it is not worth looking for templates: most lines had none. One line in 16 is another chance.
    fn is_plain(self) -> bool {
        self.lines > 1000 && self.plain > self.lines / 2 && !self.lines.is_multiple_of(16)
    }
}

/// A line's place in the templates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Split {
    pub template: u32,
    /// The time in the text minus the line's timestamp, microseconds.
    pub dt: i64,
}

/// Takes lines apart and collects their values by column.
#[derive(Debug)]
pub(crate) struct Splitter {
    pub columns: Columns,
    pub templates: Templates,
    key: Vec<u8>,
    found: Vec<Found>,
    /// Columns that metadata took.
    taken: Vec<ColumnId>,
    /// Those that metadata names again.
    repeated: Vec<Found>,
    more: Vec<u8>,
    masks: Masks,
    names: Names,
    /// Words of the line's template.
    words: Vec<Word>,
    /// Where the line has its time.
    clock: Option<Clock>,
    /// Whether the line is like none before.
    is_new: bool,
    tracks: Tracks,
}

/// So many pairs of metadata a line has at most as a rule.
const FEW: usize = 4;

impl Splitter {
    pub fn new() -> Self {
        Self {
            columns: Columns::new(),
            templates: Templates::default(),
            key: Vec::new(),
            found: Vec::new(),
            taken: Vec::new(),
            repeated: Vec::new(),
            more: Vec::new(),
            masks: Masks::default(),
            names: Names::default(),
            words: Vec::new(),
            clock: None,
            is_new: false,
            tracks: Tracks::default(),
        }
    }

    /// Takes a line as row `row` of the row group under construction. Metadata is in order of name.
    pub fn push<'m>(
        &mut self,
        row: u32,
        ts: i64,
        line: &str,
        mut metadata: impl Iterator<Item = (&'m str, &'m str)>,
        guard: &mut Guard,
    ) -> Split {
        let is_plain = guard.is_plain();
        guard.lines = guard.lines.saturating_add(1);
        let (mut few, mut count) = ([("", ""); FEW], 0);
        while count < FEW
            && let Some(pair) = metadata.next()
        {
            few[count] = pair;
            count += 1;
        }
        let few = &few[..count];
        let (dt, like) = self.walk(ts, line, is_plain);
        let known = like
            .filter(|_| count < FEW)
            .and_then(|known| self.tracks.template(known, few, line, &self.found));
        let split = match known {
            Some(template) => Split { template, dt },
            None => {
                self.put_key(like);
                let metadata = few.iter().copied().chain(metadata);
                let split = self.with_template(row, ts, line, metadata, guard, is_plain, dt);
                // Unless it was taken apart again, as plain text.
                if let Some(like) = like.filter(|_| count < FEW && !self.is_new)
                    && let Some(told) = self.told(line, few)
                {
                    self.tracks.add_template(like, told, split.template);
                }
                split
            }
        };
        let text = line.as_bytes();
        for f in &self.found {
            match &f.value {
                Value::Int(v) => self.columns.push_int(f.column, row, *v),
                Value::Id(v) => self.columns.push_id(f.column, row, &v.to_le_bytes()),
                Value::Text => {
                    self.columns.push_text(f.column, row, &text[f.start as usize..f.end as usize]);
                }
            }
        }
        split
    }

    /// Finds the template of a line whose own part is in the key.
    fn with_template<'m>(
        &mut self,
        row: u32,
        ts: i64,
        line: &str,
        metadata: impl Iterator<Item = (&'m str, &'m str)>,
        guard: &mut Guard,
        mut is_plain: bool,
        mut dt: i64,
    ) -> Split {
        let text_end = self.key.len();
        self.metadata(row, line, metadata);
        let is_full = guard.minted >= STREAM_TEMPLATES_MAX || self.templates.len() >= TEMPLATES_MAX;
        if is_full && !is_plain && !self.templates.contains(&self.key) {
            // Metadata that repeats a field of the line would lose it: such values stay in the line's columns.
            let behind = self.key.split_off(text_end);
            let repeated = std::mem::take(&mut self.repeated);
            (dt, _) = self.walk(ts, line, true);
            self.key.extend_from_slice(&behind);
            self.found.extend(repeated);
            is_plain = true;
        }
        guard.plain = guard.plain.saturating_add(u32::from(is_plain));
        let (template, is_new) = self.templates.intern(&self.key);
        if is_new {
            guard.minted = guard.minted.saturating_add(1);
        }
        self.learn(line, is_new, is_plain, text_end);
        Split { template, dt }
    }

    /// Takes note of a line that the walk took apart: of its words where its template is new, else of its parts.
    fn learn(&mut self, line: &str, is_new: bool, is_plain: bool, text_end: usize) {
        if is_new {
            self.names.learn(line.as_bytes(), &self.masks, &self.words);
        } else if !is_plain && self.is_new {
            self.tracks.learn(line.as_bytes(), &self.found, self.clock, &self.key[..text_end]);
        }
    }

    /// The template of a line that is not stored.
    pub fn template_of(&mut self, ts: i64, line: &str) -> u32 {
        let is_plain = self.templates.len() >= TEMPLATES_MAX;
        let (_, like) = self.walk(ts, line, is_plain);
        self.put_key(like);
        let (template, is_new) = self.templates.intern(&self.key);
        self.learn(line, is_new, is_plain, self.key.len());
        template
    }

    /// Takes a line apart; returns the distance of its time, and the number of a line before that it is like. Where there is none, its part
    /// of the key is written.
    fn walk(&mut self, ts: i64, line: &str, is_plain: bool) -> (i64, Option<u32>) {
        self.key.clear();
        self.found.clear();
        self.words.clear();
        let (columns, key, found) = (&mut self.columns, &mut self.key, &mut self.found);
        let is_plain = is_plain && !line.is_empty();
        if !is_plain {
            self.masks.read(line.as_bytes());
        }
        let mut walk = Walk::new(line, &self.masks, ts, columns, key, found, &self.names, &mut self.words);
        let like = if is_plain { None } else { walk.follow(&self.tracks) };
        match like {
            _ if is_plain => _ = walk.rest(0),
            Some(_) => {}
            None => walk.run(),
        }
        self.clock = walk.clock();
        self.is_new = like.is_none();
        (walk.dt(), like)
    }

    /// The line's part of the key, where the walk did not write it.
    fn put_key(&mut self, like: Option<u32>) {
        if let Some(like) = like {
            self.key.extend_from_slice(self.tracks.key(like));
        }
    }

    /// How the line and its template say what this metadata says; `None` where they do not.
    fn told(&self, line: &str, metadata: &[(&str, &str)]) -> Option<Vec<(Box<str>, Told)>> {
        let told = |&(name, text): &(&str, &str)| {
            let value = self.found.iter().position(|f| is_repeated(f, &self.columns, line, name, text));
            let told = match value {
                Some(i) => Told::Value(i),
                None if is_in_template(name, text) => Told::Text(text.into()),
                None => return None,
            };
            Some((name.into(), told))
        };
        metadata.iter().map(told).collect()
    }

    fn metadata<'m>(&mut self, row: u32, line: &str, metadata: impl Iterator<Item = (&'m str, &'m str)>) {
        self.more.clear();
        self.taken.clear();
        self.repeated.clear();
        for (name, text) in metadata {
            let known = self.found.iter().copied().find(|f| is_repeated(f, &self.columns, line, name, text));
            if let Some(f) = known {
                put_name(&mut self.key, name);
                put_value(&mut self.key, f.column, f.width);
                if !self.repeated.iter().any(|r| r.column == f.column) {
                    self.repeated.push(f);
                }
            } else if is_in_template(name, text) {
                put_name(&mut self.key, name);
                self.key.extend_from_slice(text.as_bytes());
            } else if !self.own_column(row, name, text) {
                self.more.push(if self.more.is_empty() { b'{' } else { b',' });
                for (part, after) in [(name, b':'), (text, b' ')] {
                    // Text is always JSON.
                    self.more.extend_from_slice(&serde_json::to_vec(part).unwrap_or_default());
                    if after == b':' {
                        self.more.push(after);
                    }
                }
            }
        }
        if !self.more.is_empty() {
            self.more.push(b'}');
            put_more(&mut self.key);
            self.columns.push_text(self.columns.more, row, &self.more);
        }
    }

    /// Puts metadata into a column of its name; `false` where there is no room for one.
    fn own_column(&mut self, row: u32, name: &str, text: &str) -> bool {
        let b = text.as_bytes();
        let (kind, value, width) = if let Some((v, width)) = value::int(b) {
            (Kind::Int, Value::Int(v), width)
        } else if let Some(id) = value::hex(b) {
            (Kind::Hex, Value::id(id), 0)
        } else if let Some(id) = value::uuid(b) {
            (Kind::Uuid, Value::id(id), 0)
        } else {
            (Kind::Text, Value::Text, 0)
        };
        // Names that differ only in punctuation share a column, which has one value a row.
        let is_free = |column: &ColumnId| !self.taken.contains(column);
        let Some(column) = self.columns.keyed(Origin::Metadata, name, kind).filter(is_free) else {
            return false;
        };
        self.taken.push(column);
        put_name(&mut self.key, name);
        put_value(&mut self.key, column, width);
        match &value {
            Value::Int(v) => self.columns.push_int(column, row, *v),
            Value::Id(id) => self.columns.push_id(column, row, &id.to_le_bytes()),
            Value::Text => self.columns.push_text(column, row, b),
        }
        true
    }
}

/// Whether metadata is one of a few words: part of the template.
fn is_in_template(name: &str, text: &str) -> bool {
    name == "detected_level" && text.len() <= 8
}

/// Whether metadata says again what the line's field of the same name says.
fn is_repeated(f: &Found, columns: &Columns, line: &str, name: &str, text: &str) -> bool {
    let (start, end) = (f.start as usize, f.end as usize);
    if end - start != text.len() || line.get(start..end) != Some(text) {
        return false;
    }
    let key = &columns.get(f.column).key;
    let mut letters = name.bytes().filter(u8::is_ascii_alphanumeric).map(|b| b.to_ascii_lowercase());
    let is_level = name == "detected_level" && matches!(&**key, "level" | "lvl" | "severity" | "loglevel");
    is_level || (!key.is_empty() && key.bytes().eq(letters.by_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logs::template::Piece;

    /// The line's template, as its text, and what stands in it.
    fn split(line: &str) -> (String, Vec<String>) {
        split_by(&mut Splitter::new(), line)
    }

    fn split_by(s: &mut Splitter, line: &str) -> (String, Vec<String>) {
        let done = s.push(0, 1_700_000_000_123_456_789, line, std::iter::empty(), &mut Guard::default());
        let text = s.templates.text(done.template as usize, &|id| usize::from(id));
        let pieces = crate::logs::template::parse(&text.line).unwrap();
        let name = |column: usize| s.columns.get(column as ColumnId).name.clone();
        let shown = pieces.iter().map(|p| match p {
            Piece::Text(t) => t.clone(),
            Piece::Value { column, .. } => format!("<{}>", name(*column)),
            Piece::Clock(_) => format!("<time{:+}>", done.dt),
        });
        (shown.collect(), s.found.iter().map(|f| line[f.start as usize..f.end as usize].to_owned()).collect())
    }

    #[test]
    fn values_go_to_the_column_of_their_key_or_to_slots() {
        let table = [
            (
                r#"{"time":"2023-11-14T22:13:20.123Z","level":"info","status":200,"took":"12ms","ratio":0.5,"ok":true,"msg":"got 3 of 10"}"#,
                r#"{"time":"<time+0>Z","level":"<f_level_text>","status":<f_status>,"took":"<f_took>ms","ratio":<f_ratio_dec>,"ok":<f_ok_text>,"msg":"got <n0> of <n1>"}"#,
            ),
            (
                "level=warn trace_id=0af7651916cd43dd8448eb211c80319c msg=\"cache miss\" n=-5 empty= z=1",
                "level=<f_level_text> trace_id=<f_trace_id_hex> msg=\"cache miss\" n=-<f_n> empty= z=<f_z>",
            ),
            (
                r#"10.1.2.3 - - [14/Nov/2023:22:13:20 +0000] "GET /a/b/7?x=1 HTTP/1.1" 200 5 "-" "curl/8.0 (x)""#,
                r#"<a0> - - [<time+0> +0000] "GET <p0> HTTP/1.1" <n0> <n1> "-" "<q0>""#,
            ),
            ("I1114 22:13:20.123456       1 main.go:42] ok v1", "I<time+0>       <n0> <s0>:<n1>] ok v1"),
            ("Nov 14 22:13:20 host sshd[77]: x", "<time+0> host sshd[<n0>]: x"),
            (
                "pod api-7c9d8f6b5-x2x4z 0af76519-16cd-43dd-8448-eb211c80319c 007",
                "pod api-<h0>-<s0> <u0> <n0>",
            ),
            (
                r#"{"user-agent":"x","msg":"read quiet-folder.csv for annual-lynx-7 v1.x."}"#,
                r#"{"user-agent":"<f_user_agent_text>","msg":"read <s0> for <s1>-<n0> v1.x."}"#,
            ),
            ("GET /orders/48660 sent", "GET <p0><n0> sent"),
            ("error\nE: x\n  at a.b(C.java:1)\n", "error\nE: x<rest>"),
            ("", ""),
        ];
        for (line, template) in table {
            assert_eq!(split(line).0, template, "{line}");
        }
    }

    #[test]
    fn lines_like_others_are_taken_apart_as_if_they_were_alone() {
        const LINES: [&str; 13] = [
            r#"{"time":"2023-11-14T22:13:2@:d.123Z","level":"@","status":@,"took":"@ms","id":"@","ok":true,"msg":"got @ of @"}"#,
            r#"{"a": @, "b":"@", "c":-@,"d":[@,@],"e":{"f":@}}"#,
            "level=@ trace_id=@ msg=\"cache miss\" n=-@ empty= z=@ took=@s",
            "ts=@ a=@ b=\"@\"",
            r#"@ - - [14/Nov/2023:22:13:20 +0000] "GET /a/b/@?x=@ HTTP/1.1" 200 @ "-" "curl/@ (x)""#,
            r#"10.1.2.3 - @ [14/Nov/2023:22:13:20 +0000] "GET /a/@ HTTP/@" @ 5 "-" "-""#,
            "I1114 22:13:20.123456       @ main.go:@] ok v@",
            "Nov 14 22:13:20 host sshd[@]: took @ms /@/@ (/x/@)",
            "pod api-@-@ @ @ 007",
            "@ moved quiet-folder.csv to @",
            "error\nE: @\n  at a.b(C.java:@)\n",
            "@",
            "2023-11-14 22:13:20 @",
        ];
        const VALUES: [&str; 24] = [
            "0",
            "7",
            "42",
            "007",
            "1.5",
            "1.50",
            "0.001",
            "-3",
            "12ms",
            "info",
            "a-b",
            "x.y-z",
            "10.0.0.1",
            "300.0.0.1",
            "0af7651916cd43dd8448eb211c80319c",
            "0af76519-16cd-43dd-8448-eb211c80319c",
            "7c9d8f6b5",
            "x2x4z",
            "v2",
            "1700000000.123456",
            "2023-11-14T22:13:20",
            "/p/9",
            "ü",
            "1234567890123456789",
        ];
        let (mut warm, mut n) = (Splitter::new(), 0u64);
        let mut next = |most: usize| {
            n = n.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (n >> 33) as usize % most
        };
        let mut followed = 0;
        for _ in 0..20_000 {
            let line = LINES[next(LINES.len())].replace("@:d", &next(10).to_string());
            let mut parts = line.split('@');
            let mut line = parts.next().unwrap().to_owned();
            for part in parts {
                line.push_str(VALUES[next(VALUES.len())]);
                line.push_str(part);
            }
            // What is learned of names is another matter.
            warm.names = Names::default();
            assert_eq!(split_by(&mut warm, &line), split(&line), "{line}");
            followed += u32::from(!warm.is_new);
        }
        assert!(followed > 3000, "{followed}");
    }

    #[test]
    fn a_known_line_without_room_for_its_template_is_plain_text_each_time() {
        let (mut s, mut guard) = (Splitter::new(), Guard::default());
        for n in 1..4 {
            s.push(0, 0, &format!("a={n} b"), std::iter::empty(), &mut guard);
        }
        assert!(!s.is_new);
        guard.minted = STREAM_TEMPLATES_MAX;
        for n in 5..8 {
            let metadata = [("detected_level", "warn")];
            let done = s.push(0, 0, &format!("a={n} b"), metadata.into_iter(), &mut guard);
            let text = s.templates.text(done.template as usize, &|id| usize::from(id));
            let pieces = crate::logs::template::parse(&text.line).unwrap();
            let rest = usize::from(s.columns.rest);
            assert_eq!(pieces, [Piece::Value { column: rest, width: 0 }]);
            assert_eq!(s.found.iter().map(|f| usize::from(f.column)).collect::<Vec<_>>(), [rest]);
        }
    }

    #[test]
    fn metadata_that_repeats_a_field_takes_no_room() {
        let mut s = Splitter::new();
        let line = r#"{"traceId":"0af7651916cd43dd8448eb211c80319c","level":"info"}"#;
        let metadata =
            [("detected_level", "info"), ("pod", "a-1"), ("trace_id", "0af7651916cd43dd8448eb211c80319c")];
        s.push(0, 0, line, metadata.into_iter(), &mut Guard::default());
        let text = s.templates.text(0, &|id| usize::from(id));
        let values: Vec<_> = text.metadata.iter().map(|(_, v)| v.clone()).collect();
        assert!(
            text.line.contains(&values[0])
                && text.line.contains(&values[2])
                && !text.line.contains(&values[1])
        );
        assert_eq!(s.columns.filled().len(), 3);
    }

    #[test]
    fn a_stream_of_ever_new_words_becomes_plain_text() {
        let (mut s, mut guard) = (Splitter::new(), Guard::default());
        let word = |i: u32| (0..6).map(|k| char::from(b'a' + (i >> (4 * k) & 15) as u8)).collect::<String>();
        for i in 0..20_000u32 {
            s.push(
                0,
                0,
                &format!("hello {}", word(i.wrapping_mul(2_654_435_761))),
                std::iter::empty(),
                &mut guard,
            );
        }
        assert!(s.templates.len() <= 2001, "{} templates", s.templates.len());
    }
}
