//! The complete state of one partition, and the handling of its events.
//!
//! Each module adds its state to the [`World`], and the methods that handle its events.
//!
//! | modules | purpose |
//! |---|---|
//! | [`node`] | a replica: apply, checkpoints, crashes and restarts |
//! | [`log`], [`openraft`](mod@openraft) | the two consensus implementations |
//! | [`proposer`], [`dispatch`], [`lease_handover`], [`steps`], [`wire`] | replacements for the server's tasks, threads and conversions |
//! | [`workloads`], [`streams`], [`handovers`], [`deadlines`] | callers and executors, their streams and deliveries |
//! | [`nemesis`], [`upgrade`] | fault injection and healing, and rolling upgrades |

pub mod deadlines;
pub mod dispatch;
mod event;
pub mod handovers;
pub mod lease_handover;
pub mod log;
pub mod nemesis;
pub mod node;
pub mod openraft;
pub mod proposer;
pub mod steps;
pub mod streams;
pub mod upgrade;
pub mod wire;
pub mod workloads;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use checkers::history::{Event as Recorded, History};
use checkers::{attempts, effects, replicas};

use crate::coverage::Coverage;
use crate::digest::Trace;
use crate::events::{Micros, Queue};
use crate::net::{Address, Net};
use crate::rng::Rng;
use crate::swarm::{NODES, Swarm};
use crate::world::handovers::Handovers;
use crate::world::log::Message;
use crate::world::node::Node;
use crate::world::openraft::cluster::Cluster;
use crate::world::openraft::setting::Setting;
use crate::world::openraft::types::node_of;
use crate::world::steps::Link;
use crate::world::workloads::caller::Caller;
use crate::world::workloads::gifts::{self, Gifts};
use crate::world::workloads::links::Links;
use crate::world::workloads::sales::{self, Sales};
use crate::world::workloads::topics::Topics;
use crate::world::workloads::worker::Worker;

pub use event::{About, Call, CallerEvent, Event, NodeEvent, Response, Rpc, WorkerEvent};

/// A run with this many events is considered stuck in a loop. Most runs have a few tens of thousands.
const EVENTS_MAX: u64 = 3_000_000;

/// A stream between an executor and a node. Messages arrive in order. If one is lost, all later ones are lost too.
#[derive(Debug)]
pub struct Stream {
    pub worker: usize,
    /// The executor's boot number when the stream was opened.
    pub worker_boot: u32,
    /// The stream's id in the executor's engine.
    pub id: u64,
    pub node: usize,
    /// The node's boot number when the stream was opened.
    pub node_boot: u32,
    /// The arrival time of the last message to the node.
    pub up_at: Micros,
    /// The arrival time of the last message to the executor.
    pub down_at: Micros,
    /// The time at which the last segment that was held up gets through.
    pub slow_until: Micros,
    /// Whether the stream has broken.
    pub broken: bool,
}

/// The complete state of one partition: its nodes, callers, executors and faults.
#[derive(Debug)]
pub struct World {
    pub seed: u64,
    /// The run's settings.
    pub swarm: Swarm,
    /// The future events.
    pub queue: Queue<Event>,
    /// The general random number generator. Callers, the network and the nemesis have their own.
    pub rng: Rng,
    /// The random number generator of the nemesis.
    pub fate: Rng,
    pub net: Net,
    /// The true wall-clock time at the start of the run plus all suspensions since, in microseconds.
    pub epoch: Micros,
    pub nodes: Vec<Node>,
    /// The openraft replicas, or `None` if the run uses [`crate::world::log`].
    pub cluster: Option<Box<Cluster>>,
    /// Whether nodes are upgraded during the run.
    pub upgrades: bool,
    /// The gift workload, if the run has it. Runs with sales also use its providers.
    pub gifts: Option<Box<Gifts>>,
    /// The sales workload, if the run has it.
    pub sales: Option<Box<Sales>>,
    /// The workload that changes topic settings, if the run has it.
    pub topics: Option<Box<Topics>>,
    /// The workload of linked triggers, if the run has it.
    pub links: Option<Box<Links>>,
    /// The connection to the other partitions, if the run has several.
    pub link: Option<Box<Link>>,
    /// Executors.
    pub workers: Vec<Worker>,
    pub callers: Vec<Caller>,
    /// Streams by number.
    pub streams: BTreeMap<u64, Stream>,
    /// Number of the newest stream.
    pub streams_made: u64,
    /// The additional sync latency of each node's disk.
    pub slow: [Micros; NODES],
    /// Whether faults and load have ended.
    pub quiet: bool,
    /// The number of events so far.
    pub happened: u64,
    /// The observations of callers and executors.
    pub history: History,
    /// The digests of the replicas' writes.
    pub applied: Vec<replicas::Applied>,
    /// The failed attempts and snoozes that entries decided, as reported by each replica.
    pub counted: Vec<attempts::Counted>,
    /// Terms of committed entries by index.
    pub committed: BTreeMap<u64, u64>,
    /// The handlers' side effects.
    pub ledger: Vec<effects::Effect>,
    /// The progress of each delivery to its handler.
    pub handovers: Handovers,
    /// The first delivery that exceeded the rate of its topic.
    pub rate_exceeded: Option<String>,
    pub deadlines: deadlines::Deadlines,
    /// Violations that the history cannot show.
    pub broken: Vec<String>,
    pub coverage: Coverage,
    /// Hash of everything that happened.
    pub trace: Trace,
}

