//! Finds the client's IP address, also behind trusted proxies.

use std::net::{IpAddr, SocketAddr};

use axum::http::{Extensions, HeaderMap};
use node::Node;
use node::config::Networks;
use tonic::transport::server::TcpConnectInfo;

/// Each proxy appends the address of its own client to this header.
const FORWARDED_FOR: &str = "x-forwarded-for";

/// Returns the client address of a request.
pub fn client_address_of(node: &Node, extensions: &Extensions, headers: &HeaderMap) -> Option<IpAddr> {
    let connection = extensions.get::<TcpConnectInfo>()?.remote_addr()?;
    Some(client_address(connection.ip(), headers, &node.config().trusted_proxies))
}

/// Returns the client's address: that of the connection, unless it is a trusted proxy. Behind trusted proxies, it is
/// the last address in `X-Forwarded-For` that is not one of them. The addresses before that one can be forged.
pub fn client_address(connection: IpAddr, headers: &HeaderMap, trusted_proxies: &Networks) -> IpAddr {
    let mut client = connection;
    let forwarded = headers.get_all(FORWARDED_FOR).iter().rev().filter_map(|value| value.to_str().ok());
    for hop in forwarded.flat_map(|value| value.rsplit(',')) {
        if !trusted_proxies.contains(client) {
            break;
        }
        // A reliable proxy does not write an invalid address. Use the address of the hop that sent it.
        let Some(address) = parse_ip(hop.trim()) else { break };
        client = address;
    }
    client.to_canonical()
}

/// Returns whether an untrusted peer sent `X-Forwarded-For`: either a proxy that is not configured, or an attacker.
pub fn is_forwarded_by_untrusted_peer(connection: IpAddr, headers: &HeaderMap, trusted_proxies: &Networks) -> bool {
    headers.contains_key(FORWARDED_FOR) && !trusted_proxies.contains(connection)
}

/// Parses an address, with or without brackets and a port.
fn parse_ip(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    bare.parse().ok().or_else(|| text.parse::<SocketAddr>().ok().map(|socket| socket.ip()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::config::networks;

    fn client(connection: &str, forwarded: &[&str]) -> String {
        let trusted_proxies: Networks =
            ["10.0.0.0/8", "fd00::/8"].iter().filter_map(|text| networks::parse(text)).collect();
        let mut headers = HeaderMap::new();
        for value in forwarded {
            headers.append(FORWARDED_FOR, value.parse().expect("a value"));
        }
        client_address(connection.parse().expect("an address"), &headers, &trusted_proxies).to_string()
    }

    /// Fails if the header of an untrusted peer is used: a new address for each request would evade the rate limits.
    #[test]
    fn only_addresses_that_trusted_proxies_added_are_used() {
        for (connection, forwarded, expected) in [
            ("203.0.113.9", &[][..], "203.0.113.9"),
            ("203.0.113.9", &["198.51.100.1"], "203.0.113.9"),
            ("10.0.0.1", &["198.51.100.1"], "198.51.100.1"),
            ("::ffff:10.0.0.1", &["198.51.100.1"], "198.51.100.1"),
            // The client wrote the first one.
            ("10.0.0.1", &["1.2.3.4, 198.51.100.1"], "198.51.100.1"),
            ("10.0.0.1", &["1.2.3.4", "198.51.100.1"], "198.51.100.1"),
            ("10.0.0.1", &["198.51.100.1, 10.0.0.2, fd00::3"], "198.51.100.1"),
            ("10.0.0.1", &["198.51.100.1:4711"], "198.51.100.1"),
            ("10.0.0.1", &["[2001:db8::1]:4711"], "2001:db8::1"),
            ("10.0.0.1", &["[2001:db8::1]"], "2001:db8::1"),
            ("10.0.0.1", &["198.51.100.1, nonsense"], "10.0.0.1"),
            ("10.0.0.1", &[""], "10.0.0.1"),
            ("10.0.0.1", &["10.0.0.3, 10.0.0.2"], "10.0.0.3"),
        ] {
            assert_eq!(client(connection, forwarded), expected, "{connection} {forwarded:?}");
        }
    }
}
