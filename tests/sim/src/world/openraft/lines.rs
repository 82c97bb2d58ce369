//! The transport between replicas: datagrams and connections.
//!
//! Frames on a connection arrive in order, however late, until the connection breaks. A cut link delays them. The
//! connection breaks if the cut lasts too long, or if the process at the other end crashes.

use std::collections::{BTreeMap, VecDeque};

use super::frame::{Body, Frame, Lane};
use super::types::node_of;
use crate::events::{MS, Micros};
use crate::world::{Event, World};

/// The interval at which blocked frames are retransmitted.
const AGAIN: Micros = 200 * MS;
/// A connection that is blocked for this long breaks. This matches the product's keep-alive timeout.
const KEPT_ALIVE: Micros = 4_000 * MS;

/// Identifies a connection: its lane, the node that opened it, and the other node.
pub type Name = (Lane, usize, usize);

/// The current connection on one lane between two nodes.
#[derive(Debug, Default)]
pub struct Line {
    /// A number that increases each time the connection breaks.
    number: u64,
    /// The two directions: from the node that opened the connection, and back.
    ways: [Way; 2],
}

#[derive(Debug, Default)]
struct Way {
    /// The arrival time of the last frame.
    last: Micros,
    /// The frames that a cut link blocks, in order.
    stuck: VecDeque<Frame>,
    since: Micros,
}

/// All connections.
pub type Lines = BTreeMap<Name, Line>;

impl World {
    /// Sends a frame from a replica.
    pub fn send_frame(&mut self, node: usize, lane: Lane, frame: Frame) {
        let to = node_of(frame.to);
        if lane == Lane::Control {
            return self.send(node, to, || Event::Frame(lane, 0, Box::new(frame.clone())));
        }
        let back = frame.body.is_answer();
        let name = if back { (lane, to, node) } else { (lane, node, to) };
        // Snapshots are so rare and short that the other faults almost never hit one.
        if matches!(frame.body, Body::Rows(..)) && !self.quiet && self.fate.coin() {
            return self.break_line(name);
        }
        let now = self.now();
        let Some(cluster) = &mut self.cluster else { return };
        let line = cluster.lines.entry(name).or_default();
        let way = &mut line.ways[usize::from(back)];
        way.stuck.push_back(frame);
        if way.stuck.len() == 1 {
            way.since = now;
            let number = line.number;
            self.push_line(name, back, number);
        }
    }

    /// Sends the waiting frames of one direction. If the link is cut, retries later or breaks the connection.
    pub fn push_line(&mut self, name: Name, back: bool, number: u64) {
        let now = self.now();
        let (lane, client, server) = name;
        let (from, to) = if back { (server, client) } else { (client, server) };
        let Some(cluster) = &mut self.cluster else { return };
        let slow = cluster.setting.snapshot;
        let Some(line) = cluster.lines.get_mut(&name).filter(|line| line.number == number) else { return };
        let way = &mut line.ways[usize::from(back)];
        if way.stuck.is_empty() {
            return;
        }
        if self.net.is_cut(from, to) {
            if now >= way.since + KEPT_ALIVE {
                return self.break_line(name);
            }
            return self.queue.at(now + AGAIN, Event::Stuck(name, back, number));
        }
        for frame in std::mem::take(&mut way.stuck) {
            let travels = if matches!(frame.body, Body::Rows(..)) { self.rng.below(slow) } else { 0 };
            if let Some(at) = self.net.stream(now, way.last, from, to) {
                way.last = at + travels;
                self.queue.at(way.last, Event::Frame(lane, number, Box::new(frame)));
            }
        }
    }

    /// Handles a frame that arrives at its node.
    pub fn frame_arrives(&mut self, lane: Lane, number: u64, frame: Frame) {
        let (from, to) = (node_of(frame.from), node_of(frame.to));
        let name = if frame.body.is_answer() { (lane, to, from) } else { (lane, from, to) };
        let Some(cluster) = &self.cluster else { return };
        if lane != Lane::Control && cluster.lines.get(&name).is_none_or(|line| line.number != number) {
            return;
        }
        if self.nodes[to].up {
            return self.deliver(to, lane, frame);
        }
        // The process is down, so its machine refuses the connection immediately.
        match lane {
            Lane::Control if !frame.body.is_answer() => {
                let refusal = frame.answer(Body::Refusal("refused".into()));
                self.send(to, from, || Event::Frame(lane, 0, Box::new(refusal.clone())));
            }
            Lane::Control => {}
            Lane::Log | Lane::Bulk => self.break_line(name),
        }
    }

    /// Breaks a connection. The next frame opens a new one.
    pub fn break_line(&mut self, name: Name) {
        let (lane, client, server) = name;
        let Some(cluster) = &mut self.cluster else { return };
        let number = cluster.lines.get(&name).map_or(0, |line| line.number);
        cluster.lines.insert(name, Line { number: number + 1, ways: Default::default() });
        self.coverage.lines_broken += 1;
        cluster.hosts[client].port.broken(server, lane);
        if lane == Lane::Log {
            cluster.hosts[server].sessions.retain(|(from, _), _| node_of(*from) != client);
        }
    }

    /// Breaks every connection of a crashed node.
    pub fn break_lines_of(&mut self, node: usize) {
        let Some(cluster) = &self.cluster else { return };
        let names: Vec<Name> =
            cluster.lines.keys().filter(|(_, client, server)| *client == node || *server == node).copied().collect();
        for name in names {
            self.break_line(name);
        }
    }
}
