//! A development cluster: real nodes on loopback that run in one process and stop together.

use std::path::{Path, PathBuf};

use node::Node;
use node::concurrent::{join_all, try_join_all};
use node::config::{Config, OptionValues, ValueOrigin};
use node::security::gift_vault::GiftVault;
use node::time::clock::{Clock, system_time};
use scheduler::time::Timestamp;
use tls::folder::{API_KEYS_FILE, OPERATOR_KEY_ID, SecretsFolder, TLS_OPTIONS_AND_FILES};

use crate::start::{Listeners, Server};

/// The options of `bosingakd dev`.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of nodes, from 1 to 9.
    pub nodes: u32,
    /// Whether all nodes share one clock that moves only on request.
    pub virtual_clock: bool,
    /// The directory in which each node gets a data directory.
    pub data_dir: PathBuf,
    /// The client port of the first node. Each further node adds 10. With 0, free ports are chosen.
    pub port: u16,
}

/// The running nodes.
pub struct Cluster {
    servers: Vec<Server>,
    operator_access_file: Option<PathBuf>,
}

impl Cluster {
    /// Starts the nodes, and bootstraps the cluster unless the directory already has one. Fails if a port is in use, or
    /// if the data directory belongs to something else.
    ///
    /// `values` applies to all nodes. This function sets the addresses, ids, members and data directories.
    pub async fn start(options: &Options, values: &OptionValues) -> anyhow::Result<Cluster> {
        Cluster::start_with(options, values, false, None).await
    }

    /// Like [`start`](Self::start). With `secure`, the nodes require TLS and API keys, which are stored in `secure/` in
    /// the data directory. A virtual clock starts at `clock_start`, or else at the current time.
    pub async fn start_with(
        options: &Options,
        values: &OptionValues,
        secure: bool,
        clock_start: Option<Timestamp>,
    ) -> anyhow::Result<Cluster> {
        check_node_count(options)?;
        let mut folder =
            secure.then(|| SecretsFolder::open(&options.data_dir.join("secure"), system_time())).transpose()?;
        let scheme = if secure { "https" } else { "http" };
        let mut configs = Vec::new();
        let mut listeners = Vec::new();
        let mut members = Vec::new();
        let mut first_node_gift_url_prefix = None;
        for node in 1..=options.nodes {
            let mut config = node_config(options, values, node, folder.as_mut())?;
            let node_listeners = Listeners::bind(&config).await?;
            let addresses = node_listeners.addresses()?;
            // By default, the URLs for gift recipients point to the first node's actual port.
            let default_prefix =
                first_node_gift_url_prefix.get_or_insert_with(|| format!("{scheme}://{}/g/", addresses.client));
            config.gift_link_base.get_or_insert_with(|| default_prefix.clone());
            members.push(raft::Member {
                node: config.node_id,
                client_endpoint: addresses.client.to_string(),
                peer_endpoint: addresses.peers.to_string(),
            });
            configs.push(config);
            listeners.push(node_listeners);
        }
        let operator_access_file =
            folder.map(|folder| write_api_keys_and_access_files(folder, &members)).transpose()?;
        let clock = match configs.first() {
            Some(config) if !options.virtual_clock => Clock::from_config(config),
            _ => clock_start.map_or_else(Clock::virtual_starting_now, Clock::virtual_starting_at),
        };
        let startups = configs.into_iter().zip(listeners).map(|(mut config, listeners)| {
            config.initial_members = members.clone();
            // All nodes share the clock, so that advancing it on one node advances it on all.
            Server::start(config, listeners, clock.clone())
        });
        let servers = try_join_all(startups).await?;
        let nodes: Vec<Node> = servers.iter().map(|server| server.node().clone()).collect();
        Node::register_nodes_in_process(&nodes);
        Ok(Cluster { servers, operator_access_file })
    }

    /// Returns the file with the cluster's addresses and the operator's credentials, if the cluster is secure.
    pub fn operator_access_file(&self) -> Option<&Path> {
        self.operator_access_file.as_deref()
    }

    /// Returns the servers in the order of their node ids.
    pub fn servers(&self) -> &[Server] {
        &self.servers
    }

    /// Waits until every node is ready.
    pub async fn wait_until_ready(&self) {
        for server in &self.servers {
            server.node().wait_until_ready().await;
        }
    }

