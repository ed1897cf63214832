//! Decides which source is used if several count the same requests.

/// What speaks against a source. The one with the lowest [penalty](Self::penalty) is used. The built-in rules add up the same constants.
#[derive(Clone, Copy, Debug, Default)]
pub struct Standing {
    /// It is what callers see, rather than the server itself.
    pub is_of_callers: bool,
    pub requests: f64,
    /// The requests whose outcome it does not know.
    pub unknown: f64,
    /// For span metrics, the requests that the Collector has counted.
    pub before_sampling: f64,
    pub has_durations: bool,
    /// Its position in the table.
    pub rank: i32,
}

impl Standing {
    // Each outweighs all later ones together, and any rank.
    pub const OF_CALLERS: i32 = 16_000;
    pub const IDLE: i32 = 8_000;
    pub const BLIND: i32 = 4_000;
    pub const SAMPLED: i32 = 2_000;
    pub const UNTIMED: i32 = 1_000;

    /// A source is blind if it does not know the outcome of more than this share.
    pub const UNKNOWN_SHARE_MAX: f64 = 0.5;
    /// Spans were sampled, perhaps in favour of failures, if the Collector has counted more than this many times as many.
    pub const COLLECTOR_EXCESS: f64 = 1.2;

    pub fn penalty(&self) -> i32 {
        let flaws = [
            (self.is_of_callers, Self::OF_CALLERS),
            (self.requests == 0.0, Self::IDLE),
            (self.unknown > Self::UNKNOWN_SHARE_MAX * self.requests, Self::BLIND),
            (self.before_sampling > Self::COLLECTOR_EXCESS * self.requests, Self::SAMPLED),
            (!self.has_durations, Self::UNTIMED),
        ];
        self.rank + flaws.into_iter().filter(|(applies, _)| *applies).map(|(_, weight)| weight).sum::<i32>()
    }
}
