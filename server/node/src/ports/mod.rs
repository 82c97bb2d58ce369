//! Limits on what callers can hold on a node's ports: connections, memory and time. See docs/operations/limits.md.
//!
//! A new connection is *anonymous*. It becomes *protected* when a request on it presents an API key. A port at its
//! limit closes an anonymous connection rather than the new one, because the new caller may be an operator.
//!
//! - `connections`: the connections of one port, and which of them is closed when the port is full.
//! - `stream`: the socket of one connection, with limits for callers that send nothing or do not read.
//! - `meter`: counts the memory of one request body against the budget of all of them.
//! - `messages`: the messages of a gRPC request, each checked before it is decoded.
//! - `request`: a request body that reports to its meter.
//! - `peers`: the same limits on the peer port.
//!
//! Connections and the replicas' stores share the process's limit of open files. The stores get a quarter of it, and at
//! least 32 files each. If they need more than that quarter, the node lowers the connection limit of the client port by
//! the difference, to no less than 16. It closes the connections above the new limit, those of operators and executors
//! last. With 1,024 files and 16 replicas, 128 connections are left.

pub mod connections;
mod messages;
pub mod meter;
mod peers;
mod request;
mod stream;

use std::sync::Arc;

pub use connections::ConnectionSlot;
pub(crate) use connections::Port;
pub use messages::{FORWARD_PATH, GRPC_PREFIX_BYTES, check_repeated_field_limits, list_limit_error};
pub use meter::{BodyMemoryMeter, BodyOwner, MessageBudgetCharge};
pub(crate) use peers::PeerTransport;
pub use request::MeteredBody;
pub use stream::GuardedStream;

use crate::config::{self, Config};
use crate::fairness::Fairness;
use crate::metrics;
use crate::metrics::gauges::MetricsPage;
use meter::BodyBudget;

/// The automatic limit of the client port, if the limit of open files allows it.
const CLIENT_CONNECTIONS_DEFAULT: usize = 16_384;
/// The limit on anonymous connections of the peer port. A node's connection is anonymous for at most one round trip.
const PEER_HANDSHAKES_MAX: usize = 128;

/// How far the node trusts the caller of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallerTrust {
    /// The caller has no API key. This includes signed-in users, since anyone can sign up.
    Anonymous,
    /// The caller has an API key, or the node requires none.
    ApiKey,
    /// A node, an executor or an operator. A part of each limit is reserved for them.
    Essential,
}

/// A limit that a caller can hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortLimit {
    Connections,
    AnonymousConnections,
    /// The memory of all anonymous callers together.
    AnonymousBudget,
    FirstByteTimeout,
    IdleTimeout,
    /// The size of an HTTP request line and its headers.
    HeadSize,
    BodyTimeout,
    AnonymousBodySize,
    /// The memory of all request bodies together.
    BodyBudget,
}

impl PortLimit {
    /// Every limit, with its label in metrics.
    const ALL: [(PortLimit, &str); 9] = [
        (PortLimit::Connections, "connections_max"),
        (PortLimit::AnonymousConnections, "anonymous_connections_max"),
        (PortLimit::AnonymousBudget, "anonymous_budget"),
        (PortLimit::FirstByteTimeout, "first_byte_timeout"),
        (PortLimit::IdleTimeout, "idle_timeout"),
        (PortLimit::HeadSize, "head_size"),
        (PortLimit::BodyTimeout, "body_timeout"),
        (PortLimit::AnonymousBodySize, "anonymous_body_max"),
        (PortLimit::BodyBudget, "body_budget"),
    ];
}

/// The three ports of a node.
pub struct Ports {
    pub client: Arc<Port>,
    pub peers: Arc<Port>,
    pub admin: Arc<Port>,
    body_budget: Arc<BodyBudget>,
    /// The process's limit of open files.
    open_files_limit: usize,
    /// The limit of the client port while the stores need no more than their quarter of the files.
    client_connections_wanted: usize,
}

impl Ports {
    /// Divides the process's open files among the ports. Fails if `limits.connections_max` does not fit.
    pub fn new(config: &Config, fairness: &Fairness) -> Result<Ports, config::Error> {
        let limits = config.port_limits;
        let open_files = open_files_max();
        // The stores are not open yet. `reserve_descriptors_for_stores` accounts for their files later.
        let quotas = ConnectionQuotas::from_open_files(open_files, 0);
        let client = limits.connections_max.unwrap_or(quotas.client.min(CLIENT_CONNECTIONS_DEFAULT));
        if client > quotas.client {
            return Err(config::Error::Unusable(format!(
                "limits.connections_max = {client}: expected at most {}, because this process may open {open_files} files; \
                 raise LimitNOFILE= or `ulimit -Hn`",
                quotas.client
            )));
        }
        let body_budget = Arc::new(BodyBudget::new(fairness, limits.body_budget_bytes));
        let port = |maximum, anonymous_max| Port::new(maximum, anonymous_max, limits, body_budget.clone());
        Ok(Ports {
            client: port(client, limits.anonymous_connections_max),
            peers: port(quotas.peers, PEER_HANDSHAKES_MAX),
            admin: port(quotas.admin, quotas.admin),
            body_budget,
            open_files_limit: open_files,
            client_connections_wanted: client,
        })
    }

