//! The receivers' configuration keys.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use sextant_agent_source::redaction;
use sextant_config::{Key, Kind, parse_bytes};

pub(crate) const MAX_REQUEST_BYTES: &str = "agent.max_request_bytes";
pub(crate) const OTLP_GRPC_LISTEN: &str = "agent.otlp.grpc.listen";
pub(crate) const OTLP_HTTP_LISTEN: &str = "agent.otlp.http.listen";
pub(crate) const OTLP_CORS_ORIGIN: &str = "agent.otlp.cors_origin";
pub(crate) const FORWARD_LISTEN: &str = "agent.forward.listen";
pub(crate) const FORWARD_SHARED_KEY_FILE: &str = "agent.forward.shared_key_file";
pub(crate) const AUDIT_FILES: &str = "agent.audit.files";
pub(crate) const AUDIT_LISTEN: &str = "agent.audit.listen";
pub(crate) const AUDIT_TOKEN_FILE: &str = "agent.audit.token_file";
pub(crate) const AUDIT_CERT_FILE: &str = "agent.audit.tls.cert_file";
pub(crate) const AUDIT_KEY_FILE: &str = "agent.audit.tls.key_file";
pub(crate) const AUDIT_CLIENT_CA_FILE: &str = "agent.audit.tls.client_ca_file";

pub(crate) const OTLP: &[Key] = &[
    Key::new(
        OTLP_GRPC_LISTEN,
        Kind::Listen,
        "off",
        "OTLP over gRPC (usually port 4317). The agent adds the sender's Kubernetes identity.",
    ),
    Key::new(OTLP_HTTP_LISTEN, Kind::Listen, "off", "OTLP over HTTP (usually port 4318), likewise."),
    Key::new(OTLP_CORS_ORIGIN, Kind::Text, "", "Regular expression of the web origins whose pages may send OTLP to the agent. Empty: none."),
    Key::new(
        MAX_REQUEST_BYTES,
        Kind::Bytes,
        "64MiB",
        "Maximum size of an OTLP request, a Fluent chunk or a batch of audit events, as sent and decompressed.",
    )
    .checked_by(|value| match parse_bytes(value) {
        Ok(1024..=0x400_0000) => Ok(()),
        _ => Err("expected 1KiB to 64MiB".to_owned()),
    }),
];

pub(crate) const FORWARD: &[Key] = &[
    Key::new(
        FORWARD_LISTEN,
        Kind::Listen,
        "off",
        "The forward protocol of Fluentd and Fluent Bit (usually port 24224).",
    ),
    Key::new(
        FORWARD_SHARED_KEY_FILE,
        Kind::Text,
        "",
        "A file with the shared key that senders must know. Empty: there is no handshake.",
    ),
];

pub(crate) const AUDIT_BY_FILE: &[Key] = &[Key::new(
    AUDIT_FILES,
    Kind::Text,
    "auto",
    "Comma-separated globs of the API server's audit logs on the host, or `off`. `auto` reads the usual paths on a Kubernetes node.",
)
.list_of_phrases()];

pub(crate) const AUDIT_BY_WEBHOOK: &[Key] = &[
    Key::new(AUDIT_LISTEN, Kind::Listen, "off", "The API server's audit webhook, at any path."),
    Key::new(
        AUDIT_TOKEN_FILE,
        Kind::Text,
        "",
        "A file with the bearer token that the audit webhook requires. The API server sends a token only over TLS.",
    ),
    Key::new(
        AUDIT_CERT_FILE,
        Kind::Text,
        "",
        "Certificate chain (PEM) of the audit webhook. If set, it accepts only TLS.",
    )
    .needs(&[AUDIT_KEY_FILE]),
    Key::new(AUDIT_KEY_FILE, Kind::Text, "", "Private key of `agent.audit.tls.cert_file` (PEM).")
        .needs(&[AUDIT_CERT_FILE]),
    Key::new(
        AUDIT_CLIENT_CA_FILE,
        Kind::Text,
        "",
        "CA certificates (PEM). If set, the audit webhook requires a client certificate that they signed.",
    )
    .needs(&[AUDIT_CERT_FILE]),
    redaction::NAMES,
    redaction::VALUES,
    redaction::KEEP_NAMES,
];

/// Reads a token or key. Callers read it for each use, so it may change.
pub(crate) fn read_secret(path: &Path) -> Result<String> {
    let text = sextant_config::text::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let secret = text.trim();
    ensure!(!secret.is_empty(), "{} is empty", path.display());
    Ok(secret.to_owned())
}
