//! The handler that posts each trigger to a URL.

#[cfg(test)]
mod fake_receivers;
mod headers;
mod response;
pub(crate) mod signature;
pub(crate) mod statuses;

use std::time::Duration;

use futures::future::BoxFuture;
use reqwest::header::HeaderMap;
use reqwest::{Client, Response, Url};
use tokio::time::Instant;

use crate::delivery::Delivery;
use crate::handler::Handler;
use crate::outbound::{self, RootCertificates};
use crate::outcome::{OUTPUT_BYTES_MAX, Outcome};
pub use headers::HeaderError;
use response::Redirect;
use signature::Signer;
use statuses::ErrorStatusSet;
pub use statuses::StatusError;

/// The maximum number of redirects that are followed for one delivery.
const REDIRECTS_MAX: usize = 5;
/// The time that a receiver gets if the handler has no time limit. A receiver that never responds would otherwise keep
/// its job forever.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(600);
/// The time limit for connecting, including the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// A request times out this long before the handler's deadline, which leaves time to report the timeout.
const REPORT_MARGIN: Duration = Duration::from_millis(50);
/// A connection that breaks this soon after a request may have been closed as idle while the request was on its way.
const IDLE_CLOSE_WITHIN: Duration = Duration::from_secs(1);

/// The error for a URL that [`Http`] cannot post to.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct UrlError(String);

/// A handler that posts the payload of each trigger to a URL, with the trigger's metadata in headers.
///
/// | response | outcome |
/// |---|---|
/// | 2xx | success |
/// | 429, or 409 with Retry-After | [throttled](Delivery::throttled), which uses no attempt |
/// | none in time, 5xx, 408, 425 | retry: the receiver is busy or down |
/// | 401, 403, 404, 405, 407, 413, 415, 421, 422 | retry: the receiver is not set up for the request yet |
/// | a redirect that is not followed, or a status added with [`Http::retry_status`] | retry |
/// | any other | permanent failure |
///
/// The receiver must respond within the handler's [time limit](Handler). Without one, it gets ten minutes, or one lease
/// if that is longer.
///
/// The next request waits for the backoff or for Retry-After, whichever is longer. 301, 302, 307 and 308 are followed,
/// with the same method and body, only if they change nothing but a trailing slash or `http://` to `https://`.
///
/// If the connection breaks within a second and without a response, the request is repeated once on a new connection,
/// in the same attempt. A receiver may close an idle connection just as it is reused.
///
/// A request has these headers:
///
/// - `bosingak-namespace`, `-id`, `-topic`, `-partition`, `-generation`, `-attempt`, `-due` and `-fired` (RFC 3339,
///   UTC), `-fencing-token` (`epoch.term.counter`), and `-traceparent` if the trigger has one.
/// - `bosingak-dependencies` and `bosingak-child-counts`, as JSON, if the trigger has dependencies or children.
/// - `idempotency-key`, and the headers added with [`Http::header`].
/// - `content-type`, from the trigger's label of that name, or else from [`Http::header`]. Without either, it is
///   `application/json` for JSON, `application/octet-stream` for other data, and absent for an empty payload.
///
/// `docs/guides/http-delivery.md` explains how to write a receiver.
#[derive(Clone, Debug)]
pub struct Http {
    client: Client,
    /// Opens a connection for each request.
    unpooled_client: Client,
    url: Url,
    custom_headers: HeaderMap,
    signer: Signer,
    retried_statuses: ErrorStatusSet,
    keeps_output: bool,
}

impl Http {
    /// Creates a handler that posts to an `http://` or `https://` URL. It trusts the system's root certificates, or
    /// those in the file that `SSL_CERT_FILE` names.
    pub fn new(url: &str) -> Result<Self, UrlError> {
        let url: Url = url.parse().map_err(|error| UrlError(format!("{url:?} is not a valid URL: {error}")))?;
        let client = |idle_max: usize| {
            let builder = match url.scheme() {
                "https" => outbound::client_builder(RootCertificates::System, &url),
                // The URL may redirect to https://. On a system without root certificates, plain HTTP still works.
                "http" => outbound::client_builder(RootCertificates::System, &url)
                    .or_else(|_| outbound::client_builder(RootCertificates::Empty, &url)),
                other => Err(format!("http:// or https:// expected, got {other}:")),
            };
            let builder = builder?.connect_timeout(CONNECT_TIMEOUT).pool_max_idle_per_host(idle_max);
            builder.build().map_err(|error| outbound::innermost_cause(&error))
        };
        Ok(Http {
            client: client(usize::MAX).map_err(UrlError)?,
            unpooled_client: client(0).map_err(UrlError)?,
            url,
            custom_headers: HeaderMap::new(),
            signer: Signer::default(),
            retried_statuses: ErrorStatusSet::retried_by_default(),
            keeps_output: false,
        })
    }

