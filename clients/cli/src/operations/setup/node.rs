//! One `--node` of `setup`, and its addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use serde::{Deserialize, Serialize};
use tls::certificate::{NODE_NAME_SUFFIX, is_valid_host};

const DEFAULT_PORT: u16 = 7300;
/// The number of ports of a node: one each for clients, peers and metrics.
const PORTS_PER_NODE: u16 = 3;

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct PlannedNode {
    pub id: u64,
    /// The names in the node's certificate. The first is its advertised address.
    pub hosts: Vec<String>,
    pub port: u16,
    /// Whether the node was added after the cluster's bootstrap.
    pub joins: bool,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub zone: String,
}

/// Parses `N=ZONE`: a node's id and its availability zone.
pub fn parse_zone(text: &str) -> Result<(u64, String), String> {
    let text = input::text::fold_lookalikes_and_trim(text);
    let (id, zone) = text.split_once('=').ok_or("expected N=ZONE, as in 1=seoul-a")?;
    let id = id.trim().parse().map_err(|_| format!("expected the number of a node before =, got {id:?}"))?;
    let zone = zone.trim();
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if !(1..=64).contains(&zone.len()) || !zone.bytes().all(is_allowed) {
        return Err(format!("expected a zone of 1 to 64 characters of [A-Za-z0-9._-], got {zone:?}"));
    }
    Ok((id, zone.to_owned()))
}

impl PlannedNode {
    /// Parses `N=HOST[:PORT][,NAME...]`.
    pub fn parse(text: &str) -> Result<PlannedNode, String> {
        let text = input::text::fold_lookalikes_and_trim(text).to_ascii_lowercase();
        let (id, hosts) = text.split_once('=').ok_or("expected N=HOST, as in 1=10.0.0.1")?;
        let id = id.trim().parse().map_err(|_| format!("expected the number of a node before =, got {id:?}"))?;
        let mut hosts = hosts.split(',').map(str::trim);
        let main_host = hosts.next().unwrap_or_default().trim_start_matches("https://").trim_end_matches('/');
        let (main_host, port) = match main_host.rsplit_once(':') {
            Some((host, port)) if main_host.parse::<Ipv6Addr>().is_err() && !main_host.ends_with(']') => {
                (host, port.parse().map_err(|_| format!("expected HOST or HOST:PORT, got {main_host:?}"))?)
            }
            _ => (main_host, DEFAULT_PORT),
        };
        let hosts = [main_host].into_iter().chain(hosts).map(|host| host.trim_matches(['[', ']', '.']).to_owned());
        let node = PlannedNode { id, hosts: hosts.collect(), port, joins: false, zone: String::new() };
        node.check().map(|()| node)
    }

    /// Checks the bounds of the fields. The error names the expected value.
    pub fn check(&self) -> Result<(), String> {
        if !(1..=i32::MAX as u64).contains(&self.id) {
            return Err(format!("expected a node from 1 to {}, got {}", i32::MAX, self.id));
        }
        if !(1..=u16::MAX - PORTS_PER_NODE).contains(&self.port) {
            return Err(format!("expected a port from 1 to {}, got {}", u16::MAX - PORTS_PER_NODE, self.port));
        }
        // `NODE_NAME_SUFFIX` is reserved for the names that identify nodes in certificates.
        let is_invalid = |host: &String| {
            !is_valid_host(host)
                || host.ends_with(NODE_NAME_SUFFIX)
                || host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
        };
        if self.hosts.is_empty() || self.hosts.iter().any(is_invalid) {
            return Err(format!("expected host names or IP addresses that lead to the node, got {:?}", self.hosts));
        }
        Ok(())
    }

    /// Returns the address for clients.
    pub fn client_address(&self) -> String {
        self.address(self.port)
    }

    /// Returns the address for other nodes.
    pub fn peer_address(&self) -> String {
        self.address(self.port + 1)
    }

    /// Returns the listen addresses for clients, peers and metrics. Metrics need no API key, so they stay on loopback.
    pub fn listen_addresses(&self) -> [SocketAddr; 3] {
        let ip = match self.hosts[0].as_str() {
            "localhost" => Ipv4Addr::LOCALHOST.into(),
            host => host.parse().unwrap_or(IpAddr::from(Ipv4Addr::UNSPECIFIED)),
        };
        let metrics_ip = if ip.is_loopback() { ip } else { Ipv4Addr::LOCALHOST.into() };
        [(ip, self.port), (ip, self.port + 1), (metrics_ip, self.port + 2)].map(SocketAddr::from)
    }

    /// Returns whether `other` is a different node on the same host.
    pub fn shares_host(&self, other: &PlannedNode) -> bool {
        self.id != other.id && self.hosts[0] == other.hosts[0]
    }

    /// Returns whether the two nodes need the same port.
    pub fn has_port_conflict(&self, other: &PlannedNode) -> bool {
        self.shares_host(other) && self.port.abs_diff(other.port) < PORTS_PER_NODE
    }

    fn address(&self, port: u16) -> String {
        let host = &self.hosts[0];
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}
