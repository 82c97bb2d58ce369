//! The nodes that open recorded data.
//!
//! They run this build in the test's process. To record answers, `GOLDEN_RELEASE` names the folder with the programs of
//! a release, and the nodes run in its `bosingakd` instead.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use futures::future::join_all;
use node::Node;
use node::config::{Config, OptionValues};
use node::time::clock::Clock;
use scheduler::time::Timestamp;
use serde_json::Value;
use server::restore::{Error, Options};
use server::start::{Listeners, Server};
use server::verify::{self, verify};
use tokio::task::block_in_place;

use super::golden_file;
use crate::support::{IS_EMULATED, until, within};

/// An emulated node can stall for longer than the default timeouts, and a replay does not retry a failed call.
const EMULATION_OPTIONS: [&str; 4] =
    ["raft.heartbeat=1s", "raft.election_min=7s", "raft.election_max=9s", "limits.call_timeout=2m"];

/// A cluster whose data and keys are in one folder.
#[derive(Clone, Debug)]
pub struct Setup {
    pub root: PathBuf,
    pub name: &'static str,
    /// The data directory of each node, below `root`.
    pub data: Vec<&'static str>,
    pub partitions: u32,
    /// The Unix time in milliseconds at which the clock stands.
    pub now: u64,
    /// The number of the recording that the data comes from, which a cluster of several nodes needs for its ports.
    pub recording: Option<u16>,
}

