//! Gets access tokens with client credentials (RFC 6749) or a signed assertion (RFC 7523). The caller sends the requests.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use parking_lot::Mutex;
use ring::{
    rand::SystemRandom,
    signature::{RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512, RsaEncoding, RsaKeyPair},
};
use serde_json::{Value as Json, json};
use sextant_model::clock;
use sextant_schema::{Section, Value, parse_url};
use tokio::time::Instant;
use tokio_rustls::rustls::pki_types::{PrivateKeyDer, pem::PemObject};
use url::{Url, form_urlencoded};

use crate::{Authorization, Secret};

const JWT_BEARER: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
/// A token is replaced this long before it expires, so that it outlasts a request.
const MARGIN: Duration = Duration::from_secs(30);
const LIFETIME_MAX_S: u64 = 86_400;

/// The current token of an `oauth2` section.
#[derive(Default)]
pub struct TokenCache(Mutex<Option<Token>>);

struct Token {
    text: String,
    /// The client's secret or key when the token was issued.
    secret: String,
    expires: Instant,
}

/// A form to post to the token server.
pub struct TokenRequest {
    pub url: Url,
    pub form: String,
    pub authorization: Option<Authorization>,
    /// The signed part of `form`, which must stay out of errors.
    pub assertion: Option<String>,
}

impl TokenCache {
    /// The token, unless it is about to expire or was issued for another secret.
    pub fn get(&self, secret: &str) -> Option<String> {
        let is_valid = |token: &&Token| token.secret == secret && Instant::now() + MARGIN < token.expires;
        self.0.lock().as_ref().filter(is_valid).map(|token| token.text.clone())
    }

    /// Keeps and returns the token in a server's response.
    pub fn accept(&self, secret: String, response: &Json) -> Option<String> {
        let text = response["access_token"].as_str().filter(|text| !text.is_empty())?.to_owned();
        // Some servers send the number as a string.
        let lifetime = response["expires_in"].to_string().trim_matches('"').parse().unwrap_or(LIFETIME_MAX_S);
        let expires = Instant::now() + Duration::from_secs(lifetime.min(LIFETIME_MAX_S));
        *self.0.lock() = Some(Token { text: text.clone(), secret, expires });
        Some(text)
    }

    /// Returns whether there was a token.
    pub fn forget(&self) -> bool {
        self.0.lock().take().is_some()
    }
}

impl TokenRequest {
    pub const CONTENT_TYPE: &str = "application/x-www-form-urlencoded";

    /// The key of an `oauth2` section that holds its secret.
    pub fn secret_key(config: &Section) -> &'static str {
        if config.text("grant_type") == JWT_BEARER { "client_certificate_key" } else { "client_secret" }
    }

    /// The request, and another to send if it is rejected: servers take the secret either in the header or in the form.
    pub fn of(config: &Section, secret: &str) -> Result<(Self, Option<Self>), String> {
        if config.text("grant_type") == JWT_BEARER {
            let assertion = assertion(config, secret)?;
            let request = Self::new(config, &[("grant_type", JWT_BEARER), ("assertion", &assertion)])?;
            return Ok((Self { assertion: Some(assertion), ..request }, None));
        }
        let (grant, id) = (("grant_type", "client_credentials"), config.text("client_id"));
        let encode = |text: &str| Secret::Text(form_urlencoded::byte_serialize(text.as_bytes()).collect());
        let basic = Authorization::Basic { username: encode(id), password: Some(encode(secret)) };
        let first = Self { authorization: Some(basic), ..Self::new(config, &[grant])? };
        Ok((first, Some(Self::new(config, &[grant, ("client_id", id), ("client_secret", secret)])?)))
    }

    fn new(config: &Section, grant: &[(&str, &str)]) -> Result<Self, String> {
        let url = parse_url(config.text("token_url")).map_err(|reason| format!("token_url: {reason}"))?;
        let scope = scope(config);
        let own = grant.iter().copied().chain(scope.as_deref().map(|scope| ("scope", scope)));
        let given = config.map("endpoint_params").map(|(name, value)| (name, value.text()));
        let pairs: std::collections::BTreeMap<_, _> = own.chain(given).collect();
        let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
        Ok(Self { url, form, authorization: None, assertion: None })
    }
}

fn scope(config: &Section) -> Option<String> {
    config.has("scopes").then(|| config.texts("scopes").collect::<Vec<_>>().join(" "))
}

fn assertion(config: &Section, pem: &str) -> Result<String, String> {
    let key = match PrivateKeyDer::from_pem_slice(pem.as_bytes()) {
        Ok(PrivateKeyDer::Pkcs1(key)) => RsaKeyPair::from_der(key.secret_pkcs1_der()).ok(),
        Ok(PrivateKeyDer::Pkcs8(key)) => RsaKeyPair::from_pkcs8(key.secret_pkcs8_der()).ok(),
        _ => None,
    };
    let key = key.ok_or("client_certificate_key is not an RSA key in PEM format")?;
    let (algorithm, padding): (_, &'static dyn RsaEncoding) = match config.text("signature_algorithm") {
        "RS384" => ("RS384", &RSA_PKCS1_SHA384),
        "RS512" => ("RS512", &RSA_PKCS1_SHA512),
        _ => ("RS256", &RSA_PKCS1_SHA256),
    };
    let mut header = json!({"alg": algorithm, "typ": "JWT"});
    if config.has("client_certificate_key_id") {
        header["kid"] = config.text("client_certificate_key_id").into();
    }
    let either = |key, other| config.text(if config.has(key) { key } else { other });
    let now = clock::now_s();
    let mut claims = json!({
        "iss": either("iss", "client_id"),
        "sub": config.text("client_id"),
        "aud": either("audience", "token_url"),
        "iat": now,
        "exp": now + 3600,
        "jti": uuid::Uuid::new_v4().to_string(),
    });
    if let Some(scope) = scope(config) {
        claims["scope"] = scope.into();
    }
    for (name, value) in config.map("claims") {
        if let Value::Any(value) = value {
            claims[name] = value.clone();
        }
    }
    let encode = |json: Json| BASE64_URL_SAFE_NO_PAD.encode(json.to_string());
    let signed = format!("{}.{}", encode(header), encode(claims));
    let mut signature = vec![0; key.public().modulus_len()];
    key.sign(padding, &SystemRandom::new(), signed.as_bytes(), &mut signature)
        .map_err(|_| "cannot sign with client_certificate_key")?;
    Ok(format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
}
