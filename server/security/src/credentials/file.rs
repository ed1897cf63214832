//! Parses the credentials file:
//!
//! ```yaml
//! credentials:
//!   - name: prometheus-a            # for logs; must be unique
//!     token_sha256: 9f86d08188…     # SHA-256 of a random token, 64 hexadecimal digits
//!     tenants: [a]                  # or "*" in quotes: all
//!     rights: [write]               # read, write, admin; none implies another
//!   - name: grafana
//!     token_file: grafana.token     # the token itself, in a file; relative to this file
//!     user: grafana                 # optional: the token is also accepted as this user's password
//!     tenants: [a, b]
//!     rights: [read]
//!   - name: operator
//!     user: ops
//!     password_hash: $argon2id$v=19$…
//!     tenants: "*"
//!     rights: [read, admin]
//! oidc: {issuer: "https://id.example.org", client_id: sextant}
//! groups:
//!   - name: shop                    # as the provider sends it; may repeat
//!     tenants: [a]
//!     rights: [read]
//!     scope: [{namespace: "shop-*"}]  # optional, also for a credential
//!     team: shop                    # optional, also for a credential; the default is the name
//! ```

use std::{
    collections::HashMap,
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

use ring::{digest, hmac, rand::SystemRandom};
use serde::{
    Deserialize, Deserializer,
    de::{self, SeqAccess, Visitor},
};
use sextant_config::{
    text,
    yaml::{self, Document, ErrorKind},
};
use sextant_model::TenantId;
use subtle::ConstantTimeEq;

use super::{
    accounts::{Account, Accounts},
    password::{Hashed, Passwords},
};
use crate::{
    error::AuthFileError,
    identity::{Binding, Fingerprint, Identity, Right, TenantScope},
    oidc::Issuers,
    reload::Files,
    sso::{Provider, Settings},
    teams::{LabelIndex, Namespaces, WrittenScope, present},
};

/// Tokens are not hashed with a slow hash, so they must be too long to guess.
const TOKEN_BYTES_MIN: usize = 20;

struct Token {
    sha256: [u8; 32],
    user: Option<String>,
    identity: Identity,
}

/// The parsed credentials file. Does not implement `Debug`, because it holds secrets.
pub(super) struct Credentials {
    key: hmac::Key,
    /// Indexed by an HMAC whose key is random for each load, so that lookup timing reveals nothing about the digests.
    tokens: HashMap<[u8; 32], Token>,
    pub(super) passwords: Arc<Passwords<Identity>>,
    pub(super) accounts: Accounts,
    pub(super) provider: Option<Arc<Provider>>,
    pub(super) by_fingerprint: HashMap<Fingerprint, Identity>,
    /// Those of all credentials and groups.
    pub(super) bindings: Vec<Binding>,
}

fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut out = [0; 32];
    out.copy_from_slice(digest::digest(&digest::SHA256, bytes).as_ref());
    out
}

fn fingerprint(user: &str, hashed_secret: &[u8]) -> Fingerprint {
    sha256(&[user.as_bytes(), b":", hashed_secret].concat())
}

fn keyed(key: &hmac::Key, sha256: &[u8; 32]) -> [u8; 32] {
    let mut out = [0; 32];
    out.copy_from_slice(hmac::sign(key, sha256).as_ref());
    out
}

impl Credentials {
    /// Looks up a token's identity. If `user` is given, the token's entry must name that user.
    pub(super) fn by_token(&self, token: &str, user: Option<&str>) -> Option<Identity> {
        let sha256 = sha256(token.as_bytes());
        let found = self.tokens.get(&keyed(&self.key, &sha256))?;
        let is_same: bool = found.sha256.ct_eq(&sha256).into();
        let is_theirs = user.is_none() || found.user.as_deref() == user;
        (is_same && is_theirs).then(|| found.identity.clone())
    }

