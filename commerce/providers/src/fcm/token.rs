//! Fetches and caches the OAuth 2 access tokens of a Google service account, for Firebase Cloud Messaging.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject as _;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::Error;
use crate::TemporaryError;
use crate::endpoint::{Endpoint, EndpointConfig, HttpResponse, NoResponse};

const SCOPE: &str = "https://www.googleapis.com/auth/firebase.messaging";
const GRANT_TYPE: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
/// The longest lifetime that Google allows for an assertion, the signed JWT that is exchanged for a token.
const ASSERTION_LIFETIME: Duration = Duration::from_secs(3_600);
/// A token is replaced this long before it expires, so that requests in flight can still use it.
const EXPIRY_MARGIN: Duration = Duration::from_secs(300);

/// The parsed file of a service account.
pub(super) struct ServiceAccount {
    project_id: String,
    client_email: String,
    key_id: String,
    token_uri: String,
    key: RsaKeyPair,
}

#[derive(Deserialize)]
struct ServiceAccountFile {
    project_id: String,
    client_email: String,
    #[serde(default)]
    private_key_id: String,
    private_key: String,
    token_uri: String,
}

impl ServiceAccount {
    pub(super) fn from_file(path: &Path) -> Result<Self, Error> {
        let invalid =
            |problem: String| Error::invalid_setting("service_account_file", format!("{}: {problem}", path.display()));
        let text = input::file::read_text(path).map_err(|error| invalid(format!("cannot be read: {error}")))?;
        // The errors below do not reveal the key: serde reports only a position and a kind, and key errors are
        // discarded.
        let file: ServiceAccountFile = serde_json::from_str(&text)
            .map_err(|error| invalid(format!("not a valid service account file: {error}")))?;
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:".contains(&byte);
        if file.project_id.is_empty() || !file.project_id.bytes().all(is_valid) {
            return Err(invalid("project_id: letters, digits and hyphens are expected".into()));
        }
        let der = PrivatePkcs8KeyDer::from_pem_slice(file.private_key.as_bytes())
            .map_err(|_| invalid("private_key: a key in PEM (PKCS #8) is expected".into()))?;
        let key = RsaKeyPair::from_pkcs8(der.secret_pkcs8_der())
            .map_err(|_| invalid("private_key: an RSA key of 2,048 bits or more is expected".into()))?;
        let ServiceAccountFile { project_id, client_email, private_key_id, token_uri, .. } = file;
        Ok(ServiceAccount { project_id, client_email, key_id: private_key_id, token_uri, key })
    }

    pub(super) fn project_id(&self) -> &str {
        &self.project_id
    }

    /// Returns the signed JWT that is exchanged for a token.
    fn sign_assertion(&self, now: SystemTime) -> Result<String, String> {
        let issued_at = now.duration_since(UNIX_EPOCH).map_err(|_| "the clock is before 1970".to_owned())?.as_secs();
        let header = json!({ "alg": "RS256", "typ": "JWT", "kid": self.key_id });
        let claims = json!({
            "iss": self.client_email,
            "scope": SCOPE,
            "aud": self.token_uri,
            "iat": issued_at,
            "exp": issued_at + ASSERTION_LIFETIME.as_secs(),
        });
        let encode = |value: serde_json::Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let signing_input = format!("{}.{}", encode(header), encode(claims));
        let mut signature = vec![0; self.key.public().modulus_len()];
        self.key
            .sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), signing_input.as_bytes(), &mut signature)
            .map_err(|_| "the assertion could not be signed".to_owned())?;
        Ok(format!("{signing_input}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}

impl fmt::Debug for ServiceAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceAccount").field("project_id", &self.project_id).finish_non_exhaustive()
    }
}

/// An access token. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Token(Arc<str>);

impl Token {
    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("redacted")
    }
}

/// The reason why no token was obtained. The push message that needed it has not been sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TokenError {
    /// The account or its key was rejected.
    Refused { code: String, message: String },
    /// The token service is unreachable or temporarily unavailable.
    Unavailable { retry_after: Option<Duration>, error: TemporaryError },
}

/// A cache of the current token. One call fetches a new token while the others wait.
#[derive(Debug)]
pub(super) struct TokenCache {
    endpoint: Endpoint,
    account: ServiceAccount,
    cache: Mutex<CacheState>,
}

#[derive(Debug, Default)]
struct CacheState {
    /// The token, and the time at which it is replaced.
    current: Option<(Token, Instant)>,
    /// The latest failure to fetch a token, and its time.
    failure: Option<(TokenError, Instant)>,
}

impl TokenCache {
    /// Creates an empty cache. It uses the API's `settings` with the token address of `account`.
    pub(super) fn new(settings: &EndpointConfig, account: ServiceAccount) -> Result<Self, Error> {
        let settings = EndpointConfig { base_url: account.token_uri.clone(), ..settings.clone() };
        let invalid =
            |error: Error| Error::invalid_setting("service_account_file", format!("token_uri: {}", error.message));
        let endpoint = Endpoint::new(&settings).map_err(invalid)?;
        Ok(TokenCache { endpoint, account, cache: Mutex::default() })
    }

