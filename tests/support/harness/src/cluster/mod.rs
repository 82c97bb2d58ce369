//! A cluster of real `bosingakd` processes that a test can kill, pause, resume and restart. Nodes run on loopback, or
//! each on its own [`Host`].

mod node;
mod secure;
mod signals;
mod status;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use node::{Host, Node, Options};

use crate::caller::Caller;
use crate::ports::Ports;
use crate::proc_stat::{self, Usage};
use crate::process::{Process, Program};
use crate::{Error, Result, binary};

/// The worker threads of a node on a large machine. With them, it starts all four of its Raft threads.
pub const LARGE_MACHINE_THREADS: usize = 16;

/// The timeout for anything that a healthy cluster does at once.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// A cluster. Dropping it kills every process and removes the directory.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    options: Options,
    members: String,
    ports: Ports,
    // Declared last, so that the processes are dropped before their directory.
    root: tempfile::TempDir,
}

impl Cluster {
    /// Starts all nodes, and waits until they agree on a leader for every partition. Fails if the binary is missing, a
    /// node exits, or this takes longer than [`PATIENCE`].
    pub async fn start(options: Options) -> Result<Self> {
        let mut cluster = Self::prepare(options)?;
        for id in cluster.ids() {
            cluster.spawn(id)?;
        }
        cluster.ready().await?;
        Ok(cluster)
    }