/// The running nodes.
pub struct Nodes {
    pub setup: Setup,
    pub servers: Vec<Server>,
    release: Option<Process>,
    _ports: Option<File>,
    /// The client address of node 1.
    pub address: String,
}

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if the process has already ended.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Setup {
    /// Verifies the data directories, starts the nodes and waits until they are ready.
    pub async fn start(self) -> Nodes {
        self.assert_sound().await;
        std::fs::create_dir_all(self.root.join("payload-keys")).expect("created");
        let ports = self.lock_ports();
        if let Some(bosingakd) = self.released_server() {
            let (process, address) = self.start_release(bosingakd).await;
            return Nodes { setup: self, servers: Vec::new(), release: Some(process), _ports: ports, address };
        }
        let (mut bound, mut members) = (Vec::new(), Vec::new());
        for at in 0..self.data.len() {
            let config = self.config(at);
            // The tests of another checkout may be using the recorded ports.
            let listeners = until(async || Listeners::bind(&config).await.ok()).await;
            let addresses = listeners.addresses().expect("bound");
            let (endpoint, peer_endpoint) = (addresses.client.to_string(), addresses.peers.to_string());
            members.push(raft::Member { node: config.node_id, client_endpoint: endpoint, peer_endpoint });
            bound.push((config, listeners));
        }
        let clock = Clock::virtual_starting_at(Timestamp::from_millis(self.now));
        let starting = bound.into_iter().map(async |(config, listeners)| {
            let config = Config { initial_members: members.clone(), ..config };
            Server::start(config, listeners, clock.clone()).await.expect("starts")
        });
        let servers = within(join_all(starting)).await;
        let nodes: Vec<Node> = servers.iter().map(|server| server.node().clone()).collect();
        Node::register_nodes_in_process(&nodes);
        within(join_all(nodes.iter().map(Node::wait_until_ready))).await;
        Nodes { setup: self, servers, release: None, _ports: ports, address: members.remove(0).client_endpoint }
    }

    async fn start_release(&self, mut bosingakd: Command) -> (Process, String) {
        let (first, ready) = (self.root.join(self.data[0]), self.root.join("ready.json"));
        assert!(first.ends_with("node-1"), "GOLDEN_RELEASE needs the directory names of `bosingakd dev`");
        bosingakd.args(["dev", "--clock=virtual", &format!("--nodes={}", self.data.len())]);
        bosingakd.arg(format!("--port={}", self.port(0))).arg("--ready-file").arg(&ready);
        bosingakd.arg("--data").arg(first.parent().expect("below the root"));
        let process = Process(bosingakd.args(self.flags()).spawn().expect("starts"));
        // The file has a line for each node.
        let read = async || serde_json::from_str::<Value>(std::fs::read_to_string(&ready).ok()?.lines().next()?).ok();
        let address = until(read).await["client"].as_str().expect("an address").to_owned();
        (process, address)
    }

    /// Restores the directories `from`, which are below the root, into this cluster of one node.
    pub fn restore(&self, from: &[&str], options: Options) -> Result<(), Error> {
        let (from, config): (Vec<_>, _) = (from.iter().map(|it| self.root.join(it)).collect(), self.config(0));
        let Some(mut bosingakd) = self.released_server() else {
            // `restore` starts its own runtime.
            let now = Timestamp::from_millis(self.now);
            return block_in_place(|| server::restore::restore(&from, &config, options, now)).map(drop);
        };
        bosingakd.args(["restore", "--cluster", self.name]).arg("--data").arg(&config.data_dir).args(self.flags());
        let status = bosingakd.args(from.iter().map(|it| format!("--from={}", it.display()))).status();
        assert!(status.expect("starts").success());
        Ok(())
    }

    async fn assert_sound(&self) {
        for data in &self.data {
            assert_sound(&self.root.join(data)).await;
        }
    }

    /// Returns the recording whose ports this cluster needs. Several nodes must find each other at the addresses that
    /// their data directories store.
    fn port_owner(&self) -> Option<u16> {
        self.recording.filter(|_| self.data.len() > 1)
    }

    /// Returns the client port of a node as in `../golden/release.py`, or 0 for a free one.
    fn port(&self, at: usize) -> u16 {
        self.port_owner().map_or(0, |recording| 27_000 + 100 * recording + 10 * at as u16)
    }

    /// Waits until no other test uses the recorded ports, if this cluster needs them. Closing the file frees them.
    fn lock_ports(&self) -> Option<File> {
        self.port_owner().map(|recording| {
            let file = File::open(golden_file(&format!("recording.{recording}.txt"))).expect("opens");
            block_in_place(|| file.lock()).expect("locks");
            file
        })
    }

    fn options(&self) -> Vec<String> {
        let fixed = [
            "cluster.replicas=0",
            "canary.interval=0ms",
            "wallet.enabled=true",
            "gift.link_base=https://gift.test/g/",
            "storage.free_space_min=0B",
            "storage.cache=128MiB",
            // As in the recordings, whose erasures would otherwise be overdue.
            "storage.erase_within=30d",
            // Verifying the zeros in segments of the default size takes many seconds.
            "storage.log_segment=1MiB",
            "proposer.entry_bytes_max=128KiB",
        ];
        let own = [
            format!("cluster.name={}", self.name),
            format!("cluster.partitions={}", self.partitions),
            format!("gift.key_file={}", self.root.join("gift.key").display()),
            format!("payload.key_directory={}", self.root.join("payload-keys").display()),
        ];
        // The default target of the releases before 0.5.0.
        let former_target = self.recording.is_none_or(|number| number < 5).then_some("late.bound=1s");
        let timeouts = EMULATION_OPTIONS.into_iter().filter(|_| IS_EMULATED);
        fixed.into_iter().chain(former_target).chain(timeouts).map(str::to_owned).chain(own).collect()
    }

    fn flags(&self) -> impl Iterator<Item = String> {
        self.options().into_iter().map(|option| format!("--set={option}"))
    }

    fn config(&self, at: usize) -> Config {
        let port = self.port(at);
        let own = [
            format!("node.id={}", at + 1),
            format!("node.data={}", self.root.join(self.data[at]).display()),
            format!("listen.client=127.0.0.1:{port}"),
            format!("listen.peers=127.0.0.1:{}", if port == 0 { 0 } else { port + 1 }),
            "listen.admin=127.0.0.1:0".to_owned(),
        ];
        let mut values = OptionValues::defaults();
        for option in self.options().iter().chain(&own) {
            values.set_from_flag(option).expect("an option");
        }
        Config::from_options(&values).expect("allowed")
    }

    /// Returns the server of `GOLDEN_RELEASE`, with a system clock that stands at `now` (see `clock.c`).
    fn released_server(&self) -> Option<Command> {
        let programs = PathBuf::from(std::env::var_os("GOLDEN_RELEASE")?);
        let mut command = Command::new(programs.join("bosingakd"));
        command.env("LD_PRELOAD", programs.join("clock.so")).env("STANDING_CLOCK", (self.now / 1_000).to_string());
        Some(command)
    }
}

impl Nodes {
    /// Stops the nodes, and verifies what they leave behind.
    pub async fn stop(self) {
        drop(self.release);
        within(join_all(self.servers.into_iter().map(Server::stop_without_handover))).await;
        self.setup.assert_sound().await;
    }
}

/// Asserts that `bosingakd verify` finds no damage in a data directory or a backup.
pub async fn assert_sound(dir: &Path) {
    // The task that counts rejected orders outlives a stopped server briefly, and keeps the directory locked.
    let report = until(async || match verify(dir) {
        Err(verify::Error::Directory(raft::verify::Error::InUse(_))) => None,
        report => Some(report.expect("it can be verified")),
    });
    let report = report.await;
    assert!(report.is_intact_and_consistent(), "{}", report.text());
}
