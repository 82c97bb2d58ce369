//! What nodes ask each other beside raft: what time it is, how their canaries are and whether they are drained, what their build knows, how far
//! they have applied, how healthy they are, which leaders are pinned, and to propose settings of a topic or a namespace.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use scheduler::command::{SetNamespace, SetTopic};
use scheduler::machine::FEATURE_LEVEL;
use scheduler::time::{Delay, Timestamp};

use crate::clock::Clock;
use crate::cluster::pins;
use crate::cluster::report::Report;
use crate::node::{Node, WeakNode};
use crate::partition::Partition;
use crate::quota::Quotas;
use crate::settings::Change;
use crate::warnings::Reports;
use leader::time_rules::Sample;

/// How often the other nodes are asked.
const ASK_EVERY: Duration = Duration::from_millis(800);
/// For how long after the start of the node they are asked more often.
const FRESH_FOR: Duration = Duration::from_secs(5);
/// An answer that took longer says too little about the time.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(400);

/// What a node asks, in the first byte. Answered with the time in eight bytes, and for each partition led there that
/// has canaries its number and how old its canary is, in milliseconds, four bytes each; then with [`DRAINED`] if that node is.
/// A node that does not know of the last byte passes it over. The answer to a question that
/// is not known is an error, so that a newer node can ask an older one.
const ASK_CLOCK: u8 = b'c';
/// Ends the answer of a node that is drained.
const DRAINED: u8 = b'd';
/// Answered with the hashes of its key files and its warnings.
pub(crate) const ASK_REPORT: u8 = b'h';
/// Answered with the feature level its build knows, in four bytes.
pub(crate) const ASK_LEVEL: u8 = b'l';
/// Answered with the last index applied there, in eight bytes for each partition.
pub(crate) const ASK_APPLIED: u8 = b'a';
/// Then the partition in four bytes and the command.
const ASK_SET_TOPIC: u8 = b't';
/// The same for a namespace.
const ASK_SET_NAMESPACE: u8 = b'n';
/// Then how many schedules the node admitted in namespaces with a rate. The answer is empty.
pub(crate) const TELL_SCHEDULED: u8 = b'q';
/// Answered with a [`Report`].
pub(crate) const ASK_HEALTH: u8 = b's';
/// Followed by the sender's [`pins`]. The answer is empty.
pub(crate) const TELL_PINS: u8 = b'p';
/// The start of the error for a question that the build does not know, in every release.
pub(crate) const UNKNOWN_QUESTION: &str = "unknown question";

/// The nodes off which an operator took leadership, as this one did or was told; clones share it.
#[derive(Clone, Debug, Default)]
pub struct Drained(Arc<Mutex<BTreeSet<u64>>>);

impl Drained {
    /// Whether a node is one.
    pub fn contains(&self, node: u64) -> bool {
        self.lock().contains(&node)
    }

    /// Remembers whether a node is one.
    pub fn set(&self, node: u64, drained: bool) {
        if drained {
            self.lock().insert(node);
        } else {
            self.lock().remove(&node);
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.0.lock().expect("the lock of the drained nodes is never held over a panic")
    }
}

/// Answers other nodes.
pub struct Answerer {
    node: u64,
    clock: Clock,
    partitions: Vec<Partition>,
    drained: Drained,
    reports: Reports,
    quotas: Quotas,
    /// Set when the node has started.
    started: OnceLock<WeakNode>,
}

impl Answerer {
    /// Answers for this node, by this clock, for these partitions.
    pub fn new(
        node: u64,
        clock: Clock,
        partitions: Vec<Partition>,
        drained: Drained,
        reports: Reports,
        quotas: Quotas,
    ) -> Arc<Answerer> {
        Arc::new(Answerer { node, clock, partitions, drained, reports, quotas, started: OnceLock::new() })
    }

    /// Enables the answers that need the whole node.
    pub(crate) fn attach(&self, node: WeakNode) {
        let _ = self.started.set(node);
    }

    fn started(&self) -> Result<Node, String> {
        self.started.get().and_then(WeakNode::upgrade).ok_or_else(|| "this node is starting or stopping".to_owned())
    }

    fn standing(&self) -> Bytes {
        let mut answer = self.clock.wall().as_millis().to_be_bytes().to_vec();
        for partition in self.partitions.iter().filter(|partition| partition.leads()) {
            let Some(age) = partition.canary_age() else { continue };
            answer.extend(partition.number().to_be_bytes());
            answer.extend(u32::try_from(age.as_millis()).unwrap_or(u32::MAX).to_be_bytes());
        }
        answer.extend(self.drained.contains(self.node).then_some(DRAINED));
        answer.into()
    }

