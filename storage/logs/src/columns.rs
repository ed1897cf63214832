//! Typed columns for values extracted from lines and their metadata.
//!
//! A value goes to the column of its JSON or logfmt key if there is one, and otherwise to a numbered slot. Each column
//! has one kind, and a value gets a kind only if its text can be reproduced exactly from it.

use arrow_schema::{DataType, Field};
use hashbrown::HashMap;
use sextant_model::Holds;

use super::{encode::Values, metadata::is_metadata, sightings::Sightings, value};

/// How a value is stored.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Kind {
    /// An unsigned integer.
    Int,
    /// A decimal number, in millionths.
    Decimal,
    /// 32 hexadecimal digits.
    Hex,
    /// A UUID in lower case.
    Uuid,
    /// Any string.
    Text,
    /// An IPv4 address, as a number.
    Address,
}

/// The decimal places of [`Kind::Decimal`].
pub(crate) const SCALE: u32 = 6;

/// The source of a column's values, encoded in its name prefix.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Origin {
    /// A key inside the line: prefix `f_`.
    Field,
    /// Metadata that a template of format 3 lists: prefix `m_`. For format 4, see [`crate::metadata`].
    Metadata,
}

impl Origin {
    fn prefix(self) -> &'static str {
        if self == Self::Metadata { "m_" } else { "f_" }
    }

    /// Returns the origin of a column from its name, or `None` if it is not a keyed column.
    fn of(name: &str) -> Option<Self> {
        [Self::Field, Self::Metadata].into_iter().find(|origin| name.starts_with(origin.prefix()))
    }
}

/// Maximum numbers of field and metadata columns. Values of further keys go to slots.
const KEYED_MAX: [usize; 2] = [400, 200];
/// This many columns of each origin are assigned on first sight. After that a key must recur, more often as fewer
/// columns remain.
const KEYED_AT_ONCE: usize = 64;
/// Longer keys are treated as plain text.
pub(crate) const KEY_LENGTH_MAX: usize = 80;

/// The type of a slot, a column for values without a key. Grouping similar values lets a search rule out slots that
/// cannot match.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Slot {
    /// A number: `n0`, `n1` …
    Int,
    /// 32 hexadecimal digits: `x0` …
    Hex,
    /// A UUID: `u0` …
    Uuid,
    /// 8 to 15 hexadecimal digits, as a number: `h0` …
    ShortHex,
    /// An IPv4 address: `a0` …
    Address,
    /// A name of letters, digits, `_`, `-` and `.` that does not start with punctuation: `s0` …
    Name,
    /// A path or other token without spaces, quotes, backslashes or newlines: `p0` …
    Token,
    /// The contents of a quoted string, without quotes, backslashes or newlines: `q0` …
    Quoted,
}

/// The name prefix and number of slots for each slot type.
const SLOTS: [(Slot, char, usize); 8] = [
    (Slot::Int, 'n', 32),
    (Slot::Hex, 'x', 3),
    (Slot::Uuid, 'u', 6),
    (Slot::ShortHex, 'h', 4),
    (Slot::Address, 'a', 4),
    (Slot::Name, 's', 24),
    (Slot::Token, 'p', 32),
    (Slot::Quoted, 'q', 8),
];

impl Slot {
    /// How its values are stored.
    pub fn kind(self) -> Kind {
        match self {
            Self::Int | Self::ShortHex => Kind::Int,
            Self::Hex => Kind::Hex,
            Self::Uuid => Kind::Uuid,
            Self::Address => Kind::Address,
            Self::Name | Self::Token | Self::Quoted => Kind::Text,
        }
    }

    /// The character class of its values.
    fn holds(self) -> Holds {
        match self {
            Self::Int => Holds::Digits,
            Self::Hex => Holds::Hex,
            Self::Uuid => Holds::Uuid,
            Self::ShortHex => Holds::ShortHex,
            Self::Address => Holds::Address,
            Self::Name => Holds::Name,
            Self::Token => Holds::Word,
            Self::Quoted => Holds::Quoted,
        }
    }

    /// Returns the slot type for a value whose key has no column.
    pub fn of(kind: Kind) -> Self {
        match kind {
            Kind::Int => Self::Int,
            Kind::Hex => Self::Hex,
            Kind::Uuid => Self::Uuid,
            // Numeric slots hold only integers.
            Kind::Decimal | Kind::Text => Self::Token,
            Kind::Address => Self::Address,
        }
    }

