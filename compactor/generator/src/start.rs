//! The generator's configuration keys, and its start within a process.

use std::sync::Arc;

use sextant_config::{Key, Kind};
use sextant_model::clock;
use sextant_process::Process;
use tokio::time::MissedTickBehavior;

use crate::{Generator, GeneratorMetrics};

/// The generator's configuration keys.
pub const KEYS: &[Key] = &[
    Key::new(
        "generator.interval",
        Kind::Duration,
        "5s",
        "How often new spans are added to the span metrics and the service graph. Compactors do this.",
    )
    .checked_by(sextant_config::above_zero),
    Key::new(
        "generator.listen",
        Kind::Listen,
        "off",
        "gRPC listener at which a compactor takes a share of the span metrics of other compactors' large tenants. It uses `cluster_tls`.",
    ),
];

/// Adds the generator's task to `process`.
pub fn start_generator(process: &mut Process, mut generator: Generator) -> Arc<GeneratorMetrics> {
    generator.context.authenticator.get_or_init(|| process.authenticator.clone());
    let metrics = generator.metrics().clone();
    let (interval, shutdown) = (process.config.duration("generator.interval"), process.until_shutdown());
    let passes = async move {
        let mut ticks = tokio::time::interval(interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            while generator.pass(clock::now_ms()).await {}
        }
    };
    // A round can be dropped at any point.
    process
        .add_task(async move { drop(futures::future::select(Box::pin(shutdown), Box::pin(passes)).await) });
    metrics
}
