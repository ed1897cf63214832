//! Slack, through an incoming webhook or a bot's token. <https://docs.slack.dev/legacy/legacy-messaging/legacy-secondary-message-attachments>

use serde_json::{Value as Json, json};
use sextant_alert_templates::Format;

use super::{compact, has_authorization};
use crate::{
    config::{HTTP, SECRET, Schema, Section, schema},
    error::{Result, permanent},
    pace::Limit,
    render::{Fields, truncate},
    transport::{Call, Message, Outcome, Request, Response},
};

/// Per webhook, or per channel of a bot.
const LIMITS: &[Limit] = &[Limit(1, 1)];
const TITLE_CHARS_MAX: usize = 1024;
const TEXT_CHARS_MAX: usize = 40_000;
const FOOTER_CHARS_MAX: usize = 300;
const ACTION_VALUE_CHARS_MAX: usize = 2000;
const ACTIONS_MAX: usize = 5;
const POST_MESSAGE: &str = "https://slack.com/api/chat.postMessage";

pub(super) const SCHEMA: Schema = schema!({
        send_resolved | short_fields | link_names | update_message: Bool(false),
        http_config: Nested(&HTTP),
        api_url: SecretUrl,
        app_token: Secret,
        api_url_file | app_token_file: File,
        app_url: Url(""),
        channel | message_text | image_url | thumb_url: Template(""),
        username: Template(r#"{{ template "slack.default.username" . }}"#),
        color: Template(r#"{{ template "slack.default.color" . }}"#),
        title: Template(r#"{{ template "slack.default.title" . }}"#),
        title_link: Template(r#"{{ template "slack.default.titlelink" . }}"#),
        pretext: Template(r#"{{ template "slack.default.pretext" . }}"#),
        text: Template(r#"{{ template "slack.default.text" . }}"#),
        footer: Template(r#"{{ template "slack.default.footer" . }}"#),
        fallback: Template(r#"{{ template "slack.default.fallback" . }}"#),
        callback_id: Template(r#"{{ template "slack.default.callbackid" . }}"#),
        icon_emoji: Template(r#"{{ template "slack.default.iconemoji" . }}"#),
        icon_url: Template(r#"{{ template "slack.default.iconurl" . }}"#),
        mrkdwn_in: List(&Text),
        fields: List(&Nested(&FIELD)),
        actions: List(&Nested(&ACTION)),
        timeout: GoDuration,
    }
    Exclusive(&["api_url", "app_token"]),
    Inherit("app_url", "slack_app_url"),
    Complete(inherit),
    CheckComplete(check),
);

pub(super) const FIELD: Schema = schema!({
        title | value: Template(""),
        short: Bool(false),
    }
    Required(&["title"]),
    Required(&["value"]),
);

const ACTION: Schema = schema!({
        type | text | url | style | name | value: Template(""),
        confirm: Nested(&CONFIRM),
    }
    Required(&["type"]),
    Required(&["text"]),
    Required(&["name", "url"]),
);

const CONFIRM: Schema = schema!({ text | title | ok_text | dismiss_text: Template(""), } Required(&["text"]));

fn inherit(config: &mut Section, global: &Section) {
    if !config.has("api_url") && !has_authorization(config) {
        config.take("app_token", global, "slack_app_token");
    }
    if !config.has("app_token") {
        config.take("api_url", global, "slack_api_url");
    }
}

fn check(config: &Section) -> Result<(), String> {
    let is_bot = config.has("app_token");
    let problem = if !is_bot && !config.has("api_url") {
        "api_url or app_token must be set, or a file for one, or else global.slack_api_url or global.slack_app_token"
    } else if is_bot && has_authorization(config) {
        "at most one of app_token and http_config.authorization may be set"
    } else if config.flag("update_message")
        && !is_bot
        && ![POST_MESSAGE, SECRET].contains(&config.text("api_url"))
    {
        "update_message needs a bot's token: set app_token, or set api_url to Slack's chat.postMessage"
    } else {
        return Ok(());
    };
    Err(problem.to_owned())
}

pub(super) fn render(fields: &Fields<'_>) -> Result<Message> {
    let config = fields.config;
    let channel = fields.text(config.field("channel"));
    let mut body = compact(
        json!({
            "channel": channel,
            "username": fields.text(config.field("username")),
            "icon_emoji": fields.text(config.field("icon_emoji")),
            "icon_url": fields.link(config.field("icon_url")),
            "link_names": config.flag("link_names"),
            "text": markup(fields, config, "message_text", TEXT_CHARS_MAX),
            "attachments": [attachment(fields)],
        }),
        &[],
    );
    let token = config.has("app_token").then(|| fields.access.secret(config, "app_token")).transpose()?;
    let url = fields.url(if token.is_some() { "app_url" } else { "api_url" })?;
    let request = |url, body: &Json| {
        let mut request = Request::post(url, body)?;
        token.iter().try_for_each(|token| request.authorize("Bearer", token, fields.access))?;
        Ok(request)
    };
    let mut call = Call { judge, ..Call::new(request(url.clone(), &body)?, LIMITS) };
    if token.is_some() || has_authorization(config) {
        call.destination = format!("{url} {token:?} {channel}");
    }
    if config.flag("update_message") {
        call.remember = &["channel", "ts"];
        if let (Some(channel), Some(ts)) = (fields.memo.get("channel"), fields.memo.get("ts")) {
            (body["channel"], body["ts"]) = (channel.as_str().into(), ts.as_str().into());
            // The message may have been deleted.
            call.fallback = call.requests.pop();
            call.requests.push(request(url.join("chat.update").map_err(permanent)?, &body)?);
        }
    }
    Ok(call.into())
}

fn attachment(fields: &Fields<'_>) -> Json {
    let config = fields.config;
    let field = |field: &Section| {
        let short =
            if field.get("short").is_some() { field.flag("short") } else { config.flag("short_fields") };
        let title = markup(fields, field, "title", TITLE_CHARS_MAX);
        let value = markup(fields, field, "value", TEXT_CHARS_MAX);
        compact(json!({"title": title, "value": value, "short": short}), &["short"])
    };
    let actions = config.sections("actions").take(ACTIONS_MAX).map(|config| action(fields, config));
    let mrkdwn_in = if config.has("mrkdwn_in") {
        config.texts("mrkdwn_in").collect()
    } else {
        vec!["fallback", "pretext", "text"]
    };
    let text = fields.body("text", Some("title"), Format::Slack.into(), TEXT_CHARS_MAX);
    let attachment = json!({
        "title": fields.title("title", Format::Slack, TITLE_CHARS_MAX),
        "title_link": fields.title_link("title_link", usize::MAX),
        "pretext": markup(fields, config, "pretext", TEXT_CHARS_MAX),
        "text": truncate(text, TEXT_CHARS_MAX, Format::Slack),
        "fallback": fields.title("fallback", Format::Slack, TEXT_CHARS_MAX),
        "callback_id": fields.text(config.field("callback_id")),
        "fields": config.sections("fields").map(field).collect::<Json>(),
        "actions": actions.collect::<Json>(),
        "image_url": fields.link(config.field("image_url")),
        "thumb_url": fields.link(config.field("thumb_url")),
        "footer": markup(fields, config, "footer", FOOTER_CHARS_MAX),
        "color": fields.text(config.field("color")),
        "mrkdwn_in": mrkdwn_in,
    });
    compact(attachment, &["text", "fallback", "callback_id", "footer"])
}

fn action(fields: &Fields<'_>, config: &Section) -> Json {
    let text = |key| fields.text(config.field(key));
    let kind = text("type");
    let mut action = json!({"type": if kind.is_empty() { "button" } else { &kind }, "text": text("text"), "style": text("style")});
    if config.has("url") {
        action["url"] = fields.link(config.field("url")).into();
        return compact(action, &[]);
    }
    action["name"] = text("name").into();
    action["value"] = truncate(text("value"), ACTION_VALUE_CHARS_MAX, Format::Text).into();
    if let Some(confirm) = config.section("confirm") {
        let entries = CONFIRM.keys.iter().map(|key| (*key, fields.text(confirm.field(key))));
        action["confirm"] = compact(entries.collect::<Json>(), &[]);
    }
    compact(action, &[])
}

fn markup(fields: &Fields<'_>, section: &Section, key: &str, chars_max: usize) -> String {
    truncate(fields.render(section.field(key), Format::Slack), chars_max, Format::Slack)
}

/// The Web API reports errors with status 200. Rocket.Chat says `success` instead of `ok`.
fn judge(response: &Response) -> Outcome {
    match (Outcome::of(response.status), response.json["error"].as_str()) {
        (Outcome::Delivered, _)
            if response.json["ok"] == true
                || response.json["success"] == true
                || matches!(response.body.trim(), "ok" | "") =>
        {
            Outcome::Delivered
        }
        (
            _,
            Some(
                "ratelimited"
                | "rate_limited"
                | "internal_error"
                | "fatal_error"
                | "request_timeout"
                | "service_unavailable",
            ),
        ) => Outcome::Retry,
        (Outcome::Delivered, _) => Outcome::Rejected,
        (outcome, _) => outcome,
    }
}
