//! Starts and stops the nodes. On a virtual clock they run in one process, because they must share the clock. On real
//! time each has its own process.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use harness::ports::Ports;
use harness::process::{Process, Program};
use harness::{Cluster, binary, wait};

use crate::options::{Options, Time};

/// The time limit for nodes to become ready.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// The time limit for a graceful shutdown.
const END_WITHIN: Duration = Duration::from_secs(30);

/// The nodes of a cluster.
pub enum Nodes {
    /// `bosingakd dev --clock virtual`.
    OneProcess(OneProcess),
    /// `bosingakd serve`, once per node.
    ProcessPerNode(Box<ProcessPerNode>),
    /// Nodes that the caller starts and stops.
    External(Vec<SocketAddr>),
}

/// The error for an attempt to control external nodes.
const NOT_OURS: &str = "cannot control nodes that were started elsewhere";

/// All nodes in one process.
pub struct OneProcess {
    nodes: u64,
    settings: Vec<(String, String)>,
    directory: PathBuf,
    first: SocketAddr,
    addresses: Vec<SocketAddr>,
    process: Option<Process>,
    // Keeps the ports reserved.
    _ports: Ports,
}

/// A process per node.
pub struct ProcessPerNode {
    cluster: Cluster,
    link_base: String,
    key_file: PathBuf,
}

impl Nodes {
    pub async fn start(options: &Options, directory: &Path) -> Result<Self> {
        match options.time {
            Time::Virtual => Ok(Nodes::OneProcess(OneProcess::start(options, directory).await?)),
            Time::Real => Ok(Nodes::ProcessPerNode(Box::new(ProcessPerNode::start(options, directory).await?))),
        }
    }

    /// Returns the client addresses.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        match self {
            Nodes::OneProcess(nodes) => nodes.addresses.clone(),
            Nodes::ProcessPerNode(nodes) => nodes.cluster.nodes().iter().map(|node| node.client).collect(),
            Nodes::External(addresses) => addresses.clone(),
        }
    }

    /// Returns the harness's cluster, if the nodes were started here on real time.
    pub fn cluster(&mut self) -> Option<&mut Cluster> {
        match self {
            Nodes::OneProcess(_) | Nodes::External(_) => None,
            Nodes::ProcessPerNode(nodes) => Some(&mut nodes.cluster),
        }
    }

    /// Sends SIGKILL to all nodes.
    pub fn kill(&mut self) -> Result<()> {
        match self {
            Nodes::OneProcess(nodes) => match nodes.process.take() {
                Some(mut process) => Ok(process.kill()?),
                None => Ok(()),
            },
            Nodes::ProcessPerNode(nodes) => Ok(nodes.cluster.kill_all()?),
            Nodes::External(_) => bail!(NOT_OURS),
        }
    }

    /// Restarts the stopped nodes with their existing data, and waits until they are ready.
    pub async fn restart(&mut self) -> Result<()> {
        match self {
            Nodes::OneProcess(nodes) if nodes.process.is_none() => nodes.spawn().await,
            Nodes::OneProcess(_) => Ok(()),
            Nodes::ProcessPerNode(nodes) => {
                for id in nodes.cluster.ids() {
                    if nodes.cluster.node(id).pid().is_none() {
                        nodes.spawn(id)?;
                    }
                }
                Ok(nodes.cluster.ready().await?)
            }
            Nodes::External(_) => bail!(NOT_OURS),
        }
    }

    /// Returns the last lines of their logs.
    pub fn logs(&self, lines: usize) -> String {
        match self {
            Nodes::OneProcess(nodes) => harness::process::tail(&nodes.log(), lines),
            Nodes::ProcessPerNode(nodes) => nodes.cluster.logs(lines),
            Nodes::External(_) => String::new(),
        }
    }

    /// Shuts the nodes down gracefully, and waits for them.
    pub fn end(mut self) -> Result<()> {
        match &mut self {
            Nodes::OneProcess(nodes) => match nodes.process.take() {
                Some(mut process) => process.terminate(END_WITHIN).map(drop).map_err(Into::into),
                None => Ok(()),
            },
            Nodes::ProcessPerNode(nodes) => {
                for id in nodes.cluster.ids() {
                    nodes.cluster.terminate(id)?;
                }
                Ok(())
            }
            Nodes::External(_) => Ok(()),
        }
    }
}

