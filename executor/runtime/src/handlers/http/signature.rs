//! Signs requests, so that a receiver can verify their sender and reject replays.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use reqwest::header::HeaderMap;
use ring::hmac;

use crate::delivery::Delivery;

/// The prefix of a base64 key in the Standard Webhooks specification.
const BASE64_KEY_PREFIX: &str = "whsec_";
/// The keys in one file: the old and the new one.
const KEYS_MAX: usize = 2;

/// The keys that sign a request. Without keys, it adds no headers.
#[derive(Clone, Debug, Default)]
pub(super) struct Signer {
    /// The key for the header `bosingak-signature`: the first key as it was given, without base64 decoding.
    legacy_key: Option<hmac::Key>,
    /// The keys for the header `webhook-signature` of the Standard Webhooks specification.
    standard_keys: Vec<hmac::Key>,
}

impl Signer {
    pub fn add_key(&mut self, key: &[u8]) {
        self.legacy_key.get_or_insert_with(|| hmac::Key::new(hmac::HMAC_SHA256, key));
        let decoded = decode_key(key);
        if decoded.is_none() && key.starts_with(BASE64_KEY_PREFIX.as_bytes()) {
            tracing::warn!(
                "a signing key starts with {BASE64_KEY_PREFIX} but is not base64, so it is used as plain text"
            );
        }
        self.standard_keys.push(hmac::Key::new(hmac::HMAC_SHA256, decoded.as_deref().unwrap_or(key)));
    }

    /// Adds the signature headers to a request that is sent now.
    pub fn sign(&self, delivery: &Delivery, headers: &mut HeaderMap) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
        for (name, value) in self.headers(&delivery.idempotency_key(), now, delivery.payload()).into_iter().flatten() {
            if let Ok(value) = value.parse() {
                headers.insert(name, value);
            }
        }
    }

    fn headers(&self, idempotency_key: &str, seconds: u64, body: &[u8]) -> Option<[(&'static str, String); 4]> {
        let legacy_mac = mac(self.legacy_key.as_ref()?, &format!("{seconds}."), body);
        // Dots separate the signed fields, so a dot in the id would let one signature fit two requests.
        let id = idempotency_key.replace('%', "%25").replace('.', "%2E");
        let prefix = format!("{id}.{seconds}.");
        let signatures: Vec<String> =
            self.standard_keys.iter().map(|key| format!("v1,{}", STANDARD.encode(mac(key, &prefix, body)))).collect();
        Some([
            ("bosingak-signature", format!("t={seconds},v1={}", hex::encode(legacy_mac))),
            ("webhook-id", id),
            ("webhook-timestamp", seconds.to_string()),
            ("webhook-signature", signatures.join(" ")),
        ])
    }
}

/// Splits the text of a key file into keys. A line that starts with `whsec_` is one key. Other adjacent lines form one
/// key together, because a plain key may contain line breaks.
pub fn parse_signing_keys(text: &str) -> Result<Vec<String>, String> {
    let lines: Vec<&str> = text.lines().collect();
    let is_plain = |line: &str| !line.trim_start().starts_with(BASE64_KEY_PREFIX);
    let keys = lines.chunk_by(|a, b| is_plain(a) && is_plain(b)).map(|lines| lines.join("\n").trim().to_owned());
    let keys: Vec<String> = keys.filter(|key| !key.is_empty()).collect();
    if keys.len() > KEYS_MAX {
        return Err(format!("expected one key, or {KEYS_MAX} during a rotation, but found {}", keys.len()));
    }
    Ok(keys)
}

fn decode_key(key: &[u8]) -> Option<Vec<u8>> {
    let encoded = std::str::from_utf8(key).ok()?.strip_prefix(BASE64_KEY_PREFIX)?;
    STANDARD_NO_PAD.decode(encoded.trim_end_matches('=')).ok().filter(|decoded| !decoded.is_empty())
}

fn mac(key: &hmac::Key, prefix: &str, body: &[u8]) -> hmac::Tag {
    let mut context = hmac::Context::with_key(key);
    context.update(prefix.as_bytes());
    context.update(body);
    context.sign()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(keys: &[&str], idempotency_key: &str) -> [String; 4] {
        let mut signer = Signer::default();
        keys.iter().for_each(|key| signer.add_key(key.as_bytes()));
        let headers = signer.headers(idempotency_key, 1_800_000_000, br#"{"order": 42}"#);
        headers.expect("it has a key").map(|(_, value)| value)
    }

    /// The expected values come from Python's `hmac` module. The second key is "NEW KEY" in base64.
    #[test]
    fn signatures_match_another_implementation() {
        assert_eq!(
            headers(&["KEY", "whsec_TkVXIEtFWQ=="], "shop/order-42/81921"),
            [
                "t=1800000000,v1=a45c288d1534bfc430b6f03447cb1284e5fea20606bbac78271b39b63c5d3464",
                "shop/order-42/81921",
                "1800000000",
                "v1,4NjUXRa+1hVwi/5Fgv8HTFYye3Y+ix5jUpcoHwJnoxg= v1,8/+383Y4VDx/kOVdsary8IrX10/IKYp9VBq0W+q3+Sk=",
            ]
        );
    }

    #[test]
    fn the_older_header_does_not_decode_its_key() {
        let (encoded, plain) = (headers(&["whsec_S0VZ"], "id"), headers(&["KEY"], "id"));
        assert_ne!(encoded[0], plain[0]);
        assert_eq!(encoded[3], plain[3]);
    }

    #[test]
    fn the_id_has_no_dots() {
        assert_eq!(headers(&["KEY"], "shop/a.b%2E/1")[1], "shop/a%2Eb%252E/1");
    }

    #[test]
    fn a_file_has_one_key_or_two() {
        for (text, expected) in [
            ("plain", &["plain"][..]),
            ("two \n\nlines", &["two \n\nlines"]),
            ("plain\nwhsec_QQ==", &["plain", "whsec_QQ=="]),
            ("whsec_QQ== \n\nwhsec_Qg==", &["whsec_QQ==", "whsec_Qg=="]),
        ] {
            assert_eq!(parse_signing_keys(text).expect(text), expected);
        }
        parse_signing_keys("plain\nwhsec_QQ==\nwhsec_Qg==").expect_err("three keys");
    }
}
