//! A cluster of real `bosingakd` processes, on loopback or on hosts of their own, to be killed, stopped, continued and started again.

mod node;
mod signals;
mod told;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use node::{Host, Node, Options};

use crate::caller::Caller;
use crate::ports::Ports;
use crate::proc_stat::Usage;
use crate::process::{Process, Program};
use crate::{Error, Result, binary};

/// How long anything may take that a healthy cluster does at once.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// A cluster. Dropping it kills every process and removes the directory.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    options: Options,
    members: String,
    ports: Ports,
    // Last: processes must be gone before their directory.
    root: tempfile::TempDir,
}

impl Cluster {
    /// Starts all nodes and waits until every partition has a leader all nodes agree on.
    ///
    /// # Errors
    ///
    /// When the binary is missing, a node exits, or the cluster is not ready within [`PATIENCE`].
    pub async fn start(options: Options) -> Result<Self> {
        let mut cluster = Self::prepare(options)?;
        for id in cluster.ids() {
            cluster.spawn(id)?;
        }
        cluster.ready().await?;
        Ok(cluster)
    }

    /// Everything but the processes.
    ///
    /// # Errors
    ///
    /// When there is no port or no place for the directory.
    pub fn prepare(options: Options) -> Result<Self> {
        let mut builder = tempfile::Builder::new();
        builder.prefix("bosingak-");
        let root = match &options.within {
            Some(directory) => builder.tempdir_in(directory)?,
            None => builder.tempdir()?,
        };
        let mut cluster = Self { nodes: Vec::new(), members: String::new(), ports: Ports::reserve()?, root, options };
        for _ in 0..cluster.options.nodes {
            cluster.place()?;
        }
        let members: Vec<String> =
            cluster.nodes.iter().map(|node| format!("\"{}={}/{}\"", node.id, node.client, node.peers)).collect();
        cluster.members = format!("members = [{}]", members.join(", "));
        Ok(cluster)
    }

    fn place(&mut self) -> Result<u64> {
        let id = self.nodes.len() as u64 + 1;
        let directory = self.root.path().join(format!("node-{id}"));
        std::fs::create_dir_all(&directory)?;
        let host = usize::try_from(id - 1).ok().and_then(|at| self.options.hosts.get(at)).cloned();
        let (client, peers, admin) = match &host {
            Some(host) => [7300, 7301, 7302].map(|port| SocketAddr::new(host.address, port)).into(),
            None => (self.ports.take()?, self.ports.take()?, self.ports.take()?),
        };
        self.nodes.push(Node { id, client, peers, admin, directory, host, process: None });
        Ok(id)
    }

    /// Starts one more node, empty and waiting to be added; returns its number.
    ///
    /// # Errors
    ///
    /// When it cannot be started or does not answer.
    pub async fn start_joiner(&mut self) -> Result<u64> {
        let id = self.place()?;
        self.spawn_as(id, "join = true")?;
        self.answering(id).await?;
        Ok(id)
    }

    /// Like [`Self::start_joiner`], with another build of the server.
    ///
    /// # Errors
    ///
    /// When it cannot be started or does not answer.
    pub async fn start_joiner_build(&mut self, server: &str) -> Result<u64> {
        let kept = std::mem::replace(&mut self.options.server, server.to_owned());
        let started = self.start_joiner().await;
        self.options.server = kept;
        started
    }

    /// Starts the process of a node, and does not wait.
    ///
    /// # Errors
    ///
    /// When it cannot be started.
    pub fn spawn(&mut self, id: u64) -> Result<()> {
        // Members are read only while the directory is empty; whoever joined has its own from then on.
        let membership = if id <= self.options.nodes { self.members.clone() } else { "join = true".into() };
        self.spawn_as(id, &membership)
    }