    /// Reads and validates the file and the token files that it names.
    pub(super) fn load(
        path: &Path,
        files: &mut Files,
        issuers: &Issuers,
        namespaces: &Arc<Namespaces>,
    ) -> Result<Self, AuthFileError> {
        let read = |path: &Path, error| AuthFileError::Read { path: path.to_owned(), error };
        let bytes = files.read(path).map_err(|e| read(path, e))?;
        let invalid = |(place, reason)| AuthFileError::Invalid { path: path.to_owned(), place, reason };
        let Parsed { entries, oidc, groups } = parse(&bytes, namespaces).map_err(invalid)?;
        let bindings = entries.iter().map(|entry| &entry.binding).chain(groups.iter().map(|group| &group.1));
        let bindings = bindings.cloned().collect();
        let directory = path.parent().unwrap_or(Path::new(""));
        let mut tokens = Vec::new();
        // Read all files before validating any, because the watcher tracks only files that were read.
        for entry in &entries {
            tokens.push(match &entry.secret {
                Secret::TokenFile(name) => {
                    let file = directory.join(name);
                    Some((files.read(&file), file))
                }
                _ => None,
            });
        }
        let mut builder = Builder::new(path)?;
        for (entry, token) in entries.into_iter().zip(tokens) {
            let token = match token {
                None => None,
                Some((Ok(bytes), file)) => Some((bytes, file)),
                Some((Err(error), file)) => return Err(read(&file, error)),
            };
            builder.add(entry, token, files, issuers)?;
        }
        let provider = oidc.map(|(place, settings)| {
            Provider::new(settings, groups, directory, files, issuers)
                .map_err(|reason| invalid((place, reason)))
        });
        Ok(builder.build(provider.transpose()?.map(Arc::new), bindings))
    }
}

/// Collects entries, and rejects conflicting ones.
struct Builder<'a> {
    path: &'a Path,
    key: hmac::Key,
    tokens: HashMap<[u8; 32], Token>,
    by_user: HashMap<String, (Hashed, Identity)>,
    accounts: Accounts,
    names: HashMap<String, String>,
}

impl<'a> Builder<'a> {
    fn new(path: &'a Path) -> Result<Self, AuthFileError> {
        let invalid = |_| AuthFileError::Invalid {
            path: path.to_owned(),
            place: "credentials".into(),
            reason: "the system's random number generator failed".into(),
        };
        let key = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new()).map_err(invalid)?;
        let (tokens, by_user, accounts, names) = Default::default();
        Ok(Self { path, key, tokens, by_user, accounts, names })
    }

    fn add(
        &mut self,
        entry: Entry,
        token: Option<(Vec<u8>, PathBuf)>,
        files: &mut Files,
        issuers: &Issuers,
    ) -> Result<(), AuthFileError> {
        let place = entry.place.clone();
        let invalid = |reason: String| AuthFileError::Invalid {
            path: self.path.to_owned(),
            place: place.clone(),
            reason,
        };
        if let Some(other) = self.names.insert(entry.name.clone(), place.clone()) {
            return Err(invalid(format!("{other} has the same name")));
        }
        let identity = Identity::with_bindings(&entry.name, vec![entry.binding]);
        let sha256 = match (entry.secret, token) {
            (Secret::TokenSha256(sha256), _) => sha256,
            (Secret::TokenFile(_), Some((bytes, file))) => {
                token_of(&bytes).map_err(|reason| invalid(format!("{}: {reason}", file.display())))?
            }
            (Secret::TokenFile(_), None) => return Err(invalid("token_file was not read".into())),
            (Secret::Oidc(account), _) => {
                let identity = identity.with_fingerprint(fingerprint("", format!("{account:?}").as_bytes()));
                return self
                    .accounts
                    .add(account, identity, self.path.parent().unwrap_or(Path::new("")), files, issuers)
                    .map_err(|reason| invalid(format!("oidc: {reason}")));
            }
            (Secret::Password(hash), _) => {
                let Some(user) = entry.user else { return Err(invalid("password_hash needs a user".into())) };
                let identity = identity.with_fingerprint(fingerprint(&user, hash.encoded().as_bytes()));
                return match self.by_user.insert(user, (hash, identity)) {
                    None => Ok(()),
                    Some((_, other)) => Err(invalid(format!("\"{}\" has the same user", other.name()))),
                };
            }
        };
        let identity = identity.with_fingerprint(fingerprint(entry.user.as_deref().unwrap_or(""), &sha256));
        let token = Token { sha256, user: entry.user, identity };
        match self.tokens.insert(keyed(&self.key, &sha256), token) {
            None => Ok(()),
            Some(other) => Err(invalid(format!("\"{}\" has the same token", other.identity.name()))),
        }
    }

    fn build(self, provider: Option<Arc<Provider>>, bindings: Vec<Binding>) -> Credentials {
        let identities =
            self.tokens.values().map(|t| &t.identity).chain(self.by_user.values().map(|(_, i)| i));
        let identities = identities.chain(self.accounts.identities());
        let by_fingerprint = identities.filter_map(|i| Some((i.fingerprint()?, i.clone()))).collect();
        let passwords = Arc::new(Passwords::new(self.by_user, self.key.clone()));
        Credentials {
            key: self.key,
            tokens: self.tokens,
            passwords,
            accounts: self.accounts,
            provider,
            by_fingerprint,
            bindings,
        }
    }
}

