//! The sections that configure Prometheus' Alertmanager's own telemetry. Their outline is checked, and nothing acts on them.

use std::collections::BTreeMap;

use serde::{Deserialize, de::IgnoredAny};

use crate::written::Invalid;

type Section = BTreeMap<String, IgnoredAny>;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Tracing {
    endpoint: String,
    client_type: Option<String>,
    compression: String,
    #[serde(rename = "sampling_fraction")]
    _sampling_fraction: f64,
    #[serde(rename = "insecure")]
    _insecure: bool,
    #[serde(rename = "tls_config")]
    _tls_config: Section,
    #[serde(rename = "headers")]
    _headers: BTreeMap<String, Section>,
    #[serde(rename = "timeout")]
    _timeout: String,
}

impl Tracing {
    pub fn check(&self) -> Result<(), Invalid> {
        if self.endpoint.is_empty() {
            Err(Invalid::new("tracing", "endpoint is missing"))
        } else if !matches!(self.client_type.as_deref(), None | Some("http" | "grpc")) {
            Err(Invalid::new("tracing.client_type", "expected http or grpc"))
        } else if !matches!(self.compression.as_str(), "" | "gzip") {
            Err(Invalid::new("tracing.compression", "expected gzip"))
        } else {
            Ok(())
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct EventRecorder {
    file_outputs: Vec<Section>,
    webhook_outputs: Vec<Section>,
    kafka_outputs: Vec<Section>,
}

impl EventRecorder {
    pub fn check(&self) -> Result<(), Invalid> {
        let lists = [
            ("file_outputs", &self.file_outputs, Some("path")),
            ("webhook_outputs", &self.webhook_outputs, Some("url")),
            ("kafka_outputs", &self.kafka_outputs, None),
        ];
        for (list, outputs, required) in lists {
            if let Some(key) = required
                && let Some(index) = outputs.iter().position(|output| !output.contains_key(key))
            {
                return Err(Invalid::new(
                    format!("event_recorder.{list}[{index}]"),
                    format!("{key} is missing"),
                ));
            }
        }
        Ok(())
    }
}
