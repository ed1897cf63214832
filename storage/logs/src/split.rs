//! Splits lines into templates and values, in one pass.
//!
//! The value of a JSON or logfmt key goes to the key's column. Numbers, IDs, addresses and paths in other text go to
//! slots. Everything else is the template. A value is extracted only if its text can be reproduced from it, so any line
//! round-trips byte for byte.
//!
//! A template mentions only the metadata that takes no room there: the level, the row id and values that repeat a
//! field of the line. Other metadata has [columns that describe themselves](crate::metadata).
//!
//! Splitting never fails. High-cardinality text (names, tokens, other languages) would create one template per line, so
//! such lines are split more coarsely ([`Guard`]).

mod check;
mod guard;
mod metadata;
mod names;
mod read;
mod tracks;
mod v3;
mod walk;

use sextant_shard::ROW_ID;
use smallvec::SmallVec;

use super::{
    columns::{ColumnId, Columns},
    format::LogFormat,
    masks::Masks,
    sightings::Sightings,
    template::{Templates, put_more, put_name, put_value, weight},
};
pub(crate) use check::check_lines;
pub(crate) use guard::{BLOCK_WEIGHT_MAX, Guard};
use guard::{BlockGuard, Grain, NewTemplate};
use metadata::MetadataWriter;
use names::{Names, Word};
use read::Form;
use tracks::{Clock, Told, Tracks};
use walk::Walk;

/// The metadata of a row.
type Pairs<'a> = SmallVec<(&'a str, &'a str), 32>;

/// A value found in a line.
#[derive(Clone, Copy, Debug)]
pub(super) struct Found {
    column: ColumnId,
    /// Its byte range in the line.
    start: u32,
    end: u32,
    /// Zero-padded width, as recorded in the template.
    width: u8,
    value: Value,
    /// How to parse a value at this position in another line. `None` if that needs a full walk.
    form: Option<Form>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Value {
    Int(i64),
    /// The bytes as a little-endian integer, which is passed in registers.
    Id(u128),
    Text,
}

impl Value {
    #[inline]
    fn id(bytes: [u8; 16]) -> Self {
        Self::Id(u128::from_le_bytes(bytes))
    }
}

/// The result of splitting a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Split {
    pub template: u32,
    /// The time in the text minus the line's timestamp, microseconds.
    pub dt: i64,
}

/// Splits lines and collects their values by column.
#[derive(Debug)]
pub(crate) struct Splitter {
    pub columns: Columns,
    pub templates: Templates,
    pub metadata: MetadataWriter,
    format: LogFormat,
    guard: BlockGuard,
    key: Vec<u8>,
    found: Vec<Found>,
    /// The positions of the metadata that the template does not mention.
    unlisted: Vec<usize>,
    /// In format 3, metadata values that have their own column, with their index in the metadata.
    taken: Vec<(ColumnId, Value, usize)>,
    /// In format 3, the other metadata.
    more: Vec<u8>,
    masks: Masks,
    names: Names,
    /// Words of the line's template.
    words: Vec<Word>,
    /// The position of the timestamp in the line.
    clock: Option<Clock>,
    tracks: Tracks,
    /// Occurrence counts of keys that have no template yet.
    new_keys: Sightings,
}

impl Splitter {
    pub fn new() -> Self {
        Self::with_format(LogFormat::V4)
    }

    pub fn with_format(format: LogFormat) -> Self {
        Self {
            columns: Columns::new(),
            templates: Templates::default(),
            metadata: MetadataWriter::default(),
            format,
            guard: BlockGuard::default(),
            key: Vec::new(),
            found: Vec::new(),
            unlisted: Vec::new(),
            taken: Vec::new(),
            more: Vec::new(),
            masks: Masks::default(),
            names: Names::default(),
            words: Vec::new(),
            clock: None,
            tracks: Tracks::default(),
            new_keys: Sightings::default(),
        }
    }