    /// Returns the slot type of a column from its name, or `None` if it is not a slot.
    pub fn of_column(name: &str) -> Option<Self> {
        let (letter, number) = name.split_at_checked(1)?;
        let is_slot = !number.is_empty() && number.bytes().all(|b| b.is_ascii_digit());
        let slot = SLOTS.iter().find(|(_, l, _)| letter.starts_with(*l))?.0;
        is_slot.then_some(slot)
    }
}

/// The name of [`Columns::row_id`].
pub(crate) const ROW_ID_COLUMN: &str = "row_id";

/// The index of a column within its writer.
pub(crate) type ColumnId = u16;

/// A column and its values in the current row group.
#[derive(Debug)]
pub(crate) struct Column {
    /// The Parquet column's name.
    pub name: String,
    pub kind: Kind,
    /// The key, lowercased and reduced to letters and digits. Used to detect metadata that may repeat the field.
    pub key: Box<str>,
    rows: Vec<u32>,
    ints: Vec<i64>,
    ids: Vec<u8>,
    text: Vec<u8>,
    ends: Vec<i32>,
}

/// A column keeps a buffer of up to this size for the next row group.
const KEPT_TEXT_BYTES: usize = 1 << 20;

/// All columns of a writer.
#[derive(Debug)]
pub(crate) struct Columns {
    all: Vec<Column>,
    /// By origin, key and kind.
    keyed: [HashMap<Box<str>, [Option<ColumnId>; 6]>; 2],
    /// Number of keyed columns per origin.
    counts: [usize; 2],
    /// Occurrence counts of keys without a column.
    waiting: Sightings,
    /// By lowercase name, because SQL engines treat column names case-insensitively.
    names: HashMap<String, ColumnId>,
    slots: [ColumnId; 8],
    /// Text for which no slot is left, and everything after the first newline.
    pub rest: ColumnId,
    /// In format 3, metadata that has no column of its own, as a JSON object.
    pub more: ColumnId,
    /// Values of [`sextant_shard::ROW_ID`]. They are not indexed.
    pub row_id: ColumnId,
}

impl Columns {
    /// Creates the slots and other fixed columns.
    pub fn new() -> Self {
        let mut columns = Self {
            all: Vec::new(),
            keyed: Default::default(),
            counts: [0; 2],
            waiting: Sightings::default(),
            names: HashMap::new(),
            slots: [0; 8],
            rest: 0,
            more: 0,
            row_id: 0,
        };
        for (i, (slot, letter, count)) in SLOTS.into_iter().enumerate() {
            columns.slots[i] = columns.all.len() as ColumnId;
            for n in 0..count {
                columns.add(format!("{letter}{n}"), slot.kind(), "");
            }
        }
        columns.rest = columns.add("rest".to_owned(), Kind::Text, "");
        columns.more = columns.add("more".to_owned(), Kind::Text, "");
        columns.row_id = columns.add(ROW_ID_COLUMN.to_owned(), Kind::Text, "");
        columns
    }

    fn add(&mut self, name: String, kind: Kind, key: &str) -> ColumnId {
        if let Some(origin) = Origin::of(&name) {
            self.counts[origin as usize] += 1;
        }
        self.names.insert(name.to_lowercase(), self.all.len() as ColumnId);
        let key = key.chars().filter(|c| c.is_ascii_alphanumeric()).map(|c| c.to_ascii_lowercase()).collect();
        self.all.push(Column {
            name,
            kind,
            key,
            rows: Vec::new(),
            ints: Vec::new(),
            ids: Vec::new(),
            text: Vec::new(),
            ends: Vec::new(),
        });
        (self.all.len() - 1) as ColumnId
    }

    /// Returns the column for a key, creating it if the key is frequent and there is room.
    pub fn keyed(&mut self, origin: Origin, key: &str, kind: Kind) -> Option<ColumnId> {
        if let Some(known) = self.keyed[origin as usize].get(key).and_then(|ids| ids[kind as usize]) {
            return Some(known);
        }
        if key.len() > KEY_LENGTH_MAX {
            return None;
        }
        let seen = self.waiting.add(key.as_bytes(), (origin as u64) << 8 | kind as u64);
        let is_due =
            self.has_room(origin) && seen > self.counts[origin as usize].saturating_sub(KEYED_AT_ONCE) / 2;
        // On first sight, still look the name up: a merge may have imported the column.
        if seen > 1 && !is_due {
            return None;
        }
        let prefix = origin.prefix();
        let plain: String = key.chars().map(|c| if c.is_alphanumeric() { c } else { '_' }).collect();
        let mut n = 1;
        let id = loop {
            let number = if n == 1 { String::new() } else { format!("_{n}") };
            let name = format!("{prefix}{plain}{number}{}", kind.suffix());
            // Keys that differ only in punctuation may share a column. The template records which key a line has.
            match self.names.get(&name.to_lowercase()).map(|&id| (id, self.get(id))) {
                Some((id, column)) if column.name == name && column.kind == kind => break id,
                Some(_) => n += 1,
                None if is_due => break self.add(name, kind, key),
                None => return None,
            }
        };
        self.keyed[origin as usize].entry(key.into()).or_default()[kind as usize] = Some(id);
        Some(id)
    }

