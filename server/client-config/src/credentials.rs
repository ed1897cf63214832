//! Secrets, and the header `Authorization`.

use std::path::{Path, PathBuf};

use base64::{Engine, prelude::BASE64_STANDARD};
use http::{HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;
use sextant_config::text;
use sextant_schema::Section;
use url::Url;

/// A secret, given inline or as a file.
#[derive(Clone, PartialEq, Eq)]
pub enum Secret {
    /// The inline value.
    Text(String),
    /// Read for each request, because such files are rotated.
    File(PathBuf),
}

impl Secret {
    /// The file `KEY_file`, or else the value of `KEY`.
    pub fn of(section: &Section, key: &str, resolve: impl Fn(&Path) -> PathBuf) -> Option<Self> {
        match section.variant(key, "_file") {
            "" => section.non_empty(key).map(|text| Self::Text(text.to_owned())),
            path => Some(Self::File(resolve(Path::new(path)))),
        }
    }

    /// The value, or the file's content without the space around it.
    pub fn read(&self) -> Result<String, String> {
        match self {
            Self::Text(text) => Ok(text.clone()),
            Self::File(path) => match text::read(path) {
                Ok(text) => Ok(text.trim().to_owned()),
                Err(error) => Err(format!("{}: {error}", path.display())),
            },
        }
    }

    fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            Self::File(_) => None,
        }
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Text(_) => f.write_str("<secret>"),
            Self::File(path) => write!(f, "{}", path.display()),
        }
    }
}

/// The credentials for a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Authorization {
    /// User and password.
    Basic {
        /// The user.
        username: Secret,
        /// The password.
        password: Option<Secret>,
    },
    /// `Authorization: <scheme> <credentials>`.
    Scheme {
        /// Usually `Bearer`.
        scheme: String,
        /// The credentials after the scheme.
        credentials: Secret,
    },
}

impl Authorization {
    /// The credentials in a section with the keys of [`crate::CLIENT`].
    pub fn of<E>(
        client: &Section,
        secret: impl Fn(&Section, &str) -> Result<Option<Secret>, E>,
    ) -> Result<Option<Self>, E> {
        let empty = Secret::Text(String::new());
        Ok(if let Some(basic) = client.section("basic_auth") {
            let username = secret(basic, "username")?.unwrap_or(empty);
            Some(Self::Basic { username, password: secret(basic, "password")? })
        } else if let Some(given) = client.section("authorization") {
            let credentials = secret(given, "credentials")?.unwrap_or(empty);
            Some(match given.text("type").trim() {
                "" => Self::bearer(credentials),
                scheme => Self::Scheme { scheme: scheme.to_owned(), credentials },
            })
        } else {
            secret(client, "bearer_token")?.map(Self::bearer)
        })
    }

    /// Removes the credentials from a URL.
    pub fn take_from(url: &mut Url) -> Option<Self> {
        let decode = |text: &str| Secret::Text(percent_decode_str(text).decode_utf8_lossy().into_owned());
        let is_given = !url.username().is_empty() || url.password().is_some();
        let found = Self::Basic { username: decode(url.username()), password: url.password().map(decode) };
        // Both only fail for a URL without a host.
        _ = (url.set_username(""), url.set_password(None));
        is_given.then_some(found)
    }

    pub fn bearer(credentials: Secret) -> Self {
        Self::Scheme { scheme: "Bearer".to_owned(), credentials }
    }

    /// The scheme and the encoded credentials. It reads their files.
    pub fn reveal(&self) -> Result<(&str, String), String> {
        match self {
            Self::Basic { username, password } => {
                let password = password.as_ref().map(Secret::read).transpose()?.unwrap_or_default();
                Ok(("Basic", BASE64_STANDARD.encode(format!("{}:{password}", username.read()?))))
            }
            Self::Scheme { scheme, credentials } => Ok((scheme.as_str(), credentials.read()?)),
        }
    }

    /// The same as a header's value, which `Debug` hides.
    pub fn header(&self) -> Result<HeaderValue, String> {
        let (scheme, credentials) = self.reveal()?;
        let mut value = HeaderValue::from_bytes(format!("{scheme} {credentials}").as_bytes())
            .map_err(|_| "the credentials have a control character")?;
        value.set_sensitive(true);
        Ok(value)
    }

    /// The inline secrets, which `Debug` hides.
    pub fn secrets(&self) -> Vec<&str> {
        let found = match self {
            Self::Basic { username, password } => [Some(username), password.as_ref()],
            Self::Scheme { credentials, .. } => [Some(credentials), None],
        };
        found.into_iter().flatten().filter_map(Secret::text).collect()
    }
}

/// A header whose value `Debug` and errors hide.
pub fn secret_header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), String> {
    let name = HeaderName::try_from(name).map_err(|_| "the name of a header is invalid")?;
    let mut value = HeaderValue::from_bytes(value.trim().as_bytes())
        .map_err(|_| format!("the value of the header {name} has a control character"))?;
    value.set_sensitive(true);
    Ok((name, value))
}
