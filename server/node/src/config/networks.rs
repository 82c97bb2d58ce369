//! Addresses and networks in a configuration, such as `10.0.0.7`, `10.0.0.0/8` and `fd00::/8` (CIDR, RFC 4632).

use std::net::{IpAddr, Ipv6Addr};

use http::Uri;
use ipnet::Ipv6Net;

/// A set of networks. IPv4 is stored as IPv4-mapped IPv6 (`::ffff:10.0.0.7`), so that an address matches in both forms.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Networks(Vec<Ipv6Net>);

impl Networks {
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&to_ipv6(address)))
    }
}

impl FromIterator<Ipv6Net> for Networks {
    fn from_iter<T: IntoIterator<Item = Ipv6Net>>(networks: T) -> Networks {
        Networks(networks.into_iter().collect())
    }
}

/// Parses an address or a network. Rejects a network with host bits, such as `10.0.0.1/8`, which is probably a mistake.
pub fn parse(text: &str) -> Option<Ipv6Net> {
    // The parser of ipnet is not used: it accepts `010.0.0.0/8`, which other tools read as octal.
    let Some((address, length)) = text.split_once('/') else { return Some(to_ipv6(text.parse().ok()?).into()) };
    let address: IpAddr = address.parse().ok()?;
    let prefix_bits = length.parse::<u8>().ok().filter(|_| !length.starts_with('+'))?;
    // An IPv4-mapped address starts with 96 fixed bits.
    let ipv6_prefix_bits = prefix_bits.checked_add(if address.is_ipv4() { 96 } else { 0 })?;
    Ipv6Net::new(to_ipv6(address), ipv6_prefix_bits).ok().filter(|network| network.trunc() == *network)
}

fn to_ipv6(address: IpAddr) -> Ipv6Addr {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    }
}

/// Returns whether the host of a URL, or of `HOST:PORT`, is this machine.
pub(crate) fn is_loopback(url: &str) -> bool {
    let url = url.parse::<Uri>().unwrap_or_default();
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(texts: &[&str]) -> Networks {
        texts.iter().map(|text| parse(text).expect(text)).collect()
    }

    #[test]
    fn an_address_is_in_its_network_and_in_no_other() {
        let networks = of(&["10.1.0.0/16", "192.0.2.7", "fd00::/8"]);
        for inside in ["10.1.2.3", "::ffff:10.1.2.3", "192.0.2.7", "fd12::1"] {
            assert!(networks.contains(inside.parse().expect("an address")), "{inside}");
        }
        for outside in ["10.2.0.1", "192.0.2.8", "fe80::1", "::a01:203"] {
            assert!(!networks.contains(outside.parse().expect("an address")), "{outside}");
        }
        assert!(!Networks::default().contains("10.1.2.3".parse().expect("an address")));
        // `::/0` includes IPv4, but `0.0.0.0/0` does not include IPv6.
        assert!(of(&["0.0.0.0/0"]).contains("203.0.113.9".parse().expect("an address")));
        assert!(!of(&["0.0.0.0/0"]).contains("2001:db8::1".parse().expect("an address")));
        assert!(of(&["::/0"]).contains("203.0.113.9".parse().expect("an address")));
    }

    #[test]
    fn malformed_networks_are_rejected() {
        assert_eq!((parse("010.0.0.0/8"), parse("10.0.0.0/200")), (None, None));
        for text in ["", "10.0.0", "10.0.0.1/8", "10.0.0.0/33", "10.0.0.0/", "10.0.0.0/+8", "fd00::/129", "host", "/8"]
        {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