impl World {
    /// Creates the world of a seed, boots its nodes, and schedules the first events. `partition` is its number in
    /// a run with several.
    #[must_use]
    pub fn new(seed: u64, partition: Option<usize>, swarm: Swarm, setting: Option<Setting>, mut rng: Rng) -> Self {
        let mut swarm = swarm;
        gifts::adapt(seed, &mut swarm);
        sales::adapt(seed, &mut swarm);
        let weather = swarm.weather;
        // Executors call the cluster for gift jobs. They use additional callers, which follow the ordinary ones.
        let clerks = if gifts::has_gifts(seed) { swarm.workers * swarm.concurrency } else { 0 };
        let topics = Topics::of(seed, &swarm);
        // In some seeds, one more caller changes topic settings, and the first caller then does not.
        swarm.topics_change &= topics.is_none();
        let callers = swarm.callers + clerks + usize::from(topics.is_some());
        let link = partition.map(|partition| Box::new(Link::new(partition, callers, rng.fork())));
        let callers = callers + usize::from(link.is_some());
        let net = Net::new(weather, NODES + callers + swarm.workers, rng.fork());
        // Start shortly before the end of an hour, so that the wheel enters slots of every size.
        let hour = 3_600_000_000;
        let epoch = 500_000 * hour - rng.below(90_000_000);
        let mut fate = rng.fork();
        let upgrades = upgrade::plan(seed).is_some();
        let build = if upgrades { upgrade::old(seed) } else { upgrade::NEW };
        let nodes = (0..NODES).map(|number| Node::new(number, build, &swarm, &mut fate)).collect();
        let workers =
            (0..swarm.workers).map(|number| Worker::new(number, &swarm, gifts::topics(seed), &mut rng)).collect();
        let callers = (0..callers).map(|number| Caller::new(number, &mut rng)).collect();
        let mut world = World {
            seed,
            swarm,
            queue: Queue::default(),
            rng,
            fate,
            net,
            epoch,
            nodes,
            upgrades,
            gifts: Gifts::of(seed, epoch / 1_000),
            sales: Sales::of(seed),
            topics,
            links: Links::of(seed),
            link,
            cluster: setting.map(|setting| Box::new(Cluster::new(setting))),
            workers,
            callers,
            streams: BTreeMap::new(),
            streams_made: 0,
            slow: [0; NODES],
            quiet: false,
            happened: 0,
            history: History::default(),
            applied: Vec::new(),
            counted: Vec::new(),
            committed: BTreeMap::new(),
            ledger: Vec::new(),
            handovers: Handovers::default(),
            rate_exceeded: None,
            deadlines: deadlines::Deadlines::default(),
            broken: Vec::new(),
            coverage: Coverage::default(),
            trace: Trace::default(),
        };
        if world.cluster.is_some() {
            let mut rng = world.rng.fork();
            world.begin_processes(&mut rng);
        }
        for node in 0..NODES {
            world.boot(node);
        }
        world.plan_upgrade(seed);
        for worker in 0..world.workers.len() {
            world.wake_worker(worker);
        }
        for caller in 0..world.swarm.callers {
            let at = world.rng.below(world.swarm.pause);
            world.queue.at(at, Event::Caller(caller, CallerEvent::Next));
        }
        world.plan_settings();
        world.plan_gifts();
        world.plan_neighbour_burst();
        world.plan_fault();
        world.plan_trouble();
        world.plan_single_troubles();
        world
    }

