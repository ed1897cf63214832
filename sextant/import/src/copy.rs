//! Walks the time range in slices, oldest first, so that blocks cover short ranges and `out_of_order_window` is met.
//!
//! After an empty slice, ranges of doubling length are probed for a first series. So the default start, 1970, costs a few dozen reads.

use std::ops::RangeInclusive;

use anyhow::{Context, Result};
use sextant_model::Matcher;
use sextant_runtime::fault;

use crate::{
    chunk::UnknownEncoding,
    endpoint::{Backoff, Failure},
    options::{Options, STEP_MIN_MS},
    progress::{self, Progress, time},
    source::Source,
    state::State,
    writer::Writer,
};

/// Why a slice is incomplete. The writer has already retried.
#[derive(Debug, thiserror::Error)]
enum Stop {
    #[error(transparent)]
    Source(#[from] Failure),
    #[error(transparent)]
    Destination(#[from] anyhow::Error),
}

struct Import {
    source: Source,
    selectors: Vec<Vec<Matcher>>,
    writer: Writer,
    state: State,
    progress: Progress,
}

/// Copies what the state file does not cover, and returns a summary.
pub async fn run(options: Options) -> Result<String> {
    let Options { job, source, destination, selectors, is_streaming, step_ms, state_file } = options;
    let shown = state_file.display();
    let state = match State::load(&state_file, &job).with_context(|| format!("state file {shown}"))? {
        Some(state) if state.next_ms > state.end_ms => {
            return Ok(format!("already {}; delete {shown} to start over", summary(&state)));
        }
        Some(state) => {
            progress::note(format_args!("resuming at {} from {shown}", time(state.next_ms)));
            state
        }
        None => State::new(&job)?,
    };
    state.save(&state_file)?;
    let mut import = Import {
        source: Source {
            is_export: source.api.shown().ends_with("/api/v1/export"),
            endpoint: source,
            is_streaming,
        },
        selectors,
        writer: Writer::new(destination, job.label, job.drop_label),
        progress: Progress::new(&state),
        state,
    };
    let copied = import.copy_all(step_ms, |state| state.save(&state_file)).await;
    let Import { state, progress, .. } = import;
    copied.with_context(|| format!("stopped at {}; the same command resumes there", time(state.next_ms)))?;
    progress::note(progress.line(&state, 0));
    if state.samples == 0 {
        progress::note("warning: the source has no matching samples in this time range");
    }
    if state.expired > 0 {
        progress::note(format_args!(
            "warning: to keep all samples, raise the limit `retention` or the period in `retention_series`, delete {shown} and import again"
        ));
    }
    Ok(summary(&state))
}

fn summary(State { samples, expired, end_ms, .. }: &State) -> String {
    let mut summary = format!("imported {samples} samples up to {}", time(*end_ms));
    if *expired > 0 {
        summary += &format!("; {expired} of them are beyond the tenant's retention and are not kept");
    }
    summary
}

impl Import {
    async fn copy_all(&mut self, mut step_ms: i64, save: impl Fn(&State) -> Result<()>) -> Result<()> {
        let (mut steps, mut backoff) = (1, Backoff::default());
        while self.state.next_ms <= self.state.end_ms {
            // Aligned, like Prometheus' blocks.
            let from = self.state.next_ms;
            let slice = from..=((from.div_euclid(step_ms) + steps) * step_ms - 1).min(self.state.end_ms);
            if steps > 1 {
                match self.is_empty(&slice).await {
                    Ok(true) => (self.state.next_ms, steps) = (slice.end() + 1, steps * 2),
                    // The source may limit the range of a query.
                    Ok(false) | Err(_) => steps /= 2,
                }
                continue;
            }
            match self.copy_slice(&slice).await {
                Ok(0) => (self.state.next_ms, steps, backoff) = (slice.end() + 1, 2, Backoff::default()),
                Ok(samples) => {
                    fault::hit("import.before_save")?;
                    (self.state.next_ms, backoff) = (slice.end() + 1, Backoff::default());
                    self.state.first_ms.get_or_insert(from);
                    self.state.samples += samples;
                    save(&self.state)?;
                    self.progress.update(&self.state, 0);
                }
                Err(Stop::Source(Failure::Rejected(_))) if step_ms > STEP_MIN_MS => {
                    step_ms = (step_ms / 2).max(STEP_MIN_MS)
                }
                Err(Stop::Source(Failure::Fatal(error)))
                    if error.is::<UnknownEncoding>() && self.source.is_streaming =>
                {
                    progress::note(format_args!("warning: {error:#}; requesting plain samples instead"));
                    self.source.is_streaming = false;
                }
                Err(Stop::Destination(error)) => return Err(error),
                Err(Stop::Source(failure)) => backoff.wait(&self.source.endpoint, failure).await?,
            }
        }
        save(&self.state)
    }

    async fn is_empty(&mut self, range: &RangeInclusive<i64>) -> Result<bool, Failure> {
        for selector in &self.selectors {
            if self.source.read(selector, range).await?.next().await?.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the number of samples, once all are acknowledged.
    async fn copy_slice(&mut self, slice: &RangeInclusive<i64>) -> Result<u64, Stop> {
        // What a failed attempt has left must not be counted twice.
        self.writer.finish().await?;
        let mut samples = 0;
        for selector in &self.selectors {
            let mut response = self.source.read(selector, slice).await?;
            while let Some(mut series) = response.next().await? {
                self.writer.begin_series(std::mem::take(&mut series.labels));
                for point in series.into_points() {
                    let point = point.map_err(Failure::Fatal)?;
                    // A chunk may reach into the neighbouring slices.
                    if slice.contains(&point.time()) {
                        self.writer.push(&point);
                        samples += 1;
                    }
                    if self.writer.is_full() {
                        self.writer.send().await?;
                        self.progress.update(&self.state, samples);
                    }
                }
            }
        }
        let expired = self.writer.finish().await?;
        if expired > 0 && self.state.expired == 0 {
            progress::note(format_args!(
                "warning: the samples of {} are beyond the tenant's retention",
                time(*slice.start())
            ));
        }
        self.state.expired += expired;
        Ok(samples)
    }
}
