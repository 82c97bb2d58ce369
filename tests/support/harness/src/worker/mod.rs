//! An executor that follows a script, and reports what it sees to a sink.
//!
//! It follows leader changes, keeps its leases across streams, and retries reports until they are answered. After it
//! moves to a new leader, it keeps reading the old stream, so that anything the old leader still sends is recorded.

mod session;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use checkers::history::Report;
use proto::v1;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinHandle;
use tonic::transport::Channel;

use crate::caller::{self, Caller};
use crate::{Result, wait};

/// The action for a delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Act {
    /// Report success at once.
    Succeed,
    /// Report success with this output.
    Output(Vec<u8>),
    /// Report a retryable failure, with an optional retry delay.
    Retry(Option<Duration>),
    /// Report a permanent failure.
    Fail,
    /// Keep it, and report nothing until [`Worker::finish`].
    Hold,
}

/// A function that chooses the action for each delivery.
pub type Script = Arc<dyn Fn(&v1::Delivery) -> Act + Send + Sync>;

/// A reported outcome, with the identity of its trigger and delivery.
#[derive(Clone, Debug)]
pub struct Reported {
    pub namespace: String,
    pub id: String,
    pub generation: u64,
    pub token: Option<v1::FencingToken>,
    pub attempt: u32,
    pub partition: u32,
    pub report: Report,
    /// The term of the leader whose stream carried the response.
    pub stream_term: u64,
}

/// An observer of an executor.
pub trait Sink: Send + Sync {
    /// Called when a delivery is received.
    fn delivered(&self, executor: &str, delivery: &v1::Delivery, received_us: i64);
    /// Called when a report gets its verdict. After the verdict ERROR, the report is retried.
    fn answered(&self, executor: &str, reported: &Reported, result: &v1::OutcomeResult, answered_us: i64);
    /// Called when a leader accepts a stream. The executor presented `held` leases, and the leader adopted `adopted` of
    /// them.
    fn welcomed(&self, executor: &str, partition: u32, held: usize, adopted: usize) {
        let _ = (executor, partition, held, adopted);
    }
}

/// The configuration of a [`Worker`].
#[derive(Clone)]
pub struct Setup {
    /// The executor's name, which stays the same across streams.
    pub name: String,
    pub namespace: String,
    pub topics: Vec<String>,
    /// The maximum number of deliveries in flight, per partition.
    pub max_in_flight: u32,
    /// Client endpoints of the cluster.
    pub endpoints: Vec<String>,
    pub script: Script,
    pub sink: Arc<dyn Sink>,
}

impl std::fmt::Debug for Setup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Setup").field("name", &self.name).field("topics", &self.topics).finish_non_exhaustive()
    }
}

/// The latest known leader of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) term: u64,
    pub(crate) endpoint: String,
}

pub(crate) type Leaders = BTreeMap<u32, Leader>;

pub(crate) enum Instruction {
    Finish { id: String, act: Act },
    Drain,
}

/// A running executor. Dropping it simulates a crash: its connections break, and its leases are left to expire.
#[derive(Debug)]
pub struct Worker {
    instructions: Vec<mpsc::UnboundedSender<Instruction>>,
    connected: Vec<watch::Receiver<bool>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Worker {
    /// Starts the executor, and waits up to 20 s until it has a stream to every partition's leader.
    pub async fn start(setup: Setup) -> Result<Self> {
        let worker = Self::begin(setup).await?;
        worker.connected(Duration::from_secs(20)).await?;
        Ok(worker)
    }

    /// Starts the executor, and waits only until a node has listed the partitions, for up to 20 s.
    pub async fn begin(setup: Setup) -> Result<Self> {
        let setup = Arc::new(setup);
        let caller = Caller::new(&setup.endpoints)?;
        let first = wait::until("answer to Leaders", Duration::from_secs(20), || async {
            match ask(caller.current()).await {
                Ok(leaders) if !leaders.is_empty() => Ok(leaders),
                other => {
                    drop(caller.call(|channel| async move { executor_leaders(channel).await }).await);
                    Err(other)
                }
            }
        })
        .await?;
        let partitions: Vec<u32> = first.keys().copied().collect();
        let (publish, leaders) = watch::channel(first);
        let kick = Arc::new(Notify::new());
        let mut tasks = vec![tokio::spawn(follow(setup.endpoints.clone(), publish, kick.clone()))];
        let mut instructions = Vec::new();
        let mut connected = Vec::new();
        for partition in partitions {
            let (instruction, inbox) = mpsc::unbounded_channel();
            let (report, is_connected) = watch::channel(false);
            instructions.push(instruction);
            connected.push(is_connected);
            tasks.push(tokio::spawn(session::run(
                setup.clone(),
                partition,
                leaders.clone(),
                kick.clone(),
                inbox,
                report,
            )));
        }
        Ok(Self { instructions, connected, tasks })
    }

    /// Waits until the executor has a stream to every partition's leader.
    pub async fn connected(&self, within: Duration) -> Result<()> {
        wait::until("stream at every leader", within, || async {
            let missing: Vec<usize> = (0..self.connected.len()).filter(|at| !*self.connected[*at].borrow()).collect();
            if missing.is_empty() { Ok(()) } else { Err(missing) }
        })
        .await
    }

    /// Reports an outcome for the held deliveries of this trigger.
    pub fn finish(&self, id: &str, act: Act) {
        for instruction in &self.instructions {
            drop(instruction.send(Instruction::Finish { id: id.to_owned(), act: act.clone() }));
        }
    }

    /// Asks the leaders to stop sending deliveries.
    pub fn drain(&self) {
        for instruction in &self.instructions {
            drop(instruction.send(Instruction::Drain));
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

async fn executor_leaders(channel: Channel) -> Result<tonic::Response<v1::LeadersResponse>, tonic::Status> {
    caller::executor(channel).leaders(caller::request(v1::LeadersRequest {})).await
}

async fn ask(channel: Channel) -> Result<Leaders, String> {
    let answer = tokio::time::timeout(Duration::from_millis(500), executor_leaders(channel))
        .await
        .map_err(|_| "no answer".to_owned())?
        .map_err(|status| status.to_string())?;
    Ok(answer
        .into_inner()
        .leaders
        .into_iter()
        .map(|leader| (leader.partition, Leader { term: leader.term, endpoint: leader.endpoint }))
        .collect())
}

/// Polls all nodes for the leaders, periodically and whenever `kick` is notified. The highest term wins.
async fn follow(endpoints: Vec<String>, publish: watch::Sender<Leaders>, kick: Arc<Notify>) {
    let channels: Vec<Channel> = endpoints.iter().filter_map(|endpoint| caller::channel(endpoint).ok()).collect();
    loop {
        let answers = futures::future::join_all(channels.iter().cloned().map(ask)).await;
        publish.send_if_modified(|leaders| {
            let mut changed = false;
            for (partition, leader) in answers.into_iter().flatten().flatten() {
                let known = leaders.entry(partition).or_default();
                if leader.term >= known.term && !leader.endpoint.is_empty() && *known != leader {
                    *known = leader;
                    changed = true;
                }
            }
            changed
        });
        // A kick means that a partition has no stream. Poll again soon, but not in a busy loop.
        drop(tokio::time::timeout(Duration::from_millis(250), kick.notified()).await);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
