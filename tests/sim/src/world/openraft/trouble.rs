//! Additional faults for runs with openraft. They target the times at which Raft relies on a vote or a lease.
//!
//! - A voter loses power as it votes, a follower restarts as another starts an election, and leaders transfer their
//!   leadership.
//! - Old replies still reach a leader while its followers elect another.
//! - Half of the snapshot transfers break.
//! - In three of ten seeds, one fault lasts for 5 to 12 s: a hung disk, a round trip of up to 900 ms on one link or on
//!   both links of a node, or a round trip of up to 250 ms between all nodes.

use std::sync::atomic::Ordering;

use openraft_rt::{AsyncRuntime, WatchReceiver};
use raft_tuning::leadership::is_elected_leader;
use scheduler::injected_bugs::{self, Bug};

use super::runtime::{self, Runtime};
use super::types::{node_of, replica_id};
use crate::events::{MS, Micros, SECOND};
use crate::swarm::NODES;
use crate::world::{Event, World};

/// The maximum number of entries by which the target of a leadership transfer may lag.
const LAG_MAX: u64 = 16;

/// A fault that targets Raft.
#[derive(Clone, Copy, Debug)]
pub enum Trouble {
    /// A periodic fault: either a restart during an election, or a leadership transfer.
    Any,
    /// A node crashes and restarts quickly.
    Restart(usize),
    /// A node that has just voted loses power.
    PowerCut(usize),
    /// A random [`Sickness`] begins.
    Sickness,
    /// Replies to the leader are delayed, and then it is muted. They still arrive while another leader is elected, and
    /// must not extend its lease.
    StaleReplies,
    /// The messages of a node no longer reach the other nodes.
    Mute(usize),
}

/// A lasting fault with which all nodes keep running.
#[derive(Clone, Copy, Debug)]
pub enum Sickness {
    HungDisk {
        node: usize,
    },
    /// The link between a node and the next one is slow.
    SlowLink {
        node: usize,
        round_trip: Micros,
    },
    /// All links of a node to the other nodes are slow.
    SlowNode {
        node: usize,
        round_trip: Micros,
    },
    /// All links between nodes are slow.
    SlowCluster {
        round_trip: Micros,
    },
}

impl World {
    /// Schedules the next periodic fault.
    pub fn plan_trouble(&mut self) {
        let every = self.cluster.as_ref().and_then(|cluster| cluster.setting.trouble_every);
        if let Some(every) = every {
            let at = self.now() + self.fate.between(every / 4, every * 7 / 4);
            self.queue.at(at, Event::Trouble(Trouble::Any));
        }
    }

    /// Schedules the faults that occur at most once in a run.
    pub fn plan_single_troubles(&mut self) {
        let Some(cluster) = &self.cluster else { return };
        if let Some(at) = cluster.setting.sickness_at {
            self.queue.at(at, Event::Trouble(Trouble::Sickness));
        }
        if let Some(at) = cluster.setting.stale_replies_at {
            self.queue.at(at, Event::Trouble(Trouble::StaleReplies));
        }
    }

    /// Injects a lasting fault. It ends after `length`, or when all faults are healed.
    pub fn sicken(&mut self, sickness: Sickness, length: Micros) {
        let until = self.swarm.quiet_at.min(self.now() + length);
        match sickness {
            Sickness::HungDisk { node } => {
                if let Some(host) = self.host(node) {
                    host.disk_hangs_until = until;
                }
            }
            Sickness::SlowLink { node, round_trip } => {
                let next = (node + 1) % NODES;
                self.net.slow_down(node, next, round_trip / 2, until);
                self.net.slow_down(next, node, round_trip / 2, until);
            }
            Sickness::SlowNode { node, round_trip } => {
                for other in (0..NODES).filter(|other| *other != node) {
                    self.net.slow_down(node, other, round_trip / 2, until);
                    self.net.slow_down(other, node, round_trip / 2, until);
                }
            }
            Sickness::SlowCluster { round_trip } => {
                (0..NODES).for_each(|node| self.sicken(Sickness::SlowNode { node, round_trip }, length));
            }
        }
    }