    /// Returns a token that is not about to expire, and fetches a new one if necessary.
    pub(super) async fn get_or_fetch(&self) -> Result<Token, TokenError> {
        let requested_at = Instant::now();
        let mut cache = self.cache.lock().await;
        if let Some((token, replace_at)) = &cache.current
            && Instant::now() < *replace_at
        {
            return Ok(token.clone());
        }
        // Calls that waited for a fetch share its failure. Otherwise each would wait for the timeouts of all before it.
        if let Some((error, failed_at)) = &cache.failure
            && requested_at < *failed_at
        {
            return Err(error.clone());
        }
        let (token, lifetime) =
            self.fetch().await.inspect_err(|error| cache.failure = Some((error.clone(), Instant::now())))?;
        cache.current = Some((token.clone(), Instant::now() + usable_lifetime(lifetime)));
        Ok(token)
    }

    /// Discards a token that was rejected, unless it has already been replaced.
    pub(super) async fn invalidate(&self, rejected_token: &Token) {
        self.cache.lock().await.current.take_if(|(token, _)| token == rejected_token);
    }

    async fn fetch(&self) -> Result<(Token, Duration), TokenError> {
        let unavailable = |error: String| TokenError::Unavailable { retry_after: None, error: error.into() };
        let assertion = self.account.sign_assertion(SystemTime::now()).map_err(unavailable)?;
        // Only the colons in these two values need form encoding.
        let body = format!("grant_type={}&assertion={assertion}", GRANT_TYPE.replace(':', "%3A"));
        // No path segments are added, because the endpoint's base URL is the whole token address.
        let request = self.endpoint.post(&[]).header("content-type", "application/x-www-form-urlencoded");
        match self.endpoint.send(request.body(body)).await {
            Ok(response) => interpret_response(&response),
            // Fetching a token twice is harmless, so an unknown outcome is simply retried.
            Err(NoResponse::NotReached(error) | NoResponse::MayHaveArrived(error)) => {
                Err(unavailable(format!("no token: {error}")))
            }
        }
    }
}

fn usable_lifetime(lifetime: Duration) -> Duration {
    lifetime.saturating_sub(EXPIRY_MARGIN.min(lifetime / 2))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenResponse {
    access_token: String,
    expires_in: u64,
    error: Option<String>,
    error_description: Option<String>,
}

/// Returns the token in a response, and its lifetime. Errors never quote the body, which could contain a token.
fn interpret_response(response: &HttpResponse) -> Result<(Token, Duration), TokenError> {
    let HttpResponse { status, retry_after, body } = response;
    let parsed: TokenResponse = serde_json::from_slice(body).unwrap_or_default();
    let is_valid = parsed.access_token.bytes().all(|byte| byte.is_ascii_graphic());
    match status {
        200 if !parsed.access_token.is_empty() && is_valid => {
            Ok((Token(parsed.access_token.into()), Duration::from_secs(parsed.expires_in.min(86_400))))
        }
        400 | 401 | 403 => Err(TokenError::Refused {
            code: parsed.error.unwrap_or_else(|| format!("HTTP {status}")),
            message: format!("no token: {}", parsed.error_description.as_deref().unwrap_or("refused")),
        }),
        429 => Err(TokenError::Unavailable {
            retry_after: retry_after.or(Some(super::DEFAULT_WAIT_AFTER_429)),
            error: TemporaryError::throttled(format!("no token: HTTP {status}")),
        }),
        _ => {
            Err(TokenError::Unavailable { retry_after: *retry_after, error: format!("no token: HTTP {status}").into() })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_are_classified() {
        let interpret_response = |status, body: &str| {
            interpret_response(&HttpResponse { status, retry_after: None, body: body.as_bytes().to_vec() })
        };
        let (token, life) = interpret_response(200, r#"{"access_token":"ya29.x","expires_in":3599}"#).expect("a token");
        assert_eq!((token.as_str(), life), ("ya29.x", Duration::from_secs(3_599)));
        assert!(!format!("{token:?}").contains("ya29"));
        let refused =
            interpret_response(400, r#"{"error":"invalid_grant","error_description":"Invalid JWT Signature."}"#);
        assert!(matches!(refused, Err(TokenError::Refused { code, .. }) if code == "invalid_grant"));
        for (status, body) in [(200, "{}"), (200, r#"{"access_token":"a\nb"}"#), (500, ""), (429, ""), (404, "<html>")]
        {
            assert!(matches!(interpret_response(status, body), Err(TokenError::Unavailable { .. })), "{status} {body}");
        }
    }

    #[test]
    fn tokens_are_replaced_before_they_expire() {
        assert_eq!(usable_lifetime(Duration::from_secs(3_600)), Duration::from_secs(3_300));
        assert_eq!(usable_lifetime(Duration::from_secs(60)), Duration::from_secs(30));
        assert_eq!(usable_lifetime(Duration::ZERO), Duration::ZERO);
    }

    #[test]
    fn an_invalid_file_is_rejected_without_showing_the_key() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("account.json");
        let error = |text: &str| {
            std::fs::write(&path, text).expect("written");
            ServiceAccount::from_file(&path).expect_err("refused").to_string()
        };
        assert!(error("{}").contains("project_id"));
        let with = |project: &str, uri: &str| {
            error(&format!(
                r#"{{"project_id":"{project}","client_email":"a@b.c","private_key":"S3CR3T","token_uri":"{uri}"}}"#
            ))
        };
        assert!(with("../x", "https://a").contains("project_id"));
        let key = with("p", "https://example.com");
        assert!(key.contains("private_key") && !key.contains("S3CR3T"), "{key}");
    }
}
