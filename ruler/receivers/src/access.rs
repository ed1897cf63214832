//! What an attempt may read, reach and report, given who wrote the configuration.

use std::{
    fs::File,
    io::{self, Read},
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use sextant_alert_templates::Format;
use sextant_client_config::Secret;
use url::{Position, Url};

use crate::{
    AddressPolicy, DeliveryError,
    config::Section,
    error::{Result, permanent, retryable},
    render::truncate,
};

/// The maximum size of a file with a secret or certificates.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// How much of a response an error quotes.
const QUOTE_CHARS_MAX: usize = 300;

/// Who wrote a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trust {
    /// The operator. Relative paths start at `directory`, that of the file.
    Operator { directory: PathBuf },
    /// A tenant, who may name no file and reaches only what the [`AddressPolicy`] permits.
    Tenant,
}

/// Resolves names to the addresses that may be used. Without a policy, all may.
#[derive(Clone)]
pub(crate) struct Network(Option<Arc<AddressPolicy>>);

/// The rights of one attempt, and the secrets that it has used.
pub(crate) struct Access {
    trust: Trust,
    pub network: Network,
    secrets: Mutex<Vec<String>>,
}

impl Access {
    pub fn new(trust: &Trust, policy: &Arc<AddressPolicy>, config: &Section) -> Self {
        let mut secrets = Vec::new();
        config.secrets(&mut secrets);
        let network = Network((*trust == Trust::Tenant).then(|| policy.clone()));
        Self { trust: trust.clone(), network, secrets: Mutex::new(secrets) }
    }

    pub fn is_tenant(&self) -> bool {
        self.trust == Trust::Tenant
    }

    /// The content of `KEY_file`, or else the value of `KEY`.
    pub fn value(&self, section: &Section, key: &str) -> Result<String> {
        if !section.variant(key, "_ref").is_empty() {
            return Err(permanent(format_args!("{key}_ref is not supported; use {key} or {key}_file")));
        }
        match section.variant(key, "_file") {
            "" => Ok(section.text(key).to_owned()),
            path => self.read(&format!("{key}_file"), path),
        }
    }

    /// Like [`Self::value`], and keeps the result out of errors.
    pub fn secret(&self, section: &Section, key: &str) -> Result<String> {
        self.value(section, key).inspect(|secret| self.hide(secret))
    }

    /// A client setting with its file already read, so that no other code opens one.
    pub fn inline(&self, section: &Section, key: &str) -> Result<Option<Secret>> {
        let read = if matches!(key, "username" | "ca" | "cert" | "key") { Self::value } else { Self::secret };
        section.has(key).then(|| read(self, section, key).map(Secret::Text)).transpose()
    }

    /// Reads a file, without the space around its content. It may appear later, so a failure is retried.
    pub fn read(&self, key: &str, path: &str) -> Result<String> {
        let Trust::Operator { directory } = &self.trust else {
            return Err(permanent(format_args!(
                "{key}: an uploaded configuration cannot read the server's files"
            )));
        };
        let path = directory.join(path);
        read(&path).map_err(|error| retryable(format_args!("{key}: cannot read {}: {error}", path.display())))
    }

    /// A variable of the process's environment. A tenant sees none.
    pub fn variable(&self, name: &str) -> Option<String> {
        std::env::var(name).ok().filter(|value| !self.is_tenant() && !value.is_empty())
    }

    /// Keeps a text out of errors.
    pub fn hide(&self, secret: &str) {
        self.secrets.lock().push(secret.to_owned());
    }

    /// Keeps all but a URL's host out of errors.
    pub fn hide_url(&self, url: &Url) {
        for part in [
            url.username(),
            url.password().unwrap_or(""),
            url[Position::BeforePath..].trim_start_matches('/'),
        ] {
            self.hide(&percent_decode_str(part).decode_utf8_lossy());
        }
    }

    /// A service's response, to append to an error. It is left out if it has any word of a secret, which survives escaping and
    /// cutting. A tenant sees none, as it could come from a server that they cannot reach themselves.
    pub fn quote(&self, response: &str) -> String {
        let response = response.trim();
        if self.is_tenant() || response.is_empty() {
            return String::new();
        }
        let lower = response.to_lowercase();
        let is_echoed = |secret: &String| {
            let secret = secret.to_lowercase();
            let words = secret.split(|c: char| !c.is_alphanumeric()).filter(|word| word.len() >= 4);
            let mut parts = words.chain([secret.as_str()]).filter(|part| !part.is_empty());
            parts.any(|part| lower.contains(&part[..part.ceil_char_boundary(12)]))
        };
        if self.secrets.lock().iter().any(is_echoed) {
            return " (the response is not shown, as it may hold a secret)".to_owned();
        }
        format!(": {}", truncate(response.replace(char::is_control, " "), QUOTE_CHARS_MAX, Format::Text))
    }
}

fn read(path: &Path) -> io::Result<String> {
    // Opening a pipe would block.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut bytes = Vec::new();
    if File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it is larger than {FILE_BYTES_MAX} bytes")));
    }
    Ok(sextant_config::text::decode(&bytes).map_err(io::Error::other)?.trim().to_owned())
}

impl Network {
    /// The addresses to which a connection may go. Connect to these, and do not resolve the name again.
    pub async fn resolve(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>> {
        let mut addresses = lookup(host, port).await?;
        addresses.retain(|address| self.permits(address.ip()));
        if addresses.is_empty() { Err(forbidden(host)) } else { Ok(addresses) }
    }

    /// Checks a host that HTTP clients use without resolving it.
    pub fn check_literal(&self, host: &str) -> Result<()> {
        if literal(host).is_none_or(|address| self.permits(address)) { Ok(()) } else { Err(forbidden(host)) }
    }

    /// Checks a host for which a proxy picks one of the addresses.
    pub async fn check_proxied(&self, host: &str) -> Result<()> {
        if self.0.is_some() && !lookup(host, 0).await?.iter().all(|address| self.permits(address.ip())) {
            return Err(forbidden(host));
        }
        Ok(())
    }

    fn permits(&self, address: IpAddr) -> bool {
        self.0.as_ref().is_none_or(|policy| policy.permits(address))
    }
}

async fn lookup(host: &str, port: u16) -> Result<Vec<SocketAddr>> {
    let found = tokio::net::lookup_host((host.trim_matches(['[', ']']), port)).await;
    found.map(Iterator::collect).map_err(|error| retryable(format_args!("cannot resolve {host}: {error}")))
}

/// The address that a URL's host spells. The URL parser has normalized other notations, such as `0x7f.1`.
pub(crate) fn literal(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

/// It names the host only, so that a tenant does not learn what internal names resolve to.
pub(crate) fn forbidden(host: &str) -> DeliveryError {
    permanent(format_args!(
        "an uploaded configuration is not allowed to reach {host}; see alertmanager.allowed_networks and \
         alertmanager.blocked_networks"
    ))
}
