//! Shared code of the end-to-end tests, which run the product as real processes on loopback.
//!
//! Tests wait for conditions, with deadlines. To show that something does not happen, a test waits for another event
//! that would have come after it.
//!
//! The library:
//!
//! - [`Scene`]: a cluster, a client for it, and a recorder whose history the checkers verify.
//! - [`cli`]: runs the project's programs.
//! - [`journal`]: a file in which workers record their jobs.
//!
//! The test programs, in `tests/`:
//!
//! - `cluster`: triggers, failover, the CLI, operations, and the commands of the manual.
//! - `gift`: gifts and sales with fake providers, and backup and restore.
//! - `workers`: one scenario for every kind of worker. Two of the workers are in `src/bin/worker`.
//! - `grafana`: dashboards, alert rules and runbooks, checked with a real Prometheus.

pub mod cli;
pub mod journal;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use checkers::history::Key;
use checkers::{History, Options as Allowed, Verdict};
use futures::{StreamExt, stream};
use harness::caller::{self, Caller};
use harness::cluster::{Cluster, Options};
use harness::record::{self, Recorder, Session};
use harness::worker::{Act, Script, Setup, Worker};
use harness::{Result, clock, wait};
use proto::admin::v1::{AddNodeRequest, AddNodeResponse};
use proto::v1;

/// The timeout for anything that a healthy cluster does immediately.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// A cluster under test.
#[derive(Debug)]
pub struct Scene {
    pub cluster: Cluster,
    /// A client that can call any node.
    pub caller: Caller,
    /// The history of calls, deliveries and completions.
    pub recorder: Recorder,
}

impl Scene {
    /// Starts a cluster with three nodes and four partitions.
    pub async fn three() -> Result<Self> {
        Self::with(Options::default()).await
    }

    /// Like [`three`](Self::three), with a gift key for issuing codes, and with wallets enabled. The key is written to
    /// `directory`, which must exist as long as the nodes run.
    pub async fn three_with_key(directory: &Path) -> Result<Self> {
        let key = rig::write_key(directory).map_err(|error| harness::Error::new(error.to_string()))?;
        Self::with(Options::default().with("gift.key_file", &format!("{key:?}")).with("wallet.enabled", "true")).await
    }

    /// Starts a cluster with the given options.
    pub async fn with(options: Options) -> Result<Self> {
        let cluster = Cluster::start(options).await?;
        Ok(Self { caller: cluster.caller()?, recorder: Recorder::default(), cluster })
    }

