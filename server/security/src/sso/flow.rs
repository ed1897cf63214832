//! The authorization code flow with PKCE (OpenID Connect Core 1.0, section 3.1; RFC 7636).

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use http::Method;
use ring::{digest, hmac};
use serde_json::Value;
use sextant_model::ErrorClass;
use url::{Url, form_urlencoded::byte_serialize};

use super::{
    Provider, Sessions, User, claims,
    sessions::random_secret,
    site::{Site, return_target},
};
use crate::oidc::{CallError, Jwt, Origin, TokenError, check_url};

/// Why a sign-in or sign-out failed, for the user. It quotes nothing of a request or a token.
pub(super) struct Failure(pub ErrorClass, pub String);

impl From<TokenError> for Failure {
    fn from(error: TokenError) -> Self {
        match error {
            TokenError::Invalid(why) => {
                Self(ErrorClass::Unauthenticated, format!("the ID token was rejected: {why}"))
            }
            TokenError::Unavailable => Self(
                ErrorClass::Unavailable,
                "the identity provider is unavailable; Sextant's log says why".into(),
            ),
        }
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        tracing::warn!(%error, "cannot redeem an authorization code");
        match error {
            CallError::Refused(reason) => Self(ErrorClass::Unauthenticated, reason),
            CallError::Unavailable(_) => TokenError::Unavailable.into(),
        }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        tracing::warn!(%error, "cannot access the stored sessions");
        Self(
            ErrorClass::Unavailable,
            "cannot access the sessions in the object store; Sextant's log says why".into(),
        )
    }
}

/// A sign-in in progress: a secret and the return target, which only the browser keeps, as a cookie. The state, the nonce and the PKCE
/// verifier derive from it. So any process can complete the sign-in, but only for that browser.
pub(super) struct Attempt(pub String);

impl Attempt {
    pub fn new(target: &str) -> std::io::Result<Self> {
        Ok(Self(format!("{}.{}", random_secret()?, BASE64.encode(target))))
    }

    pub fn state(&self) -> String {
        self.derive("state")
    }

    pub fn target(&self) -> Option<String> {
        return_target(str::from_utf8(&BASE64.decode(self.0.split_once('.')?.1).ok()?).ok()?)
    }

    fn derive(&self, purpose: &str) -> String {
        BASE64.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, self.0.as_bytes()), purpose.as_bytes()))
    }
}

impl Provider {
    fn client_id(&self) -> &str {
        self.settings.client_id.as_deref().unwrap_or_default()
    }

    /// The OAuth scopes to request. Dex sends groups only for the scope `groups`, and Keycloak rejects scopes that it does not list.
    pub(super) fn scopes(&self, metadata: &Value) -> Vec<&str> {
        let listed = claims::strings(metadata, "scopes_supported");
        let is_known =
            |scope: &&str| listed.as_ref().map_or(*scope != "groups", |all| all.iter().any(|s| s == scope));
        let mut scopes = vec!["openid"];
        match &self.settings.scopes {
            Some(own) => scopes.extend(own.iter().map(String::as_str).filter(|scope| *scope != "openid")),
            None => scopes.extend(["profile", "email", "groups"].into_iter().filter(is_known)),
        }
        scopes
    }

