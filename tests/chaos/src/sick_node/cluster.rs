//! Nodes that run with the unchanged files of `bosingak setup`, and the injection of faults into them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use harness::binary;
use harness::log_collector::LogCollector;
use harness::process::{Process, Program};

use super::faults::{Direction, Effect, FarEnd, Fault, HARMLESS_ROUND_TRIP_MS, Traffic};
use crate::environment::disk_delays::{Delays, DiskDelays, FOREVER_MS};
use crate::environment::network::{self, CALLERS};
use crate::environment::os;
use crate::environment::switch::{Line, Switch};
use crate::run::Ground;

/// The running nodes. Dropping this value kills them.
pub struct Cluster {
    nodes: Vec<Node>,
    switch: Switch,
    /// The folder of `setup`.
    folder: PathBuf,
}

struct Node {
    program: Program,
    process: Process,
    disk: DiskDelays,
    collector: LogCollector,
}

impl Cluster {
    /// Starts a node on each disk, without waiting for it.
    pub fn start(ground: &Ground, logs: &Path) -> Result<Cluster> {
        let folder = ground.directory.path().join("shop");
        let mut setup = vec!["setup".to_owned(), folder.display().to_string()];
        setup.extend((1..=ground.disks.len() as u8).map(|id| format!("--node={id}={}", network::address(id))));
        let cli = binary::find("bosingak")?.display().to_string();
        os::command(&cli, &Vec::from_iter(setup.iter().map(String::as_str)))?;
        // The calls of an operator are audited, which would multiply the writes.
        for role in ["service", "executor"] {
            os::command(&cli, &["api-key", "new", role, "--role", role, "--in", &folder.to_string_lossy()])?;
        }
        let mut nodes = Vec::new();
        for (id, disk) in (1u8..).zip(&ground.disks) {
            let files = folder.join(format!("node-{id}"));
            let delays = DiskDelays::new(&files, disk.mount_point())?;
            let mut environment = delays.environment();
            environment.push(("TOKIO_WORKER_THREADS".into(), harness::cluster::LARGE_MACHINE_THREADS.to_string()));
            let program = Program {
                name: format!("node {id}"),
                binary: "nsenter".into(),
                arguments: vec![
                    format!("--net=/run/netns/{}", ground.network.namespace(id)).into(),
                    format!("--wd={}", disk.mount_point().display()).into(),
                    std::path::absolute(binary::find("bosingakd")?)?.into(),
                    "serve".into(),
                    "--config".into(),
                    files.join("bosingakd.toml").into(),
                ],
                environment,
                log: logs.join(format!("node-{id}.log")),
                piped: false,
            };
            let collector = LogCollector::start(&program.log)?;
            nodes.push(Node { process: collector.start_program(program.clone())?, program, disk: delays, collector });
        }
        Ok(Cluster { nodes, switch: ground.network.switch().clone(), folder })
    }

    /// Returns the access file of a role. It lists the addresses in the order of the nodes.
    pub fn access_file(&self, role: &str) -> PathBuf {
        self.folder.join(format!("{role}.access"))
    }

    /// Starts a fault, or one period of a fault that comes and goes.
    pub fn inject(&mut self, fault: &Fault) -> Result<()> {
        match *fault {
            Fault::SlowDisk { node, sync_ms } => self.node(node).disk.set(Delays { sync_ms, write_ms: 0 })?,
            Fault::HungDisk { node, blocks_writes } => {
                let write_ms = if blocks_writes { FOREVER_MS } else { 0 };
                self.node(node).disk.set(Delays { sync_ms: FOREVER_MS, write_ms })?;
            }
            Fault::Network(traffic, effect) => self.disturb(traffic, effect),
            Fault::Frozen { node } => self.node(node).process.signal(libc::SIGSTOP)?,
            Fault::BlockedLog { node } => {
                // A steady node logs nothing. After a drain, it logs each election that it wins.
                self.run_cluster_command("drain", node)?;
                self.node(node).collector.stall()?;
                self.run_cluster_command("undrain", node)?;
            }
            Fault::Flapping { ref fault, .. } => self.inject(fault)?,
            Fault::AllLinksSlow => {
                for node in self.ids() {
                    let traffic = Traffic { node, far_end: FarEnd::Peers, direction: Direction::Both, port: None };
                    self.disturb(traffic, Effect::Delay { round_trip_ms: HARMLESS_ROUND_TRIP_MS });
                }
            }
            Fault::AllDisksSlow { sync_ms } => {
                self.nodes.iter().try_for_each(|node| node.disk.set(Delays { sync_ms, write_ms: 0 }))?;
            }
        }
        Ok(())
    }

    /// Ends every fault.
    pub fn heal(&mut self) -> Result<()> {
        self.switch.heal();
        for node in &mut self.nodes {
            node.disk.set(Delays::default())?;
            node.process.signal(libc::SIGCONT)?;
            node.collector.resume()?;
        }
        Ok(())
    }

    fn run_cluster_command(&self, command: &str, node: u8) -> Result<()> {
        let cli = binary::find("bosingak")?.display().to_string();
        let access = self.access_file("operator").display().to_string();
        os::command(&cli, &["--access", &access, "cluster", command, &node.to_string()])?;
        Ok(())
    }

    /// Restarts the nodes that have exited, and returns a description of each exit.
    pub fn restart_exited(&mut self) -> Result<Vec<String>> {
        let mut exits = Vec::new();
        for node in &mut self.nodes {
            if let Err(exit) = node.process.ensure_running() {
                exits.push(exit.to_string());
                node.process = node.collector.start_program(node.program.clone())?;
            }
        }
        Ok(exits)
    }

    fn ids(&self) -> impl Iterator<Item = u8> {
        1..=self.nodes.len() as u8
    }

    fn node(&mut self, id: u8) -> &mut Node {
        &mut self.nodes[usize::from(id) - 1]
    }

    fn disturb(&self, traffic: Traffic, effect: Effect) {
        let mut line = Line { only_port: traffic.port.map(|port| port as u16), ..Line::default() };
        match effect {
            Effect::Delay { round_trip_ms } => {
                // A response does not go to a listening port, so the delay of one port applies only once.
                let delayed_legs = if traffic.direction == Direction::Both && traffic.port.is_none() { 2 } else { 1 };
                line.delay = Duration::from_millis(round_trip_ms) / delayed_legs;
            }
            Effect::Loss { percent } => line.loss_per_mille = percent * 10,
            Effect::Block => line.cut = true,
            Effect::DropConnections => line.drops_old_connections = true,
        }
        let peers = self.ids().filter(|id| *id != traffic.node);
        let far_ends = match traffic.far_end {
            FarEnd::Peer(peer) => vec![peer],
            FarEnd::Peers => peers.collect(),
            FarEnd::Callers => vec![CALLERS],
            FarEnd::PeersAndCallers => peers.chain([CALLERS]).collect(),
        };
        for far_end in far_ends {
            if traffic.direction != Direction::Outbound {
                self.switch.set(far_end, traffic.node, line);
            }
            if traffic.direction != Direction::Inbound {
                self.switch.set(traffic.node, far_end, line);
            }
        }
    }
}