    /// Like [`Self::spawn`], with further settings of this start of this node.
    ///
    /// # Errors
    ///
    /// When it cannot be started.
    pub fn spawn_set(&mut self, id: u64, settings: &[(&str, &str)]) -> Result<()> {
        let kept = self.options.settings.len();
        self.options.settings.extend(settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        let spawned = self.spawn(id);
        self.options.settings.truncate(kept);
        spawned
    }

    /// Like [`Self::spawn`], with another build of the server: the binary of that name.
    ///
    /// # Errors
    ///
    /// When it cannot be started.
    pub fn spawn_build(&mut self, id: u64, server: &str) -> Result<()> {
        let kept = std::mem::replace(&mut self.options.server, server.to_owned());
        let spawned = self.spawn(id);
        self.options.server = kept;
        spawned
    }

    fn spawn_as(&mut self, id: u64, membership: &str) -> Result<()> {
        let config = self.config(id, membership);
        let program = self.program(id, &config)?;
        self.node_mut(id).process = Some(Process::start(program)?);
        Ok(())
    }

    /// Starts a node with another configuration file, and returns the process to whoever asks what comes of it.
    ///
    /// # Errors
    ///
    /// When it cannot be started.
    pub fn spawn_with(&self, id: u64, config: &str) -> Result<Process> {
        Process::start(self.program(id, config)?)
    }

    fn program(&self, id: u64, config: &str) -> Result<Program> {
        let node = self.node(id);
        let file = node.directory.join("config.toml");
        std::fs::write(&file, config)?;
        let server = binary::find(&self.options.server)?.into_os_string();
        let mut words = node.host.iter().flat_map(|host| host.prefix.clone()).chain([server]);
        let binary = words.next().map(PathBuf::from).ok_or_else(|| Error::new("no command"))?;
        let arguments = words.chain(["serve".into(), "--config".into(), file.into()]).collect();
        let threads = self.options.threads.map(|threads| ("TOKIO_WORKER_THREADS".to_owned(), threads.to_string()));
        Ok(Program {
            name: format!("node {id}"),
            binary,
            arguments,
            environment: node.host.iter().flat_map(|host| host.environment.clone()).chain(threads).collect(),
            log: node.directory.join("log"),
            piped: false,
        })
    }

    /// The configuration file of a node.
    #[must_use]
    pub fn config(&self, id: u64, membership: &str) -> String {
        let node = self.node(id);
        let mut sections: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        let mut set = |section: &'static str, line: String| sections.entry(section).or_default().push(line);
        set("node", format!("id = {id}"));
        set("node", format!("data = {:?}", node.data()));
        set("cluster", format!("partitions = {}", self.options.partitions));
        set("cluster", membership.to_owned());
        set("listen", format!("client = \"{}\"", node.client));
        set("listen", format!("peers = \"{}\"", node.peers));
        set("listen", format!("admin = \"{}\"", node.admin));
        // Beyond loopback a new cluster has to say that it is open on purpose.
        let has = |prefix| self.options.settings.iter().any(|(key, _)| key.starts_with(prefix));
        if !node.client.ip().is_loopback() {
            if !has("tls.") {
                set("tls", "mode = \"off\"".into());
            }
            if !has("api.keys_file") && !has("api.anonymous") {
                set("api", "anonymous = true".into());
            }
        }
        for (key, value) in &self.options.settings {
            let (section, key) = key.split_once('.').unwrap_or(("node", key));
            sections.entry(section).or_default().push(format!("{key} = {value}"));
        }
        let mut text = String::new();
        for (section, lines) in sections {
            text.push_str(&format!("[{section}]\n{}\n", lines.join("\n")));
        }
        text
    }

    /// The `members = […]` line all first members share.
    #[must_use]
    pub fn members(&self) -> &str {
        &self.members
    }

    /// A caller to all nodes.
    ///
    /// # Errors
    ///
    /// Never for our own addresses.
    pub fn caller(&self) -> Result<Caller> {
        Caller::new(&self.endpoints())
    }

    /// Client endpoints of all nodes, running or not.
    #[must_use]
    pub fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(Node::endpoint).collect()
    }

    /// All nodes.
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Numbers of all nodes.
    #[must_use]
    pub fn ids(&self) -> Vec<u64> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    /// The directory that holds everything.
    #[must_use]
    pub fn root(&self) -> &Path {
        self.root.path()
    }

    /// One node.
    ///
    /// # Panics
    ///
    /// If there is no such node.
    #[must_use]
    pub fn node(&self, id: u64) -> &Node {
        self.nodes.iter().find(|node| node.id == id).unwrap_or_else(|| panic!("no node {id}"))
    }

    fn node_mut(&mut self, id: u64) -> &mut Node {
        self.nodes.iter_mut().find(|node| node.id == id).unwrap_or_else(|| panic!("no node {id}"))
    }

    fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.process.is_some())
    }

    /// What all processes have used: sums, and the largest resident set of one.
    #[must_use]
    pub fn usage(&self) -> Usage {
        self.running().map(Node::usage).fold(Usage::default(), |sum, one| Usage {
            rss_bytes_max: sum.rss_bytes_max.max(one.rss_bytes_max),
            rss_bytes: sum.rss_bytes.max(one.rss_bytes),
            cpu_s: sum.cpu_s + one.cpu_s,
        })
    }

    /// The ends of all logs.
    #[must_use]
    pub fn logs(&self, lines: usize) -> String {
        self.nodes
            .iter()
            .map(|node| {
                let tail = crate::process::tail(&node.directory.join("log"), lines);
                format!("--- node {} ---\n{tail}\n", node.id)
            })
            .collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.logs(40));
        }
        // All at once, then each waited for by its own drop.
        for id in self.ids() {
            drop(self.signal(id, if crate::process::is_profiled() { libc::SIGTERM } else { libc::SIGKILL }));
        }
        for node in &mut self.nodes {
            node.process = None;
        }
        if std::env::var_os("BOSINGAK_KEEP").is_some() {
            self.root.disable_cleanup(true);
            eprintln!("kept {}", self.root.path().display());
        }
    }
}
