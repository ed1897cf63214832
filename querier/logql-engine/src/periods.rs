//! Cuts the range of a log query into growing periods, so that several queriers can search one period together and
//! still stop at the limit.

use crate::{Direction, LinesOptions, LogView, view::overlaps};

/// Each period has about this many times the lines of the one before it.
const GROWTH: f64 = 4.0;
/// The first period need not have more than one in this many lines, nor more than [`FIRST_LINES`].
const FIRST_SHARE: f64 = 64.0;
const FIRST_LINES: f64 = 65_536.0;

/// The start and exclusive end of a block in nanoseconds, and its lines.
type Span = (f64, f64, f64);

impl LogView {
    /// Returns adjacent periods that cover the query's range, in its direction. Ends are exclusive. By the manifests,
    /// the first has at least `least` stored lines.
    pub fn periods(&self, options: &LinesOptions, least: u64) -> impl Iterator<Item = (i64, i64)> + use<> {
        let range = (options.start_ns, options.end_ns);
        let blocks = self.tenants.iter().flat_map(|view| &view.manifest.blocks);
        let spans = blocks
            .filter(|block| overlaps(block, range))
            .map(|block| (block.min_t as f64 * 1e6, (block.max_t as f64 + 1.0) * 1e6, block.samples as f64));
        cut(spans.collect(), range, options.direction, least.max(1) as f64)
    }
}

fn lines_in(spans: &[Span], (start, end): (i64, i64)) -> f64 {
    let of = |&(from, to, lines): &Span| {
        lines * (to.min(end as f64) - from.max(start as f64)).max(0.0) / (to - from).max(1.0)
    };
    spans.iter().map(of).sum()
}

fn cut(
    spans: Vec<Span>,
    mut left: (i64, i64),
    direction: Direction,
    least: f64,
) -> impl Iterator<Item = (i64, i64)> {
    let mut wanted = least.max(FIRST_LINES.min(lines_in(&spans, left) / FIRST_SHARE));
    std::iter::from_fn(move || {
        let (start, end) = Some(left).filter(|(start, end)| start < end)?;
        // The next period and the rest, if they meet at `at`.
        let split = |at| match direction {
            Direction::Forward => ((start, at), (at, end)),
            Direction::Backward => ((at, end), (start, at)),
        };
        let (mut short, mut enough) =
            if direction == Direction::Forward { (start, end) } else { (end, start) };
        if lines_in(&spans, left) >= 2.0 * wanted {
            while short.abs_diff(enough) > 1 {
                let at = short.midpoint(enough);
                if lines_in(&spans, split(at).0) < wanted { short = at } else { enough = at }
            }
        }
        let (period, rest) = split(enough);
        (left, wanted) = (rest, wanted * GROWTH);
        Some(period)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn periods_grow_and_cover_the_range() {
        let periods =
            |range, direction| cut(vec![(0.0, 1024.0, 1024.0)], range, direction, 32.0).collect::<Vec<_>>();
        assert_eq!(periods((-5, 2000), Direction::Forward), [(-5, 32), (32, 160), (160, 2000)]);
        assert_eq!(
            periods((i64::MIN, i64::MAX), Direction::Backward),
            [(992, i64::MAX), (864, 992), (i64::MIN, 864)]
        );
        assert_eq!(periods((10, 20), Direction::Backward), [(10, 20)]);
        assert_eq!(periods((10, 10), Direction::Forward), []);
    }
}
