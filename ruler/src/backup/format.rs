//! The bytes of a copy: a tag, a nonce, and a `Checkpoint` under AES-256-GCM with the tenant as associated data.
//!
//! Without a secret, the key follows from the empty text. That detects corruption, but hides nothing.

use prost::Message;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    digest::{SHA256, digest},
    rand::{SystemRandom, generate},
};
use sextant_kv::messages::Checkpoint;
use sextant_model::TenantId;
use xxhash_rust::xxh3::xxh3_64;

use super::{BackupError, Entries};

const TAG: &[u8] = b"SXA1";
/// A secret is hashed, not stretched, so it must be random and long.
const SECRET_BYTES_MIN: usize = 32;

/// Keys with their ids. The first one encrypts, and the last is that of the empty text.
pub(super) struct Keys(Vec<(u64, LessSafeKey)>);

impl Keys {
    /// Reads one secret per line.
    pub fn parse(text: &str) -> Result<Self, String> {
        let secrets: Vec<_> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        if secrets.is_empty() || secrets.iter().any(|secret| secret.len() < SECRET_BYTES_MIN) {
            return Err(format!(
                "each line must be a secret of at least {SECRET_BYTES_MIN} characters, as from `openssl rand -hex 32`"
            ));
        }
        Ok(Self::new(&secrets))
    }

    pub fn new(secrets: &[&str]) -> Self {
        let derive = |secret: &&str| {
            let hash = digest(&SHA256, secret.as_bytes());
            let key = UnboundKey::new(&AES_256_GCM, hash.as_ref()).expect("256 bits");
            (xxh3_64(digest(&SHA256, hash.as_ref()).as_ref()), LessSafeKey::new(key))
        };
        Self(secrets.iter().chain(&[""]).map(derive).collect())
    }

    pub fn current(&self) -> u64 {
        self.0[0].0
    }

    pub fn contains(&self, id: u64) -> bool {
        self.0.iter().any(|(known, _)| *known == id)
    }

    pub fn encode(&self, tenant: &TenantId, entries: Entries) -> Result<Vec<u8>, BackupError> {
        self.seal(tenant, Checkpoint { entries, ..Checkpoint::default() }.encode_to_vec())
    }

    fn seal(&self, tenant: &TenantId, mut body: Vec<u8>) -> Result<Vec<u8>, BackupError> {
        let nonce: [u8; NONCE_LEN] =
            generate(&SystemRandom::new()).map_err(|_| BackupError::Encryption)?.expose();
        let (unique, tenant) = (Nonce::assume_unique_for_key(nonce), Aad::from(tenant.as_str()));
        self.0[0]
            .1
            .seal_in_place_append_tag(unique, tenant, &mut body)
            .map_err(|_| BackupError::Encryption)?;
        Ok([TAG, &nonce, &body].concat())
    }

    /// Returns the id of the key that fits, and the entries.
    pub fn decode(&self, tenant: &TenantId, bytes: &[u8]) -> Option<(u64, Entries)> {
        let (nonce, body) = bytes.strip_prefix(TAG)?.split_first_chunk()?;
        self.0.iter().find_map(|(id, key)| {
            let mut body = body.to_vec();
            let plain = key
                .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(tenant.as_str()), &mut body)
                .ok()?;
            Some((*id, Checkpoint::decode(&*plain).ok()?.entries))
        })
    }
}

/// Fuzzing entry point: decodes bytes as a copy, and as the content of one. Never panics.
#[doc(hidden)]
pub fn fuzz_backup(bytes: &[u8]) {
    let (keys, tenant) = (Keys::new(&[]), TenantId::anonymous());
    keys.decode(&tenant, bytes);
    keys.decode(&tenant, &keys.seal(&tenant, bytes.to_vec()).unwrap_or_default());
}
