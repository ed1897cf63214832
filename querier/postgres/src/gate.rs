//! TLS and password authentication before a session.
//!
//! Passwords are requested in cleartext, because the credentials file has only hashes and SCRAM needs its own keys. They are
//! therefore accepted only over TLS or from loopback addresses.

use bytes::BytesMut;
use pgwire::messages::{
    PgWireFrontendMessage as Frontend, SslNegotiationMetaMessage::PostgresSsl, startup::Authentication,
};
use sextant_model::{ScopedTenant, TenantId};
use sextant_security::{
    AuthError, Authenticator, Connection as Socket, Identity, Protocol, Right, ServerTls,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
};

use super::{
    connection::{Ended, Failure},
    error::PgError,
    wire::{self, Responses},
};

/// What the listener requires of clients.
#[derive(Clone, Debug)]
pub struct Gate {
    /// If set, sessions require TLS.
    pub tls: Option<ServerTls>,
    /// Checks passwords.
    pub authenticator: Authenticator,
}

impl Gate {
    /// Negotiates TLS and reads the startup message or cancel request.
    pub(super) async fn open(&self, mut stream: TcpStream) -> Result<(Socket, BytesMut, Frontend), Ended> {
        let mut inbox = BytesMut::new();
        let first = match first_message(&mut stream, &mut inbox, self.tls.is_some()).await {
            Ok(first) => first,
            Err(failure) => return Err(reject(stream, failure).await),
        };
        let Some(tls) = &self.tls else { return Ok((Socket::plain(stream), inbox, first)) };
        match first {
            Frontend::SslNegotiation(_) if inbox.is_empty() => {}
            // A third party could have injected these bytes (CVE-2021-23214).
            Frontend::SslNegotiation(_) => {
                let e = PgError::fatal("08P01", "received unencrypted data after SSL request");
                return Err(reject(stream, e.into()).await);
            }
            Frontend::Startup(_) => {
                let e = PgError::fatal("28000", "this listener speaks TLS only")
                    .with_hint("Connect with sslmode=require or, better, sslmode=verify-full.");
                return Err(reject(stream, e.into()).await);
            }
            // Clients send cancel requests without TLS. The secret is valid for one session only.
            other => return Ok((Socket::plain(stream), inbox, other)),
        }
        stream.write_all(b"S").await?;
        let mut stream = tls.accept(stream, Protocol::Postgres).await.map_err(Ended::Tls)?;
        match first_message(&mut stream, &mut inbox, false).await {
            Ok(first) => Ok((stream, inbox, first)),
            Err(failure) => Err(reject(stream, failure).await),
        }
    }

    /// Requests and checks the user's password.
    pub(super) async fn authenticate(
        &self,
        stream: &mut Socket,
        inbox: &mut BytesMut,
        user: &str,
    ) -> Result<Identity, Failure> {
        if self.authenticator.is_open_to_all() {
            return Ok(Identity::everyone());
        }
        let peer = stream.peer();
        let is_loopback = peer.remote.is_some_and(|remote| remote.ip().to_canonical().is_loopback());
        if !peer.is_tls && !is_loopback {
            let e = PgError::fatal("28000", "passwords require TLS, except on loopback connections")
                .with_hint("Set tls.cert_file and tls.key_file on the server.");
            return Err(e.into());
        }
        let mut out = Responses::default();
        out.push(Authentication::CleartextPassword);
        stream.write_all(&out.bytes).await?;
        stream.flush().await?;
        let password = loop {
            match wire::password(inbox)? {
                Some(password) => break password,
                None => {
                    if stream.read_buf(inbox).await? == 0 {
                        return Err(Ended::Closed.into());
                    }
                }
            }
        };
        let checked = self.authenticator.check_password(user, &password).await;
        checked.map_err(|error| {
            self.authenticator.decided(Some(&error));
            let refusal = match error {
                AuthError::Busy => PgError::fatal("53300", error.to_string()),
                _ => PgError::fatal("28P01", format!("password authentication failed for user \"{user}\"")),
            };
            refusal.into()
        })
    }

    /// Checks that the user may read these tenants, and returns them with the user's scopes.
    pub(super) fn authorize(
        &self,
        identity: &Identity,
        tenants: &[TenantId],
    ) -> Result<Vec<ScopedTenant>, PgError> {
        let decided = identity.restrict(Right::Read, tenants);
        self.authenticator.decided(decided.as_ref().err());
        decided.map_err(|error| {
            tracing::debug!(credential = identity.name(), %error, "PostgreSQL session refused");
            PgError::fatal("42501", error.to_string())
        })
    }
}

/// Reads the first message, declining requests for encryption that is not offered.
async fn first_message<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    inbox: &mut BytesMut,
    offers_tls: bool,
) -> Result<Frontend, Failure> {
    loop {
        match wire::startup(inbox)? {
            Some(request @ Frontend::SslNegotiation(PostgresSsl(_))) if offers_tls => return Ok(request),
            Some(Frontend::SslNegotiation(_)) => {
                stream.write_all(b"N").await?;
                stream.flush().await?;
            }
            Some(message) => return Ok(message),
            None => {
                if stream.read_buf(inbox).await? == 0 {
                    return Err(Ended::Closed.into());
                }
            }
        }
    }
}

/// Reports why a connection did not become a session, and closes it.
pub(super) async fn reject(mut stream: impl AsyncWrite + Unpin, failure: Failure) -> Ended {
    let error = match failure {
        Failure::Ended(ended) => return ended,
        Failure::Error(error) => PgError { fatal: true, ..*error },
    };
    let mut out = Responses::default();
    out.push(error.response());
    let send = async {
        stream.write_all(&out.bytes).await?;
        stream.shutdown().await
    };
    send.await.map_or_else(Ended::Io, |()| Ended::Closed)
}
