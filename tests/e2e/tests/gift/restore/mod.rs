//! Backup and restore of a lost cluster.

mod advice;
mod burst;
mod links;
mod majority;
mod rotation;
mod sealed;
mod under_load;

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use client::Client;
use e2e::cli;
use harness::cluster::Options;
use harness::{Cluster, caller, clock, wait};
use proto::admin::v1::{AdvanceClockRequest, advance_clock_request::Target};
use serde_json::Value;
use tokio::process::Command;

const PATIENCE: Duration = Duration::from_secs(90);

/// Three nodes, and the operator's working directory, which contains `gift.key`.
struct Site {
    cluster: Cluster,
    client: Client,
    dir: tempfile::TempDir,
}

impl Site {
    /// Starts the cluster. The settings in `first` apply only to this first start.
    async fn start(first: &[(&str, &str)]) -> Site {
        let dir = tempfile::tempdir().unwrap();
        let key = format!("{:?}", rig::write_key(dir.path()).unwrap());
        let options = Options::default().sharing_cores().with("gift.key_file", &key).with("wallet.enabled", "true");
        let mut cluster = Cluster::prepare(options).unwrap();
        for id in cluster.ids() {
            cluster.spawn_set(id, &[first, &[("cluster.name", "\"old\"")]].concat()).unwrap();
        }
        cluster.ready().await.unwrap();
        let client = Client::builder().endpoints(cluster.endpoints()).timeout(PATIENCE).connect().await.unwrap();
        Site { cluster, client, dir }
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.dir.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = cli::command(line);
        command.current_dir(&self.dir).env("BOSINGAK_ADDRESS", self.cluster.endpoints().join(",")).stdin(Stdio::null());
        command
    }

    /// Runs a command that must exit with `code`, and returns all that it printed.
    async fn exits(&self, code: i32, line: &str) -> String {
        let printed = cli::run(&mut self.command(line), "", PATIENCE).await;
        assert_eq!(printed.code, code, "{line}: {}\n{}", printed.text(), self.cluster.logs(10));
        printed.text()
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.exits(0, line).await).expect(line)
    }

    /// Starts an executor and the fake providers.
    async fn world(&self) -> rig::World {
        let addresses = self.cluster.nodes().iter().map(|node| node.client).collect();
        // On a slow machine, a read can wait for many seconds behind a burst.
        let options = rig::Options { executors: 1, concurrency: 12, call_timeout: PATIENCE, ..Default::default() };
        rig::World::around(addresses, &options).await.unwrap()
    }

    /// Advances clocks that run behind.
    async fn advance(&self, seconds: u64) {
        for endpoint in self.cluster.endpoints() {
            let target = Some(Target::By(clock::duration(Duration::from_secs(seconds))));
            let mut node = caller::cluster(caller::channel(&endpoint).unwrap());
            node.advance_clock(AdvanceClockRequest { target }).await.unwrap();
        }
    }

    /// Runs a script in `bash`, which must succeed.
    async fn shell(&self, script: &str) {
        let programs = harness::binary::find("bosingak").unwrap();
        let path = format!("{}:{}", programs.parent().unwrap().display(), std::env::var("PATH").unwrap());
        let mut bash = Command::new("bash");
        bash.args(["-eo", "pipefail", "-c", script]).envs([("PATH", path.as_str()), ("CI", "1"), ("USER", "lee")]);
        bash.env("BOSINGAK_ADDRESS", self.cluster.endpoints().join(",")).stdin(Stdio::null()).kill_on_drop(true);
        let output = tokio::time::timeout(PATIENCE, bash.output()).await.expect(script).unwrap();
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Kills all nodes and deletes their data, then starts node 1 on a restored directory. Returns the report of the
    /// restore.
    async fn restore(&mut self, from: &str) -> Value {
        self.cluster.kill_all().unwrap();
        for node in self.cluster.nodes().iter().filter(|node| node.data().exists()) {
            std::fs::remove_dir_all(node.data()).unwrap();
        }
        let data = self.cluster.node(1).data();
        let (config, data) = (data.with_file_name("config.toml"), data.display());
        let report = self
            .json(&format!("bosingakd restore {from} --data {data} --cluster new --config {} --json", config.display()))
            .await;
        self.exits(0, &format!("bosingakd verify --data {data}")).await;
        self.cluster.spawn_set(1, &[("cluster.name", "\"new\"")]).unwrap();
        self.cluster.ready().await.unwrap();
        report
    }

    async fn until(&self, what: &str, met: impl AsyncFn() -> bool) {
        let waited = wait::until(what, PATIENCE, || async { met().await.then_some(()).ok_or("not yet") }).await;
        if let Err(error) = waited {
            // A stuck node logs nothing.
            for (node, dump) in harness::threads::of_nodes(&self.cluster) {
                eprintln!("threads of node {node}:\n{dump}");
            }
            panic!("{error}\n{}", self.cluster.logs(20));
        }
    }
}