    /// Returns the current virtual time.
    pub fn now(&self) -> Micros {
        self.queue.now()
    }

    /// Returns the time on the recorder's clock, in microseconds. That clock is ahead of true time by the allowed clock
    /// error, so the checkers report only events that are early by more than that.
    pub fn recorded_us(&self) -> i64 {
        (self.epoch + self.now() + self.swarm.clock_error) as i64
    }

    /// Returns the true wall-clock time, in milliseconds.
    pub fn true_ms(&self) -> u64 {
        (self.epoch + self.now()) / 1_000
    }

    /// Writes an event into the history.
    pub fn record(&mut self, event: Recorded) {
        self.history.push(event);
    }

    /// Runs the next event, if it is due by `end`.
    pub fn run_next(&mut self, end: Micros) {
        let Some(event) = self.queue.next(end) else { return };
        self.happened += 1;
        assert!(self.happened < EVENTS_MAX, "a run of {} events does not end", self.happened);
        self.trace.add(self.queue.now());
        // The rules of leadership read the clocks of the runtime while an event is handled.
        openraft::runtime::advance(self.now());
        self.happen(event);
        self.settle();
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Node(node, boot, what) => {
                self.trace.add(1 | (node as u64) << 8);
                if self.nodes[node].boot != boot {
                    return;
                }
                if let Some(later) = self.asleep(node) {
                    return self.queue.at(later, Event::Node(node, boot, what));
                }
                self.node_event(node, what);
            }
            Event::Peer(from, to, message) => {
                self.trace.add(2 | (from as u64) << 8 | (to as u64) << 16);
                if !self.nodes[to].up {
                    return;
                }
                if let Some(later) = self.asleep(to) {
                    return self.queue.at(later, Event::Peer(from, to, message));
                }
                self.heard(to, from, message);
            }
            Event::Frame(lane, number, frame) => {
                let (from, to) = (node_of(frame.from), node_of(frame.to));
                self.trace.add(13 | (from as u64) << 8 | (to as u64) << 16 | number << 24);
                if let Some(later) = self.asleep(to) {
                    return self.queue.at(later, Event::Frame(lane, number, frame));
                }
                self.frame_arrives(lane, number, *frame);
            }
            Event::Stuck(name, back, number) => {
                self.trace.add(14);
                self.push_line(name, back, number);
            }
            Event::Call(node, call) => {
                self.trace.add(3 | (node as u64) << 8 | call.number << 16);
                if let Some(later) = self.asleep(node) {
                    return self.queue.at(later, Event::Call(node, call));
                }
                self.called(node, *call);
            }
            Event::Up(stream, request) => {
                self.trace.add(4 | stream << 8);
                if let Some(later) = self.streams.get(&stream).and_then(|stream| self.asleep(stream.node)) {
                    return self.queue.at(later, Event::Up(stream, request));
                }
                self.stream_up(stream, request);
            }
            Event::Down(stream, response) => {
                self.trace.add(5 | stream << 8);
                self.stream_down(stream, response);
            }
            Event::HungUp(stream) => {
                self.trace.add(6 | stream << 8);
                if let Some(later) = self.streams.get(&stream).and_then(|stream| self.asleep(stream.node)) {
                    return self.queue.at(later, Event::HungUp(stream));
                }
                self.stream_hung_up(stream);
            }
            Event::Broken(stream) => {
                self.trace.add(7 | stream << 8);
                self.stream_broken(stream);
            }
            Event::Caller(caller, what) => {
                self.trace.add(8 | (caller as u64) << 8);
                self.caller_event(caller, what);
            }
            Event::Worker(worker, boot, what) => {
                self.trace.add(9 | (worker as u64) << 8);
                if self.workers[worker].boot == boot {
                    self.worker_event(worker, what);
                }
            }
            Event::Provider(number) => {
                self.trace.add(15 | number << 8);
                self.reach_provider(number);
            }
            Event::Leaves(partition, message) => {
                self.trace.add(16 | (partition as u64) << 8);
                self.message_leaves(partition, message);
            }
            Event::Arrives(message) => {
                self.trace.add(17);
                self.message_arrives(*message);
            }
            Event::Fault => self.fault(),
            Event::Trouble(trouble) => self.trouble(trouble),
            Event::Relief(relief) => {
                self.trace.add(10);
                self.relieve(relief);
            }
        }
    }

    /// Returns the time at which a paused node resumes, or `None` if it is not paused.
    fn asleep(&self, node: usize) -> Option<Micros> {
        let until = self.nodes[node].paused_until;
        (until > self.now()).then_some(until)
    }

    fn node_event(&mut self, node: usize, event: NodeEvent) {
        match event {
            NodeEvent::Start => self.start(node),
            _ if !self.nodes[node].up => {}
            NodeEvent::Election => self.election_due(node),
            NodeEvent::Heartbeat(term) => self.heartbeat(node, term),
            NodeEvent::Synced(name) => self.synced(node, name),
            NodeEvent::Sample => self.sample_clocks(node),
            NodeEvent::Propose(alarm) => self.propose_alarm(node, alarm),
            NodeEvent::Turn(alarm) => self.turn_alarm(node, alarm),
            NodeEvent::Dispatch(term) => self.begin_dispatch(node, term),
            NodeEvent::SendLeases(pending) => self.send_leases(node, pending),
            NodeEvent::LeasesArrive(handover) => self.leases_arrive(node, handover),
            NodeEvent::Counted(counting, counts) => self.counted(node, counting, counts),
            NodeEvent::ReadsExpire => self.expire_reads(node),
            NodeEvent::HelloExpires(stream) => self.hello_expires(node, stream),
            NodeEvent::Raft(what) => self.happens(node, what),
            NodeEvent::Step(attempt, what) => self.step_event(attempt, what),
        }
    }

    /// Schedules an event for a node's current boot.
    pub fn at_node(&mut self, at: Micros, node: usize, event: NodeEvent) {
        let boot = self.nodes[node].boot;
        self.queue.at(at, Event::Node(node, boot, event));
    }

    /// Sends a datagram, which may be lost or duplicated.
    pub fn send(&mut self, from: Address, to: Address, event: impl Fn() -> Event) {
        let arrivals = self.net.send(self.now(), from, to);
        for at in [arrivals.first, arrivals.second].into_iter().flatten() {
            self.queue.at(at, event());
        }
    }

    /// Sends a message between nodes.
    pub fn send_peer(&mut self, from: usize, to: usize, message: Message) {
        let arrivals = self.net.send(self.now(), from, to);
        if let Some(at) = arrivals.second {
            self.queue.at(at, Event::Peer(from, to, message.clone()));
        }
        if let Some(at) = arrivals.first {
            self.queue.at(at, Event::Peer(from, to, message));
        }
    }

    pub fn caller_address(&self, caller: usize) -> Address {
        NODES + caller
    }

    pub fn worker_address(&self, worker: usize) -> Address {
        NODES + self.callers.len() + worker
    }

    /// Records a violation that the history cannot show. Only the first 20 are kept.
    pub fn broke(&mut self, what: String) {
        if self.broken.len() < 20 {
            self.broken.push(what);
        }
    }
}

/// Returns the endpoint of a node.
#[must_use]
pub fn endpoint(node: usize) -> String {
    format!("http://n{node}")
}

/// Returns the node that has this endpoint.
#[must_use]
pub fn node_at(endpoint: &str) -> Option<usize> {
    endpoint.strip_prefix("http://n")?.parse().ok().filter(|node| *node < NODES)
}

/// Converts virtual time to a `Duration`, which the client's and the executor's code takes.
#[must_use]
pub fn duration(micros: Micros) -> Duration {
    Duration::from_micros(micros)
}

/// Converts a `Duration` to virtual time.
#[must_use]
pub fn micros(duration: Duration) -> Micros {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// An immutable copy of a replica's rows.
pub type Rows = Arc<scheduler::memory::MemoryStore>;