    /// Begins a row group. `sample` has the metadata names of some of its rows.
    pub fn begin_group<'a>(&mut self, sample: impl ExactSizeIterator<Item = impl Iterator<Item = &'a str>>) {
        if self.format >= LogFormat::V4 {
            self.metadata.begin_group(sample, &mut self.columns);
        }
    }

    /// Ends a row group, and returns the columns that have values in it.
    pub fn end_group(&mut self) -> Vec<ColumnId> {
        MetadataWriter::end_group(&mut self.columns);
        self.columns.filled()
    }

    /// Adds a line as row `row` of the current row group. `metadata` must be sorted by name.
    pub fn push<'m>(
        &mut self,
        row: u32,
        ts: i64,
        line: &str,
        metadata: impl Iterator<Item = (&'m str, &'m str)>,
        guard: &mut Guard,
    ) -> Split {
        let mut pairs: Pairs<'_> = SmallVec::new();
        metadata.for_each(|pair| pairs.push(pair));
        let split = self.split(ts, line, &pairs, guard);
        let mut push = |column, value: &Value, text: &[u8]| match value {
            Value::Int(v) => self.columns.push_int(column, row, *v),
            Value::Id(v) => self.columns.push_id(column, row, &v.to_le_bytes()),
            Value::Text => self.columns.push_text(column, row, text),
        };
        for f in &self.found {
            push(f.column, &f.value, &line.as_bytes()[f.start as usize..f.end as usize]);
        }
        self.taken.iter().for_each(|(column, value, at)| push(*column, value, pairs[*at].1.as_bytes()));
        if let Some((_, id)) = pairs.iter().find(|(name, _)| *name == ROW_ID) {
            self.columns.push_text(self.columns.row_id, row, id.as_bytes());
        }
        for &at in &self.unlisted {
            self.metadata.push(row, pairs[at].0, pairs[at].1, &mut self.columns);
        }
        if !self.more.is_empty() {
            self.columns.push_text(self.columns.more, row, &self.more);
        }
        split
    }

    /// Finds a line's template and values, without adding them to the columns.
    pub fn split(&mut self, ts: i64, line: &str, metadata: &[(&str, &str)], guard: &mut Guard) -> Split {
        let (mut grain, mut may_follow) = (self.guard.next_line(guard, line.len()), true);
        loop {
            let (dt, like) = self.walk(ts, line, grain, std::mem::take(&mut may_follow));
            let tried = if like.is_some() { Grain::Words } else { grain };
            let known =
                |s: &Self, metadata: &[(&str, &str)]| s.tracks.template(like?, metadata, line, &s.found);
            let mut template = known(self, metadata);
            let mut listed = None;
            if template.is_none() && self.format >= LogFormat::V4 {
                let listed = listed.insert(self.listed(line, metadata, tried));
                template = known(self, listed);
            }
            if let Some(template) = template {
                self.guard.hit(guard, tried);
                return Split { template, dt };
            }
            if let Some(template) =
                self.template(line, like, listed.as_deref().unwrap_or(metadata), tried, guard)
            {
                return Split { template, dt };
            }
            grain = grain.max(tried.coarser());
        }
    }

    /// Returns the metadata that a walked line's template mentions, and records the positions of the rest.
    #[inline(never)]
    fn listed<'m>(&mut self, line: &str, metadata: &[(&'m str, &'m str)], grain: Grain) -> Pairs<'m> {
        let bit = |length: usize| 1u64 << (length % 64);
        let fields = self.found.iter().filter(|f| !self.columns.get(f.column).key.is_empty());
        // Most values are ruled out by their length, without a look at each field.
        let lengths = fields.fold(0, |lengths, f| lengths | bit((f.end - f.start) as usize));
        let mut listed = Pairs::new();
        for (at, &(name, text)) in metadata.iter().enumerate() {
            let repeats = |f: &Found| is_repeated(f, &self.columns, line, name, text);
            if name == ROW_ID
                || (grain != Grain::Row && is_in_template(name, text))
                || (lengths & bit(text.len()) != 0 && self.found.iter().any(repeats))
            {
                listed.push((name, text));
            } else {
                self.unlisted.push(at);
            }
        }
        listed
    }

    /// Finds or creates the template of a walked line. Returns `None` if the guard refuses a new one.
    #[inline(never)]
    fn template(
        &mut self,
        line: &str,
        like: Option<u32>,
        metadata: &[(&str, &str)],
        grain: Grain,
        guard: &mut Guard,
    ) -> Option<u32> {
        if let Some(like) = like {
            self.key.extend_from_slice(self.tracks.key(like));
        }
        let text_end = self.key.len();
        self.put_metadata(line, metadata, grain);
        let Some(template) = self.templates.find(&self.key) else {
            self.names.learn(line.as_bytes(), &self.masks, &self.words);
            let new = NewTemplate {
                number: self.templates.len() as u32,
                grain,
                weight: weight(&self.key),
                unproven_bytes: if like.is_some() { 0 } else { text_end },
                lines: self.new_keys.add(&self.key, grain as u64),
            };
            let may = self.guard.mint(guard, &new, self.templates.weight());
            return may.then(|| self.templates.intern(&self.key).0);
        };
        self.guard.hit(guard, grain);
        self.guard.prove(template);
        match like {
            // Do not learn coarse templates, or other streams' lines would follow them.
            None if grain != Grain::Words => {}
            None => self.tracks.learn(line.as_bytes(), &self.found, self.clock, &self.key[..text_end]),
            Some(_) if !self.taken.is_empty() => {}
            Some(like) => {
                if let Some(told) = self.told(line, metadata) {
                    self.tracks.add_template(like, told, template);
                }
            }
        }
        Some(template)
    }

    /// Splits a line. Returns the offset of its timestamp and, if it `may_follow` one, the ID of a matching earlier
    /// line. If there is no match, writes the line's part of the key.
    fn walk(&mut self, ts: i64, line: &str, grain: Grain, may_follow: bool) -> (i64, Option<u32>) {
        self.key.clear();
        self.found.clear();
        self.words.clear();
        self.unlisted.clear();
        self.taken.clear();
        self.more.clear();
        let (columns, key, found) = (&mut self.columns, &mut self.key, &mut self.found);
        // The first walk of a line follows, and its masks serve the others.
        if may_follow {
            self.masks.read(line.as_bytes());
        }
        let mut walk = Walk::new(line, &self.masks, ts, columns, key, found, &self.names, &mut self.words);
        let like = if may_follow { walk.follow(&self.tracks) } else { None };
        match grain {
            _ if like.is_some() || line.is_empty() => {}
            Grain::Words | Grain::Fields => walk.run(grain == Grain::Fields),
            Grain::Line | Grain::Row => _ = walk.rest(0),
        }
        self.clock = walk.clock();
        (walk.dt(), like)
    }

    /// Returns how each metadata value derives from the line and its template, or `None` if one does not.
    fn told(&self, line: &str, metadata: &[(&str, &str)]) -> Option<Vec<(Box<str>, Told)>> {
        let told = |&(name, text): &(&str, &str)| {
            let value = self.found.iter().position(|f| is_repeated(f, &self.columns, line, name, text));
            let told = match value {
                _ if name == ROW_ID => Told::RowId,
                Some(i) => Told::Value(i),
                None if is_in_template(name, text) => Told::Text(text.into()),
                None => return None,
            };
            Some((name.into(), told))
        };
        metadata.iter().map(told).collect()
    }

    /// Appends metadata to the key.
    fn put_metadata(&mut self, line: &str, metadata: &[(&str, &str)], grain: Grain) {
        for (at, &(name, text)) in metadata.iter().enumerate() {
            let known = self.found.iter().copied().find(|f| is_repeated(f, &self.columns, line, name, text));
            if name == ROW_ID {
                // Named in the template like other metadata, so that a merge by an older release keeps it.
                put_name(&mut self.key, name);
                put_value(&mut self.key, self.columns.row_id, 0);
            } else if let Some(f) = known {
                put_name(&mut self.key, name);
                put_value(&mut self.key, f.column, f.width);
            } else if grain != Grain::Row && is_in_template(name, text) {
                put_name(&mut self.key, name);
                self.key.extend_from_slice(text.as_bytes());
            } else if grain == Grain::Row || !self.put_in_column(at, name, text) {
                self.put_in_more(name, text);
            }
        }
        if !self.more.is_empty() {
            put_more(&mut self.key);
        }
    }
}

