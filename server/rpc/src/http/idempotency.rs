//! The header `Idempotency-Key`, which identifies the retries of a request.
//!
//! A key is 1 to 128 printable ASCII characters without spaces, with or without the quotes of the IETF draft. Its
//! meaning depends on the call:
//!
//! - A call that creates a record recognizes a retry by the id that the caller chose. The key is used as the id if that
//!   is omitted ([`IdempotencyKey::merge_with_id`]). If both are given, they must be equal.
//! - A call that changes a record recognizes a retry by its request id. The key is used as the request id if that is
//!   omitted. A retry within a day gets the first response.
//!
//! In both cases the key is replicated together with the change, so it survives the loss of any node.

use axum::extract::FromRequestParts;
use axum::http::HeaderName;
use axum::http::request::Parts;

use super::problem::Problem;

pub const HEADER: HeaderName = HeaderName::from_static("idempotency-key");

/// Set to `true` on a response that is replayed for a retry.
pub const REPLAYED_HEADER: HeaderName = HeaderName::from_static("idempotency-replayed");

const CHARS_MAX: usize = 128;

/// The key of a request, if it has one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IdempotencyKey(Option<String>);

impl<S: Send + Sync> FromRequestParts<S> for IdempotencyKey {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        let mut given = parts.headers.get_all(HEADER).iter();
        let Some(value) = given.next() else { return Ok(IdempotencyKey(None)) };
        if given.next().is_some() {
            return Err(Problem::invalid_field("Idempotency-Key", "expected one header, got several"));
        }
        let text = String::from_utf8_lossy(value.as_bytes());
        let bare = text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(&text);
        if !(1..=CHARS_MAX).contains(&bare.len()) || !bare.bytes().all(|b| b.is_ascii_graphic()) {
            let expected = format!("expected 1 to {CHARS_MAX} printable ASCII characters without spaces");
            return Err(Problem::invalid_field("Idempotency-Key", expected));
        }
        Ok(IdempotencyKey(Some(bare.to_owned())))
    }
}

impl IdempotencyKey {
    /// Returns `id`, or the key if `id` is empty. Fails if both are given and differ. If neither is given, the result
    /// is empty, and every retry creates another record.
    pub fn merge_with_id(self, id: String) -> Result<String, Problem> {
        match self.0 {
            None => Ok(id),
            Some(key) if id.is_empty() || id == key => Ok(key),
            Some(_) => {
                let expected = "expected the same value as the id, or no header: the id already identifies a retry";
                Err(Problem::invalid_field("Idempotency-Key", expected))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    async fn key(text: &str) -> Result<IdempotencyKey, Problem> {
        let request = Request::builder().header(HEADER, text.as_bytes()).body(()).expect("a request");
        let (mut parts, ()) = request.into_parts();
        IdempotencyKey::from_request_parts(&mut parts, &()).await
    }

    #[tokio::test]
    async fn a_key_is_short_and_printable_with_quotes_or_without() {
        let expected = IdempotencyKey(Some("order-1".into()));
        assert_eq!(key("order-1").await.expect("a key"), expected);
        assert_eq!(key("\"order-1\"").await.expect("a key"), expected);
        for text in ["", "\"\"", "two words", "주문", &"x".repeat(129)] {
            assert!(key(text).await.is_err(), "{text}");
        }
        assert!(key(&"x".repeat(128)).await.is_ok());
    }

    #[tokio::test]
    async fn an_id_may_be_left_out_and_not_contradicted() {
        assert_eq!(key("a").await.expect("a key").merge_with_id(String::new()).expect("the key"), "a");
        assert_eq!(key("a").await.expect("a key").merge_with_id("a".into()).expect("both"), "a");
        assert_eq!(IdempotencyKey(None).merge_with_id("a".into()).expect("the id"), "a");
        assert!(key("a").await.expect("a key").merge_with_id("b".into()).is_err());
    }
}
