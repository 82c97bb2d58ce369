//! The `Host` check of `bosingakd dev`. Without it, a web page could point its own name at 127.0.0.1 and call the node (DNS rebinding).

use std::net::IpAddr;

use axum::extract::Request;
use http::uri::Authority;
use http::{Version, header};

/// Whether a node on loopback answers this request.
pub(super) fn is_allowed(request: &Request) -> bool {
    // Browsers speak HTTP/2 only over TLS, where the certificate does not fit another name.
    if request.version() == Version::HTTP_2 {
        return true;
    }
    // People try the pages of gifts on a phone, through a tunnel.
    if request.uri().path().trim_start_matches('/').starts_with("g/") {
        return true;
    }
    let Some(host) = request.headers().get(header::HOST) else { return true };
    Authority::try_from(host.as_bytes()).is_ok_and(|host| is_loopback(&host.host().to_ascii_lowercase()))
}

fn is_loopback(host: &str) -> bool {
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => address.to_canonical().is_loopback() || address.is_unspecified(),
        Err(_) => host.trim_end_matches('.').rsplit('.').next() == Some("localhost"),
    }
}
