//! The keys of `global`, `http_config` and `tls_config`.

use super::{Schema, Section, schema};

pub(super) const GLOBAL: Schema = schema!({
        resolve_timeout: Duration,
        http_config: Nested(&HTTP),
        smtp_from | smtp_hello | smtp_auth_username | smtp_auth_identity | wechat_api_corp_id: Text,
        smtp_smarthost: HostPort,
        smtp_require_tls: Bool(true),
        smtp_force_implicit_tls: Bool(false),
        smtp_tls_config: Nested(&TLS),
        smtp_auth_password | smtp_auth_secret | slack_app_token | opsgenie_api_key | telegram_bot_token: Secret,
        wechat_api_secret | victorops_api_key | rocketchat_token | rocketchat_token_id: Secret,
        slack_api_url | mattermost_webhook_url: SecretUrl,
        smtp_auth_password_file | smtp_auth_secret_file | slack_app_token_file | opsgenie_api_key_file: File,
        telegram_bot_token_file | wechat_api_secret_file | victorops_api_key_file | rocketchat_token_file: File,
        rocketchat_token_id_file | slack_api_url_file | mattermost_webhook_url_file: File,
        slack_app_url: Url("https://slack.com/api/chat.postMessage"),
        pagerduty_url: Url("https://events.pagerduty.com/v2/enqueue"),
        opsgenie_api_url: Url("https://api.opsgenie.com/"),
        telegram_api_url: Url("https://api.telegram.org"),
        jira_api_url | wechat_api_url | victorops_api_url | webex_api_url | rocketchat_api_url: Url(""),
    }
    Check(check_slack),
);

/// Older configurations name the API as `slack_api_url`, with a token in `http_config`. That may stay beside an app token.
fn check_slack(global: &Section) -> Result<(), String> {
    let is_webhook =
        global.has("slack_api_url") && global.text("slack_api_url") != global.text("slack_app_url");
    if is_webhook && global.has("slack_app_token") {
        return Err("at most one of slack_app_token and slack_api_url, or their files, may be set".to_owned());
    }
    Ok(())
}

pub(crate) const HTTP: Schema = schema!({
        basic_auth: Nested(&BASIC_AUTH),
        authorization: Nested(&AUTHORIZATION),
        oauth2: Nested(&OAUTH2),
        bearer_token: Secret,
        bearer_token_file: File,
        tls_config: Nested(&TLS),
        follow_redirects | enable_http2: Bool(true),
        proxy_url: UncheckedUrl,
        no_proxy: Text,
        proxy_from_environment: Bool(false),
        proxy_connect_header: Map(&List(&Secret)),
        http_headers: Map(&Nested(&HEADER)),
    }
    Exclusive(&["basic_auth", "authorization", "oauth2", "bearer_token"]),
    Check(check_proxy),
    Check(check_headers),
);

const BASIC_AUTH: Schema = schema!({
    username: Text,
    password: Secret,
    username_file | username_ref | password_file | password_ref: File,
});

const AUTHORIZATION: Schema = schema!({
        type: Text,
        credentials: Secret,
        credentials_file | credentials_ref: File,
    }
    Check(|section| match section.text("type").trim().eq_ignore_ascii_case("basic") {
        true => Err("the type cannot be Basic; use basic_auth".to_owned()),
        false => Ok(()),
    }),
);

const OAUTH2: Schema = schema!({
        client_id | grant_type | client_certificate_key_id | iss | audience | signature_algorithm: Text,
        client_secret | client_certificate_key: Secret,
        client_secret_file | client_secret_ref | client_certificate_key_file | client_certificate_key_ref: File,
        claims: Map(&Any),
        scopes: List(&Text),
        token_url: UncheckedUrl,
        endpoint_params: Map(&Secret),
        tls_config: Nested(&TLS),
        proxy_url: UncheckedUrl,
        no_proxy: Text,
        proxy_from_environment: Bool(false),
        proxy_connect_header: Map(&List(&Secret)),
    }
    Required(&["client_id"]),
    Required(&["token_url"]),
    Check(check_proxy),
    Check(|section| match section.text("signature_algorithm") {
        "" | "RS256" | "RS384" | "RS512" => Ok(()),
        _ => Err("signature_algorithm must be RS256, RS384 or RS512".to_owned()),
    }),
);

/// Any header may carry a credential, so all values are secrets.
const HEADER: Schema = schema!({
    values | secrets: List(&Secret),
    files: List(&File),
});

pub(crate) const TLS: Schema = schema!({
        ca | cert | server_name: Text,
        key: Secret,
        ca_file | ca_ref | cert_file | cert_ref | key_file | key_ref: File,
        insecure_skip_verify: Bool(false),
        min_version: Choice(&["TLS12", "TLS13", "TLS11", "TLS10"]),
        max_version: Choice(&["TLS13", "TLS12", "TLS11", "TLS10"]),
    }
    Check(|section| match section.has("cert") == section.has("key") {
        true => Ok(()),
        false => Err("a client certificate and its key must be set together".to_owned()),
    }),
);

fn check_proxy(section: &Section) -> Result<(), String> {
    let (url, environment) = (section.has("proxy_url"), section.has("proxy_from_environment"));
    let problem = if url && environment {
        "at most one of proxy_url and proxy_from_environment may be set"
    } else if section.has("no_proxy") && !url {
        "no_proxy needs proxy_url"
    } else if section.has("proxy_connect_header") && !url && !environment {
        "proxy_connect_header needs proxy_url or proxy_from_environment"
    } else {
        return Ok(());
    };
    Err(problem.to_owned())
}

fn check_headers(section: &Section) -> Result<(), String> {
    const RESERVED: &str = "accept-encoding authorization connection content-encoding content-length content-type host \
        keep-alive proxy-authenticate proxy-authorization user-agent www-authenticate x-amz-content-sha256 x-amz-date \
        x-amz-security-token x-prometheus-remote-read-version x-prometheus-remote-write-version \
        x-prometheus-scrape-timeout-seconds";
    let is_reserved = |name: &str| RESERVED.split(' ').any(|reserved| reserved.eq_ignore_ascii_case(name));
    match section.map("http_headers").find(|(name, _)| is_reserved(name)) {
        Some((name, _)) => Err(format!("http_headers cannot set {name}")),
        None => Ok(()),
    }
}
