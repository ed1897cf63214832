//! Holds the rows of the series table until the positions of their samples and timestamps are known.
//!
//! A row takes 230 bytes, which is more than the samples of a short series. So only its differences from the row before are kept.

use sextant_model::varint;
use sextant_storage::RowGroupCutter;

use crate::{
    scale::{Class, Scale},
    tables::SERIES_GROUP_ROWS,
    times::TimeRef,
};

/// The numbers of a row, and the lengths of its lists. A missing number is -1.
type Numbers = [i64; 20];

/// One row of the series table before positions are known.
pub struct SeriesRow {
    pub min_ts: i64,
    pub max_ts: i64,
    /// The timestamps of the float samples, or `None` if there are none.
    pub time: Option<TimeRef>,
    pub n: u32,
    pub class: Class,
    /// First row within the class.
    pub off: u64,
    pub scale: Scale,
    /// Start timestamps, each with the position from which it applies.
    pub starts: Vec<(i32, i64)>,
    /// See [`SUMS`](crate::tables::SUMS).
    pub sums: Vec<i64>,
    pub hn: u32,
    pub hoff: u64,
    /// Index of the metadata, if any.
    pub metadata: Option<u32>,
}

/// Packed rows. Each is a bit for every number that changed, the changes, and the lists, all as varints.
pub struct SeriesRows {
    /// By row group.
    groups: Vec<Vec<u8>>,
    last: Numbers,
    cutter: RowGroupCutter,
    pub has_sums: bool,
}

impl Default for SeriesRows {
    fn default() -> Self {
        Self {
            groups: Vec::new(),
            last: Numbers::default(),
            cutter: RowGroupCutter::new(SERIES_GROUP_ROWS),
            has_sums: false,
        }
    }
}

impl SeriesRows {
    /// `string_bytes` is the size of the row's labels, help and unit.
    pub fn push(&mut self, row: &SeriesRow, string_bytes: usize) {
        if self.cutter.begins_group(string_bytes) {
            self.groups.last_mut().into_iter().for_each(Vec::shrink_to_fit);
            self.groups.push(Vec::new());
        }
        let group = self.groups.len() - 1;
        let (out, numbers, scale) = (&mut self.groups[group], row.numbers(), &row.scale);
        let changes: Numbers = std::array::from_fn(|i| numbers[i].wrapping_sub(self.last[i]));
        varint::put(out, changes.iter().rfold(0, |bits, &change| bits << 1 | u64::from(change != 0)));
        changes.into_iter().filter(|&change| change != 0).for_each(|change| varint::put_zigzag(out, change));
        let odd = scale.odd_at.iter().copied().zip(scale.odd.iter().map(|v| v.to_bits().cast_signed()));
        let drops = scale.drop_at.iter().copied().zip(scale.drop.iter().copied());
        for (position, value) in odd.chain(drops).chain(row.starts.iter().copied()) {
            varint::put_zigzag(out, position.into());
            varint::put_zigzag(out, value);
        }
        row.sums.iter().for_each(|&sum| varint::put_zigzag(out, sum));
        self.has_sums |= !row.sums.is_empty();
        self.last = numbers;
    }

    /// Unpacks one row group at a time.
    pub fn into_groups(self) -> impl Iterator<Item = Vec<SeriesRow>> {
        let mut numbers = Numbers::default();
        self.groups.into_iter().map(move |packed| {
            let mut rest = &packed[..];
            std::iter::from_fn(|| SeriesRow::unpack(&mut rest, &mut numbers)).collect()
        })
    }
}

impl SeriesRow {
    /// Those that change most often come first, where their bits share a byte.
    fn numbers(&self) -> Numbers {
        let Scale { order, first, base, mult, div, .. } = self.scale;
        let [target, pattern, start] =
            self.time.map_or([-1; 3], |t| [t.target, t.pattern, t.start].map(i64::from));
        let [odd, drops, starts, sums] =
            [self.scale.odd.len(), self.scale.drop.len(), self.starts.len(), self.sums.len()]
                .map(|n| n as i64);
        let (class, off, hoff) = (self.class as i64, self.off as i64, self.hoff as i64);
        let (order, n, hn) = (order.into(), self.n.into(), self.hn.into());
        let (min_ts, max_ts, metadata) = (self.min_ts, self.max_ts, self.metadata.map_or(-1, i64::from));
        [
            first, base, mult, div, order, class, off, min_ts, max_ts, target, pattern, start, n, hn, hoff,
            metadata, odd, drops, starts, sums,
        ]
    }

    /// `numbers` are those of the row before. Returns `None` at the end.
    fn unpack(rest: &mut &[u8], numbers: &mut Numbers) -> Option<Self> {
        let changed = varint::get(rest)?;
        for (_, number) in numbers.iter_mut().enumerate().filter(|(i, _)| changed >> i & 1 == 1) {
            *number = number.wrapping_add(varint::get_zigzag(rest)?);
        }
        let [first, base, mult, div, order, class, off, min_ts, max_ts, others @ ..] = *numbers;
        let [target, pattern, start, n, hn, hoff, metadata, odd, drops, starts, sums] = others;
        let mut list = |length: i64| -> Option<Vec<(i32, i64)>> {
            (0..length).map(|_| Some((varint::get_zigzag(rest)? as i32, varint::get_zigzag(rest)?))).collect()
        };
        let (odd_at, odd) =
            list(odd)?.into_iter().map(|(at, bits)| (at, f64::from_bits(bits.cast_unsigned()))).unzip();
        let (drop_at, drop) = list(drops)?.into_iter().unzip();
        let (pattern, start) = (pattern as u32, start as u32);
        Some(Self {
            min_ts,
            max_ts,
            time: u32::try_from(target).ok().map(|target| TimeRef { target, pattern, start }),
            n: n as u32,
            class: Class::STORED.into_iter().find(|known| *known as i64 == class).unwrap_or(Class::None),
            off: off as u64,
            scale: Scale { order: order as i32, first, base, mult, div, odd_at, odd, drop_at, drop },
            starts: list(starts)?,
            sums: (0..sums).map(|_| varint::get_zigzag(rest)).collect::<Option<_>>()?,
            hn: hn as u32,
            hoff: hoff as u64,
            metadata: metadata.try_into().ok(),
        })
    }
}
