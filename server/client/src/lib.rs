//! Outgoing connections: the TLS settings, the HTTP client builder, and the client of Sextant's own API.
//!
//! **Architecture Invariant:** no other crate builds an HTTP client or a TLS client configuration, so all trust the same
//! certificates. `cargo xtask tidy` checks this. No error quotes a file, or the credentials or parameters of a URL.

#![forbid(unsafe_code)]

mod api;
mod tls;
mod verify;

pub use api::{Api, ApiError, EXPIRED_SAMPLES_HEADER, Expect, RETAINED_FROM_HEADER, read_body};
pub use tls::{Check, InvalidTls, Tls, Versions, crypto_provider};
pub use verify::ClientVerifier;

/// Starts an HTTP/1.1 client. It follows no redirect, which could take credentials to another host or turn a write into the
/// `GET` of a login page. It uses the environment's proxies, unless the caller adds `no_proxy`.
pub fn builder(tls: &Tls) -> reqwest::ClientBuilder {
    reqwest::Client::builder()
        .user_agent(concat!("Sextant/", env!("CARGO_PKG_VERSION")))
        .redirect(reqwest::redirect::Policy::none())
        .use_preconfigured_tls(tls.config())
        // Callers bound what they decompress, whichever features another crate enables.
        .no_gzip()
        .no_brotli()
        .no_deflate()
        .no_zstd()
}