    /// Returns a client that makes one call at a time and records each.
    #[must_use]
    pub fn session(&self, client: u64) -> Session<'_> {
        Session { caller: &self.caller, recorder: &self.recorder, client }
    }

    /// Schedules `count` triggers with the ids `{topic}-0`, `{topic}-1` and so on, all due at `due_ms`, and records
    /// every call. Panics if one is rejected, or is stored in the wrong partition.
    pub async fn schedule(&self, topic: &str, count: u64, due_ms: i64) {
        let calls = stream::iter(0..count).map(|number| async move {
            let request = record::request(format!("{topic}-{number}"), topic, due_ms);
            self.session(number).schedule(request).await
        });
        let answers: Vec<_> = calls.buffer_unordered(64).collect().await;
        for answer in answers {
            let answer = answer.unwrap_or_else(|problem| panic!("schedule: {problem}"));
            let partition = answer.receipt.map(|receipt| receipt.partition);
            assert_eq!(partition, Some(self.cluster.partition_of(&answer.id)), "the partition of {}", answer.id);
        }
    }

    /// Starts an executor for one topic. Fails if the executor cannot reach every leader.
    pub async fn worker(
        &self,
        name: &str,
        topic: &str,
        act: impl Fn(&v1::Delivery) -> Act + Send + Sync + 'static,
    ) -> Result<Worker> {
        Worker::start(self.setup(name, topic, Arc::new(act))).await
    }

    /// Returns the settings of an executor for one topic that reports to the recorder.
    #[must_use]
    pub fn setup(&self, name: &str, topic: &str, script: Script) -> Setup {
        Setup {
            name: name.to_owned(),
            namespace: "default".into(),
            topics: vec![topic.to_owned()],
            max_in_flight: 1_024,
            endpoints: self.cluster.endpoints(),
            script,
            sink: Arc::new(self.recorder.clone()),
        }
    }

    /// Adds a node that was started to join. Panics if the cluster rejects it.
    pub async fn add_node(&self, id: u64) -> AddNodeResponse {
        let node = self.cluster.node(id);
        let add = AddNodeRequest { node: id, endpoint: node.client.to_string(), peer_endpoint: node.peers.to_string() };
        let added = self.caller.call(|channel| {
            let request = add.clone();
            async move { caller::cluster(channel).add_node(request).await }
        });
        added.await.unwrap_or_else(|problem| panic!("add node {id}: {problem}"))
    }

    /// Waits until the history satisfies `met`. Fails after `within`.
    pub async fn until(&self, what: &str, within: Duration, met: impl Fn(&History) -> bool) -> Result<()> {
        let met = &met;
        wait::until(what, within, || async move {
            let (is_met, counts) = self.recorder.look(|history| (met(history), history.count()));
            if is_met { Ok(()) } else { Err(counts) }
        })
        .await
    }

    /// Waits until executors have received a confirmed completion for every scheduled trigger. Fails after
    /// [`PATIENCE`].
    pub async fn finished(&self) -> Result<()> {
        self.until("completion of everything", PATIENCE, |history| record::unfinished(history) == 0).await
    }

    /// Waits until no trigger of the history is scheduled or fired. Unlike [`Self::finished`], it allows cancellations
    /// and calls with an unknown outcome. Fails if one trigger takes longer than [`PATIENCE`].
    pub async fn ended(&self) -> Result<()> {
        let open: BTreeSet<Key> = self.recorder.look(|history| {
            let completed = record::completed(history);
            let triggers = history.operations.iter().map(|operation| &operation.trigger);
            triggers.filter(|trigger| !completed.contains(trigger)).cloned().collect()
        });
        for trigger in &open {
            let has_ended = || async {
                match record::get(&self.caller, &trigger.namespace, &trigger.id).await.map(|found| found.state()) {
                    Ok(state @ (v1::TriggerState::Scheduled | v1::TriggerState::Fired)) => Err(format!("{state:?}")),
                    Err(problem) if problem.reason != "NOT_FOUND" => Err(problem.to_string()),
                    _ => Ok(()),
                }
            };
            wait::until(&format!("end of {trigger}"), PATIENCE, has_ended).await?;
        }
        Ok(())
    }

    /// Reads the final state of every trigger and runs all checkers.
    ///
    /// Panics if a read gets no response or a guarantee was violated. For a violation, the history is saved to a file
    /// that the panic message names.
    pub async fn verdict(&self, allowed: &Allowed) -> Verdict {
        record::final_reads(&self.caller, &self.recorder)
            .await
            .unwrap_or_else(|problem| panic!("final reads: {problem}"));
        let history = self.recorder.history();
        let verdict = checkers::check(&history, allowed);
        if !verdict.is_good() {
            let file = std::env::temp_dir().join(format!("bosingak-history-{}.jsonl", clock::now_ms()));
            let kept = std::fs::File::create(&file).and_then(|target| history.write(target));
            panic!("{verdict}history in {} ({kept:?})", file.display());
        }
        verdict
    }
}

impl cli::Nodes for Scene {
    fn address_option(&self) -> String {
        self.cluster.endpoints().join(",")
    }
}

/// Returns the Unix time in milliseconds that is `delay_ms` from now.
#[must_use]
pub fn in_ms(delay_ms: i64) -> i64 {
    clock::now_ms() + delay_ms
}