    /// Limits the client port so that the stores can open `store_files`, and closes the connections above the limit.
    pub(crate) async fn reserve_descriptors_for_stores(&self, store_files: u64) {
        let store_files = usize::try_from(store_files).unwrap_or(usize::MAX);
        self.client
            .set_connection_limit(
                self.client_connections_wanted
                    .min(ConnectionQuotas::from_open_files(self.open_files_limit, store_files).client),
            )
            .await;
    }

    /// Writes the metrics of the limits.
    pub fn write_metrics(&self, page: &mut MetricsPage) {
        let ports = [("client", &self.client), ("peers", &self.peers), ("admin", &self.admin)];
        let mut by_port = |name, help, value: fn(&Port) -> usize| {
            page.begin_gauge(name, help);
            for (label, port) in ports {
                page.add_sample(&[("port", label.into())], value(port) as f64);
            }
        };
        by_port(metrics::CONNECTIONS_OPEN, "Open connections. Labels: port.", Port::open_count);
        by_port(metrics::CONNECTIONS_MAX, "Limit on open connections. Labels: port.", Port::connections_max);
        by_port(
            metrics::CONNECTIONS_ANONYMOUS,
            "Anonymous connections, which the node may close to make room. Labels: port.",
            Port::anonymous_count,
        );
        let budgets = [
            ("body_budget", self.body_budget.used_bytes(), self.client.limits.body_budget_bytes),
            ("anonymous_budget", self.client.anonymous_budget_used_bytes(), self.client.limits.anonymous_budget_bytes),
        ];
        page.begin_gauge(
            metrics::MEMORY_BUDGET_USED,
            "Used part of a memory budget of the client port. Labels: budget.",
        );
        for (budget, used, _) in budgets {
            page.add_sample(&[("budget", budget.into())], used as f64);
        }
        page.begin_gauge(metrics::MEMORY_BUDGET_MAX, "Size of a memory budget of the client port. Labels: budget.");
        for (budget, _, maximum) in budgets {
            page.add_sample(&[("budget", budget.into())], maximum as f64);
        }
        page.begin_counter(
            metrics::LIMIT_HITS,
            "Connections closed and requests rejected by a limit. Labels: port, limit.",
        );
        for (label, port) in ports {
            for (limit, name) in PortLimit::ALL {
                page.add_sample(&[("port", label.into()), ("limit", name.into())], port.limit_hits(limit) as f64);
            }
        }
    }
}

/// The most connections that each port may have. The stores take another quarter of the files. If they need more, the
/// client port gets fewer.
#[derive(Debug, PartialEq, Eq)]
struct ConnectionQuotas {
    client: usize,
    peers: usize,
    admin: usize,
}

impl ConnectionQuotas {
    fn from_open_files(open_files: usize, store_files: usize) -> ConnectionQuotas {
        ConnectionQuotas {
            client: (open_files / 2)
                .saturating_sub(128)
                .saturating_sub(store_files.saturating_sub(open_files / 4))
                .max(16),
            peers: (open_files / 16).clamp(32, 4_096),
            admin: (open_files / 32).clamp(16, 256),
        }
    }
}

/// Returns the hard limit of open files. The node raises its soft limit to it when it opens its stores.
fn open_files_max() -> usize {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    #[expect(unsafe_code, reason = "std has no safe form; the call writes only the value that it is given")]
    let is_known = unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } == 0;
    let hard_limit = raft::store::reachable_file_limit(limit.rlim_max);
    usize::try_from(hard_limit).ok().filter(|_| is_known).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_files_for_the_stores_and_the_log() {
        assert_eq!(ConnectionQuotas::from_open_files(1_024, 0), ConnectionQuotas { client: 384, peers: 64, admin: 32 });
        for files in [256, 1_024, 20_000, 1 << 20] {
            let ConnectionQuotas { client, peers, admin } = ConnectionQuotas::from_open_files(files, files / 4);
            assert!(client + peers + admin + files / 4 + 100 <= files, "{files}");
        }
        assert_eq!(
            [256, 512, 2_048].map(|stores| ConnectionQuotas::from_open_files(1_024, stores).client),
            [384, 128, 16]
        );
    }

    #[test]
    fn a_connection_limit_above_the_file_limit_is_rejected() {
        let mut config = Config::for_tests("data".into());
        config.port_limits.connections_max = Some(open_files_max());
        let error = Ports::new(&config, &Fairness::default()).err().expect("rejected").to_string();
        assert!(error.contains("limits.connections_max") && error.contains("LimitNOFILE"), "{error}");
    }
}