    /// Reserves ports and creates directories, but starts no process.
    pub fn prepare(options: Options) -> Result<Self> {
        let mut builder = tempfile::Builder::new();
        builder.prefix("bosingak-");
        let root = match &options.within {
            Some(directory) => builder.tempdir_in(directory)?,
            None => builder.tempdir()?,
        };
        let ports = options.first_port.map_or_else(Ports::reserve, Ports::reserve_at)?;
        let mut cluster = Self { nodes: Vec::new(), members: String::new(), ports, root, options };
        for _ in 0..cluster.options.nodes {
            cluster.place()?;
        }
        let founders = cluster.nodes.iter().filter(|node| cluster.is_founder(node.id));
        let members: Vec<String> =
            founders.map(|node| format!("\"{}={}/{}\"", node.id, node.client, node.peers)).collect();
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

    /// Starts one more node, which is empty and waits to be added to the cluster. Returns its id once it responds.
    pub async fn start_joiner(&mut self) -> Result<u64> {
        let id = self.place()?;
        self.spawn_joining(id)?;
        self.answering(id).await?;
        Ok(id)
    }

    /// Like [`Self::start_joiner`], with another build of the server.
    pub async fn start_joiner_build(&mut self, server: &str) -> Result<u64> {
        let kept = std::mem::replace(&mut self.options.server, server.to_owned());
        let started = self.start_joiner().await;
        self.options.server = kept;
        started
    }

    /// Starts the process of a node, without waiting for it.
    pub fn spawn(&mut self, id: u64) -> Result<()> {
        // A node reads these settings only while its data directory is empty. Later it uses the stored membership.
        if self.is_founder(id) { self.spawn_as(id, &self.members.clone()) } else { self.spawn_joining(id) }
    }

    /// Like [`Self::spawn`], with `cluster.join = true` even for a founder.
    pub fn spawn_joining(&mut self, id: u64) -> Result<()> {
        self.spawn_as(id, "join = true")
    }

    /// Returns whether a node's file lists the initial members.
    #[must_use]
    pub fn is_founder(&self, id: u64) -> bool {
        id <= self.options.founders.unwrap_or(self.options.nodes)
    }

    /// Replaces a setting for all later starts of nodes.
    pub fn set(&mut self, key: &str, value: &str) {
        self.options.settings.retain(|(other, _)| other != key);
        self.options.settings.push((key.to_owned(), value.to_owned()));
    }

    /// Like [`Self::spawn`], with additional settings for this start only.
    pub fn spawn_set(&mut self, id: u64, settings: &[(&str, &str)]) -> Result<()> {
        let kept = self.options.settings.len();
        self.options.settings.extend(settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        let spawned = self.spawn(id);
        self.options.settings.truncate(kept);
        spawned
    }

    /// Like [`Self::spawn`], with another build of the server. `server` is the name of its binary.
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

    /// Starts a node with another configuration file. The caller owns the process, and can check how it exits.
    pub fn spawn_with(&self, id: u64, config: &str) -> Result<Process> {
        Process::start(self.program(id, config)?)
    }

    fn program(&self, id: u64, config: &str) -> Result<Program> {
        let node = self.node(id);
        let file = node.directory.join("config.toml");
        std::fs::write(&file, config)?;
        let server = binary::find(&self.options.server)?.into_os_string();
        let prefixes = node.host.iter().map(|host| &host.prefix).chain([&self.options.prefix]);
        let mut words = prefixes.flatten().cloned().chain([server]);
        let binary = words.next().map(PathBuf::from).ok_or_else(|| Error::new("no command"))?;
        let arguments = words.chain(["serve".into(), "--config".into(), file.into()]).collect();
        let threads = self.options.threads.map(|threads| ("TOKIO_WORKER_THREADS".to_owned(), threads.to_string()));
        Ok(Program {
            name: format!("node {id}"),
            binary,
            arguments,
            environment: node.host.iter().flat_map(|host| host.environment.clone()).chain(threads).collect(),
            log: node.log(),
            piped: false,
        })
    }

    /// Returns the text of a node's configuration file.
    #[must_use]
    pub fn config(&self, id: u64, membership: &str) -> String {
        let node = self.node(id);
        let mut sections: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        let mut set = |section: &'static str, line: String| sections.entry(section).or_default().push(line);
        set("node", format!("id = {id}"));
        set("node", format!("data = {:?}", node.data()));
        if let Some(zone) = self.options.zones.iter().cycle().nth(id as usize - 1) {
            set("node", format!("zone = {zone:?}"));
        }
        set("cluster", format!("partitions = {}", self.options.partitions));
        set("cluster", membership.to_owned());
        set("listen", format!("client = \"{}\"", node.client));
        set("listen", format!("peers = \"{}\"", node.peers));
        set("listen", format!("admin = \"{}\"", node.admin));
        // A node that listens beyond loopback must turn off TLS and authentication explicitly.
        let has = |prefix| self.options.settings.iter().any(|(key, _)| key.starts_with(prefix));
        if !node.client.ip().is_loopback() {
            if !has("tls.") {
                set("tls", "mode = \"off\"".into());
            }
            if !has("api.keys_file") && !has("api.anonymous") {
                set("api", "anonymous = true".into());
            }
        }
        if has("gift.key_file") && !has("gift.link_base") {
            set("gift", "link_base = \"https://gift.example/g/\"".into());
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

    /// Returns the `members = […]` line of the initial members.
    #[must_use]
    pub fn members(&self) -> &str {
        &self.members
    }

    /// Returns a caller for all nodes.
    pub fn caller(&self) -> Result<Caller> {
        Caller::new(&self.endpoints())
    }

    /// Returns the client endpoints of all nodes, running or not.
    #[must_use]
    pub fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(Node::endpoint).collect()
    }

    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    #[must_use]
    pub fn ids(&self) -> Vec<u64> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    #[must_use]
    pub fn partition_count(&self) -> u32 {
        self.options.partitions
    }

    /// Returns the partition of an id in the default namespace.
    #[must_use]
    pub fn partition_of(&self, id: &str) -> u32 {
        crate::route::partition("default", id, self.options.partitions)
    }

    /// Returns the directory that holds the files of all nodes.
    #[must_use]
    pub fn root(&self) -> &Path {
        self.root.path()
    }

    /// Returns a node. Panics if the id is unknown.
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

    /// Returns the total CPU time of the running nodes, and the largest resident set of any one of them.
    #[must_use]
    pub fn usage(&self) -> Usage {
        proc_stat::total(self.running().filter_map(Node::pid))
    }

    /// Returns the last lines of every node's log.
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
        // Signal all processes first. Dropping each one then waits for it.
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
