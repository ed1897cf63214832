//! Measures the exclusive time of nested operators: time spent in an input counts for that input only.

use std::{
    cell::Cell,
    pin::pin,
    task::Poll,
    time::{Duration, Instant},
};

use datafusion::physical_plan::metrics::Time;
use futures::StreamExt;
use futures::{Stream, stream};

thread_local! {
    /// Time spent in measurements nested inside the current one on this thread.
    static WITHIN: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Adds the duration of `step` to `time`, excluding nested measurements.
fn measure<T>(time: &Time, step: impl FnOnce() -> T) -> T {
    let around = WITHIN.replace(Duration::ZERO);
    let begun = Instant::now();
    let done = step();
    let took = begun.elapsed();
    time.add_duration(took.saturating_sub(WITHIN.get()));
    WITHIN.set(around + took);
    done
}

/// Wraps a future and adds the duration of its polls to `time`.
pub async fn clocked<F: Future>(time: Time, future: F) -> F::Output {
    let mut future = pin!(future);
    std::future::poll_fn(|cx| measure(&time, || future.as_mut().poll(cx))).await
}

/// Wraps a stream and adds the duration of its polls to `time`.
pub fn clocked_stream<S: Stream + Unpin>(time: Time, mut stream: S) -> impl Stream<Item = S::Item> {
    stream::poll_fn(move |cx| -> Poll<Option<S::Item>> { measure(&time, || stream.poll_next_unpin(cx)) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_inputs_take_is_theirs() {
        let (outer, inner) = (Time::new(), Time::new());
        let spin = |ms| {
            let begun = Instant::now();
            while begun.elapsed() < Duration::from_millis(ms) {}
        };
        let begun = Instant::now();
        measure(&outer, || {
            measure(&inner, || spin(3));
            measure(&inner, || spin(2));
            spin(1);
        });
        let all = begun.elapsed().as_nanos() as usize;
        assert!(inner.value() >= 5_000_000 && outer.value() >= 1_000_000, "{inner} {outer}");
        assert!(inner.value() + outer.value() <= all, "{inner} and {outer} of {all} ns");
    }
}