    /// Whether another key can get a column.
    pub fn has_room(&self, origin: Origin) -> bool {
        self.counts[origin as usize] < KEYED_MAX[origin as usize]
    }

    /// Whether there is room for the columns of another table.
    pub fn has_room_for<'a>(&self, names: impl Iterator<Item = &'a str>) -> bool {
        let mut counts = self.counts;
        let new = names.filter(|name| !self.names.contains_key(&name.to_lowercase()));
        new.filter_map(Origin::of).for_each(|origin| counts[origin as usize] += 1);
        counts.iter().zip(KEYED_MAX).all(|(count, most)| *count <= most)
    }

    /// Returns or creates the column for a column of another table. Returns `None` if the name is taken by another
    /// kind.
    pub fn import(&mut self, name: &str, kind: Kind) -> Option<ColumnId> {
        match self.names.get(&name.to_lowercase()).map(|&id| (id, self.get(id))) {
            Some((id, column)) => (column.name == name && column.kind == kind).then_some(id),
            None => {
                let key = name.strip_prefix("f_").unwrap_or(name);
                let key = key.strip_suffix(kind.suffix()).unwrap_or(key).to_owned();
                Some(self.add(name.to_owned(), kind, &key))
            }
        }
    }

    /// Returns or creates a text column whose name no other kind can have.
    pub fn text(&mut self, name: &str) -> ColumnId {
        match self.names.get(&name.to_lowercase()) {
            Some(id) => *id,
            None => self.add(name.to_owned(), Kind::Text, ""),
        }
    }

    /// Moves the values of a text column to the column that `name` gives for their kind, if all are numbers without
    /// leading zeros, or ids of one kind.
    pub fn narrow(&mut self, id: ColumnId, name: impl Fn(Kind) -> String) {
        let column = self.get(id);
        let texts = || (0..column.rows.len()).map(|i| column.values().bytes(i..i + 1));
        let ids = |parse: fn(&[u8]) -> Option<[u8; 16]>| texts().map(parse).collect::<Option<Vec<_>>>();
        let (kind, ints, ids) = if let Some(ints) = texts().map(value::plain_int).collect() {
            (Kind::Int, ints, Vec::new())
        } else if let Some(ids) = ids(value::hex) {
            (Kind::Hex, Vec::new(), ids)
        } else if let Some(ids) = ids(value::uuid) {
            (Kind::Uuid, Vec::new(), ids)
        } else {
            return;
        };
        let Some(target) = self.import(&name(kind), kind) else { return };
        let rows = std::mem::take(&mut self.all[usize::from(id)].rows);
        self.clear(id);
        let target = &mut self.all[usize::from(target)];
        target.rows = rows;
        target.ints = ints;
        target.ids = ids.into_flattened();
    }

    /// Returns slot `n` of a type, or `None` if `n` is out of range.
    pub fn slot(&self, slot: Slot, n: usize) -> Option<ColumnId> {
        let i = slot as usize;
        (n < SLOTS[i].2).then(|| self.slots[i] + n as ColumnId)
    }

    /// Returns a column by ID.
    pub fn get(&self, id: ColumnId) -> &Column {
        &self.all[usize::from(id)]
    }

    /// Returns the number of columns.
    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// Adds a number to a row.
    #[inline]
    pub fn push_int(&mut self, id: ColumnId, row: u32, value: i64) {
        let column = &mut self.all[usize::from(id)];
        column.rows.push(row);
        column.ints.push(value);
    }

    /// Adds 16 bytes to a row.
    #[inline]
    pub fn push_id(&mut self, id: ColumnId, row: u32, value: &[u8; 16]) {
        let column = &mut self.all[usize::from(id)];
        column.rows.push(row);
        column.ids.extend_from_slice(value);
    }

    /// Adds a string to a row.
    #[inline]
    pub fn push_text(&mut self, id: ColumnId, row: u32, value: &[u8]) {
        let column = &mut self.all[usize::from(id)];
        column.rows.push(row);
        column.text.extend_from_slice(value);
        column.ends.push(column.text.len() as i32);
    }

    /// Appends to the string of a row, which must be the last that has one or a later one.
    pub fn append_text(&mut self, id: ColumnId, row: u32, value: &[u8]) {
        let column = &mut self.all[usize::from(id)];
        if column.rows.pop_if(|last| *last == row).is_some() {
            column.ends.pop();
        }
        self.push_text(id, row, value);
    }

    /// Makes room for `factor` times the text so far, up to `bytes_max` in all. A growing buffer would take three times its size.
    pub fn expect(&mut self, factor: usize, bytes_max: usize) {
        let bytes: usize = self.all.iter().map(|column| column.text.len()).sum();
        let more = factor.min(bytes_max / bytes.max(1)).saturating_sub(1);
        for Column { text, .. } in &mut self.all {
            text.reserve_exact(text.len() * more);
        }
    }

    /// The columns that have a value in this row group.
    pub fn filled(&self) -> Vec<ColumnId> {
        (0..self.all.len() as ColumnId).filter(|&id| !self.get(id).rows.is_empty()).collect()
    }

    /// Clears a column for the next row group.
    pub fn clear(&mut self, id: ColumnId) {
        self.all[usize::from(id)].clear();
    }
}

