//! The rate at which a partition is written, as a moving average.

/// The time after which a batch counts 1/e as much.
const WINDOW_MS: f64 = 60_000.0;

#[derive(Clone, Copy, Default)]
pub(super) struct Load {
    bytes: f64,
    last_ms: i64,
}

impl Load {
    /// Batches count at the time when they were sent, so that a replay is no burst. A sender's clock that is ahead of `now_ms` must
    /// not stop the decay.
    pub(super) fn add(&mut self, bytes: usize, sent_ms: i64, now_ms: i64) {
        let at_ms = sent_ms.max(self.last_ms).min(now_ms);
        let passed_ms = at_ms.saturating_sub(self.last_ms).max(0) as f64;
        *self = Self { bytes: self.bytes * (-passed_ms / WINDOW_MS).exp() + bytes as f64, last_ms: at_ms };
    }

    /// Bytes a second, at the last batch.
    pub(super) fn rate(self) -> u64 {
        (self.bytes * 1000.0 / WINDOW_MS) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replays_and_wrong_clocks_leave_the_rate_as_it_is() {
        const HOUR: i64 = 3_600_000;
        for (skew_ms, is_replay) in [(0, false), (0, true), (HOUR, false), (-HOUR, false)] {
            let mut load = Load::default();
            for i in 0..6000 {
                let t = 2 * HOUR + i * 100;
                load.add(1000, t + i % 2 * skew_ms, if is_replay { 9 * HOUR } else { t });
            }
            assert!(load.rate().abs_diff(10_000) < 100, "{skew_ms}, {is_replay}: {}", load.rate());
        }
    }
}
