//! Reads PEM certificates and keys. Errors never quote a file, because it may hold a key.

use std::{path::Path, sync::Arc};

use sextant_model::clock;
use tokio_rustls::rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};

use super::peer::expires_at_s;
use crate::{
    error::TlsError,
    metrics::{Part, SecurityMetrics},
    reload::Files,
};

fn read(files: &mut Files, path: &Path) -> Result<Vec<u8>, TlsError> {
    files.read(path).map_err(|error| TlsError::Read { path: path.to_owned(), error })
}

/// Reads a file's certificates, leaf first. Fails if there are none.
pub(super) fn certificates(files: &mut Files, path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let bytes = read(files, path)?;
    let wrong = |reason| TlsError::Content { path: path.to_owned(), reason };
    let all = CertificateDer::pem_slice_iter(&bytes)
        .collect::<Result<Vec<_>, _>>()
        .map_err(|_| wrong("its certificates are not valid PEM"))?;
    if all.is_empty() {
        return Err(wrong("it has no certificate (PEM)"));
    }
    Ok(all)
}

/// The first private key of a file.
pub(super) fn key(files: &mut Files, path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let bytes = read(files, path)?;
    PrivateKeyDer::from_pem_slice(&bytes)
        .map_err(|_| TlsError::Content { path: path.to_owned(), reason: "it has no private key (PEM)" })
}

/// Reads a file's CA certificates, and their trust anchors.
pub(super) fn authorities(
    files: &mut Files,
    path: &Path,
) -> Result<(Vec<CertificateDer<'static>>, Arc<RootCertStore>), TlsError> {
    let (cas, mut roots) = (certificates(files, path)?, RootCertStore::empty());
    for certificate in cas.clone() {
        roots.add(certificate).map_err(|_| TlsError::Content {
            path: path.to_owned(),
            reason: "it has a certificate that cannot be used as a CA",
        })?;
    }
    Ok((cas, Arc::new(roots)))
}

/// Records when the certificate expires. An expired one is still used, because the local clock may be wrong and the
/// peer decides.
pub(super) fn record_expiry(part: Part, own: Option<&CertificateDer<'_>>, metrics: &SecurityMetrics) {
    let Some(expires_at_s) = own.and_then(expires_at_s) else { return };
    metrics.expires(part, expires_at_s);
    let now_s = clock::now_s();
    if expires_at_s < now_s {
        tracing::warn!(part = part.as_str(), "the certificate has expired; peers will refuse it");
    }
}
