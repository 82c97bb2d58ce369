//! Starts and stops a server: a node with its request handlers and its ports.

use std::net::SocketAddr;
use std::time::Duration;

use commerce::health::manual_review;
use commerce::{Commerce, CommerceExtension};
use node::config::Config;
use node::time::clock::Clock;
use node::{Node, tasks};
use services::Scheduling;
use tokio::net::{TcpListener, TcpSocket};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::placement::bootstrap;
use crate::{admin, admin_port, router};

/// The most connections that wait to be accepted. Hundreds of services connect at once when another node stops.
const CLIENT_BACKLOG: u32 = 1_024;
/// How long a stopping node waits for the new leaders to adopt its leases.
const LEASE_HANDOVER_WAIT_MAX: Duration = Duration::from_secs(1);

/// The addresses on which a node listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// For clients and executors.
    pub client: SocketAddr,
    /// For the other nodes.
    pub peers: SocketAddr,
    /// For metrics and health.
    pub admin: SocketAddr,
}

/// The ports of a node. They are bound first, so that port 0 is resolved before the addresses are advertised.
#[derive(Debug)]
pub struct Listeners {
    /// It refuses connections until the stores are open, so that callers try another node at once.
    pub client: TcpSocket,
    pub peers: TcpListener,
    pub admin: TcpListener,
}

impl Listeners {
    /// Binds the configured ports. The error names the option whose address is in use or not local.
    pub async fn bind(config: &Config) -> anyhow::Result<Listeners> {
        let bind = async |key: &str, address: SocketAddr| {
            TcpListener::bind(address).await.map_err(|error| port_error(key, address, &error))
        };
        Ok(Listeners {
            client: bind_without_listening(config.listen_client)
                .map_err(|error| port_error("listen.client", config.listen_client, &error))?,
            peers: bind("listen.peers", config.listen_peers).await?,
            admin: bind("listen.admin", config.listen_admin).await?,
        })
    }

    /// Returns the bound addresses.
    pub fn addresses(&self) -> std::io::Result<Addresses> {
        Ok(Addresses {
            client: self.client.local_addr()?,
            peers: self.peers.local_addr()?,
            admin: self.admin.local_addr()?,
        })
    }
}

fn bind_without_listening(address: SocketAddr) -> std::io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

fn port_error(option: &str, address: SocketAddr, error: &std::io::Error) -> anyhow::Error {
    anyhow::anyhow!("{option} = {address}: {error}")
}

/// A running node with its request handlers.
pub struct Server {
    node: Node,
    commerce: Commerce,
    addresses: Addresses,
    port_tasks: TaskGroup,
    /// Calls depend on these tasks, so they stop after the ports.
    background_tasks: TaskGroup,
}

/// Tasks that stop together.
#[derive(Default)]
struct TaskGroup {
    tracker: TaskTracker,
    closing: CancellationToken,
}

impl Server {
    /// Opens the data directory and starts serving. Returns when the ports accept calls. Use [`Node::is_ready`] to
    /// learn whether every partition has a leader.
    ///
    /// Fails if the data directory is damaged or belongs to another node, if a port does not work, or if an initial
    /// member rejects this node or runs an outdated release.
    pub async fn start(config: Config, listeners: Listeners, clock: Clock) -> anyhow::Result<Server> {
        let metrics = node::metrics::install(&config.cluster_name, config.node_id).map_err(anyhow::Error::msg)?;
        let addresses = listeners.addresses()?;
        let own_member = raft::Member {
            node: config.node_id,
            client_endpoint: config.advertise_client.clone().unwrap_or_else(|| addresses.client.to_string()),
            peer_endpoint: config.advertise_peers.clone().unwrap_or_else(|| addresses.peers.to_string()),
        };
        let node = tasks::open_node(config, own_member.clone(), listeners.peers, clock, &CommerceExtension).await?;
        let scheduling = Scheduling::new(&node);
        let commerce = Commerce::new(&node)?;
        crate::backup::register_queries(&node);
        let client_listener = listeners
            .client
            .listen(CLIENT_BACKLOG)
            .map_err(|error| port_error("listen.client", addresses.client, &error))?;

        let port_tasks = TaskGroup::default();
        let background_tasks = TaskGroup::default();
        // The scrub task makes the call `Forecast`, to avoid peaks of due work.
        let scrub = vec![admin::scrub::background_task(&node, &scheduling.calls())];
        let node_tasks = tasks::background_tasks(&node, manual_review::alarms);
        for task in
            [node_tasks, scheduling.background_tasks(), commerce.background_tasks(), scrub].into_iter().flatten()
        {
            background_tasks.tracker.spawn(background_tasks.closing.clone().run_until_cancelled_owned(task));
        }
        let websockets = TaskTracker::new();
        let router = router::router(&node, &scheduling, &commerce, metrics.clone(), websockets.clone());
        port_tasks.tracker.spawn(router::serve(
            node.clone(),
            router,
            client_listener,
            websockets,
            port_tasks.closing.clone(),
        ));
        port_tasks.tracker.spawn(admin_port::serve(node.clone(), listeners.admin, metrics, port_tasks.closing.clone()));

        let server = Server { node: node.clone(), commerce, addresses, port_tasks, background_tasks };
        if !node.config().joins_existing_cluster {
            let fatal = tokio::select! {
                bootstrapped = bootstrap::run(&node, own_member) => bootstrapped.map(|()| None)?,
                reason = server.wait_for_fatal_error() => Some(reason),
            };
            if let Some(reason) = fatal {
                server.stop_without_handover().await;
                anyhow::bail!(reason);
            }
            node.lifecycle().end_bootstrap();
        }
        Ok(server)
    }

    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Reloads the files that can change at run time, on another thread. An invalid file is logged, and its previous
    /// content stays in use.
    pub fn reload_files(&self) {
        let node = self.node.clone();
        let commerce = self.commerce.clone();
        tokio::task::spawn_blocking(move || {
            node.tls().reload();
            node.api_keys().reload();
            // This file maps the ids of KakaoTalk users to their message addresses.
            commerce.reload_kakao_directory();
            tracing::info!("SIGHUP: the reload has finished; changed options need a restart");
        });
    }

    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Waits for a fatal error, and returns it. The process must then exit: after a failed sync, the log may lose
    /// entries that it has acknowledged.
    pub async fn wait_for_fatal_error(&self) -> String {
        let mut fatal = self.node.raft().watch_fatal_error();
        let reason = fatal.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        let Some(reason) = reason else { return std::future::pending().await };
        reason
    }

