//! Errors for files, handshakes and credentials. No message here ever contains a secret.

use std::path::PathBuf;

use sextant_model::{ErrorClass, Scope, TenantError, TenantId};

use crate::{identity::Right, tls::Role};

/// Why a request is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// The credential is missing or unknown. Deliberately does not say which.
    #[error("valid credentials are required")]
    Unauthenticated,
    /// The request names no tenant and its credential does not have exactly one.
    #[error("no org id: the header X-Scope-OrgID is required")]
    NoTenant,
    /// The header contains an invalid tenant id.
    #[error("X-Scope-OrgID: {0}")]
    BadTenant(#[from] TenantError),
    /// `X-Scope-OrgID` is repeated, or is not ASCII.
    #[error("the header X-Scope-OrgID must appear only once, and be ASCII")]
    MalformedTenants,
    /// A write names one tenant in `THANOS-TENANT`, and another there or in `X-Scope-OrgID`.
    #[error("THANOS-TENANT and X-Scope-OrgID must name the same tenant")]
    ConflictingTenants,
    /// The credential lacks the permission.
    #[error("these credentials do not have the {0} permission")]
    NoRight(Right),
    /// The credential is not valid for this tenant or, if there is a `scope`, only in that scope.
    #[error("these credentials are {} ({right} permission)", validity(.tenant, .scope.as_ref()))]
    OtherTenant {
        /// The permission that the request needs.
        right: Right,
        /// The first of the request's tenants that the credential is not valid for.
        tenant: TenantId,
        /// The part of it that the credential is valid for.
        scope: Option<Scope>,
    },
    /// A process-wide operation needs a credential for all tenants.
    #[error("the {0} permission is required for all tenants, without a scope")]
    NotAllTenants(Right),
    /// No rule defines the permission that the path needs.
    #[error("no permission allows this method and path")]
    UnknownPath,
    /// A call between roles without a certificate from the cluster's CA.
    #[error("a client certificate from the cluster's CA is required")]
    NoCertificate,
    /// A call between roles on a connection without the proof of the cluster's key.
    #[error("this cluster admits only processes that have its cluster.key")]
    NoKey,
    /// A call between roles with a certificate for another role.
    #[error("the client certificate does not have a permitted role; it needs one of {}", names(.0))]
    NoRole(Vec<Role>),
    /// Too many passwords are waiting to be checked, or a token's issuer or the session store is unavailable.
    #[error(
        "too many passwords are being checked, or the token's issuer, the session store or a scope's namespace labels are unavailable; retry later"
    )]
    Busy,
}

fn validity(tenant: &TenantId, scope: Option<&Scope>) -> String {
    match scope {
        None => format!("not valid for tenant {tenant}"),
        Some(scope) => {
            format!("limited to the scope {scope}, but this request needs more of tenant {tenant}")
        }
    }
}

fn names(roles: &[Role]) -> String {
    roles.iter().map(|r| r.as_str()).collect::<Vec<_>>().join(", ")
}

impl AuthError {
    /// The error class, which tells the caller how to react.
    pub const fn class(&self) -> ErrorClass {
        match self {
            Self::Unauthenticated
            | Self::NoTenant
            | Self::BadTenant(_)
            | Self::MalformedTenants
            | Self::ConflictingTenants
            | Self::NoCertificate
            | Self::NoKey => ErrorClass::Unauthenticated,
            Self::NoRight(_)
            | Self::OtherTenant { .. }
            | Self::NotAllTenants(_)
            | Self::UnknownPath
            | Self::NoRole(_) => ErrorClass::Forbidden,
            Self::Busy => ErrorClass::Unavailable,
        }
    }

    /// Values for `WWW-Authenticate` (RFC 9110, 11.6.1), if credentials would help. `Basic` comes first, because
    /// browsers prompt for it.
    pub const fn challenges(&self) -> &'static [&'static str] {
        match self {
            Self::Unauthenticated => {
                &["Basic realm=\"sextant\", charset=\"UTF-8\"", "Bearer realm=\"sextant\""]
            }
            _ => &[],
        }
    }
}

/// Why certificates and keys cannot be used, or a connection could not be secured.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("{}: {error}", .path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        error: std::io::Error,
    },
    /// A file lacks the expected content.
    #[error("{}: {reason}", .path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// What is missing. Never quotes the file.
        reason: &'static str,
    },
    /// The certificate, key and CA do not match.
    #[error("{}: {reason}", .path.display())]
    Unusable {
        /// The certificate's file.
        path: PathBuf,
        /// The error from rustls.
        reason: String,
    },
    /// An invalid server name.
    #[error("{0:?} is not a server name")]
    ServerName(String),
    /// The connection or its handshake failed.
    #[error("{0}")]
    Io(#[from] std::io::Error),
    /// The handshake timed out.
    #[error("the handshake took longer than {0:?}")]
    TimedOut(std::time::Duration),
    /// The server's certificate lacks the expected role.
    #[error("the server's certificate does not have the role {0}")]
    WrongRole(Role),
    /// A cluster's key has fewer characters than this.
    #[error("each key needs at least {0} random characters, as from `openssl rand -hex 32`")]
    ShortKey(usize),
    /// The peer did not take part in the proof of the cluster's key.
    #[error("the other process hung up, or has no cluster.key")]
    NoProof,
    /// The peer's proof is wrong, or it rejected ours.
    #[error("the other process has another cluster.key")]
    OtherKey,
}

/// Why the credentials file cannot be used. Entries are identified by position and name, and values are never shown.
#[derive(Debug, thiserror::Error)]
pub enum AuthFileError {
    /// The file, or a token file, cannot be read.
    #[error("{}: {error}", .path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        error: std::io::Error,
    },
    /// An entry, or the whole file, is invalid.
    #[error("{}: {place}: {reason}", .path.display())]
    Invalid {
        /// The file.
        path: PathBuf,
        /// The entry, such as `credentials[2] "grafana"`.
        place: String,
        /// What is wrong.
        reason: String,
    },
}
