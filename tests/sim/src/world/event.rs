//! The events of a partition, and the calls that they carry.

use checkers::history::{Key, Request};
use leader::due_times::{DueCounts, SplitTask};
use proto::v1;
use scheduler::command::CommandKind;
use scheduler::dispatcher::Handover;
use scheduler::read::TriggerView;
use scheduler::reply::Reply;

use crate::events::Micros;
use crate::world::lease_handover::PendingLeases;
use crate::world::log::Message;
use crate::world::nemesis::Relief;
use crate::world::openraft::cluster::Happening;
use crate::world::openraft::frame::{Frame, Lane};
use crate::world::openraft::lines;
use crate::world::openraft::trouble::Trouble;
use crate::world::steps::{self, StepEvent};
use crate::world::workloads::gifts::provider::{Asker, ProviderResponse};
use crate::world::workloads::sales;

/// An event of the simulation. Nodes, callers and executors are identified by index, and streams by number.
#[derive(Debug)]
pub enum Event {
    /// A local event of a node: (node, boot number, event). It is dropped if the node has crashed since.
    Node(usize, u32, NodeEvent),
    /// A message of the simplified Raft arrives: (from, to, message). It also reaches a node that has restarted since.
    Peer(usize, usize, Message),
    /// An openraft frame arrives over the connection with this number.
    Frame(Lane, u64, Box<Frame>),
    /// A connection retransmits its blocked frames: (connection, is the return direction, connection number).
    Stuck(lines::Name, bool, u64),
    /// A call reaches a node.
    Call(usize, Box<Call>),
    /// A stream message reaches its node.
    Up(u64, v1::WorkRequest),
    /// A stream message reaches its executor.
    Down(u64, v1::WorkResponse),
    /// The node notices that a stream has ended.
    HungUp(u64),
    /// The executor notices that a stream has ended.
    Broken(u64),
    /// An event of a caller.
    Caller(usize, CallerEvent),
    /// An event of an executor: (executor, boot number, event). It is dropped if the executor has exited since.
    Worker(usize, u32, WorkerEvent),
    /// A request reaches an external provider.
    Provider(u64),
    /// A message for the partition with this number reaches the gateway.
    Leaves(usize, Box<steps::Message>),
    /// A message from another partition reaches the gateway.
    Arrives(Box<steps::Message>),
    /// The nemesis injects a fault.
    Fault,
    /// A fault that targets openraft is injected.
    Trouble(Trouble),
    /// A fault ends, a node is upgraded, or all machines are suspended.
    Relief(Relief),
}

/// A local event of a node.
#[derive(Debug)]
pub enum NodeEvent {
    /// The election timer expires.
    Election,
    /// The leader of this term sends a heartbeat.
    Heartbeat(u64),
    /// A log sync completes.
    Synced((u64, u64)),
    /// The node samples the other nodes' clocks.
    Sample,
    /// The proposer's timer with this number expires.
    Propose(u64),
    /// The dispatcher's timer with this number expires.
    Turn(u64),
    /// The dispatcher of this term starts.
    Dispatch(u64),
    /// The node tries to send the leases of its ended term to the next leader.
    SendLeases(PendingLeases),
    /// The leases of an earlier leader arrive.
    LeasesArrive(Handover),
    /// The count of a wheel slot's rows completes.
    Counted(SplitTask, DueCounts),
    /// Reads that have waited too long are rejected.
    ReadsExpire,
    /// The hello on this stream has waited too long for a leader.
    HelloExpires(u64),
    /// The node restarts after a crash.
    Start,
    /// An event of the node's openraft replica.
    Raft(Happening),
    /// An event of the attempt with this number to run a cross-partition step.
    Step(u64, StepEvent),
}

/// An event of a caller.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "every call has an answer, so a box would only add an allocation")]
pub enum CallerEvent {
    /// The caller makes its next call.
    Next,
    /// A response arrives: (call, attempt, response).
    Answer(u64, u32, Result<Response, client::Error>),
    /// An attempt times out: (call, attempt).
    TimeOut(u64, u32),
    /// The call with this number is retried.
    Again(u64),
    /// A node reports the leader: (endpoint, term). The endpoint is empty if it knows no leader.
    Leaders(String, u64),
}

/// An event of an executor.
#[derive(Debug)]
pub enum WorkerEvent {
    /// The engine's timer with this number expires.
    Wake(u64),
    /// A handler finishes.
    Done(u64),
    /// A node reports the leader's endpoint and term. `None` if no node responded in time.
    Leaders(Option<(String, u64)>),
    /// A provider call of a job ends: (job, step, response).
    Provider(u64, u64, ProviderResponse),
    /// A pause of a job ends: (job, step).
    Rested(u64, u64),
    /// The process exits after a request to stop, and restarts after this time.
    Exit(Micros),
    /// The process restarts.
    Start,
}

/// The subject of a call, which determines how its outcome is recorded.
#[derive(Clone, Debug)]
pub enum About {
    /// The call is not recorded.
    Nothing,
    /// A trigger, and the request as the history records it.
    Trigger(Key, Request),
    /// A gift, and the request as the gift history records it.
    Gift(Key, checkers::gifts::history::Request),
    /// A sale.
    Sale(sales::Asked),
    /// A step of an executor's job.
    Work(Asker),
}

/// A unary call in flight.
#[derive(Clone, Debug)]
pub struct Call {
    /// The index of the caller.
    pub caller: usize,
    /// The number of the call among the caller's calls.
    pub number: u64,
    pub attempt: u32,
    pub ask: Rpc,
    /// The deadline of the attempt.
    pub until: Micros,
    /// Whether another node has already forwarded the call.
    pub passed_on: bool,
}

/// The request of a call.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "most are the large one")]
pub enum Rpc {
    /// Propose a command.
    Decide(CommandKind),
    /// Read a trigger: (namespace, id).
    Get(String, String),
    /// Read a gift.
    Gift(String),
    /// Ask for the leader.
    Leaders,
}

/// The response to a call.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "most responses are replies")]
pub enum Response {
    /// The state machine's reply to a command.
    Decided(Reply),
    /// A trigger, if there is one.
    View(Option<Box<TriggerView>>),
    /// A gift, if there is one.
    Gift(Option<Box<commerce_rules::gift::Gift>>),
}