fn token_of(bytes: &[u8]) -> Result<[u8; 32], String> {
    let text = text::decode(bytes).map_err(|_| "the token is not valid UTF-8")?;
    let token = text.trim();
    if token.len() < TOKEN_BYTES_MIN {
        return Err(format!("the token is shorter than {TOKEN_BYTES_MIN} characters"));
    }
    if !token.bytes().all(|c| c.is_ascii_alphanumeric() || b"-._~+/=".contains(&c)) {
        return Err("the token has characters that are not allowed in a bearer token (RFC 6750)".into());
    }
    Ok(sha256(token.as_bytes()))
}

enum Secret {
    TokenSha256([u8; 32]),
    TokenFile(PathBuf),
    Password(Hashed),
    Oidc(Account),
}

struct Entry {
    place: String,
    name: String,
    secret: Secret,
    user: Option<String>,
    binding: Binding,
}

/// The location and description of an error in the file.
type Wrong = (String, String);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    credentials: Vec<FileEntry>,
    oidc: Option<Settings>,
    groups: Vec<FileGroup>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct FileGroup {
    name: String,
    #[serde(deserialize_with = "tenants")]
    tenants: Option<TenantScope>,
    rights: Vec<String>,
    #[serde(deserialize_with = "scope")]
    scope: Option<WrittenScope>,
    #[serde(deserialize_with = "present")]
    team: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct FileEntry {
    name: Option<String>,
    token_sha256: Option<String>,
    token_file: Option<String>,
    // An empty value must not pass for an entry without a user.
    #[serde(deserialize_with = "user")]
    user: Option<String>,
    password_hash: Option<String>,
    oidc: Option<Account>,
    #[serde(deserialize_with = "tenants")]
    tenants: Option<TenantScope>,
    rights: Vec<String>,
    #[serde(deserialize_with = "scope")]
    scope: Option<WrittenScope>,
    #[serde(deserialize_with = "present")]
    team: Option<String>,
}

struct Parsed {
    entries: Vec<Entry>,
    /// With its place in the file.
    oidc: Option<(String, Settings)>,
    groups: Vec<(String, Binding)>,
}

fn parse(bytes: &[u8], namespaces: &Arc<Namespaces>) -> Result<Parsed, Wrong> {
    let text = text::decode(bytes).map_err(|error| wrong(error.into()))?;
    let document = Document::parse(&text).map_err(wrong)?;
    let file: File = document.deserialize().map_err(wrong)?;
    let place = |path: &str| document.place(path).describe("");
    // An empty list would lock everyone out, and most likely means that the file was truncated.
    if file.credentials.is_empty() && file.oidc.is_none() {
        return Err((place("credentials"), "expected a list with at least one entry".into()));
    }
    if file.oidc.is_none() && !file.groups.is_empty() {
        return Err((place("groups"), "groups need oidc".into()));
    }
    if file.credentials.is_empty() && file.groups.is_empty() {
        return Err((place("groups"), "expected a list with at least one entry".into()));
    }
    let entries = file.credentials.into_iter().enumerate();
    let entries = entries.map(|(at, entry)| entry.checked(&place(&format!("credentials[{at}]")), namespaces));
    let groups = file.groups.into_iter().enumerate().map(|(at, group)| {
        let wrong = |reason: &str| (place(&format!("groups[{at}]")), reason.to_owned());
        if group.name.is_empty() {
            return Err(wrong("name is missing"));
        }
        let team = group.team.as_ref().unwrap_or(&group.name);
        let binding = binding(team, group.tenants, &group.rights, group.scope, namespaces).map_err(wrong)?;
        Ok((group.name, binding))
    });
    Ok(Parsed {
        entries: entries.collect::<Result<_, _>>()?,
        oidc: file.oidc.map(|settings| (place("oidc"), settings)),
        groups: groups.collect::<Result<_, _>>()?,
    })
}

fn binding(
    team: &str,
    tenants: Option<TenantScope>,
    rights: &[String],
    written: Option<WrittenScope>,
    namespaces: &Arc<Namespaces>,
) -> Result<Binding, &'static str> {
    if team.is_empty() {
        return Err("team is empty");
    }
    let tenants = tenants.ok_or("tenants is missing")?;
    let rights: Option<Vec<Right>> = rights.iter().map(|right| right.parse().ok()).collect();
    let rights =
        rights.filter(|rights| !rights.is_empty()).ok_or("rights is not a list of read, write and admin")?;
    let scope = written.as_ref().map(|written| written.resolve(&LabelIndex::default()));
    let selection = written.and_then(|written| written.into_selection(namespaces));
    Ok(Binding { rights, tenants, scope, selection, team: team.into() })
}

