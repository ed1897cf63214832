//! An agent that scrapes, and the sink that it writes to.

use std::{fs, sync::Arc};

use sextant_agent::{Agent, AgentConfig, ScrapeConfigs};
use tempfile::NamedTempFile;
use tokio::sync::watch;

use crate::target_double::Recorder;

/// An agent that runs and collects nothing of this host.
pub struct Running {
    /// What it has written.
    pub sink: Arc<Recorder>,
    /// The agent.
    pub agent: Arc<Agent>,
    /// The configuration, if [`Self::start`] wrote it.
    file: Option<NamedTempFile>,
    stop: watch::Sender<bool>,
    task: tokio::task::JoinHandle<()>,
}

impl Running {
    /// Starts one with a configuration.
    pub fn start(yaml: &str) -> Self {
        ScrapeConfigs::from_yaml(yaml).expect("a valid configuration");
        let file = NamedTempFile::new().expect("a file");
        fs::write(&file, yaml).expect("a file");
        let sink = Arc::new(Recorder::default());
        let scrape_config_file = Some(file.path().to_owned());
        let config = AgentConfig { host_metrics: false, scrape_config_file, ..AgentConfig::default() };
        Self { file: Some(file), ..Self::of(Agent::new(config, sink.clone()), sink) }
    }

    /// Replaces the configuration that it started with.
    pub async fn reconfigure(&self, yaml: &str) {
        fs::write(self.file.as_ref().expect("its own file"), yaml).expect("a file");
        self.agent.reload().await.expect("the agent runs, and the file is valid");
    }

    /// Runs an agent.
    pub fn of(agent: Agent, sink: Arc<Recorder>) -> Self {
        let agent = Arc::new(agent);
        let (stop, stopped) = watch::channel(false);
        let run = Arc::clone(&agent);
        let task = tokio::spawn(async move { run.run(stopped).await });
        Self { sink, agent, file: None, stop, task }
    }

    /// Stops it and waits until it has ended.
    pub async fn end(self) -> Arc<Recorder> {
        self.stop.send(true).expect("the agent runs");
        self.task.await.expect("the agent ends");
        self.sink
    }

    /// The value of one of the agent's own metrics.
    pub fn metric(&self, name: &str) -> f64 {
        let mut text = String::new();
        sextant_runtime::metrics::append_text(&mut text, |metrics| self.agent.metrics().collect(metrics));
        let line = text.lines().find_map(|l| l.strip_prefix(name)?.strip_prefix(' '));
        line.and_then(|v| v.parse().ok()).unwrap_or_else(|| panic!("no metric {name}"))
    }

    /// Waits until the last error of the only target is as expected, and gives it. A machine under load may let a scrape
    /// run out of time before.
    pub async fn error(&self, is_expected: impl Fn(&str) -> bool) -> String {
        sextant_testkit::eventually_async(async || match self.agent.targets().active_targets.as_slice() {
            [target] if is_expected(&target.last_error) => Ok(target.last_error.clone()),
            targets => Err(format!("{targets:?}")),
        })
        .await
    }
}