impl OneProcess {
    async fn start(options: &Options, directory: &Path) -> Result<Self> {
        // The ports are reserved here and not chosen by the system, because they must be the same after a restart. Each
        // node uses three ports, and the nodes are ten ports apart.
        let mut ports = Ports::reserve()?;
        let first = ports.take()?;
        anyhow::ensure!(options.nodes <= 3, "at most 3 nodes on a virtual clock expected, not {}", options.nodes);
        let mut settings = options.settings.clone();
        settings.push(("gift.link_base".to_owned(), format!("http://{first}/g/")));
        if let Some(partitions) = options.partitions {
            settings.push(("cluster.partitions".to_owned(), partitions.to_string()));
        }
        let mut nodes = OneProcess {
            nodes: options.nodes,
            settings,
            directory: directory.to_owned(),
            first,
            addresses: Vec::new(),
            process: None,
            _ports: ports,
        };
        nodes.spawn().await?;
        Ok(nodes)
    }

    fn log(&self) -> PathBuf {
        self.directory.join("nodes.log")
    }

    async fn spawn(&mut self) -> Result<()> {
        let ready = self.directory.join("ready");
        if ready.exists() {
            std::fs::remove_file(&ready).context("remove the ready file of the previous start")?;
        }
        let mut arguments: Vec<OsString> = ["dev", "--clock", "virtual"].map(OsString::from).to_vec();
        arguments.extend(["--nodes".into(), self.nodes.to_string().into()]);
        arguments.extend(["--port".into(), self.first.port().to_string().into()]);
        arguments.extend(["--data".into(), self.directory.join("data").into()]);
        arguments.extend(["--ready-file".into(), ready.clone().into()]);
        for (key, value) in &self.settings {
            arguments.extend(["--set".into(), format!("{key}={value}").into()]);
        }
        let process = Process::start(Program {
            name: "bosingakd dev".into(),
            binary: binary::find("bosingakd")?,
            arguments,
            environment: Vec::new(),
            log: self.log(),
            piped: false,
        })?;
        let process = self.process.insert(process);
        let log = self.directory.join("nodes.log");
        let lines = wait::until("ready nodes", READY_WITHIN, || {
            let seen = match process.exited() {
                Ok(None) => std::fs::read_to_string(&ready).map_err(|error| error.to_string()),
                Ok(Some(status)) => Ok(format!("exited, {status}")),
                Err(error) => Err(error.to_string()),
            };
            std::future::ready(seen)
        })
        .await
        .with_context(|| harness::process::tail(&log, 20))?;
        self.addresses = lines
            .lines()
            .map(|line| {
                let line: serde_json::Value = serde_json::from_str(line).with_context(|| line.to_owned())?;
                Ok(line["client"].as_str().context("no client address")?.parse()?)
            })
            .collect::<Result<_>>()
            .with_context(|| harness::process::tail(&log, 20))?;
        Ok(())
    }
}

/// Writes a random key for `gift.key_file`, which all nodes of a cluster must share. Returns the file's path.
pub fn write_key(directory: &Path) -> Result<PathBuf> {
    let file = directory.join("gift.key");
    std::fs::write(&file, random_key()).with_context(|| format!("write {}", file.display()))?;
    Ok(file)
}

/// Appends a random key to a gift key file. Unlike the CLI, it accepts any start, as nodes with a simulated clock need.
pub fn append_key(file: &Path, start: jiff::Timestamp) -> Result<()> {
    let text = format!("{}\n{} {start}", std::fs::read_to_string(file)?.trim_end(), random_key());
    let draft = file.with_extension("part");
    std::fs::write(&draft, text)?;
    std::fs::rename(draft, file).with_context(|| format!("write {}", file.display()))
}

fn random_key() -> String {
    rand::random::<[u8; 32]>().iter().map(|byte| format!("{byte:02x}")).collect()
}

impl ProcessPerNode {
    async fn start(options: &Options, directory: &Path) -> Result<Self> {
        let key_file = write_key(directory)?;
        let settings = harness::cluster::Options {
            nodes: options.nodes,
            partitions: options.partitions.unwrap_or(4),
            settings: options.settings.clone(),
            ..Default::default()
        };
        let mut cluster = Cluster::prepare(settings.sharing_cores())?;
        let link_base = format!("http://{}/g/", cluster.node(1).client);
        let ids = cluster.ids();
        cluster.none_exited()?;
        let mut nodes = ProcessPerNode { cluster, link_base, key_file };
        for id in ids {
            nodes.spawn(id)?;
        }
        nodes.cluster.ready().await?;
        Ok(nodes)
    }

    fn spawn(&mut self, id: u64) -> Result<()> {
        let (link_base, key_file) = (format!("{:?}", self.link_base), format!("{:?}", self.key_file));
        let settings = [("gift.link_base", link_base.as_str()), ("gift.key_file", key_file.as_str())];
        Ok(self.cluster.spawn_set(id, &settings)?)
    }
}
