//! Limits the templates that a stream may create, and coarsens splitting beyond the limit.
//!
//! Every search checks every template, and a template with one line saves nothing. After the first few, a template is
//! therefore created only if its lines recur. Other lines are split more coarsely until they fit a template that exists
//! or may be created.

/// How finely a line is split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Grain {
    /// Words of prose are part of the template.
    Words,
    /// The timestamp and the fields are values, and each stretch of prose is one value.
    Fields,
    /// The whole line is one value.
    Line,
    /// The whole line is one value, and so is the metadata. There are eight such templates.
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

/// A grain is skipped after this many misses.
const MISSES_MAX: u8 = 64;
/// Number of misses that one hit cancels.
const HIT: u8 = 4;
/// Skipped grains are retried once every this many lines.
const CHANCE: usize = 16;

/// Per-stream template statistics.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Guard {
    lines: usize,
    /// The weight of the templates that the stream created, by grain.
    minted: [usize; 3],
    /// Recent lines that found no template, by grain.
    misses: [u8; 4],
}

impl Guard {
    /// Returns the grain to try first for the next line.
    #[inline]
    pub(super) fn next_line(&mut self) -> Grain {
        self.lines += 1;
        let mut grain = Grain::Words;
        while self.misses[grain as usize] >= MISSES_MAX && !self.lines.is_multiple_of(CHANCE) {
            grain = grain.coarser();
        }
        grain
    }

    /// Records that a line matched an existing template.
    #[inline]
    pub(super) fn hit(&mut self, grain: Grain) {
        self.misses[grain as usize] = self.misses[grain as usize].saturating_sub(HIT);
    }

    /// Requests a new template of the given `weight`, recently seen in `lines` lines. `of_block` is the block's current
    /// template weight.
    pub(super) fn mint(&mut self, grain: Grain, weight: usize, lines: usize, of_block: usize) -> bool {
        let i = grain as usize;
        let Some(allowed) = ALLOWANCES.get(i) else { return true };
        let allowed = &allowed[usize::from(lines >= LINES_MIN)];
        let may = self.minted[i] + weight <= allowed.stream && of_block + weight <= allowed.block;
        if may {
            self.minted[i] += weight;
        } else {
            self.misses[i] = (self.misses[i] + 1).min(MISSES_MAX + 2 * HIT);
        }
        may
    }
}