    fn set<C: Message + Default>(&self, request: &[u8], change: fn(C) -> Change) -> Result<(), String> {
        let (partition, command) = request.split_first_chunk::<4>().ok_or("too short")?;
        let partition = self.partitions.get(u32::from_be_bytes(*partition) as usize).ok_or("no such partition")?;
        let command = C::decode(command).map_err(|error| error.to_string())?;
        // Whoever asks sees in its own replica whether it was applied.
        change(command).propose(partition).map(drop).map_err(|error| error.to_string())
    }
}

/// Asks the leader of a partition to propose settings of a topic.
pub fn set_topic(partition: u32, command: &SetTopic) -> Bytes {
    proposal(ASK_SET_TOPIC, partition, command)
}

/// Asks the leader of a partition to propose settings of a namespace.
pub fn set_namespace(partition: u32, command: &SetNamespace) -> Bytes {
    proposal(ASK_SET_NAMESPACE, partition, command)
}

fn proposal(question: u8, partition: u32, command: &impl Message) -> Bytes {
    let mut request = vec![question];
    request.extend(partition.to_be_bytes());
    request.extend(command.encode_to_vec());
    request.into()
}

impl raft::CallHandler for Answerer {
    fn call(&self, _from: u64, request: Bytes) -> Result<Bytes, String> {
        match request.split_first() {
            Some((&ASK_CLOCK, _)) => Ok(self.standing()),
            Some((&ASK_REPORT, _)) => self.reports.answer(),
            Some((&ASK_LEVEL, _)) => Ok(FEATURE_LEVEL.to_be_bytes().to_vec().into()),
            Some((&ASK_APPLIED, _)) => Ok(crate::read_index::answer(&self.partitions)),
            Some((&ASK_SET_TOPIC, rest)) => self.set(rest, Change::Topic).map(|()| Bytes::new()),
            Some((&ASK_SET_NAMESPACE, rest)) => self.set(rest, Change::Namespace).map(|()| Bytes::new()),
            Some((&TELL_SCHEDULED, rest)) => self.quotas.hear(rest, self.clock.mono()).map(|()| Bytes::new()),
            Some((&ASK_HEALTH, _)) => Ok(Report::of(&self.started()?).encode_to_vec().into()),
            Some((&TELL_PINS, rest)) => pins::receive(&self.started()?, rest).map(|()| Bytes::new()),
            _ => Err(format!("{UNKNOWN_QUESTION} of {} bytes", request.len())),
        }
    }
}

/// Asks the other nodes for as long as this one runs. A virtual clock has none to compare with: then only who answers and who is drained counts.
pub async fn ask(node: Node) {
    let me = node.raft().id();
    let started = tokio::time::Instant::now();
    loop {
        // At first the others are only starting too, and nothing can be stamped before a majority has answered.
        let fresh = started.elapsed() < FRESH_FOR;
        tokio::time::sleep(if fresh { ASK_EVERY / 16 } else { ASK_EVERY }).await;
        node.raft().set_unhealthy(node.clock_verdict().wrong.contains(&me));
        for member in node.raft().members().into_iter().filter(|member| member.node != me) {
            let node = node.clone();
            tokio::spawn(async move {
                let (clock, partitions, drained) = (node.clock(), node.partitions(), node.drained());
                let before = clock.mono();
                let question = Bytes::from_static(&[ASK_CLOCK]);
                let Ok(answer) = node.raft().call(member.node, question, ROUND_TRIP_MAX).await else { return };
                let round_trip = clock.mono().saturating_sub(before);
                let Some((ms, canaries)) = answer.split_first_chunk::<8>() else { return };
                drained.set(member.node, canaries.as_chunks::<8>().1.contains(&DRAINED));
                if round_trip > ROUND_TRIP_MAX || clock.is_virtual() {
                    return;
                }
                let sample =
                    Sample { wall: Timestamp::from_millis(u64::from_be_bytes(*ms)), mono: before + round_trip / 2 };
                for (partition, age) in canaries_of(canaries) {
                    if let Some(partition) = partitions.get(partition as usize) {
                        partition.told_canary(age, sample.mono);
                    }
                }
                let here = clock.wall();
                let there = sample.wall.after(Delay::from_millis((round_trip / 2).as_millis() as u64));
                let offset = there.as_millis() as f64 - here.as_millis() as f64;
                crate::metrics::peer_clock(member.node, offset / 1_000.0, round_trip);
                node.clocks().record(member.node, offset as i64, clock.mono());
                for partition in partitions {
                    partition.sample(member.node, sample);
                }
            });
        }
    }
}

/// Partitions and the ages of their canaries.
pub(crate) fn canaries_of(bytes: &[u8]) -> impl Iterator<Item = (u32, Duration)> + '_ {
    let (records, _) = bytes.as_chunks::<8>();
    records.iter().map(|record| {
        let [a, b, c, d, e, f, g, h] = *record;
        (u32::from_be_bytes([a, b, c, d]), Duration::from_millis(u32::from_be_bytes([e, f, g, h]).into()))
    })
}
