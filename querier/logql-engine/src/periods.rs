//! Cuts the range of a log query into growing periods, so that several queriers can search one period together and
//! still stop at the limit.

use crate::{Direction, LinesOptions, LogView, view::overlaps};

/// Each period has at least this many times the lines of the one before it.
const GROWTH: f64 = 4.0;
/// The first period need not have more than one in this many lines, nor more than [`FIRST_LINES`].
const FIRST_SHARE: f64 = 64.0;
const FIRST_LINES: f64 = 65_536.0;

/// The start and exclusive end of a block in nanoseconds, and its lines.
type Span = (f64, f64, f64);

/// Adjacent periods that cover a query's range, in its direction. Ends are exclusive.
pub struct Periods {
    spans: Vec<Span>,
    left: (i64, i64),
    direction: Direction,
    /// The least number of lines in the next period.
    wanted: f64,
}

impl LogView {
    /// The periods of a query.
    pub fn periods(&self, options: &LinesOptions) -> Periods {
        let range = (options.start_ns, options.end_ns);
        let blocks = self.tenants.iter().flat_map(|view| &view.manifest.blocks);
        let spans = blocks
            .filter(|block| overlaps(block, range))
            .map(|block| (block.min_t as f64 * 1e6, (block.max_t as f64 + 1.0) * 1e6, block.samples as f64));
        Periods::new(spans.collect(), range, options.direction)
    }
}

fn lines_in(spans: &[Span], (start, end): (i64, i64)) -> f64 {
    let of = |&(from, to, lines): &Span| {
        lines * (to.min(end as f64) - from.max(start as f64)).max(0.0) / (to - from).max(1.0)
    };
    spans.iter().map(of).sum()
}

impl Periods {
    fn new(spans: Vec<Span>, left: (i64, i64), direction: Direction) -> Self {
        let wanted = (lines_in(&spans, left) / FIRST_SHARE).clamp(1.0, FIRST_LINES);
        Self { spans, left, direction, wanted }
    }

    /// Cuts off the next period. By the manifests it has at least `least` stored lines, unless it is the last.
    pub fn cut(&mut self, least: u64) -> Option<(i64, i64)> {
        let (start, end) = Some(self.left).filter(|(start, end)| start < end)?;
        let (direction, wanted) = (self.direction, self.wanted.max(least as f64));
        // The next period and the rest, if they meet at `at`.
        let split = |at| match direction {
            Direction::Forward => ((start, at), (at, end)),
            Direction::Backward => ((at, end), (start, at)),
        };
        let (mut short, mut enough) =
            if direction == Direction::Forward { (start, end) } else { (end, start) };
        if lines_in(&self.spans, self.left) >= 2.0 * wanted {
            while short.abs_diff(enough) > 1 {
                let at = short.midpoint(enough);
                if lines_in(&self.spans, split(at).0) < wanted { short = at } else { enough = at }
            }
        }
        let (period, rest) = split(enough);
        (self.left, self.wanted) = (rest, wanted * GROWTH);
        Some(period)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(range: (i64, i64), direction: Direction) -> Periods {
        Periods::new(vec![(0.0, 1024.0, 1024.0)], range, direction)
    }

    #[test]
    fn periods_grow_and_cover_the_range() {
        let periods = |range, direction| {
            let mut periods = of(range, direction);
            std::iter::from_fn(|| periods.cut(32)).collect::<Vec<_>>()
        };
        assert_eq!(periods((-5, 2000), Direction::Forward), [(-5, 32), (32, 160), (160, 2000)]);
        assert_eq!(
            periods((i64::MIN, i64::MAX), Direction::Backward),
            [(992, i64::MAX), (864, 992), (i64::MIN, 864)]
        );
        assert_eq!(periods((10, 20), Direction::Backward), [(10, 20)]);
        assert_eq!(periods((10, 10), Direction::Forward), []);
    }

    #[test]
    fn a_period_grows_faster_on_request() {
        let mut periods = of((0, 1024), Direction::Forward);
        let cuts = [0, 256, 0, 0].map(|least| periods.cut(least));
        assert_eq!(cuts, [Some((0, 16)), Some((16, 272)), Some((272, 1024)), None]);
    }
}
