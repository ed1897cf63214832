//! A tenant's own configuration, in the format of Mimir's API. With a scope, these routes serve that team's configuration `default`.

use std::collections::BTreeMap;

use axum::{
    Json,
    body::Bytes,
    extract::State,
    http::{StatusCode, header},
    response::IntoResponse,
};
use prost::Message;
use serde::{Deserialize, Serialize, de::IgnoredAny};
use serde_json::json;
use sextant_alert_receivers::Courier;
use sextant_alert_routing::Config;
use sextant_alert_templates::Templates;
use sextant_config::yaml::{self, Document};
use sextant_kv::Priority;
use sextant_model::ErrorClass;
use sextant_proto::WriteError;

use super::{
    Answer, Failure, Shared, blocking,
    teams::{self, Named},
};
use crate::{
    manager::store_error,
    records::{Key, Upload, read},
};

const UPLOAD_BYTES_MAX: usize = 4 << 20;
const TEMPLATE_FILES_MAX: usize = 100;
/// What stands for a secret in a configuration that was read back.
const PLACEHOLDER: &str = "<secret>";

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Envelope {
    template_files: Option<BTreeMap<String, String>>,
    alertmanager_config: String,
}

pub async fn get(State(manager): Shared, Named { caller: id, team }: Named) -> Answer {
    let tenant = manager.current(&id).await?;
    let (upload, setup) = if team.owner.is_empty() {
        let upload = read::<Upload>(&manager.store.view(), &Key::Config.of(&id));
        let none = || WriteError::new(ErrorClass::NotFound, "this tenant has not uploaded a configuration");
        (upload.ok_or_else(none)?, manager.state(&tenant).setup.clone())
    } else {
        teams::stored(&manager, &id, &team).await?
    };
    let template_files = Some(upload.template_files);
    let envelope = Envelope { template_files, alertmanager_config: setup.config.redacted.clone() };
    let text = serde_yaml_ng::to_string(&envelope)
        .map_err(|error| WriteError::new(ErrorClass::Internal, error.to_string()))?;
    Ok(([(header::CONTENT_TYPE, "application/yaml")], text).into_response())
}

pub async fn post(State(manager): Shared, named: Named, body: Bytes) -> Answer {
    if !named.team.owner.is_empty() {
        return teams::post(State(manager), named, body).await;
    }
    let tenant = named.caller;
    if body.len() > UPLOAD_BYTES_MAX {
        let reason = format!("the configuration has {} bytes; the limit is {UPLOAD_BYTES_MAX}", body.len());
        return Err(WriteError::new(ErrorClass::TooLarge, reason).into());
    }
    let courier = manager.courier.clone();
    let (upload, warnings) = blocking(move || parse(&body, &courier)).await?.map_err(Failure::bad_request)?;
    let (key, value) = (Key::Config.of(&tenant), Bytes::from(upload.encode_to_vec()));
    manager.store.sync().await.map_err(store_error)?;
    let stored = manager.store.update(|table, transaction| {
        if table.get(&key) != Some(&value) {
            let bytes_max = manager.limits.of(&tenant).max_alerting_state_bytes;
            transaction.limit_growth(bytes_max, Priority::Highest, key.clone());
            transaction.put(&key, value.clone());
        }
        Ok(())
    });
    stored.await.map_err(store_error)?;
    Ok((StatusCode::CREATED, Json(json!({"status": "success", "warnings": warnings}))).into_response())
}

pub async fn delete(State(manager): Shared, named: Named) -> Answer<()> {
    if !named.team.owner.is_empty() {
        return teams::delete(State(manager), named).await;
    }
    let key = Key::Config.of(&named.caller);
    manager.store.sync().await.map_err(store_error)?;
    let deleted = manager.store.update(|table, transaction| {
        if table.get(&key).is_some() {
            transaction.delete(&key);
        }
        Ok(())
    });
    Ok(deleted.await.map_err(store_error)?)
}

/// Reads an envelope or a plain `alertmanager.yml`.
pub fn read_upload(body: &[u8]) -> Result<Upload, String> {
    let upload = unwrap(body).map_err(|error| error.to_string())?;
    if upload.config.contains(PLACEHOLDER) {
        return Err(format!(
            "the configuration contains the placeholder {PLACEHOLDER}; put the secret in its place"
        ));
    }
    if upload.template_files.len() > TEMPLATE_FILES_MAX {
        return Err(format!("template_files has more than {TEMPLATE_FILES_MAX} files"));
    }
    Ok(upload)
}

/// Validates an upload, and returns it with its warnings.
pub fn parse(body: &[u8], courier: &Courier) -> Result<(Upload, Vec<String>), String> {
    let upload = read_upload(body)?;
    let Config { mut warnings, templates, .. } =
        Config::parse_upload(&upload.config, courier).map_err(|error| error.to_string())?;
    Templates::parse(&upload.template_files).map_err(|error| error.to_string())?;
    for pattern in templates {
        let name = glob::Pattern::new(pattern.rsplit('/').next().unwrap_or_default());
        if !name.is_ok_and(|name| upload.template_files.keys().any(|file| name.matches(file))) {
            warnings.push(format!("templates: {pattern:?} matches none of template_files"));
        }
    }
    Ok((upload, warnings))
}

fn unwrap(body: &[u8]) -> Result<Upload, yaml::Error> {
    let text = yaml::decode(body)?;
    let document = Document::parse(&text)?;
    let keys: BTreeMap<String, IgnoredAny> = document.deserialize().unwrap_or_default();
    if !keys.contains_key("alertmanager_config") && !keys.contains_key("template_files") {
        return Ok(Upload { config: text, template_files: BTreeMap::new() });
    }
    let Envelope { template_files, alertmanager_config } = document.deserialize()?;
    Ok(Upload { config: alertmanager_config, template_files: template_files.unwrap_or_default() })
}
