//! The HTTP client that the adapters of all payment and message providers use.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use executor_runtime::outbound::{self, RootCertificates, innermost_cause, parse_retry_after};
use reqwest::{Client, RequestBuilder, Response, Url};

use crate::Error;

/// The size limit of a response body. The largest is a page of the message list of the provider SOLAPI.
const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// The limit of idle connections. It exceeds an executor's usual concurrency, or every burst would need new connections
/// and TLS handshakes.
const IDLE_CONNECTIONS_MAX: usize = 256;
/// The longest time for connecting. A customer who waits for a payment learns soon that the provider is unreachable.
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(5);
/// The longest wait that a provider can ask for. A longer one could make a dead letter of a gift or a refund.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(24);
const TIMEOUT_MIN: Duration = Duration::from_millis(100);
const TIMEOUT_MAX: Duration = Duration::from_secs(120);

/// The address and connection settings of a provider's API.
#[derive(Clone, Debug)]
pub struct EndpointConfig {
    /// The base URL: `https://…`, or `http://…` for a loopback address. The provider's API paths are appended to its
    /// path.
    pub base_url: String,
    /// The time limit of a call, from connecting to the end of the response. Connecting may take half of it, and at
    /// most 5 s. 100 ms to 120 s. Default: 10 s.
    pub timeout: Duration,
    /// A PEM file with the only root certificates to trust. Default: the system's.
    pub ca_file: Option<PathBuf>,
}

impl EndpointConfig {
    /// Creates settings with this URL and the defaults.
    pub fn new(base_url: impl Into<String>) -> Self {
        EndpointConfig { base_url: base_url.into(), timeout: Duration::from_secs(10), ca_file: None }
    }
}

/// An HTTP client for one provider.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    client: Client,
    base_url: Url,
    timeout: Duration,
}

/// A complete response of a provider.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    pub(crate) retry_after: Option<Duration>,
    pub(crate) body: Vec<u8>,
}

/// The reason why a call has no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NoResponse {
    /// The request was certainly not sent: the name lookup, the connection or the TLS handshake failed.
    NotReached(String),
    /// The request may have arrived.
    MayHaveArrived(String),
}

impl Endpoint {
    pub(crate) fn new(config: &EndpointConfig) -> Result<Self, Error> {
        let base = parse_base_url(&config.base_url)?;
        if !(TIMEOUT_MIN..=TIMEOUT_MAX).contains(&config.timeout) {
            let message = format!("expected {TIMEOUT_MIN:?} to {TIMEOUT_MAX:?}, not {:?}", config.timeout);
            return Err(Error::invalid_setting("timeout", message));
        }
        let roots = match (&config.ca_file, base.scheme()) {
            (Some(path), _) => RootCertificates::File(path.clone()),
            (None, "https") => RootCertificates::System,
            // Plain HTTP must work on a system without root certificates.
            (None, _) => RootCertificates::Empty,
        };
        let client =
            outbound::client_builder(roots, &base).map_err(|message| Error::invalid_setting("ca_file", message))?;
        let client = client
            .connect_timeout(connect_timeout(config.timeout))
            .timeout(config.timeout)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .build()
            .map_err(|error| Error::invalid_setting("base_url", innermost_cause(&error)))?;
        Ok(Endpoint { client, base_url: base, timeout: config.timeout })
    }

    pub(crate) fn get(&self, segments: &[&str]) -> RequestBuilder {
        self.client.get(self.url(segments))
    }

    pub(crate) fn post(&self, segments: &[&str]) -> RequestBuilder {
        self.client.post(self.url(segments))
    }

    /// Sends a request and reads the whole response.
    pub(crate) async fn send(&self, request: RequestBuilder) -> Result<HttpResponse, NoResponse> {
        match request.send().await {
            Ok(response) => self.read_response(response).await,
            // A builder error means that the request could not even be constructed.
            Err(error) if error.is_connect() || error.is_builder() => {
                Err(NoResponse::NotReached(self.describe_error(&error)))
            }
            Err(error) => Err(NoResponse::MayHaveArrived(self.describe_error(&error))),
        }
    }

