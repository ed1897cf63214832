//! Searches a measure for the onset of a rise that still lasts: a step, a drift, or bursts that have begun to recur.

use std::ops::Range;

use super::{CERTAIN, CLEAR, Cell, Contrast, HISTORY, Scale, Sum, Track, Window, length, sum};
use crate::{
    MINUTE, SECOND,
    curve::{STEP, median},
};

/// The lengths of history that are searched. Long ones show drifts and rare requests, and short ones are free of earlier incidents.
const HORIZONS: [i64; 7] =
    [HISTORY, 360 * MINUTE, 120 * MINUTE, 40 * MINUTE, 15 * MINUTE, 8 * MINUTE, 4 * MINUTE];
/// A rollout does harm for this long.
pub const BLIP: i64 = 30 * SECOND;
/// A rise must reach its whole floor if it or its baseline is this short. The floor falls in proportion until they are `LONG`.
const SHORT: i64 = 2 * MINUTE;
const LONG: i64 = 10 * MINUTE;
/// Bursts that are further apart are separate incidents.
const PAUSE_MAX: i64 = 30 * MINUTE;

/// How much a measure must rise to be a symptom. As with an error budget, less suffices if it lasts longer. Causes have no floor.
#[derive(Clone, Copy)]
pub struct Floor {
    pub relative: f64,
    pub absolute: f64,
    pub score: f64,
}

#[derive(Clone, Copy, Debug)]
pub struct Shift {
    pub window: Window,
    pub contrast: Contrast,
}

struct Search<'t> {
    track: &'t Track<'t>,
    cells: &'t [Cell],
    floor: Floor,
}

impl Track<'_> {
    /// The latest rise that still lasts.
    pub fn shift(&self, at: i64, floor: Floor) -> Option<Shift> {
        if !self.is_fresh(at) {
            return None;
        }
        let search = Search { track: self, cells: self.history(at), floor };
        let mut starts = HORIZONS.map(|length| search.cells.len() - self.since(at - length).len()).to_vec();
        starts.dedup();
        starts.into_iter().filter_map(|start| search.within(start)).reduce(|long, short| {
            let is_step = short.window.onset == short.window.present;
            let is_further =
                long.window.precedes(short.window) && short.contrast.added() >= long.contrast.added() / 4.0;
            // A near baseline is the better one, unless it has far less to say.
            let is_same = long.window.onset == short.window.onset
                && short.contrast.before.count >= short.contrast.now.count;
            if is_step && (is_further || is_same) { short } else { long }
        })
    }
}

impl Floor {
    /// For a measure that an alert has already pointed at.
    pub fn lowered(self) -> Self {
        Self { relative: self.relative / 4.0, absolute: self.absolute / 4.0, score: CLEAR }
    }

    /// What must be added to a level for a length of time.
    pub fn above(self, scale: Scale, level: f64, length: i64) -> f64 {
        let base = if scale == Scale::Share { level.min(1.0 / self.relative) } else { level };
        (self.relative * base + self.absolute) * SHORT as f64 / length.clamp(SHORT, LONG) as f64
    }
}

