//! Checks an ID token, as in section 3.1.3.7 of OpenID Connect Core.
//!
//! The signature is not checked: TLS has authenticated the token endpoint, which that section accepts instead. So a
//! token from any other source, such as the browser, must never get here.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use node::config::OidcConfig;
use serde_json::Value;

use super::ATTEMPT_LIFETIME_S;

/// How far a node's clock may be ahead of the provider's.
const CLOCK_SKEW_S: u64 = 60;
const SUBJECT_BYTES_MAX: usize = 255;

/// Returns the subject of a valid token.
pub fn verified_subject(token: &str, config: &OidcConfig, nonce: &str, now_s: u64) -> Result<String, String> {
    let claims = decode_claims(token).ok_or("the ID token is missing, encrypted or malformed")?;
    let client = config.client_id.as_str();
    let audiences = claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
    let subject = claims["sub"].as_str().unwrap_or_default();
    let is_younger_than =
        |time: &Value, age_s: u64| time.as_f64().is_some_and(|time| time as u64 > now_s.saturating_sub(age_s));
    let checks = [
        ("iss", claims["iss"] == config.issuer),
        ("aud", audiences.iter().any(|audience| audience == client)),
        ("azp", claims.get("azp").map_or(audiences.len() == 1, |party| party == client)),
        ("exp", is_younger_than(&claims["exp"], CLOCK_SKEW_S)),
        ("nonce", claims["nonce"] == nonce),
        // The next person at a browser can remove `prompt=login` from the URL, and so reuse a session of the provider.
        ("auth_time", claims.get("auth_time").is_none_or(|time| is_younger_than(time, ATTEMPT_LIFETIME_S))),
        ("sub", (1..=SUBJECT_BYTES_MAX).contains(&subject.len())),
    ];
    match checks.iter().find(|(_, is_valid)| !is_valid) {
        Some((claim, _)) => Err(format!("the ID token's claim {claim} is missing, wrong or too old")),
        None => Ok(subject.to_owned()),
    }
}

fn decode_claims(token: &str) -> Option<Value> {
    let [_header, claims, _signature] = token.split('.').collect::<Vec<_>>()[..] else { return None };
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims).ok()?).ok()
}
