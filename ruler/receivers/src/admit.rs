//! Rejects a tenant's upload that could never work. `Access` enforces the same at each attempt.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use url::{Host, Url};

use crate::{
    AddressPolicy, Global, Receiver,
    access::{forbidden, literal},
    config::{Item, Kind, SECRET, Section, Value, parse_host_port},
    transport::aws,
};
use sextant_schema::ConfigError;

pub(crate) fn admit(
    policy: &AddressPolicy,
    global: &Global,
    receivers: &[Receiver],
) -> Result<(), ConfigError> {
    global.0.walk("global", &mut |_, section| self_contained(section))?;
    for (index, receiver) in receivers.iter().enumerate() {
        let path = format!("receivers[{index}]");
        receiver.0.walk(&path, &mut |_, section| self_contained(section))?;
        for Item { service, index, config } in receiver.items(global) {
            config.walk(&format!("{path}.{}[{index}]", service.key), &mut |_, section| {
                reachable(policy, section)
            })?;
        }
    }
    Ok(())
}

fn self_contained(section: &Section) -> Result<(), String> {
    if section.schema.field("sigv4").is_some() {
        aws::check_upload(&section.nested("sigv4"))?;
    }
    for (key, kind, value) in section.entries().filter(|(.., value)| value.is_set()) {
        if matches!(kind, Kind::File | Kind::OverridingFile | Kind::List(Kind::File)) {
            return Err(format!(
                "{key} is not allowed: an uploaded configuration cannot read the server's files"
            ));
        }
        if key == "proxy_from_environment" {
            return Err(format!(
                "{key} is not allowed: an uploaded configuration cannot use the server's proxy"
            ));
        }
        if is_redacted(value) {
            return Err(format!("{key} holds the placeholder {SECRET}; upload the secret itself"));
        }
    }
    Ok(())
}

fn is_redacted(value: &Value) -> bool {
    match value {
        Value::Text(text) => text == SECRET || text.contains("%3Csecret%3E"),
        Value::Any(json) => json.to_string().contains(SECRET),
        Value::List(items) => items.iter().any(is_redacted),
        Value::Map(entries) => entries.values().any(is_redacted),
        _ => false,
    }
}

fn reachable(policy: &AddressPolicy, section: &Section) -> Result<(), String> {
    for (key, kind, value) in section.entries() {
        let host = match kind {
            Kind::HostPort => parse_host_port(value.text()).ok().and_then(|(host, _)| Host::parse(host).ok()),
            // A template's host is known if it comes before the first action.
            Kind::Url(_) | Kind::SecretUrl | Kind::TemplateUrl(_) | Kind::UncheckedUrl => {
                let known = value
                    .text()
                    .split_once("{{")
                    .map_or(value.text().to_owned(), |(text, _)| format!("{text}x"));
                Url::parse(&known).ok().and_then(|url| url.host().map(|host| host.to_owned()))
            }
            _ => None,
        };
        let Some(host) = host.map(|host| host.to_string()) else { continue };
        let addresses: Vec<IpAddr> = match host.trim_end_matches('.').rsplit('.').next() {
            Some("localhost") => vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()],
            _ => literal(&host).into_iter().collect(),
        };
        if !addresses.is_empty() && !addresses.into_iter().any(|address| policy.permits(address)) {
            return Err(format!("{key}: {}", forbidden(&host)));
        }
    }
    Ok(())
}
