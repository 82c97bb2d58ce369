//! The client of OpenID Connect's code flow with PKCE. `docs/adr/0054-company-sign-in.md` has the reasons.
//!
//! `provider` makes the requests, and `id_token` checks their result. A node stores nothing about an [`Attempt`], so
//! any node can finish it. Errors never quote a response, which may contain a token.

mod id_token;
mod provider;

pub use provider::Provider;

use crate::{cache, session};

pub const START_PAGE: &str = "oidc-start";
pub const CALLBACK_PAGE: &str = "oidc-callback";
pub const ATTEMPT_COOKIE: &str = "bosingak-oidc";
/// The time that a person has at the provider.
pub const ATTEMPT_LIFETIME_S: u64 = 600;
/// Browsers drop a cookie of more than 4,096 bytes, and its encoding can triple a text.
const NEXT_BYTES_MAX: usize = 1_200;

/// The reason why a company sign-in failed.
#[derive(Debug)]
pub enum Failure {
    /// The callback does not belong to an attempt of this browser.
    NoAttempt,
    /// The provider sent the person back with this error code.
    Denied(String),
    /// The provider's answer is missing or wrong.
    Provider(String),
    /// The keys file has no entry with this subject.
    UnknownSubject(String),
}

/// A sign-in that a browser has started.
pub struct Attempt {
    /// The state, the nonce and the PKCE verifier are hashes of this value, which is only in the cookie. So the URLs of
    /// an attempt are not enough to finish it.
    secret: String,
    /// The page to open afterwards. It is not validated yet.
    pub next: String,
}

impl Attempt {
    pub fn new(next: &str) -> Attempt {
        let next = if next.len() <= NEXT_BYTES_MAX { next } else { "" };
        Attempt { secret: session::generate_nonce(), next: next.to_owned() }
    }

    pub fn to_cookie_value(&self) -> String {
        format!("{}.{}", self.secret, self.next)
    }

    /// Returns the attempt in a cookie, if a callback with this `state` belongs to it.
    pub fn resume(cookie_value: &str, state: &str) -> Option<Attempt> {
        let (secret, next) = cookie_value.split_once('.')?;
        let attempt = Attempt { secret: secret.to_owned(), next: next.to_owned() };
        (attempt.derive("state") == state).then_some(attempt)
    }

    fn derive(&self, purpose: &str) -> String {
        hex::encode(cache::hash_parts([purpose.as_bytes(), self.secret.as_bytes()]))
    }
}

/// Returns a text of the provider only if it looks like an error code, such as `invalid_client`.
pub fn printable_error_code(text: &str) -> &str {
    let is_code = text.len() <= 30 && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    if is_code { text } else { "" }
}
