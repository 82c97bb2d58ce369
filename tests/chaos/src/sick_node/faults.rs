//! The faults of one node, their random parameters, and what the status has to report about each.
//!
//! The names for `--only`, each with its fault and with what every responding node must name:
//!
//! - `slow-disk`: syncs take 0.2 to 3 s -> the node, from 700 ms
//! - `hung-disk`: syncs hang, with or without writes -> the node
//! - `short-delay`: a round trip of 100 to 150 ms -> nothing
//! - `long-delay`: a round trip of 0.2 to 3 s -> the node or link, from 400 ms; on the client port, from 700 ms
//! - `loss`: 2 to 80% of the packets are lost -> the node or link, at 80%
//! - `blocked-port`: one or both ports are blocked -> the node
//! - `broken-link`: the same, between two nodes -> the link, and neither node
//! - `cut-off`: the node reaches callers, but no peer -> the node
//! - `dropped-connections`: open connections lose all packets, and new ones work -> at most the node
//! - `frozen`: the process is suspended -> the node
//! - `blocked-log`: its output is not read, while it wins its partitions back after a drain -> at most the node
//! - `flapping`: a fault comes and goes every 0.5 to 6 s -> at most the node or link
//! - `all-links-slow`: all nodes are a round trip of 150 ms apart -> nothing
//! - `all-disks-slow`: all syncs take the same 500 to 700 ms -> nothing
//!
//! Where nothing may be named, no leader may change either. No node may exit. The seed selects the port and the
//! direction of a network fault, and whether it affects one peer, all peers, or the callers too. A preloaded library
//! (`tests/chaos/shim/disk.c`) delays the disks.

use std::fmt;
use std::time::Duration;

use clap::ValueEnum;
use rand::RngExt;
use rand::rngs::StdRng;

use super::status::Subject;
use crate::sickness::Kind;

/// Values that are clearly above a node's default limits. Between the limits and these, the status may name the node.
const CLEAR_SYNC_MS: u64 = 700;
const CLEAR_PEER_ROUND_TRIP_MS: u64 = 400;
const CLEAR_CLIENT_ROUND_TRIP_MS: u64 = 700;
const CLEAR_LOSS_PERCENT: u32 = 80;
/// The longest round trip at which a cluster must work as usual.
pub const HARMLESS_ROUND_TRIP_MS: u64 = 150;

/// A fault with all its parameters.
#[derive(Clone, Debug)]
pub enum Fault {
    SlowDisk { node: u8, sync_ms: u64 },
    HungDisk { node: u8, blocks_writes: bool },
    Network(Traffic, Effect),
    Frozen { node: u8 },
    BlockedLog { node: u8 },
    Flapping { fault: Box<Fault>, on: Duration, off: Duration },
    AllLinksSlow,
    AllDisksSlow { sync_ms: u64 },
}

/// The packets that a network fault affects.
#[derive(Clone, Copy, Debug)]
pub struct Traffic {
    pub node: u8,
    pub far_end: FarEnd,
    pub direction: Direction,
    /// The destination port, or `None` for all packets.
    pub port: Option<Port>,
}

#[derive(Clone, Copy, Debug)]
pub enum FarEnd {
    Peer(u8),
    Peers,
    Callers,
    PeersAndCallers,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Inbound,
    Outbound,
    Both,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Client = 7300,
    Peer = 7301,
}

#[derive(Clone, Copy, Debug)]
pub enum Effect {
    Delay { round_trip_ms: u64 },
    Loss { percent: u32 },
    Block,
    DropConnections,
}

/// The report that the status must give about a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expectation {
    /// It names nothing, and no leader changes.
    Undisturbed,
    MayName(Subject),
    MustName(Subject),
}

impl Expectation {
    /// Returns the node or link that is at fault.
    pub fn culprit(self) -> Option<Subject> {
        match self {
            Expectation::Undisturbed => None,
            Expectation::MayName(subject) | Expectation::MustName(subject) => Some(subject),
        }
    }
}

fn pick<T: Copy>(rng: &mut StdRng, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())]
}

