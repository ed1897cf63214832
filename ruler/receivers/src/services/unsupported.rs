//! The keys of the services to which we cannot deliver. They are checked and redacted like the others.

use super::slack::FIELD;
use crate::config::{HTTP, Schema, Section, schema};

fn require(is_met: bool, problem: &str) -> Result<(), String> {
    if is_met { Ok(()) } else { Err(problem.to_owned()) }
}

/// `None` without an `http_config`.
fn has_authorization(config: &Section) -> Option<bool> {
    config.section("http_config").map(|http| http.has("authorization") || http.has("bearer_token"))
}

pub(super) const INCIDENTIO: Schema = schema!({
        send_resolved: Bool(true),
        http_config: Nested(&HTTP),
        url: Url(""),
        alert_source_token: Secret,
        url_file | alert_source_token_file: File,
        max_alerts: Count,
        timeout: GoDuration,
    }
    Required(&["url"]),
    Check(|config| require(
        has_authorization(config) != Some(config.has("alert_source_token")),
        "exactly one of alert_source_token, alert_source_token_file and http_config.authorization must be set",
    )),
);

pub(super) const JIRA: Schema = schema!({
        send_resolved: Bool(true),
        http_config: Nested(&HTTP),
        api_url: Url(""),
        api_type: Choice(&["auto", "cloud", "datacenter"]),
        project | issue_type | priority | reopen_transition | resolve_transition | wont_fix_resolution: Text,
        summary | description: TextOrNested(&schema!({ template: Text, enable_update: Bool(true), })),
        labels: List(&Text),
        reopen_duration: Duration,
        fields: Map(&Any),
    }
    Required(&["project"]),
    Required(&["issue_type"]),
    Needs("api_url", "jira_api_url"),
);

pub(super) const MATTERMOST: Schema = schema!({
        send_resolved: Bool(true),
        http_config: Nested(&HTTP),
        webhook_url: SecretUrl,
        webhook_url_file: File,
        channel | username | icon_url | icon_emoji | type | fallback | color | pretext | text | author_name: Text,
        author_link | author_icon | title | title_link | thumb_url | footer | footer_icon | image_url: Text,
        fields: List(&Nested(&FIELD)),
        attachments: List(&Nested(&schema!({
            fallback | color | pretext | text | author_name | author_link | author_icon | title | title_link: Text,
            thumb_url | footer | footer_icon | image_url: Text,
            fields: List(&Nested(&FIELD)),
        }))),
        props: Nested(&schema!({ card: Text, })),
        priority: Nested(&schema!({ priority: Text, requested_ack | persistent_notifications: Bool(false), })),
    }
    Needs("webhook_url", "mattermost_webhook_url"),
);

pub(super) const PUSHOVER: Schema = schema!({
        send_resolved: Bool(true),
        http_config: Nested(&HTTP),
        user_key | token: Secret,
        user_key_file | token_file: File,
        title | message | url | url_title | device | sound | priority: Text,
        retry | expire | ttl: GoDuration,
        html | monospace: Bool(false),
    }
    Required(&["user_key"]),
    Required(&["token"]),
    Exclusive(&["html", "monospace"]),
);

pub(super) const ROCKETCHAT: Schema = schema!({
        send_resolved | short_fields | link_names: Bool(false),
        http_config: Nested(&HTTP),
        api_url: Url(""),
        token | token_id: Secret,
        token_file | token_id_file: File,
        channel | color | title | title_link | text | emoji | icon_url | image_url | thumb_url: Text,
        fields: List(&Nested(&schema!({ title | value: Text, short: Bool(false), }))),
        actions: List(&Nested(&schema!({
            type | text | url | imageurl | webviewheightratio | msg | msgprocessingtype: Text,
            iswebview | msginchatwindow: Bool(false),
        }))),
    }
    Needs("token_id", "rocketchat_token_id"),
    Needs("token", "rocketchat_token"),
);

pub(super) const SNS: Schema = schema!({
        send_resolved: Bool(true),
        http_config: Nested(&HTTP),
        api_url: UncheckedUrl,
        sigv4: Nested(&SIGV4),
        topic_arn | phone_number | target_arn | subject | message: Text,
        attributes: Map(&Text),
        use_aws_http_client: Bool(false),
    }
    Required(&["topic_arn", "phone_number", "target_arn"]),
    Exclusive(&["topic_arn", "phone_number", "target_arn"]),
);

const SIGV4: Schema = schema!({
        region | profile | role_arn | service_name: Text,
        access_key | secret_key | external_id: Secret,
        use_fips_sts_endpoint: Bool(false),
    }
    Check(|config| require(
        config.has("access_key") == config.has("secret_key"),
        "access_key and secret_key must be set together",
    )),
    Check(|config| require(!config.has("external_id") || config.has("role_arn"), "external_id needs role_arn")),
);

pub(super) const VICTOROPS: Schema = schema!({
        send_resolved: Bool(true),
        http_config: Nested(&HTTP),
        api_key | routing_key: Secret,
        api_key_file: File,
        api_url: Url(""),
        message_type | state_message | entity_display_name | monitoring_tool: Text,
        custom_fields: Map(&Text),
    }
    Required(&["routing_key"]),
    Needs("api_key", "victorops_api_key"),
    Check(|config| {
        let fixed = "routing_key message_type state_message entity_display_name monitoring_tool entity_id entity_state";
        let clash = config.map("custom_fields").find(|(name, _)| fixed.split(' ').any(|fixed| fixed == *name));
        clash.map_or(Ok(()), |(name, _)| Err(format!("custom_fields cannot set {name}")))
    }),
);

pub(super) const WEBEX: Schema = schema!({
        send_resolved: Bool(true),
        http_config: Nested(&HTTP),
        api_url: Url(""),
        room_id | message: Text,
    }
    Required(&["room_id"]),
    Check(|config| require(has_authorization(config) == Some(true), "http_config.authorization must be set")),
);

pub(super) const WECHAT: Schema = schema!({
        send_resolved: Bool(false),
        http_config: Nested(&HTTP),
        api_secret: Secret,
        api_secret_file: File,
        api_url: Url(""),
        corp_id | message | to_user | to_party | to_tag | agent_id: Text,
        message_type: Choice(&["text", "markdown", ""]),
    }
    Needs("api_secret", "wechat_api_secret"),
    Needs("corp_id", "wechat_api_corp_id"),
);
