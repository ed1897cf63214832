//! Limits the templates that a stream may create, and coarsens splitting beyond the limit.
//!
//! Every search checks every template, and a template with one line saves nothing. After the first few, a template is
//! therefore created only if its lines recur. Other lines are split more coarsely until they fit a template that exists
//! or may be created. While lines keep missing, few of them are tried at the finer grain.

use hashbrown::HashMap;

/// How finely a line is split.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Grain {
    /// Words of prose are part of the template.
    Words,
    /// The timestamp and the fields are values, and each stretch of prose is one value.
    Fields,
    /// The whole line is one value.
    Line,
    /// The whole line is one value, and the template mentions no metadata but the row id. There are eight such templates.
    Row,
}

impl Grain {
    pub fn coarser(self) -> Self {
        match self {
            Self::Words => Self::Fields,
            Self::Fields => Self::Line,
            Self::Line | Self::Row => Self::Row,
        }
    }
}

/// The total weight of templates that may be created at one grain; see [`crate::template::weight`].
struct Allowance {
    /// Per stream.
    stream: usize,
    /// Per block, across all grains.
    block: usize,
}

/// For each grain, the allowance for rarely seen templates and the overall allowance.
const ALLOWANCES: [[Allowance; 2]; 3] = [
    [Allowance { stream: 256, block: 2000 }, Allowance { stream: 2000, block: BLOCK_WEIGHT_MAX }],
    [Allowance { stream: 32, block: 4000 }, Allowance { stream: 500, block: BLOCK_WEIGHT_MAX + 6000 }],
    [Allowance { stream: 32, block: 4000 }, Allowance { stream: 500, block: BLOCK_WEIGHT_MAX + 8000 }],
];

/// Number of lines after which a template counts as recurring.
const LINES_MIN: usize = 4;

/// Total template weight per block above which only coarse templates are added.
pub(crate) const BLOCK_WEIGHT_MAX: usize = 32_000;

/// A template with more bytes is long. It is created for its first line only on credit.
const SHORT_BYTES_MAX: usize = 256;
/// The bytes of long templates that a block may create before any of them recurs.
const CREDIT_BYTES: usize = 16 << 10;
/// A long template that recurs adds this many times its bytes to the credit.
const REPAYMENT: usize = 4;

/// A grain is skipped after this many misses.
const MISSES_MAX: usize = 64;
/// Number of misses that one hit cancels.
const HIT: usize = 4;
/// A walk costs by length, so a line counts once more for each [`SHORT_BYTES_MAX`], up to this many times.
const LINE_WEIGHT_MAX: usize = 8;
/// Skipped grains are retried once every this many lines.
const CHANCE: usize = 16;
/// This many lines of a stream are also judged by the first lines of the streams before it.
const FIRST_LINES: u8 = 8;

/// Recent lines that found no template, by grain.
#[derive(Clone, Copy, Debug, Default)]
struct Misses([u8; 4]);

impl Misses {
    #[inline]
    fn are_many(self, grain: Grain) -> bool {
        usize::from(self.0[grain as usize]) >= MISSES_MAX
    }

    #[inline]
    fn add(&mut self, grain: Grain, change: isize) {
        let misses = &mut self.0[grain as usize];
        *misses = usize::from(*misses).saturating_add_signed(change).min(MISSES_MAX + 2 * HIT) as u8;
    }
}

/// Per-stream template statistics.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Guard {
    /// It saturates.
    lines: u8,
    /// The weight of the templates that the stream created, by grain.
    minted: [usize; 3],
    misses: Misses,
}

impl Guard {
    /// Uses up the allowance for rarely seen templates.
    pub(super) fn spend(&mut self, grain: Grain) {
        self.minted[grain as usize] = ALLOWANCES[grain as usize][0].stream;
    }
}

/// A template that a line asks for.
pub(super) struct NewTemplate {
    /// The ID that it would get.
    pub number: u32,
    pub grain: Grain,
    pub weight: usize,
    /// The bytes of its line, or 0 if another template has the same line.
    pub unproven_bytes: usize,
    /// How many lines have recently asked for it.
    pub lines: usize,
}

/// Template statistics of all streams of a block.
#[derive(Debug)]
pub(super) struct BlockGuard {
    lines: usize,
    /// How much the current line counts as a hit or miss.
    line_weight: usize,
    /// The misses among the [`FIRST_LINES`] of streams. A short stream ends before its own tell anything.
    first_misses: Misses,
    credit_bytes: usize,
    /// The bytes of the templates that were created on credit and have not recurred.
    unproven: HashMap<u32, usize>,
}

impl Default for BlockGuard {
    fn default() -> Self {
        Self {
            lines: 0,
            line_weight: 1,
            first_misses: Misses::default(),
            credit_bytes: CREDIT_BYTES,
            unproven: HashMap::new(),
        }
    }
}

impl BlockGuard {
    /// Returns the grain at which to walk a stream's next line first.
    #[inline]
    pub fn next_line(&mut self, stream: &mut Guard, bytes: usize) -> Grain {
        self.lines += 1;
        self.line_weight = LINE_WEIGHT_MAX.min(1 + bytes / SHORT_BYTES_MAX);
        stream.lines = stream.lines.saturating_add(1);
        let mut grain = Grain::Words;
        while self.is_skipped(stream, grain) && !self.lines.is_multiple_of(CHANCE) {
            grain = grain.coarser();
        }
        grain
    }

    #[inline]
    fn is_skipped(&self, stream: &Guard, grain: Grain) -> bool {
        stream.misses.are_many(grain) || (stream.lines <= FIRST_LINES && self.first_misses.are_many(grain))
    }

    #[inline]
    fn count(&mut self, stream: &mut Guard, grain: Grain, change: isize) {
        let change = change * self.line_weight.cast_signed();
        stream.misses.add(grain, change);
        if stream.lines <= FIRST_LINES {
            self.first_misses.add(grain, change);
        }
    }

    /// Records that a line matched an existing template.
    #[inline]
    pub fn hit(&mut self, stream: &mut Guard, grain: Grain) {
        self.count(stream, grain, -HIT.cast_signed());
    }

    /// Records that a template has recurred.
    pub fn prove(&mut self, template: u32) {
        self.credit_bytes += REPAYMENT * self.unproven.remove(&template).unwrap_or(0);
    }

    /// Whether a template may be created. `of_block` is the block's current template weight.
    pub fn mint(&mut self, stream: &mut Guard, new: &NewTemplate, of_block: usize) -> bool {
        let i = new.grain as usize;
        let Some(allowed) = ALLOWANCES.get(i) else { return true };
        let allowed = &allowed[usize::from(new.lines >= LINES_MIN)];
        let is_first = new.lines == 1 && new.unproven_bytes > 0;
        let cost = if is_first && new.unproven_bytes > SHORT_BYTES_MAX { new.unproven_bytes } else { 0 };
        let may = stream.minted[i] + new.weight <= allowed.stream
            && of_block + new.weight <= allowed.block
            && cost <= self.credit_bytes
            && !(is_first && self.is_skipped(stream, new.grain));
        if !may {
            self.count(stream, new.grain, 1);
            return false;
        }
        stream.minted[i] += new.weight;
        if new.lines > 1 {
            self.hit(stream, new.grain);
        }
        if cost > 0 {
            self.credit_bytes -= cost;
            self.unproven.insert(new.number, cost);
        }
        true
    }
}
