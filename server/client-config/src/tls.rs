//! Applies a `tls_config`.

use std::{fs::File, io::Read, path::PathBuf};

use sextant_client::{InvalidTls, Tls};
use sextant_schema::{ConfigError, Section};

use crate::Secret;

const PEM_BYTES_MAX: u64 = 64 << 20;

/// A `tls_config` without its `server_name`. Certificates and keys are PEM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsConfig {
    /// CA certificates to trust. Only scrapes also trust the system's.
    pub ca: Option<Secret>,
    /// The client certificate.
    pub cert: Option<Secret>,
    /// The client key.
    pub key: Option<Secret>,
    /// The minimum TLS version. Defaults to 1.2.
    pub min_version: Option<TlsVersion>,
    /// The maximum TLS version. Defaults to 1.3.
    pub max_version: Option<TlsVersion>,
    /// Skip certificate verification.
    pub insecure_skip_verify: bool,
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsVersion {
    /// 1.2.
    Tls12,
    /// 1.3.
    Tls13,
}

/// The present content of a [`TlsConfig`]'s certificates and key.
#[derive(PartialEq, Eq, Hash)]
pub struct Pem {
    pub ca: Option<Vec<u8>>,
    pub cert: Option<Vec<u8>>,
    pub key: Option<Vec<u8>>,
}

impl TlsConfig {
    /// Reads a section of [`crate::TLS`]. The path of an error starts at its parent.
    pub fn of<E>(
        tls: &Section,
        secret: impl Fn(&Section, &str) -> Result<Option<Secret>, E>,
        error: impl Fn(ConfigError) -> E,
    ) -> Result<Self, E> {
        let invalid = |key: &str, reason| error(ConfigError { path: format!("tls_config.{key}"), reason });
        let version = |key: &str| match tls.text(key) {
            "" => Ok(None),
            "TLS12" => Ok(Some(TlsVersion::Tls12)),
            "TLS13" => Ok(Some(TlsVersion::Tls13)),
            // Our TLS library starts at 1.2, which satisfies a lower minimum.
            "TLS10" | "TLS11" if key == "min_version" => Ok(None),
            name => Err(invalid(key, format!("{name:?} is neither TLS12 nor TLS13"))),
        };
        let (min_version, max_version) = (version("min_version")?, version("max_version")?);
        if min_version.zip(max_version).is_some_and(|(min, max)| min > max) {
            return Err(invalid("max_version", "min_version is above max_version".to_owned()));
        }
        let (ca, cert, key) = (secret(tls, "ca")?, secret(tls, "cert")?, secret(tls, "key")?);
        let insecure_skip_verify = tls.flag("insecure_skip_verify");
        Ok(Self { ca, cert, key, min_version, max_version, insecure_skip_verify })
    }

    pub fn read(&self) -> Result<Pem, String> {
        let read = |part: &Option<Secret>| part.as_ref().map(read_pem).transpose();
        Ok(Pem { ca: read(&self.ca)?, cert: read(&self.cert)?, key: read(&self.key)? })
    }

    /// The settings for a client. An empty `server_name` stands for the host.
    pub fn settings(&self, server_name: &str, pem: &Pem) -> Result<Tls, InvalidTls> {
        let (min, max) = match (self.min_version, self.max_version) {
            (Some(TlsVersion::Tls13), _) => ("TLS13", ""),
            (_, Some(TlsVersion::Tls12)) => ("", "TLS12"),
            _ => ("", ""),
        };
        let mut tls = Tls::new(server_name, self.insecure_skip_verify, min, max)?;
        if let Some(ca) = &pem.ca {
            tls.trust(ca)?;
        }
        if let (Some(cert), Some(key)) = (&pem.cert, &pem.key) {
            tls.identify(cert, key)?;
        }
        Ok(tls)
    }

    pub fn files(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.ca, &self.cert, &self.key].into_iter().flatten().filter_map(|part| match part {
            Secret::File(path) => Some(path),
            Secret::Text(_) => None,
        })
    }
}

fn read_pem(secret: &Secret) -> Result<Vec<u8>, String> {
    let Secret::File(path) = secret else { return secret.read().map(Vec::from) };
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(PEM_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| format!("{}: {error}", path.display()))? as u64 > PEM_BYTES_MAX {
        return Err(format!("{} is larger than {PEM_BYTES_MAX} bytes", path.display()));
    }
    Ok(bytes)
}
