//! The types of receivers. Each file declares a service's keys and renders its message.

mod discord;
mod email;
mod opsgenie;
mod pagerduty;
mod slack;
mod teams;
mod telegram;
mod unsupported;
mod webhook;

use serde_json::Value as Json;

use crate::{
    config::{Kind, Rule, Schema, Section},
    error::Result,
    render::Fields,
    transport::Message,
};

pub(crate) struct Service {
    /// Its key in a receiver.
    pub key: &'static str,
    /// `None` if we cannot deliver to it.
    pub render: Option<fn(&Fields<'_>) -> Result<Message>>,
}

macro_rules! services {
    ($($key:ident: $schema:expr, $render:expr;)+) => {
        pub(crate) const SERVICES: &[Service] = &[$(Service { key: stringify!($key), render: $render },)+];

        pub(crate) const RECEIVER: Schema = Schema {
            keys: &["name", "labels", $(stringify!($key),)+],
            fields: &[
                ("name", Kind::Text),
                ("labels", Kind::Map(&Kind::Text)),
                $((stringify!($key), Kind::List(&Kind::Nested(&$schema))),)+
            ],
            rules: &[Rule::Required(&["name"]), Rule::Check(check_labels)],
        };
    };
}

services! {
    webhook_configs: webhook::SCHEMA, Some(webhook::render);
    email_configs: email::SCHEMA, Some(email::render);
    pagerduty_configs: pagerduty::SCHEMA, Some(pagerduty::render);
    opsgenie_configs: opsgenie::SCHEMA, Some(opsgenie::render);
    slack_configs: slack::SCHEMA, Some(slack::render);
    telegram_configs: telegram::SCHEMA, Some(telegram::render);
    discord_configs: discord::SCHEMA, Some(discord::render);
    msteams_configs: teams::CONNECTOR, Some(teams::render_connector);
    msteamsv2_configs: teams::WORKFLOW, Some(teams::render_workflow);
    incidentio_configs: unsupported::INCIDENTIO, None;
    jira_configs: unsupported::JIRA, None;
    mattermost_configs: unsupported::MATTERMOST, None;
    pushover_configs: unsupported::PUSHOVER, None;
    rocketchat_configs: unsupported::ROCKETCHAT, None;
    sns_configs: unsupported::SNS, None;
    victorops_configs: unsupported::VICTOROPS, None;
    webex_configs: unsupported::WEBEX, None;
    wechat_configs: unsupported::WECHAT, None;
}

fn check_labels(receiver: &Section) -> Result<(), String> {
    let name = receiver.text("name");
    match receiver.map("labels").find(|(label, value)| *label == "name" && value.text() != name) {
        Some(_) => Err(format!("the label \"name\" must equal the receiver's name, {name:?}")),
        None => Ok(()),
    }
}

/// Removes an object's empty fields, except for those in `kept`.
fn compact(mut object: Json, kept: &[&str]) -> Json {
    if let Json::Object(fields) = &mut object {
        fields.retain(|key, value| {
            let is_empty = value.is_null()
                || *value == ""
                || *value == false
                || value.as_array().is_some_and(Vec::is_empty);
            !is_empty || kept.contains(&key.as_str())
        });
    }
    object
}

/// The size of a value as JSON.
fn json_bytes(value: &Json) -> usize {
    value.to_string().len()
}