    /// Transfers leadership, rejects new commands, finishes the calls in flight, and closes the log. The transfer and
    /// the calls may each take up to `shutdown.grace`, but neither waits for nodes that are down or stopping too.
    pub async fn shutdown(self) {
        let grace = self.node.config().shutdown_grace;
        // From now on, load balancers send calls to other nodes.
        self.node.lifecycle().announce_shutdown();
        tracing::info!("stopping: transferring leadership");
        let is_only_member = self.node.raft().members().len() <= 1;
        if !is_only_member && !grace.is_zero() {
            // The result lists the partitions that this node still leads.
            match tokio::time::timeout(grace, self.node.raft().drain_before_shutdown()).await {
                Ok(partitions) if partitions.is_empty() => {}
                Ok(partitions) => {
                    tracing::info!(?partitions, "no other voter can take over")
                }
                Err(_) => tracing::warn!("leadership was not transferred within shutdown.grace"),
            }
            let handovers = async {
                for partition in self.node.partitions() {
                    partition.wait_for_lease_handover().await;
                }
            };
            let _ = tokio::time::timeout(LEASE_HANDOVER_WAIT_MAX, handovers).await;
        }
        self.stop_without_handover().await;
    }

    /// Stops without transferring leadership.
    pub async fn stop_without_handover(self) {
        let grace = self.node.config().shutdown_grace;
        self.node.reject_commands_and_end_streams();
        // Streams now end by themselves, and calls in flight get their responses.
        for (name, TaskGroup { tracker, closing }) in [("calls", &self.port_tasks), ("tasks", &self.background_tasks)] {
            tracker.close();
            closing.cancel();
            tokio::select! {
                () = tracker.wait() => {}
                () = tokio::time::sleep(grace) => tracing::info!("{name} were still running after shutdown.grace"),
                () = self.wait_until_majority_lost() => tracing::info!("{name} cannot finish without a majority"),
            }
        }
        self.node.partitions()[0].node_activity_history().save_speeds(&self.node.config().data_dir);
        self.node.raft().shutdown().await;
        tracing::info!("stopped");
    }

    /// Resolves when this node leads a partition without a majority, in which writes would wait until their deadline.
    /// Other calls get at least one election timeout to finish.
    async fn wait_until_majority_lost(&self) {
        loop {
            tokio::time::sleep(self.node.config().election_max).await;
            // A leader counts as live only while a majority acknowledges it.
            if self.node.raft().group_statuses().iter().any(|group| group.leadership.we_lead && !group.has_live_leader)
            {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn the_client_port_refuses_callers_until_it_is_served_and_cannot_be_taken_then() {
        let socket = bind_without_listening(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        assert_eq!(TcpStream::connect(address).await.unwrap_err().kind(), ErrorKind::ConnectionRefused);
        let _listener = socket.listen(CLIENT_BACKLOG).unwrap();
        TcpStream::connect(address).await.unwrap();
        assert_eq!(bind_without_listening(address).unwrap_err().kind(), ErrorKind::AddrInUse);
    }
}