fn wrong(error: yaml::Error) -> Wrong {
    let reason = match &error.kind {
        ErrorKind::Syntax(reason) => format!("it is not valid YAML: {reason}"),
        // A key that resembles no known one may be a misplaced secret.
        ErrorKind::UnknownKey(unknown) if unknown.suggestion().is_none() => {
            format!("unknown key; expected one of {}", unknown.known.join(", "))
        }
        other => other.to_string(),
    };
    (error.place.describe("the file"), reason)
}

impl FileEntry {
    fn checked(mut self, place: &str, namespaces: &Arc<Namespaces>) -> Result<Entry, Wrong> {
        let name = self.name().map_err(|reason| (place.to_owned(), reason.to_owned()))?.to_owned();
        let place = format!("{place} \"{name}\"");
        let wrong = |reason: &str| (place.clone(), reason.to_owned());
        let secret = self.secret().map_err(|reason| wrong(&reason))?;
        let team = self.team.as_ref().unwrap_or(&name);
        let binding = binding(team, self.tenants, &self.rights, self.scope, namespaces).map_err(wrong)?;
        Ok(Entry { place, name, secret, user: self.user, binding })
    }

    fn name(&self) -> Result<&str, &'static str> {
        let name = self.name.as_deref().ok_or("name is missing")?;
        let is_fine = |c: char| c.is_ascii_alphanumeric() || "-_.@/ ".contains(c);
        if name.is_empty() || name.len() > 100 || !name.chars().all(is_fine) {
            return Err("name is not 1 to 100 characters of [A-Za-z0-9-_.@/ ]");
        }
        Ok(name)
    }

    fn secret(&mut self) -> Result<Secret, String> {
        if let Some(account) = self.oidc.take() {
            return match (&self.token_sha256, &self.token_file, &self.password_hash, &self.user) {
                (None, None, None, None) => Ok(Secret::Oidc(account)),
                _ => Err("oidc cannot be combined with a token, a user or a password".into()),
            };
        }
        match (&self.token_sha256, &self.token_file, &self.password_hash) {
            (Some(digest), None, None) => {
                let mut sha256 = [0; 32];
                hex::decode_to_slice(digest, &mut sha256)
                    .map_err(|_| "token_sha256 is not 64 hexadecimal digits")?;
                Ok(Secret::TokenSha256(sha256))
            }
            (None, Some(file), None) if !file.is_empty() => Ok(Secret::TokenFile(file.into())),
            (None, None, Some(_)) if self.user.is_none() => Err("password_hash needs a user".into()),
            (None, None, Some(hash)) => {
                Hashed::parse(hash).map(Secret::Password).map_err(|reason| format!("password_hash: {reason}"))
            }
            _ => Err("exactly one of token_sha256, token_file and password_hash is needed, or oidc".into()),
        }
    }
}

fn user<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    let user = String::deserialize(deserializer)?;
    if user.is_empty() || user.contains(':') || user.chars().any(char::is_control) {
        return Err(de::Error::custom("user is empty, or has a colon or a control character"));
    }
    Ok(Some(user))
}

fn scope<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<WrittenScope>, D::Error> {
    WrittenScope::deserialize(deserializer).map(Some)
}

fn tenants<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<TenantScope>, D::Error> {
    deserializer.deserialize_any(Tenants).map(Some)
}

struct Tenants;

impl Tenants {
    fn unexpected<E: de::Error>(&self) -> E {
        E::invalid_value(de::Unexpected::Other("tenants"), self)
    }
}

impl<'de> Visitor<'de> for Tenants {
    type Value = TenantScope;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("\"*\" (in quotes: all) or a list of tenant ids")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<TenantScope, E> {
        if text == "*" { Ok(TenantScope::All) } else { Err(self.unexpected()) }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<TenantScope, A::Error> {
        let mut tenants = Vec::new();
        while let Some(id) = list.next_element::<String>()? {
            // `*` is a valid tenant id, but in this list it is almost certainly meant as a wildcard.
            if id == "*" {
                return Err(self.unexpected());
            }
            tenants.push(TenantId::new(&id).map_err(de::Error::custom)?);
        }
        tenants.sort();
        tenants.dedup();
        if tenants.is_empty() { Err(self.unexpected()) } else { Ok(TenantScope::Only(tenants)) }
    }
}
