//! When an agent sends exchanges: at every poll while it is busy, seldom while it has little, and never while it is silent.

/// Any longer, and other agents' lookups would often be deferred: their 2 s must also cover a margin and one poll.
const INTERVAL_NS: u64 = 1_250_000_000;
/// This many calls and lookups are worth a request of their own.
const BUSY_KEYS: usize = 256;
/// After this long without a call or a lookup, an agent stops reporting its progress.
const SILENT_NS: u64 = 120_000_000_000;

/// What an agent must send now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// Its calls and lookups, or else an empty exchange, which tells it from an agent that is behind.
    Exchange,
    /// An empty exchange without `lag_ms`, so that no lookup waits for it.
    Leave,
}

/// One agent's schedule.
#[derive(Default)]
pub struct Pace {
    next_ns: u64,
    active_ns: Option<u64>,
    has_left: bool,
}

impl Pace {
    /// Call it four times a second, with the number of calls and lookups that are due.
    pub fn poll(&mut self, now_ns: u64, keys: usize) -> Option<Due> {
        let active_ns = self.active_ns.get_or_insert(now_ns);
        if keys > 0 {
            (*active_ns, self.has_left) = (now_ns, false);
        }
        if self.has_left || keys < BUSY_KEYS && now_ns < self.next_ns {
            return None;
        }
        self.has_left = now_ns.saturating_sub(*active_ns) >= SILENT_NS;
        if self.has_left {
            return Some(Due::Leave);
        }
        self.next_ns = now_ns.saturating_add(INTERVAL_NS);
        Some(Due::Exchange)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exchanges_follow_activity() {
        let (mut pace, mut polls) = (Pace::default(), (0..).map(|poll| poll * 250_000_000));
        let minutes = [1000, 1, 0, 0, 0, 0, 1].map(|keys| {
            let sent = Vec::from_iter(polls.by_ref().take(240).filter_map(|now_ns| pace.poll(now_ns, keys)));
            (sent.len(), sent.last() == Some(&Due::Leave))
        });
        assert_eq!(minutes.map(|(count, _)| count), [240, 48, 48, 48, 0, 0, 48]);
        assert_eq!(minutes.iter().position(|(_, has_left)| *has_left), Some(3));
    }
}
