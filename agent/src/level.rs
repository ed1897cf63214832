//! Follows the backend's compatibility level. A copy in the data directory bridges a restart during an outage.

use std::{path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use bytes::Bytes;
use sextant_agent_buffer::Transport;
use sextant_agent_source::Context;
use sextant_compatibility::{Behaviour, Compatibility, Record};
use sextant_config::Config;

pub(crate) const TRIM: &str = "agent.scrape.trim_by_level";
pub(crate) const ORIGIN: &str = "agent.scrape.origin_by_level";
pub(crate) const HOST_POD: &str = "agent.host_pod_by_level";
pub(crate) const PREFER_MONITORS: &str = "agent.scrape.prefer_monitors";

const PATH: &str = "/api/v1/compatibility";
const INTERVAL: Duration = Duration::from_secs(60);
/// Until the level is known, the agent may write series that it will not continue.
const FIRST_RETRY: Duration = Duration::from_secs(1);
const START_WAIT: Duration = Duration::from_secs(2);

/// Whether monitors win over the agent's own collection.
#[derive(Clone, Default)]
pub(crate) struct Preference {
    /// Without a choice, the level decides.
    pub choice: Option<bool>,
    pub level: Compatibility,
}

impl Preference {
    pub fn choice_in(config: &Config) -> Option<bool> {
        config.text(PREFER_MONITORS).parse().ok()
    }

    pub fn is_on(&self) -> bool {
        self.choice.unwrap_or_else(|| self.level.has(Behaviour::PreferredMonitors))
    }
}

/// Asks for the level. It fails only if the backend does not answer.
pub(crate) async fn request(backend: &dyn Transport) -> Result<http::Response<Bytes>> {
    backend.call(http::Request::get(PATH).body(Bytes::new())?).await.map_err(anyhow::Error::msg)
}

pub(crate) struct Follower {
    level: Compatibility,
    transport: Arc<dyn Transport>,
    copy: PathBuf,
}

impl Follower {
    /// Sets `level` if the copy or a prompt backend has it.
    pub(crate) async fn start(
        level: Compatibility,
        transport: Arc<dyn Transport>,
        context: &Context,
    ) -> Self {
        let follower = Self { level, transport, copy: context.data_dir.join("compatibility") };
        if let Ok(json) = std::fs::read(&follower.copy)
            && let Ok(record) = Record::from_json(&json)
        {
            follower.level.set(record);
        }
        let _ = tokio::time::timeout(START_WAIT, follower.ask()).await;
        follower
    }

    pub(crate) async fn run(self) {
        let mut retry = FIRST_RETRY;
        let mut is_reported = false;
        loop {
            let pause = if self.level.record().is_some() { INTERVAL } else { retry };
            tokio::time::sleep(pause).await;
            retry = INTERVAL.min(retry + FIRST_RETRY);
            match self.ask().await {
                Ok(()) => is_reported = false,
                Err(error) if !is_reported => {
                    tracing::warn!(%error, "cannot follow the backend's compatibility level; the defaults stay as they are");
                    is_reported = true;
                }
                Err(_) => {}
            }
        }
    }

    async fn ask(&self) -> Result<()> {
        let response = request(&*self.transport).await?;
        ensure!(response.status().is_success(), "{PATH}: {}", response.status());
        let record = Record::from_json(response.body())?;
        if self.level.record().as_ref() != Some(&record) {
            tracing::info!(compatibility = %record.level(), "following the backend's compatibility level");
            self.level.set(record);
            std::fs::write(&self.copy, response.body())?;
        }
        Ok(())
    }
}