impl Kind {
    /// Returns the kind with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Kind> {
        Kind::from_str(name, false).ok()
    }

    /// Draws a fault of this kind for a cluster of `nodes` nodes.
    pub(super) fn draw(self, nodes: u8, rng: &mut StdRng) -> Fault {
        let node = rng.random_range(1..=nodes);
        let peers: Vec<u8> = (1..=nodes).filter(|other| *other != node).collect();
        let one_peer = FarEnd::Peer(pick(rng, &peers));
        let whole = Traffic { node, far_end: FarEnd::Peers, direction: Direction::Both, port: None };
        let random = Traffic {
            node,
            far_end: pick(rng, &[one_peer, FarEnd::Peers, FarEnd::PeersAndCallers]),
            direction: pick(rng, &[Direction::Inbound, Direction::Outbound, Direction::Both]),
            port: pick(rng, &[None, Some(Port::Peer), Some(Port::Client)]),
        };
        match self {
            Kind::SlowDisk => Fault::SlowDisk { node, sync_ms: pick(rng, &[200, 400, 500, 700, 1_000, 3_000]) },
            Kind::HungDisk => Fault::HungDisk { node, blocks_writes: rng.random() },
            Kind::ShortDelay => {
                let round_trip_ms = rng.random_range(100..=HARMLESS_ROUND_TRIP_MS);
                Fault::Network(pick(rng, &[whole, random]), Effect::Delay { round_trip_ms })
            }
            Kind::LongDelay => {
                Fault::Network(random, Effect::Delay { round_trip_ms: pick(rng, &[200, 250, 400, 700, 1_000, 3_000]) })
            }
            Kind::Loss => Fault::Network(random, Effect::Loss { percent: pick(rng, &[2, 10, 20, 30, 50, 80]) }),
            Kind::BlockedPort => {
                let far_end = pick(rng, &[FarEnd::Peers, FarEnd::PeersAndCallers]);
                Fault::Network(Traffic { far_end, ..random }, Effect::Block)
            }
            Kind::BrokenLink => Fault::Network(Traffic { far_end: one_peer, ..random }, Effect::Block),
            Kind::CutOff => Fault::Network(whole, Effect::Block),
            Kind::DroppedConnections => {
                let far_end = pick(rng, &[FarEnd::Peers, FarEnd::Callers, FarEnd::PeersAndCallers]);
                Fault::Network(Traffic { far_end, ..whole }, Effect::DropConnections)
            }
            Kind::Frozen => Fault::Frozen { node },
            Kind::BlockedLog => Fault::BlockedLog { node },
            Kind::Flapping => {
                let kinds = [Kind::HungDisk, Kind::LongDelay, Kind::BlockedPort, Kind::BrokenLink, Kind::Frozen];
                Fault::Flapping {
                    fault: Box::new(pick(rng, &kinds).draw(nodes, rng)),
                    on: Duration::from_millis(rng.random_range(500..6_000)),
                    off: Duration::from_millis(rng.random_range(500..6_000)),
                }
            }
            Kind::AllLinksSlow => Fault::AllLinksSlow,
            Kind::AllDisksSlow => Fault::AllDisksSlow { sync_ms: rng.random_range(500..=CLEAR_SYNC_MS) },
        }
    }
}

impl Fault {
    pub fn expectation(&self) -> Expectation {
        use Expectation::{MayName, MustName, Undisturbed};
        match *self {
            Fault::SlowDisk { node, sync_ms } if sync_ms < CLEAR_SYNC_MS => MayName(Subject::Node(node)),
            Fault::SlowDisk { node, .. } | Fault::HungDisk { node, .. } | Fault::Frozen { node } => {
                MustName(Subject::Node(node))
            }
            Fault::BlockedLog { node } => MayName(Subject::Node(node)),
            Fault::Network(traffic, effect) => traffic.expectation(effect),
            Fault::Flapping { ref fault, .. } => fault.expectation().culprit().map_or(Undisturbed, MayName),
            Fault::AllLinksSlow | Fault::AllDisksSlow { .. } => Undisturbed,
        }
    }
}

impl Traffic {
    fn expectation(self, effect: Effect) -> Expectation {
        let subject = match self.far_end {
            FarEnd::Peer(peer) => Subject::link(self.node, peer),
            _ => Subject::Node(self.node),
        };
        let clear_round_trip_ms =
            if self.port == Some(Port::Client) { CLEAR_CLIENT_ROUND_TRIP_MS } else { CLEAR_PEER_ROUND_TRIP_MS };
        let is_clear = match effect {
            Effect::Delay { round_trip_ms: ..=HARMLESS_ROUND_TRIP_MS } => return Expectation::Undisturbed,
            Effect::Delay { round_trip_ms } => round_trip_ms >= clear_round_trip_ms,
            Effect::Loss { percent } => percent >= CLEAR_LOSS_PERCENT,
            Effect::Block => true,
            Effect::DropConnections => false,
        };
        if is_clear { Expectation::MustName(subject) } else { Expectation::MayName(subject) }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::SlowDisk { node, sync_ms } => write!(f, "node {node}, syncs take {sync_ms} ms"),
            Fault::HungDisk { node, blocks_writes: false } => write!(f, "node {node}, syncs hang"),
            Fault::HungDisk { node, blocks_writes: true } => write!(f, "node {node}, writes and syncs hang"),
            Fault::Network(traffic, effect) => match effect {
                Effect::Delay { round_trip_ms } => write!(f, "{traffic}, round trip {round_trip_ms} ms"),
                Effect::Loss { percent } => write!(f, "{traffic}, {percent}% loss"),
                Effect::Block => write!(f, "{traffic}, blocked"),
                Effect::DropConnections => write!(f, "{traffic}, connections dropped"),
            },
            Fault::Frozen { node } => write!(f, "node {node}, suspended"),
            Fault::BlockedLog { node } => write!(f, "node {node}, its output is not read"),
            Fault::Flapping { fault, on, off } => write!(f, "{fault}, {on:.1?} on and {off:.1?} off"),
            Fault::AllLinksSlow => write!(f, "round trip {HARMLESS_ROUND_TRIP_MS} ms"),
            Fault::AllDisksSlow { sync_ms } => write!(f, "syncs take {sync_ms} ms"),
        }
    }
}

impl fmt::Display for Traffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let direction = match self.direction {
            Direction::Inbound => "from",
            Direction::Outbound => "to",
            Direction::Both => "to and from",
        };
        let far_end = match self.far_end {
            FarEnd::Peer(peer) => &format!("node {peer}"),
            FarEnd::Peers => "its peers",
            FarEnd::Callers => "callers",
            FarEnd::PeersAndCallers => "peers and callers",
        };
        let port = match self.port {
            Some(Port::Client) => "client port",
            Some(Port::Peer) => "peer port",
            None => "all ports",
        };
        write!(f, "node {} {direction} {far_end}, {port}", self.node)
    }
}