    /// Injects a fault.
    pub fn trouble(&mut self, trouble: Trouble) {
        if self.quiet {
            return;
        }
        match trouble {
            Trouble::Restart(node) => {
                let length = self.fate.between(20 * MS, 150 * MS);
                self.crash_for(node, length, false);
            }
            Trouble::PowerCut(node) => {
                let length = self.fate.between(20 * MS, 300 * MS);
                self.crash_for(node, length, true);
            }
            Trouble::Sickness => {
                let node = self.any_node();
                let round_trip = self.fate.between(100, 900) * MS;
                let sickness = match self.fate.below(4) {
                    0 => Sickness::HungDisk { node },
                    1 => Sickness::SlowLink { node, round_trip },
                    2 => Sickness::SlowNode { node, round_trip },
                    _ => Sickness::SlowCluster { round_trip: self.fate.between(80, 250) * MS },
                };
                let length = self.fate.between(5, 12) * SECOND;
                self.sicken(sickness, length);
            }
            Trouble::StaleReplies => self.delay_replies(),
            Trouble::Mute(node) => {
                for other in (0..NODES).filter(|other| *other != node) {
                    self.cut_for(node, other, SECOND);
                }
            }
            Trouble::Any => {
                if self.fate.chance(600_000) {
                    self.forget_lease();
                } else {
                    self.hand_over();
                }
                self.plan_trouble();
            }
        }
    }

    fn delay_replies(&mut self) {
        let Some(leader) = (0..NODES).find(|&node| self.nodes[node].office.is_some()) else { return };
        let now = self.now();
        let delay = self.fate.between(600, 1_100) * MS;
        for follower in (0..NODES).filter(|node| *node != leader) {
            self.net.slow_down(follower, leader, delay, now + 2 * SECOND);
        }
        self.queue.at(now + 400 * MS, Event::Trouble(Trouble::Mute(leader)));
    }

    /// Cuts one follower off from the leader, and restarts the other at about the time of the resulting election. The
    /// restarted follower no longer remembers the leader's lease.
    fn forget_lease(&mut self) {
        let Some(leader) = (0..NODES).find(|&node| self.nodes[node].office.is_some()) else { return };
        let (mut blind, mut forgetful) = ((leader + 1) % NODES, (leader + 2) % NODES);
        if self.fate.coin() {
            std::mem::swap(&mut blind, &mut forgetful);
        }
        self.coverage.leases_forgotten += 1;
        let length = self.fate.between(1, 3) * SECOND;
        self.cut_for(leader, blind, length);
        self.cut_for(blind, leader, length);
        let at = self.now() + self.fate.between(500 * MS, 1_300 * MS);
        self.queue.at(at, Event::Trouble(Trouble::Restart(forgetful)));
    }

    /// Transfers leadership to a random follower.
    fn hand_over(&mut self) {
        let Some(leader) = (0..NODES).find(|&node| self.nodes[node].office.is_some()) else { return };
        let to = (leader + 1 + self.fate.below(NODES as u64 - 1) as usize) % NODES;
        self.transfer(leader, to);
    }

    /// Starts a leadership transfer if the target has nearly caught up. Returns whether it did.
    pub fn transfer(&mut self, leader: usize, to: usize) -> bool {
        let Some(host) = self.host(leader) else { return false };
        let Some(raft) = host.raft.clone() else { return false };
        let figures = raft.metrics().borrow_watched().clone();
        let target = replica_id(to, 1);
        let matched = figures.replication.as_ref().and_then(|all| *all.get(&target)?);
        let lacks = figures.last_log_index.unwrap_or(0).saturating_sub(matched.map_or(0, |id| id.index));
        if !is_elected_leader(&figures) || lacks > LAG_MAX {
            return false;
        }
        if !injected_bugs::is_enabled(Bug::TrustsAfterHandOver) {
            host.handing_over.fetch_max(figures.vote.leader_id.term, Ordering::SeqCst);
        }
        self.coverage.handed_over += 1;
        runtime::within(leader, || {
            // This fails only if the core has stopped, which `replica::live` reports.
            Runtime::spawn(async move { drop(raft.trigger().transfer_leader(target).await) })
        });
        true
    }

    /// Sometimes cuts a voter's power just after it votes, and isolates the candidate. A vote that is not durable is
    /// then lost.
    pub fn voted(&mut self, voter: usize, candidate: u64) {
        let candidate = node_of(candidate);
        let chance = self.cluster.as_ref().map_or(0, |cluster| cluster.setting.voter_cut_ppm);
        if voter == candidate || self.quiet || chance == 0 || !self.fate.chance(chance) {
            return;
        }
        self.coverage.voters_cut += 1;
        let at = self.now() + 1 + self.fate.below(100);
        self.queue.at(at, Event::Trouble(Trouble::PowerCut(voter)));
        let length = self.fate.between(1, 3) * SECOND;
        for other in (0..NODES).filter(|&other| other != candidate) {
            self.cut_for(candidate, other, length);
            self.cut_for(other, candidate, length);
        }
    }

    /// Checks that no other node holds a valid leader lease when a node is elected.
    pub fn check_lease(&mut self, elected: usize) {
        let sure = (0..NODES).filter(|&node| node != elected && self.nodes[node].up);
        let sure = sure.into_iter().find(|&node| self.is_trusted(node));
        if let Some(sure) = sure {
            self.broke(format!("node {elected} is elected while node {sure} is sure to lead"));
        }
    }
}
