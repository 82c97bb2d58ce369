//! Shared code for outgoing HTTP calls, to the receivers of HTTP deliveries and to payment and message providers: TLS
//! roots, proxies, times and error texts.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use reqwest::header::{HeaderMap, RETRY_AFTER};
use reqwest::{Client, ClientBuilder, Url};
use rustls::crypto::ring;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use rustls_platform_verifier::BuilderVerifierExt;

/// The root certificates to trust.
#[derive(Clone, Debug)]
pub enum RootCertificates {
    /// None. This is for `http://`, which must work on a system without root certificates.
    Empty,
    /// The system's root certificates.
    System,
    /// Only the certificates in this PEM file.
    File(PathBuf),
}

/// Returns a builder of clients that follow no redirects, or a description of a problem with the root certificates.
///
/// TLS is always configured here, because reqwest would otherwise panic unless the process has installed a crypto
/// provider.
pub fn client_builder(roots: RootCertificates, url: &Url) -> Result<ClientBuilder, String> {
    #[expect(deprecated, reason = "ring lacks post-quantum algorithms, but builds without cmake")]
    let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    let config = match roots {
        RootCertificates::Empty => config.with_root_certificates(RootCertStore::empty()),
        RootCertificates::System => config.with_platform_verifier().map_err(|error| error.to_string())?,
        RootCertificates::File(path) => {
            let file_error = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
            let mut store = RootCertStore::empty();
            for certificate in CertificateDer::pem_file_iter(&path).map_err(|error| file_error(&error))? {
                let certificate = certificate.map_err(|error| file_error(&error))?;
                store.add(certificate).map_err(|error| file_error(&error))?;
            }
            if store.is_empty() {
                return Err(file_error(&"a PEM file with at least one certificate expected"));
            }
            config.with_root_certificates(store)
        }
    };
    // Local addresses bypass the proxy, for which "localhost" is another machine.
    let builder = if is_loopback(url) { Client::builder().no_proxy() } else { Client::builder() };
    Ok(builder
        .tls_backend_preconfigured(config.with_no_client_auth())
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("bosingak-executor/", env!("CARGO_PKG_VERSION"))))
}

/// Parses the header Retry-After, which has seconds or a date. Returns `None` if it asks for no delay, as zero or a
/// date in the past does.
pub fn parse_retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let wait = parse_seconds(text).or_else(|| httpdate::parse_http_date(text).ok()?.duration_since(now).ok())?;
    (!wait.is_zero()).then_some(wait)
}

/// Parses a number of seconds, which may have a fraction. A number outside the range of a `Duration` is clamped.
pub(crate) fn parse_seconds(text: &str) -> Option<Duration> {
    let seconds = text.trim().parse::<f64>().ok().filter(|seconds| !seconds.is_nan())?;
    Some(if seconds > 0.0 { Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX) } else { Duration::ZERO })
}

/// Describes an error by its innermost cause. The outer errors contain the URL, which may contain a secret.
pub fn innermost_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    let remote = error.url().filter(|url| error.is_connect() && !is_loopback(url));
    match remote.and_then(proxy_variable) {
        Some(name) => format!("{cause}; {name} is set, so calls go through a proxy unless NO_PROXY names the host"),
        None => cause.to_string(),
    }
}

/// Formats a time as RFC 3339, in UTC and with milliseconds.
pub fn format_rfc3339(time: SystemTime) -> String {
    match jiff::Timestamp::try_from(time) {
        Ok(timestamp) => format!("{timestamp:.3}"),
        // This fails only after the year 9999, when no trigger can be due.
        Err(_) => String::new(),
    }
}

/// Returns whether the host is a loopback address or `localhost`.
pub fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Returns the name of the environment variable that sets a proxy for the URL. Its value may contain a password.
fn proxy_variable(url: &Url) -> Option<String> {
    let names = [url.scheme(), "all"].map(|scheme| format!("{scheme}_proxy"));
    let mut names = names.into_iter().flat_map(|name| [name.to_uppercase(), name]);
    names.find(|name| input::environment::is_set(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_are_read_in_both_forms() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        let read = |text: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(RETRY_AFTER, text.parse().expect("a value"));
            parse_retry_after(&headers, now)
        };
        assert_eq!(read("120"), Some(Duration::from_secs(120)));
        assert_eq!(read("Fri, 15 Jan 2027 08:01:00 GMT"), Some(Duration::from_secs(60)));
        assert_eq!(read("Fri, 15 Jan 2027 07:59:00 GMT"), None);
        assert_eq!(read("soon"), None);
        assert_eq!(read("NaN"), None);
        assert_eq!(read("-5"), None);
        for distant in ["99999999999", "1e300", "Fri, 31 Dec 9999 23:59:59 GMT"] {
            assert!(read(distant) > Some(Duration::from_hours(1_000 * 365 * 24)), "{distant}");
        }
    }

    #[test]
    fn clients_need_nothing_installed() {
        let client = |roots| client_builder(roots, &"https://example.com".parse().expect("a URL"));
        for roots in [RootCertificates::Empty, RootCertificates::System] {
            client(roots).expect("a configuration").build().expect("a client");
        }
        let error = client(RootCertificates::File("/no/such/file.pem".into())).expect_err("no file");
        assert!(error.contains("/no/such/file.pem"), "{error}");
    }
}