    /// Adds a header to each request. A name that is added twice is sent twice. Returns an error for an invalid name or
    /// value, for the names that the handler sets itself, and for those that control the HTTP connection or framing.
    pub fn header(mut self, name: &str, value: &str) -> Result<Self, HeaderError> {
        let (name, value) = headers::parse_custom(name, value)?;
        self.custom_headers.append(name, value);
        Ok(self)
    }

    /// Retries responses with this status, instead of failing permanently. Returns an error unless it is in the range
    /// 400 to 599.
    pub fn retry_status(self, status: u16) -> Result<Self, StatusError> {
        Ok(self.retry_statuses(&ErrorStatusSet::range(status, status)?))
    }

    #[doc(hidden)]
    pub fn retry_statuses(mut self, statuses: &ErrorStatusSet) -> Self {
        self.retried_statuses.add(statuses);
        self
    }

    /// Signs each request with this key, and with no other.
    ///
    /// The headers `webhook-id`, `webhook-timestamp` and `webhook-signature` follow the Standard Webhooks
    /// specification. For them, a key of the form `whsec_BASE64` is decoded. The older header `bosingak-signature` is
    /// `t=SECONDS,v1=HEX`, with HMAC-SHA256 over `SECONDS.BODY` and the key as it is.
    pub fn signed_with(self, key: &[u8]) -> Self {
        Http { signer: Signer::default(), ..self }.also_signed_with(key)
    }

    /// Adds a signature with this key to `webhook-signature`, for a key rotation. `bosingak-signature` uses only the
    /// first key.
    pub fn also_signed_with(mut self, key: &[u8]) -> Self {
        self.signer.add_key(key);
        self
    }

    /// Stores the body of a 2xx response as the trigger's output. More than 64 KiB is a permanent failure.
    #[must_use]
    pub fn keep_output(self) -> Self {
        Http { keeps_output: true, ..self }
    }

    async fn post(self, delivery: Delivery) -> Outcome {
        let mut headers = match headers::for_delivery(&delivery, &self.custom_headers) {
            Ok(headers) => headers,
            // An invalid label stays invalid, so a retry cannot help.
            Err(error) => return Outcome::fail(error),
        };
        self.signer.sign(&delivery, &mut headers);
        let deadline = response_deadline(&delivery);
        let mut url = self.url.clone();
        for _ in 0..=REDIRECTS_MAX {
            let response = match self.send(&delivery, &url, &headers, deadline).await {
                Ok(response) => response,
                Err(error) => return no_response_outcome(&delivery, &error),
            };
            match response::decide_redirect(&url, response.status(), response.headers()) {
                Redirect::None if self.keeps_output && response.status().is_success() => {
                    // The result is the bytes that were read, and the error that interrupted the read, if any.
                    return match response::read_body_prefix(response, OUTPUT_BYTES_MAX + 1).await {
                        (body, None) => delivery.succeed_with_output(body),
                        (_, Some(error)) => no_response_outcome(&delivery, &error),
                    };
                }
                Redirect::None => {
                    return response::outcome_of_response(&delivery, response, &self.retried_statuses).await;
                }
                Redirect::Follow(next) => url = next,
                Redirect::Refuse(reason) => {
                    return response::retry_outcome(&delivery, response::retry_after_delay(response.headers()), reason);
                }
            }
        }
        Outcome::retry(format!("redirected more than {REDIRECTS_MAX} times"))
    }

    /// Sends a request, and repeats it once if the receiver may have closed its connection as idle.
    async fn send(
        &self,
        delivery: &Delivery,
        url: &Url,
        headers: &HeaderMap,
        deadline: Instant,
    ) -> reqwest::Result<Response> {
        let send = |client: &Client| {
            let request = client.post(url.clone()).timeout(deadline.saturating_duration_since(Instant::now()));
            request.headers(headers.clone()).body(delivery.payload().clone()).send()
        };
        let began = Instant::now();
        match send(&self.client).await {
            Err(error) if !error.is_connect() && !error.is_timeout() && began.elapsed() < IDLE_CLOSE_WITHIN => {
                send(&self.unpooled_client).await
            }
            result => result,
        }
    }
}

impl Handler for Http {
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        Box::pin(self.clone().post(delivery))
    }
}

/// Returns the time by which the response must be complete, after all redirects.
fn response_deadline(delivery: &Delivery) -> Instant {
    let timeout = if delivery.has_time_limit() {
        delivery.time_left().saturating_sub(REPORT_MARGIN)
    } else {
        TIMEOUT_DEFAULT.max(delivery.lease())
    };
    Instant::now() + timeout
}

/// Returns the outcome of a request that got no complete response.
fn no_response_outcome(delivery: &Delivery, error: &reqwest::Error) -> Outcome {
    if !error.is_timeout() || error.is_connect() {
        return Outcome::retry(outbound::innermost_cause(error));
    }
    Outcome::retry(if delivery.has_time_limit() {
        "no response in time: the limit is the topic's maximum run time, or --extend-leases if that is shorter"
    } else {
        "no response in time: to allow more than ten minutes, set the topic's maximum run time (--max-run-time)"
    })
}

#[cfg(test)]
mod tests;
