//! The `Host` check of a node that listens on loopback and needs no API key. Without it, a web page could point its own
//! name at 127.0.0.1 and call the node (DNS rebinding).

use std::net::IpAddr;

use axum::extract::Request;
use http::uri::Authority;
use http::{Version, header};

/// Returns whether such a node accepts this request. `dev_hosts` are those of `api.dev_hosts`.
pub(crate) fn is_allowed_without_key(request: &Request, dev_hosts: &[String]) -> bool {
    // Browsers use HTTP/2 only over TLS, where the certificate would not match the attacker's name.
    if request.version() == Version::HTTP_2 {
        return true;
    }
    // The link of a gift is a secret in itself, and phones open it through a proxy or a tunnel.
    if request.uri().path().trim_start_matches('/').starts_with("g/") {
        return true;
    }
    let Some(host) = request.headers().get(header::HOST) else { return true };
    let Ok(authority) = Authority::try_from(host.as_bytes()) else { return false };
    let host = authority.host().trim_end_matches('.').to_ascii_lowercase();
    is_safe_from_rebinding(&host) || dev_hosts.contains(&host)
}

/// Returns whether a request names this machine as its host.
pub fn has_loopback_host(request: &http::request::Parts) -> bool {
    let header = request.headers.get(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    header.as_ref().or(request.uri.authority()).is_some_and(|authority| {
        let host = authority.host().trim_end_matches('.').to_ascii_lowercase();
        host.rsplit('.').next() == Some("localhost")
            || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    })
}

/// Rebinding needs a name that the attacker's DNS server resolves. An IP address is not resolved, and no public server
/// is responsible for `.localhost` or `.internal`. Container engines name their host in `.internal`.
fn is_safe_from_rebinding(host: &str) -> bool {
    host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || matches!(host.rsplit('.').next(), Some("localhost" | "internal"))
}