/// Whether a metadata value has low enough cardinality to be part of the template.
fn is_in_template(name: &str, text: &str) -> bool {
    name == "detected_level" && text.len() <= 8
}

/// Whether a metadata value repeats the line's field of the same name.
fn is_repeated(f: &Found, columns: &Columns, line: &str, name: &str, text: &str) -> bool {
    let (start, end) = (f.start as usize, f.end as usize);
    // A template has 16 bits for the length of a name.
    if end - start != text.len() || name.len() > usize::from(u16::MAX) || line.get(start..end) != Some(text) {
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
    use crate::template::Piece;

    /// The line's template as text, and its values.
    fn split(line: &str) -> (String, Vec<String>) {
        split_by(&mut Splitter::new(), line, &mut Guard::default())
    }

    fn split_by(s: &mut Splitter, line: &str, guard: &mut Guard) -> (String, Vec<String>) {
        let done = s.split(1_700_000_000_123_456_789, line, &[], guard);
        let text = s.templates.text(done.template as usize, &|id| usize::from(id));
        let pieces = crate::template::parse(&text.line).unwrap();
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
            ("pod api-7c9d8f6b5-x2x4z 0af76519-16cd-43dd-8448-eb211c80319c 007", "pod <s0> <u0> <n0>"),
            (
                r#"{"user-agent":"x","msg":"read quiet-folder.csv for annual-lynx-7 v1.x."}"#,
                r#"{"user-agent":"<f_user_agent_text>","msg":"read <s0> for <s1>-<n0> <s2>."}"#,
            ),
            ("GET /orders/48660 sent", "GET <p0><n0> sent"),
            ("error\nE: x\n  at a.b(C.java:1)\n", "error\nE: x<rest>"),
            ("", ""),
            ("ts=2023-11-14T22:13:20.004290027Z n=1", "ts=<time+0>.<n0>Z n=<f_n>"),
            (
                r#"{"ts":1700000000.1234567,"k8s.io/app":"x","@v":1,"81234":2}"#,
                r#"{"ts":<n0>.<n1>,"k8s.io/app":"<f_k8s_io_app_text>","@v":<f__v>,"<n2>":<n3>}"#,
            ),
            (
                "req-12345678-16cd-43dd-8448-eb211c80319c by user17 --max-age=5",
                "req-<u0> by <s0> --<s1>=<n0>",
            ),
            (r#"pod "web-72fkt": gone"#, r#"pod "<q0>": gone"#),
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
            // So is the room for templates.
            if warm.templates.len() > 1900 {
                warm = Splitter::new();
            }
            assert_eq!(split_by(&mut warm, &line, &mut Guard::default()), split(&line), "{line}");
            followed += u32::from(warm.found.first().is_some_and(|f| f.form.is_none()));
        }
        assert!(followed > 3000, "{followed}");
    }

    #[test]
    fn without_room_for_templates_lines_are_taken_apart_more_coarsely() {
        let (mut s, mut guard) = (Splitter::new(), Guard::default());
        let json = r#"{"level":"info","msg":"cache miss","to":"","tags":["new"],"n":1}"#;
        let coarse = r#"{"level":"<f_level_text>","msg":"<q0>","to":"","tags":["<s0>"],"n":<f_n>}"#;
        for (grain, table) in [
            (
                Grain::Words,
                [(json, coarse), ("2023-11-14 22:13:20 [7] cache miss", "<time+0> [<n0>] <rest>")],
            ),
            (Grain::Fields, [(json, coarse), ("a=1 cache miss", "<rest>")]),
        ] {
            guard.spend(grain);
            for (line, template) in table {
                assert_eq!(split_by(&mut s, line, &mut guard).0, template);
            }
        }
        split_by(&mut s, json, &mut guard);
        assert!(split_by(&mut s, json, &mut guard).0.contains("cache miss"), "it came again and again");
    }

    /// About 1,400 bytes of words that no other `seed` gives.
    fn long_line(seed: u64) -> String {
        let word = |i: u64| {
            let bytes = xxhash_rust::xxh3::xxh3_64(&(seed << 16 | i).to_le_bytes()).to_le_bytes();
            String::from_iter(bytes[..6].iter().map(|b| char::from(b'g' + b % 20)))
        };
        Vec::from_iter((0..200).map(word)).join(" ")
    }

    #[test]
    fn long_templates_are_made_as_long_as_they_recur() {
        let mut s = Splitter::new();
        for seed in (0..200).flat_map(|seed| [seed; 2]) {
            assert_ne!(split_by(&mut s, &long_line(seed), &mut Guard::default()).0, "<rest>");
        }
        let (mut s, mut guard) = (Splitter::new(), Guard::default());
        (0..200).for_each(|seed| _ = split_by(&mut s, &long_line(seed), &mut guard));
        assert!(s.templates.len() < 30, "{}", s.templates.len());
        let again = Vec::from_iter((0..100).map(|_| split_by(&mut s, &long_line(999), &mut guard).0));
        assert_ne!(again[99], "<rest>");
    }

    #[test]
    fn lines_that_keep_missing_are_seldom_walked_also_in_short_streams() {
        for lines_per_stream in [1, 3, 1000] {
            let (mut s, mut guard, mut walked) = (Splitter::new(), Guard::default(), 0);
            (0..2).for_each(|n| _ = split_by(&mut s, &format!("paid {n} times"), &mut Guard::default()));
            for seed in 0..1000 {
                if seed % lines_per_stream == 0 {
                    guard = Guard::default();
                }
                let (line, seen) = (long_line(seed), s.new_keys.len());
                split_by(&mut s, &line, &mut guard);
                walked += usize::from(s.new_keys.len() > seen);
            }
            assert!(walked < 120, "{walked} with {lines_per_stream} lines in a stream");
            assert_eq!(split_by(&mut s, "paid 7 times", &mut guard).0, "paid <n0> times");
        }
    }

    #[test]
    fn zeros_in_times_and_fractions_make_no_templates() {
        let mut s = Splitter::new();
        for n in 0..60 {
            split_by(
                &mut s,
                &format!(
                    "until 2024-{:02}-{:02} at {:02}:{n:02} took 1.{:03}s",
                    n % 12,
                    n % 28,
                    n % 24,
                    n * 7
                ),
                &mut Guard::default(),
            );
        }
        assert_eq!(s.templates.len(), 1);
    }

    #[test]
    fn a_name_that_fits_no_template_goes_with_the_other_metadata() {
        let mut s = Splitter::with_format(LogFormat::V3);
        let name = format!("user{}", "_".repeat(70_000));
        s.push(0, 0, r#"{"user":17}"#, [(&*name, "17")].into_iter(), &mut Guard::default());
        assert_eq!(s.more, format!(r#"{{"{name}":"17"}}"#).into_bytes());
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
        assert!(values.len() == 2 && values.iter().all(|value| text.line.contains(value)), "{text:?}");
        assert_eq!(s.columns.filled().len(), 3);
    }
}