impl Kind {
    /// The name suffix of a keyed column.
    pub fn suffix(self) -> &'static str {
        match self {
            Self::Int => "",
            Self::Decimal => "_dec",
            Self::Hex => "_hex",
            Self::Uuid => "_uuid",
            Self::Text => "_text",
            Self::Address => "_address",
        }
    }

    /// Returns the kind of an existing column from its name and type.
    pub fn of(name: &str, data_type: &DataType) -> Option<Self> {
        match data_type {
            DataType::Int64 if Slot::of_column(name) == Some(Slot::Address) => Some(Self::Address),
            DataType::Int64 => Some(Self::Int),
            DataType::Decimal64(..) | DataType::Decimal128(..=18, _) => Some(Self::Decimal),
            DataType::FixedSizeBinary(16) if is_uuid(name) => Some(Self::Uuid),
            DataType::FixedSizeBinary(16) => Some(Self::Hex),
            DataType::Utf8 => Some(Self::Text),
            _ => None,
        }
    }

    /// The character class of a column's values as they appear in lines.
    pub fn holds(self, name: &str) -> Holds {
        if let Some(slot) = Slot::of_column(name) {
            return slot.holds();
        }
        match self {
            Self::Int => Holds::Digits,
            Self::Decimal => Holds::Fraction,
            Self::Hex => Holds::Hex,
            Self::Uuid => Holds::Uuid,
            Self::Address => Holds::Address,
            Self::Text if matches!(name, "rest" | "more") || is_metadata(name) => Holds::Any,
            Self::Text => Holds::Word,
        }
    }

    /// The Arrow type of a column.
    pub fn data_type(self) -> DataType {
        match self {
            Self::Int | Self::Address => DataType::Int64,
            Self::Decimal => DataType::Decimal64(18, SCALE as i8),
            Self::Hex | Self::Uuid => DataType::FixedSizeBinary(16),
            Self::Text => DataType::Utf8,
        }
    }
}

impl Column {
    fn clear(&mut self) {
        self.rows.clear();
        self.ints.clear();
        self.ids.clear();
        self.text.clear();
        // The word index, which is built next, can then use the memory of long text.
        self.text.shrink_to(KEPT_TEXT_BYTES);
        self.ends.clear();
    }

    /// Whether it holds parts of lines that no metadata can refer to, so that only searches of lines need its words.
    pub fn is_prose(&self) -> bool {
        self.name == "rest" || Slot::of_column(&self.name).is_some()
    }

    /// The Arrow field.
    pub fn field(&self) -> Field {
        Field::new(&self.name, self.kind.data_type(), true)
    }

    /// The rows that have a value.
    pub fn rows(&self) -> &[u32] {
        &self.rows
    }

    /// The values of those rows.
    pub fn values(&self) -> Values<'_> {
        match self.kind {
            Kind::Int | Kind::Address | Kind::Decimal => Values::Numbers(&self.ints),
            Kind::Hex | Kind::Uuid => Values::Ids(self.ids.as_chunks().0),
            Kind::Text => Values::Texts(&self.text, &self.ends),
        }
    }
}

/// Whether a column of 16-byte values holds UUIDs.
fn is_uuid(name: &str) -> bool {
    name.ends_with("_uuid") || (name.starts_with('u') && name[1..].bytes().all(|b| b.is_ascii_digit()))
}