    /// Where the browser signs in.
    pub(super) async fn authorization_url(&self, site: &Site, attempt: &Attempt) -> Result<Url, Failure> {
        let metadata = self.issuer.metadata().await?;
        let mut url = endpoint(&metadata, "authorization_endpoint")?;
        let challenge = BASE64.encode(digest::digest(&digest::SHA256, attempt.derive("verifier").as_bytes()));
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", self.client_id()),
            ("redirect_uri", &site.callback()),
            ("scope", &self.scopes(&metadata).join(" ")),
            ("state", &attempt.state()),
            ("nonce", &attempt.derive("nonce")),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ]);
        Ok(url)
    }

    /// Exchanges an authorization code for the user, who must be in a group of the file.
    pub(super) async fn redeem(
        &self,
        site: &Site,
        attempt: &Attempt,
        code: &str,
        sessions: &Sessions,
    ) -> Result<User, Failure> {
        let tokens = self.tokens(site, attempt, code).await?;
        let id_token = tokens["id_token"].as_str().ok_or(TokenError::Invalid("it is missing"))?;
        let id_token = Jwt::parse(id_token)?;
        self.issuer.verify(&id_token, Origin::Issuer).await?;
        let claims = &id_token.claims;
        let audiences = claims::strings(claims, "aud").unwrap_or_default();
        if !audiences.iter().any(|audience| audience == self.client_id()) {
            return Err(TokenError::OTHER_AUDIENCE.into());
        }
        let is_ours = match claims.get("azp") {
            Some(party) => party == self.client_id(),
            None => audiences.iter().all(|audience| self.settings.audiences.contains(audience)),
        };
        for (is_right, reason) in [
            (claims["nonce"] == attempt.derive("nonce"), "its nonce is not that of this sign-in"),
            (is_ours, "it is for another client"),
            (claims["sub"].as_str().is_some_and(|subject| !subject.is_empty()), "it has no subject"),
            (claims["iat"].is_number(), "it has no issue time"),
        ] {
            is_right.then_some(()).ok_or(TokenError::Invalid(reason))?;
        }
        let user = self.session_user(&id_token, tokens["access_token"].as_str().unwrap_or_default()).await?;
        let identity = self.permissions(&user);
        crate::audit::identify(&identity);
        let unmet = self.unmet_claim(&user);
        if identity.has_permissions() && unmet.is_none() {
            return Ok(user);
        }
        sessions.suspend(&user).await?;
        if let Some(claim) = unmet {
            return Err(Failure(
                ErrorClass::Forbidden,
                format!("your account lacks the required value of the claim {claim}"),
            ));
        }
        tracing::info!(user = user.name, groups = ?user.groups, "refused a user who is in no group of auth.file");
        let claim = self.groups_claim();
        let reason = match (user.groups.is_empty(), claims["_claim_names"].get(claim)) {
            (false, _) => "none of your groups has access to Sextant".to_owned(),
            (true, None) => format!("the identity provider sent no group in the claim {claim}"),
            // Entra ID does this above 200 groups.
            (true, Some(_)) => {
                "the identity provider left out your groups, since there are too many".to_owned()
            }
        };
        Err(Failure(ErrorClass::Forbidden, reason))
    }

    async fn tokens(&self, site: &Site, attempt: &Attempt, code: &str) -> Result<Value, Failure> {
        let metadata = self.issuer.metadata().await?;
        let url = endpoint(&metadata, "token_endpoint")?;
        let (callback, verifier) = (site.callback(), attempt.derive("verifier"));
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &callback),
            ("code_verifier", &verifier),
        ];
        let methods = claims::strings(&metadata, "token_endpoint_auth_methods_supported").unwrap_or_default();
        let supports = |method| methods.iter().any(|listed| listed == method);
        let (client, secret) = (self.issuer.client(), self.settings.client_secret.as_deref());
        let may_post = supports("client_secret_post");
        if let Some(secret) = secret.filter(|_| supports("client_secret_basic") || !may_post) {
            // RFC 6749, section 2.3.1.
            let [id, secret] =
                [self.client_id(), secret].map(|text| String::from_iter(byte_serialize(text.as_bytes())));
            match client
                .call(Method::POST, url.as_str(), |r| r.basic_auth(id, Some(secret)).form(&form))
                .await
            {
                // The metadata does not say which method this client is registered with.
                Err(CallError::Refused(error)) if may_post => {
                    tracing::debug!(error, "trying client_secret_post")
                }
                tokens => return Ok(tokens?),
            }
        }
        form.push(("client_id", self.client_id()));
        form.extend(secret.map(|secret| ("client_secret", secret)));
        Ok(client.call(Method::POST, url.as_str(), |request| request.form(&form)).await?)
    }
}

fn endpoint(metadata: &Value, name: &str) -> Result<Url, Failure> {
    let url = metadata[name].as_str().filter(|url| check_url(url).is_ok()).and_then(|url| url.parse().ok());
    url.ok_or_else(|| {
        Failure(ErrorClass::Unavailable, format!("the identity provider has no {name} with HTTPS"))
    })
}
