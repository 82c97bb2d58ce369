//! Maps an HTTP response to a redirect or an outcome.

use std::time::{Duration, SystemTime};

use reqwest::header::{HeaderMap, LOCATION, RETRY_AFTER};
use reqwest::{Response, StatusCode, Url};

use super::ErrorStatusSet;
use crate::delivery::Delivery;
use crate::outbound::parse_retry_after;
use crate::outcome::Outcome;

/// The number of bytes of a response body that are read for the error text.
const BODY_BYTES_MAX: usize = 512;

/// The decision about a redirect.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Redirect {
    /// The response is not a redirect.
    None,
    /// Send the same request to this URL.
    Follow(Url),
    /// The redirect is not followed, for this reason.
    Refuse(String),
}

/// Decides whether to follow a redirect. The request keeps its method and body: 307 and 308 require that, and 301 and
/// 302 allow it (RFC 9110, 15.4). A 303 asks for a GET, which would carry no payload, and whose 200 would be mistaken
/// for success.
///
/// Only a redirect to the same resource is followed. Any other page, such as a login form, may respond with 200 too.
pub(super) fn decide_redirect(from: &Url, status: StatusCode, headers: &HeaderMap) -> Redirect {
    if !status.is_redirection() {
        return Redirect::None;
    }
    let refuse = |reason: &str| Redirect::Refuse(format!("HTTP {status}: {reason}"));
    if !matches!(status.as_u16(), 301 | 302 | 307 | 308) {
        return refuse("2xx expected from a receiver that has done the work");
    }
    let location = headers.get(LOCATION).and_then(|location| location.to_str().ok());
    let Some(mut to) = location.and_then(|location| from.join(location).ok()) else {
        return refuse("the Location header is missing or invalid");
    };
    let same_server = (from.host(), from.port()) == (to.host(), to.port());
    let is_https_upgrade = same_server && (from.scheme(), to.scheme()) == ("http", "https");
    if from.origin() != to.origin() && !is_https_upgrade {
        // The rest of the URL is left out, because it may contain a secret.
        let origin = to.origin().ascii_serialization();
        return refuse(&format!("not followed to {origin}, which is another server; post to its URL if that is right"));
    }
    if from.path().trim_end_matches('/') != to.path().trim_end_matches('/') || from.query() != to.query() {
        // The query is left out, because it may contain a secret.
        let path = to.path();
        return refuse(&format!(
            "not followed to {path}, which has another path or query; check the URL and the login"
        ));
    }
    if to.username().is_empty() && to.password().is_none() {
        // These fail only for a URL without a host.
        let _ = to.set_username(from.username());
        let _ = to.set_password(from.password());
    }
    Redirect::Follow(to)
}

/// Returns the outcome for a response that is not a redirect.
pub(super) async fn outcome_of_response(
    delivery: &Delivery,
    response: Response,
    retried_statuses: &ErrorStatusSet,
) -> Outcome {
    let status = response.status();
    if status.is_success() {
        return Outcome::Success;
    }
    let retry_after = retry_after_delay(response.headers());
    // The receiver is still working on an earlier request with this idempotency key. That request has used an attempt
    // already, and waiting for it must not use up the others.
    let in_progress = status == StatusCode::CONFLICT && response.headers().contains_key(RETRY_AFTER);
    let (body, _) = read_body_prefix(response, BODY_BYTES_MAX).await;
    let error = match String::from_utf8_lossy(&body).trim() {
        "" => format!("HTTP {status}"),
        body => format!("HTTP {status}: {body}"),
    };
    if status == StatusCode::TOO_MANY_REQUESTS || in_progress {
        // This outcome retries later without using an attempt.
        delivery.throttled(retry_after, error)
    } else if retried_statuses.contains(status) {
        retry_outcome(delivery, retry_after, error)
    } else {
        Outcome::Fail { error }
    }
}

/// Returns the delay that a response asks for.
pub(super) fn retry_after_delay(headers: &HeaderMap) -> Option<Duration> {
    parse_retry_after(headers, SystemTime::now())
}

/// Returns a retry that waits for the backoff, or for the receiver's delay if that is longer.
pub(super) fn retry_outcome(delivery: &Delivery, after: Option<Duration>, error: String) -> Outcome {
    match after {
        Some(after) => delivery.retry_at_least(after, error),
        None => Outcome::retry(error),
    }
}

/// Returns up to `bytes_max` bytes of the body, and the error if it broke off before that.
pub(super) async fn read_body_prefix(mut response: Response, bytes_max: usize) -> (Vec<u8>, Option<reqwest::Error>) {
    let mut bytes = Vec::new();
    while bytes.len() < bytes_max {
        match response.chunk().await {
            Ok(Some(chunk)) => bytes.extend_from_slice(&chunk[..chunk.len().min(bytes_max - bytes.len())]),
            ended => return (bytes, ended.err()),
        }
    }
    (bytes, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_change_only_a_trailing_slash_or_the_scheme() {
        let from = "http://me:hush@shop.example/orders";
        for (status, location, expected) in [
            (200, "/orders/", "none"),
            (307, "/orders/", "http://me:hush@shop.example/orders/"),
            (308, "http://shop.example/orders/", "http://me:hush@shop.example/orders/"),
            (301, "https://shop.example/orders", "https://me:hush@shop.example/orders"),
            (302, "//shop.example:80/orders/", "http://me:hush@shop.example/orders/"),
            (302, "/login?next=%2Forders&token=hush", "not followed to /login, which has another path or query"),
            (307, "/orders?login=1", "not followed to /orders, which has another path or query"),
            (301, "https://shop.example/", "not followed to /, which has another path or query"),
            (301, "https://shop.example:8443/orders", "not followed to https://shop.example:8443, which is another"),
            (302, "https://login.example/?token=hush", "not followed to https://login.example, which is another"),
            (307, "http://shop.example:8080/orders", "not followed to http://shop.example:8080, which is another"),
            (307, "ftp://shop.example/orders", "not followed to ftp://shop.example, which is another"),
            (303, "/orders/42", "HTTP 303 See Other: 2xx expected"),
            (304, "/orders/", "HTTP 304 Not Modified: 2xx expected"),
            (302, "http://[", "the Location header is missing or invalid"),
        ] {
            let headers = HeaderMap::from_iter([(LOCATION, location.parse().expect("a value"))]);
            let status = StatusCode::from_u16(status).expect("a status");
            let summary = match decide_redirect(&from.parse().expect("a URL"), status, &headers) {
                Redirect::None => "none".to_owned(),
                Redirect::Follow(to) => to.to_string(),
                Redirect::Refuse(why) => why,
            };
            assert!(summary.contains(expected), "{status} {location}: {summary}");
            assert!(summary.starts_with("http") || !summary.contains("hush"), "{summary}");
        }
        let secure = "https://shop.example/orders".parse().expect("a URL");
        let headers = HeaderMap::from_iter([(LOCATION, "http://shop.example/orders".parse().expect("a value"))]);
        let summary = decide_redirect(&secure, StatusCode::PERMANENT_REDIRECT, &headers);
        assert!(matches!(summary, Redirect::Refuse(_)), "in the clear: {summary:?}");
    }
}
