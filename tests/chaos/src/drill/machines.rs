//! Nodes with the files from `bosingak setup`, started and stopped as systemd would.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, UnixDatagram};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use harness::ports::Ports;
use harness::process::{Process, Program};
use harness::{binary, wait};

/// How long a node may take to start or stop.
const WITHIN: Duration = Duration::from_secs(60);
/// Options that an operator has added to each node. No runbook may change them.
const OPERATOR_OPTIONS: &str = "\n[seller]\nname = \"Bell Coffee\"\n";

/// The size of a drill's cluster. Each partition has three replicas.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    pub nodes: usize,
    pub partitions: u32,
}

/// The nodes of a drill. Dropping this value kills them.
pub struct Machines {
    /// Each process, and the socket on which it reports that it is ready.
    running: BTreeMap<usize, (Process, UnixDatagram)>,
    server: PathBuf,
    /// The nodes that have lost their data.
    pub lost: BTreeSet<usize>,
    /// The offset by which a node's clock is behind when the node starts.
    pub behind: Duration,
    /// The folder of the drill.
    pub place: PathBuf,
    /// The client, peer and admin addresses of each node, starting with node 1.
    pub addresses: Vec<[SocketAddr; 3]>,
    _ports: Ports,
}

impl Machines {
    /// Bootstraps the cluster `shop`.
    pub async fn found(place: &Path, server: &str, size: Size, behind: Duration) -> Result<Machines> {
        let (mut ports, mut addresses) = (Ports::reserve()?, Vec::new());
        let mut setup = tokio::process::Command::new(binary::find("bosingak")?);
        setup.arg("setup").arg(place.join("shop")).arg(format!("--partitions={}", size.partitions));
        for node in 1..=size.nodes {
            addresses.push([ports.take()?, ports.take()?, ports.take()?]);
            setup.arg(format!("--node={node}={}", addresses[node - 1][0]));
        }
        setup.arg(format!("--link-base=https://{}/g/", addresses[0][0]));
        let output = setup.output().await?;
        ensure!(output.status.success(), "setup: {}", String::from_utf8_lossy(&output.stderr));
        let (running, lost, server) = (BTreeMap::new(), BTreeSet::new(), binary::find(server)?);
        let mut machines = Machines { running, server, lost, behind, place: place.into(), addresses, _ports: ports };
        for node in machines.nodes() {
            machines.install(node)?;
            machines.spawn(node)?;
        }
        for node in machines.nodes() {
            machines.ready(node).await?;
        }
        Ok(machines)
    }

    /// Returns the ids of all nodes.
    pub fn nodes(&self) -> RangeInclusive<usize> {
        1..=self.addresses.len()
    }

    /// Returns the path of a file or folder on a node's machine.
    pub fn path(&self, node: usize, name: &str) -> PathBuf {
        self.place.join(format!("machine-{node}/{name}"))
    }

    /// Returns the path of the operator's access file.
    pub fn access(&self) -> PathBuf {
        self.place.join("shop/operator.access")
    }

    /// Returns the runbook variables that differ between nodes.
    pub fn variables(&self, node: usize) -> Vec<(String, String)> {
        let paths = [("DATA", "data"), ("NEW_DATA", "larger"), ("ETC", "etc"), ("CONFIG", "etc/bosingakd.toml")];
        let paths = paths.map(|(name, path)| (name.into(), self.path(node, path).display().to_string()));
        let address = self.addresses[node - 1][0].to_string();
        paths.into_iter().chain([("NODE".into(), node.to_string()), ("ADDRESS".into(), address)]).collect()
    }

    /// Emulates `systemctl ARGUMENTS` on a node.
    pub async fn systemctl(&mut self, node: usize, arguments: &str) -> Result<()> {
        let Some((verb @ ("start" | "stop" | "restart"), "bosingakd")) = arguments.split_once(' ') else {
            bail!("systemctl {arguments}: expected start, stop or restart of bosingakd");
        };
        if verb != "start"
            && let Some((mut process, _)) = self.running.remove(&node)
        {
            process.terminate(WITHIN)?;
        }
        if verb != "stop" && !self.running.contains_key(&node) {
            self.spawn(node)?;
            self.ready(node).await?;
        }
        Ok(())
    }

    /// Kills a node and deletes its data.
    pub fn lose(&mut self, node: usize) -> Result<()> {
        self.running.remove(&node);
        self.lost.insert(node);
        Ok(fs::remove_dir_all(self.path(node, "data"))?)
    }

    fn install(&self, node: usize) -> Result<()> {
        let etc = self.path(node, "etc");
        fs::create_dir_all(&etc)?;
        for file in fs::read_dir(self.place.join(format!("shop/node-{node}")))? {
            let file = file?;
            fs::copy(file.path(), etc.join(file.file_name()))?;
        }
        let (config, data) = (etc.join("bosingakd.toml"), format!("{:?}", self.path(node, "data")));
        let text = fs::read_to_string(&config)?.replace(&format!("\"data-{node}\""), &data);
        ensure!(text.contains(&data), "expected the data directory data-{node} in {}", config.display());
        Ok(fs::write(config, text + OPERATOR_OPTIONS)?)
    }

    fn spawn(&mut self, node: usize) -> Result<()> {
        let socket = format!("bosingak-drill-{}", rand::random::<u64>());
        let ready = UnixDatagram::bind_addr(&net::SocketAddr::from_abstract_name(&socket)?)?;
        ready.set_nonblocking(true)?;
        let behind = format!("--set=clock.behind={}s", self.behind.as_secs());
        // Frequent canaries advance the ledger's time, and small log segments make the start fast.
        let arguments = ["serve", &behind, "--set=canary.interval=1s", "--set=storage.log_segment=4MiB", "--config"];
        let config = self.path(node, "etc/bosingakd.toml");
        ensure!(fs::read_to_string(&config)?.contains(OPERATOR_OPTIONS), "node {node} has lost {OPERATOR_OPTIONS:?}");
        let process = Process::start(Program {
            name: format!("node {node}"),
            binary: self.server.clone(),
            arguments: arguments.into_iter().map(Into::into).chain([config.into()]).collect(),
            environment: vec![("NOTIFY_SOCKET".into(), format!("@{socket}"))],
            log: self.path(node, "log"),
            piped: false,
        })?;
        self.running.insert(node, (process, ready));
        Ok(())
    }

    async fn ready(&self, node: usize) -> Result<()> {
        let (process, socket) = &self.running[&node];
        let told = wait::until("READY=1", WITHIN, || async { socket.recv(&mut [0; 64]) }).await;
        told.map(drop).with_context(|| format!("node {node}: {}", process.log_tail(10)))
    }
}