impl Search<'_> {
    fn within(&self, start: usize) -> Option<Shift> {
        let (cells, scale) = (self.cells, self.track.scale);
        let step = start + best_step(&cells[start..])?;
        let (before, now) = (sum(&cells[start..step]), sum(&cells[step..]));
        // A step through a drift has a part of it on either side.
        if now.level() - before.level() < self.floor.above(scale, before.level(), LONG) / 2.0 {
            return None;
        }
        let unit = scale.unit_variance_for(&cells[..step], &cells[step..]);
        let bursts = self.bursts(start, step, unit);
        if let [first, _, .., last] = &bursts[..] {
            let pauses =
                bursts.windows(2).map(|pair| cells[pair[1].start].start - cells[pair[0].end - 1].end);
            let pause = pauses.max()?;
            let is_new = length(&cells[..first.start]) > 2 * pause;
            if is_new && length(&cells[last.end..]) <= pause * 3 / 2 {
                let from = cells[first.start].start - 2 * length(&cells[first.start..]);
                let start = cells.partition_point(|cell| cell.end < from);
                if let Some(shift) = self.test(start..first.start, first.start, unit) {
                    return Some(shift);
                }
            }
            // Bursts that have always come are the measure's own variation, unless this one is far longer or higher.
            let excess = |burst: &Range<usize>| self.excess(burst.clone(), before.level());
            let present = bursts.iter().filter(|burst| burst.end > step).map(excess).reduce(f64::max);
            if present.is_some_and(|present| {
                bursts.iter().filter(|burst| excess(burst) >= present / 2.0).count() > 3
            }) {
                return None;
            }
        }
        let (onset, present) = match ramp(&cells[start..], step - start) {
            Some(foot) => (start + foot, step),
            None => [self.first_sign(start, step, unit); 2].into(),
        };
        // A longer horizon sees more of the baseline.
        if start > 0 && length(&cells[start..onset]) < length(&cells[onset..]) / 4 {
            return None;
        }
        self.test(start..onset, present, unit).filter(|shift| !self.has_ended(present, shift.contrast, unit))
    }

    fn test(&self, baseline: Range<usize>, present: usize, unit: f64) -> Option<Shift> {
        let (cells, scale, first) = (self.cells, self.track.scale, self.cells[baseline.end]);
        let since = first.end.min(first.start + STEP);
        let (from, onset) = (cells[baseline.start].start, first.start);
        let mut window = Window { from, onset, present: cells[present].start, since, slack: 0 };
        let contrast = self.track.contrast(window).filter(|_| !baseline.is_empty())?;
        let lasted = length(&cells[present..]);
        let least =
            self.floor.above(scale, contrast.before.level(), lasted.min(length(&cells[..baseline.end])));
        let rest = without_blips(&cells[present..], scale, unit);
        // The end of a dip is no rise.
        let usual = median(cells[..baseline.end].iter().map(|cell| cell.sum.level()))?;
        let holds = contrast.score >= self.floor.score
            && contrast.added() >= least
            && contrast.now.level() - usual >= least / 2.0
            && rest.level() - contrast.before.level() >= least / 2.0
            && scale.score(contrast.before, rest, unit) >= self.floor.score * 2.0 / 3.0;
        // The onset is uncertain by the time that it takes to tell the levels apart.
        let to_tell =
            lasted as f64 * (CLEAR / scale.score(contrast.before, contrast.now, unit)).powi(2).min(1.0);
        let unseen = (onset - cells[baseline.end - 1].start - STEP).min(LONG);
        window.slack = (first.end - since).max(unseen).max(to_tell as i64).max((window.present - onset) / 2);
        holds.then_some(Shift { window, contrast })
    }

    /// A rise that escalates counts from its first, still small step.
    fn first_sign(&self, start: usize, mut step: usize, unit: f64) -> usize {
        let scale = self.track.scale;
        let added = sum(&self.cells[step..]).level() - sum(&self.cells[start..step]).level();
        let earliest = self.cells[step].start - SHORT;
        while step > start + 2 && self.cells[step - 1].end > earliest {
            let (before, cell) = (sum(&self.cells[start..step - 1]), self.cells[step - 1].sum);
            let least = self.floor.above(scale, before.level(), SHORT).min(added / 4.0);
            if cell.level() - before.level() < least || scale.score(before, cell, unit) < CLEAR {
                break;
            }
            step -= 1;
        }
        step
    }

    /// Whether the latest cells are back at the baseline.
    fn has_ended(&self, present: usize, contrast: Contrast, unit: f64) -> bool {
        let (scale, usual) = (self.track.scale, contrast.before.level());
        let normal = usual + self.floor.above(scale, usual, SHORT).min(contrast.added() / 4.0);
        let mut latest = Sum::default();
        (present + 1..self.cells.len()).rev().any(|index| {
            latest = latest + self.cells[index].sum;
            length(&self.cells[index..]) >= BLIP
                && latest.level() <= normal
                && scale.score(latest, contrast.now - latest, unit) >= CLEAR.midpoint(CERTAIN)
        })
    }

    /// The latest series of high periods, with clear pauses between them.
    fn bursts(&self, start: usize, step: usize, unit: f64) -> Vec<Range<usize>> {
        let (cells, scale) = (self.cells, self.track.scale);
        let (before, now) = (sum(&cells[start..step]), sum(&cells[step..]));
        let high = before.level() + (now.level() - before.level()) / 4.0;
        let (mut bursts, mut end) = (Vec::<Range<usize>>::new(), 0);
        for run in cells.chunk_by(|a, b| (a.sum.level() > high) == (b.sum.level() > high)) {
            let first = end;
            end += run.len();
            if sum(run).level() <= high || scale.score(before, sum(run), unit) < CERTAIN {
                continue;
            }
            let pause = &cells[bursts.last().map_or(first, |last| last.end)..first];
            let is_pause = length(pause) >= BLIP
                && sum(pause).level() <= high
                && scale.score(sum(pause), sum(run), unit) >= CLEAR.midpoint(CERTAIN);
            match bursts.last_mut() {
                Some(last) if !is_pause => last.end = end,
                _ => {
                    bursts.retain(|_| length(pause) <= PAUSE_MAX);
                    bursts.push(first..end);
                }
            }
        }
        bursts
    }

    /// The area above a level.
    fn excess(&self, cells: Range<usize>, level: f64) -> f64 {
        let cells = &self.cells[cells];
        (sum(cells).level() - level) * length(cells) as f64
    }
}