    /// Waits for a fatal error of any node, and returns it with the node's id.
    pub async fn wait_for_fatal_error(&self) -> String {
        let fatal = self.servers.iter().map(|server| {
            Box::pin(
                async move { format!("node {}: {}", server.node().raft().id(), server.wait_for_fatal_error().await) },
            )
        });
        futures::future::select_all(fatal).await.0
    }

    /// Stops all nodes. Leadership is not transferred, because no node remains.
    pub async fn shutdown(self) {
        join_all(self.servers.into_iter().map(Server::stop_without_handover)).await;
    }
}

/// Fails if the directory has a smaller cluster, which the further nodes could not join.
fn check_node_count(options: &Options) -> anyhow::Result<()> {
    let has_data = |node: &u32| {
        std::fs::read_dir(options.data_dir.join(format!("node-{node}"))).is_ok_and(|mut files| files.next().is_some())
    };
    match (1..=options.nodes).rfind(has_data) {
        Some(last_node) if last_node < options.nodes => {
            anyhow::bail!(
                "{} has a smaller cluster: use --nodes {last_node}, or another --data",
                options.data_dir.display()
            )
        }
        _ => Ok(()),
    }
}

/// Returns the configuration of one node, and creates the gift key and the certificate that it needs.
fn node_config(
    options: &Options,
    values: &OptionValues,
    node: u32,
    folder: Option<&mut SecretsFolder>,
) -> anyhow::Result<Config> {
    let mut values = values.clone();
    let port = |offset: u16| match options.port {
        0 => 0,
        port => port + (node as u16 - 1) * 10 + offset,
    };
    values.set("node.id", node.to_string(), ValueOrigin::Flag);
    values.set("node.data", options.data_dir.join(format!("node-{node}")).display().to_string(), ValueOrigin::Flag);
    for (key, offset) in [("listen.client", 0), ("listen.peers", 1), ("listen.admin", 2)] {
        values.set(key, format!("127.0.0.1:{}", port(offset)), ValueOrigin::Flag);
    }
    if values.text("gift.key_file")?.is_empty() {
        // All nodes share one gift key. With `true`, its file is created if it does not exist.
        std::fs::create_dir_all(&options.data_dir)?;
        let key = options.data_dir.join("gift.key");
        GiftVault::from_key_file(&key, true)?;
        values.set("gift.key_file", key.display().to_string(), ValueOrigin::Flag);
    }
    if let Some(folder) = folder {
        set_up_node_tls(folder, node.into(), &mut values)?;
    }
    let mut config = Config::from_options(&values)?;
    if values.is_left_unset("storage.cache") && values.is_left_unset("storage.write_buffer") {
        // The nodes share one machine.
        let per_node = |bytes: u64| (bytes / u64::from(options.nodes)).max(128 << 20);
        config.cache_bytes = per_node(config.cache_bytes);
        config.write_buffer_bytes = per_node(config.write_buffer_bytes);
    }
    // Every node of the cluster is an initial member, so the bootstrap need not wait.
    config.wait_before_bootstrap = std::time::Duration::ZERO;
    // The page `/try`, for trying out sales.
    config.serves_trial_page = true;
    config.wallet_enabled |= values.is_left_unset("wallet.enabled");
    Ok(config)
}

/// Issues the certificate of a node, and sets the options of TLS and keys that were not given.
fn set_up_node_tls(folder: &mut SecretsFolder, node: u64, values: &mut OptionValues) -> Result<(), tls::Error> {
    // `false`: an existing certificate is not renewed.
    folder.write_node_certificate(node, &["127.0.0.1".into(), "localhost".into()], false)?;
    let files = TLS_OPTIONS_AND_FILES.into_iter().chain([("api.keys_file", API_KEYS_FILE)]);
    let files = files.map(|(option, file)| (option, folder.node_dir(node).join(file).display().to_string()));
    for (option, value) in files {
        if values.is_left_unset(option) {
            values.set(option, value, ValueOrigin::Flag);
        }
    }
    Ok(())
}

/// Creates the API keys if needed, and writes the current ports into the access files. Returns the operator's file.
fn write_api_keys_and_access_files(mut folder: SecretsFolder, members: &[raft::Member]) -> Result<PathBuf, tls::Error> {
    let (nodes, addresses): (Vec<_>, Vec<_>) =
        members.iter().map(|member| (member.node, format!("https://{}", member.client_endpoint))).unzip();
    folder.ensure_nodes_have_api_keys(&nodes, &addresses)?;
    folder.renew_access_files(&addresses)?;
    Ok(folder.access_file_path(OPERATOR_KEY_ID))
}
