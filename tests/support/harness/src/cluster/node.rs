//! The options of a cluster, and the addresses, directories and process of one node.

use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use crate::proc_stat::{self, Usage};
use crate::process::Process;

/// The options of a cluster.
#[derive(Clone, Debug)]
pub struct Options {
    pub nodes: u64,
    /// The number of nodes that bootstrap the cluster. The others wait to be added. Default: all.
    pub founders: Option<u64>,
    pub partitions: u32,
    /// The zones, which the nodes get in turn. The setting `cluster.replicas` gives the number of replicas.
    pub zones: Vec<String>,
    /// Further options of the configuration file, as `("section.key", toml value)`.
    pub settings: Vec<(String, String)>,
    /// The parent of the cluster's directory. Default: the system's temporary directory.
    pub within: Option<PathBuf>,
    /// Name of the binary the nodes run.
    pub server: String,
    /// The hosts of the nodes, in order of their ids. Nodes beyond this list run on loopback.
    pub hosts: Vec<Host>,
    /// The client port of node 1 in an earlier cluster, whose addresses the nodes then get. Default: any free ports.
    pub first_port: Option<u16>,
    /// The number of worker threads per node. Default: the number of cores.
    pub threads: Option<usize>,
    /// The prefix of the command that starts each node, such as `prlimit --data=BYTES`.
    pub prefix: Vec<OsString>,
    /// The API key with which the harness reads the status of nodes that have `api.keys_file`.
    pub status_key: Option<String>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            nodes: 3,
            founders: None,
            partitions: 4,
            zones: Vec::new(),
            // A new node fills its first log file with zeros.
            settings: vec![("storage.log_segment".into(), "\"8MiB\"".into())],
            within: None,
            server: "bosingakd".into(),
            hosts: Vec::new(),
            first_port: None,
            threads: None,
            prefix: Vec::new(),
            status_key: None,
        }
    }
}

/// An environment in which one node has its own network and disk.
#[derive(Clone, Debug)]
pub struct Host {
    /// The IP address. The node uses the default ports, 7300 to 7302.
    pub address: IpAddr,
    /// The prefix of the command that starts the node, such as `ip netns exec NAME`.
    pub prefix: Vec<OsString>,
    /// The data directory, which holds the Raft log and the state.
    pub data: PathBuf,
    /// Additional environment variables.
    pub environment: Vec<(String, String)>,
}

impl Options {
    /// Adds a setting. `value` is in TOML syntax.
    #[must_use]
    pub fn with(mut self, key: &str, value: &str) -> Self {
        self.settings.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Divides the machine's cores among the nodes. With more threads than cores, nodes wake threads that only wait for
    /// each other.
    #[must_use]
    pub fn sharing_cores(mut self) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let nodes = usize::try_from(self.nodes).unwrap_or(usize::MAX);
        self.threads = Some((cores / nodes.max(1)).max(1));
        self
    }
}

/// One node. Its addresses and directory stay the same across restarts.
#[derive(Debug)]
pub struct Node {
    pub id: u64,
    /// The address for clients.
    pub client: SocketAddr,
    /// The address for other nodes.
    pub peers: SocketAddr,
    /// The address for metrics.
    pub admin: SocketAddr,
    /// Its directory, with `config.toml`, `log` and, unless it has a host of its own, `data`.
    pub directory: PathBuf,
    pub(super) host: Option<Host>,
    pub(super) process: Option<Process>,
}

impl Node {
    /// Returns the URL for clients.
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.client)
    }

    /// Returns the data directory, which holds the Raft log and the state.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.host.as_ref().map_or_else(|| self.directory.join("data"), |host| host.data.clone())
    }

    /// Returns the file with the node's output.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.directory.join("log")
    }

    /// Returns the process id, if the node is running.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Process::pid)
    }

    /// Returns the resource usage of its process.
    #[must_use]
    pub fn usage(&self) -> Usage {
        self.pid().map(proc_stat::usage).unwrap_or_default()
    }
}