/// The upward step that fits best. Square roots keep the highest cells from deciding alone.
fn best_step(cells: &[Cell]) -> Option<usize> {
    let (all, mut before, mut best) = (sum(cells), Sum::default(), (0.0, None));
    for step in 1..cells.len() {
        before = before + cells[step - 1].sum;
        let now = all - before;
        let fit = (now.level().sqrt() - before.level().sqrt()) * (before.count * now.count).sqrt();
        if fit > best.0 && step >= 2 && length(&cells[step..]) > BLIP {
            best = (fit, Some(step));
        }
    }
    best.1
}

/// The foot of a straight ramp, if that fits clearly better than any step, by least squares.
fn ramp(cells: &[Cell], step: usize) -> Option<usize> {
    let (all, end) = (sum(cells), cells.last()?.end);
    let time = |time: i64| (time - end) as f64 / MINUTE as f64;
    let deviation = |sum: Sum| sum.total - sum.count * all.level();
    // The moments of the cells from the foot on.
    let [mut count, mut times, mut squares, mut deviations, mut products] = [0.0; 5];
    let (mut gain, mut best, mut of_step) = (0.0, step, 0.0_f64);
    for (index, cell) in cells.iter().enumerate().skip(1).rev() {
        let (middle, foot) = (time(cell.middle()), time(cell.start));
        count += cell.sum.count;
        times += cell.sum.count * middle;
        squares += cell.sum.count * middle * middle;
        deviations += deviation(cell.sum);
        products += deviation(cell.sum) * middle;
        let spread =
            squares - 2.0 * foot * times + foot * foot * count - (times - foot * count).powi(2) / all.count;
        let explained = (products - foot * deviations).max(0.0).powi(2) / spread;
        of_step = of_step.max(deviations.max(0.0).powi(2) * all.count / (count * (all.count - count)));
        if index < step && explained > gain {
            (gain, best) = (explained, index);
        }
    }
    let total: f64 = cells.iter().map(|cell| deviation(cell.sum).powi(2) / cell.sum.count).sum();
    let is_better = gain - of_step > (total - gain) / (cells.len() - best) as f64;
    (is_better && length(&cells[best..]) >= 2 * SHORT).then_some(best)
}

/// The sum without the worst moments, and without further outliers in up to a tenth of the time.
fn without_blips(cells: &[Cell], scale: Scale, unit: f64) -> Sum {
    let (all, mut worst) = (sum(cells), cells.to_vec());
    let excess = |cell: &Cell| cell.sum.total - cell.sum.count * all.level();
    worst.sort_by(|a, b| excess(b).total_cmp(&excess(a)));
    let (mut rest, mut removed) = (all, 0);
    for cell in worst {
        let own = cell.end - cell.start;
        // A long cell may hold a lasting fault, and cannot tell.
        let is_blip = removed + own / 2 <= BLIP && own < SHORT;
        let is_outlier = removed < length(cells) / 10
            && own <= length(cells) / 3
            && scale.score(all, cell.sum, unit) >= CLEAR;
        if !is_blip && !is_outlier {
            break;
        }
        // A blip cannot have failed more than its own time's requests of a longer cell.
        if scale == Scale::Share && own > BLIP && cells.len() == 1 {
            let blip = cell.sum.count * BLIP as f64 / own as f64;
            return rest - Sum { count: blip, total: blip };
        }
        (rest, removed) = (rest - cell.sum, removed + own);
    }
    rest
}