    async fn read_response(&self, mut response: Response) -> Result<HttpResponse, NoResponse> {
        let status = response.status().as_u16();
        let retry_after = parse_retry_after(response.headers(), SystemTime::now()).or_else(|| x_retry_after(&response));
        let retry_after = retry_after.map(|wait| wait.min(RETRY_AFTER_MAX));
        let mut body = Vec::new();
        loop {
            match response.chunk().await {
                Ok(None) => return Ok(HttpResponse { status, retry_after, body }),
                Ok(Some(chunk)) if body.len() + chunk.len() > RESPONSE_BYTES_MAX => {
                    return Err(NoResponse::MayHaveArrived(format!(
                        "HTTP {status} with more than {RESPONSE_BYTES_MAX} bytes"
                    )));
                }
                Ok(Some(chunk)) => body.extend_from_slice(&chunk),
                Err(error) => {
                    let problem = self.describe_error(&error);
                    return Err(NoResponse::MayHaveArrived(format!(
                        "HTTP {status}, but the response was cut off: {problem}"
                    )));
                }
            }
        }
    }

    /// Appends segments to the base URL. Each is escaped, so a key that contains a slash cannot select another path.
    fn url(&self, segments: &[&str]) -> Url {
        let mut url = self.base_url.clone();
        // This always succeeds, because `parse_base_url` accepts only URLs with a path.
        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty().extend(segments);
        }
        url
    }

    fn describe_error(&self, error: &reqwest::Error) -> String {
        match (error.is_timeout(), error.is_connect()) {
            (true, true) => format!("no connection within {:?}", connect_timeout(self.timeout)),
            (true, false) => format!("no response within {:?}", self.timeout),
            (false, _) => innermost_cause(error),
        }
    }
}

fn connect_timeout(timeout: Duration) -> Duration {
    (timeout / 2).min(CONNECT_TIMEOUT_MAX)
}

/// Parses the header X-Retry-After, in which SOLAPI gives the seconds to wait.
fn x_retry_after(response: &Response) -> Option<Duration> {
    let seconds = response.headers().get("x-retry-after")?.to_str().ok()?.trim().parse().ok()?;
    Duration::try_from_secs_f64(seconds).ok().filter(|wait| !wait.is_zero())
}

fn parse_base_url(text: &str) -> Result<Url, Error> {
    let invalid = |problem: &str| Error::invalid_setting("base_url", format!("{text:?}: {problem}"));
    let url: Url = text.parse().map_err(|error| invalid(&format!("a URL expected: {error}")))?;
    // Check this first, because the other errors show the URL.
    if !url.username().is_empty() || url.password().is_some() {
        return Err(Error::invalid_setting(
            "base_url",
            "a URL without user and password expected; secrets are read from files",
        ));
    }
    match url.scheme() {
        "https" => {}
        "http" if outbound::is_loopback(&url) => {}
        "http" => return Err(invalid("http:// is for loopback addresses only; https:// expected")),
        _ => return Err(invalid("https:// expected")),
    }
    if url.query().is_some() || url.fragment().is_some() {
        return Err(invalid("a URL without query and fragment expected"));
    }
    Ok(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_goes_without_encryption() {
        for good in [
            "https://api.tosspayments.com",
            "https://gateway.example/toss/",
            "http://127.0.0.1:7391",
            "http://[::1]:7391",
            "http://localhost:7391",
        ] {
            parse_base_url(good).expect(good);
        }
        for bad in [
            "http://api.tosspayments.com",
            "http://127.0.0.1.example.org",
            "http://localhost.example.org",
            "ftp://127.0.0.1",
            "data:text/plain,x",
            "no url",
            "https://host/?a=b",
            "https://host/#a",
        ] {
            assert_eq!(parse_base_url(bad).expect_err(bad).field, "base_url");
        }
        let error = parse_base_url("https://me:hush@host").expect_err("a password");
        assert!(!error.message.contains("hush"), "{error}");
    }

    #[test]
    fn segments_stay_segments() {
        let endpoint = |base: &str| Endpoint::new(&EndpointConfig::new(base)).expect("an endpoint");
        let url = endpoint("http://127.0.0.1:1/toss/").url(&["v1", "payments", "a/../b?c#d", "cancel"]);
        assert_eq!(url.as_str(), "http://127.0.0.1:1/toss/v1/payments/a%2F..%2Fb%3Fc%23d/cancel");
        assert_eq!(endpoint("http://127.0.0.1:1").url(&["v1"]).as_str(), "http://127.0.0.1:1/v1");
    }

    #[test]
    fn times_out_of_range_are_refused_with_both_numbers() {
        let config = EndpointConfig { timeout: Duration::from_secs(121), ..EndpointConfig::new("http://127.0.0.1:1") };
        let error = Endpoint::new(&config).expect_err("too long");
        assert_eq!(error.to_string(), "timeout: expected 100ms to 120s, not 121s");
    }
}
