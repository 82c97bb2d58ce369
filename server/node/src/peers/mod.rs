//! Answers the requests that other nodes send outside Raft, and polls their clocks, canary ages and drain state.
//! `cluster::protocol` lists the requests.

pub mod pause_sync;
pub mod probes;
pub mod read_index;
pub mod series_revision;
pub mod settings_sync;
pub mod shares;
pub mod topic_allowance;

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use leader::time_rules::ClockSample;
use scheduler::time::Delay;
use scheduler::upgrade::build_level;

use crate::cluster::protocol::{self, ClockReport, Level, Proposal};
use crate::health::report::Report;
use crate::node::{Node, WeakNode};
use settings_sync::Change;

const ASK_EVERY: Duration = Duration::from_millis(800);
/// For this long after its start, a node polls more often.
const FRESH_FOR: Duration = Duration::from_secs(5);
/// A slower response gives a clock sample that is too imprecise.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(400);

/// Answers the requests of other nodes.
pub(crate) struct Responder {
    pub node: WeakNode,
    /// The runtime of the request handlers. Queries run there, so that they never delay a heartbeat.
    pub runtime: tokio::runtime::Handle,
}

impl raft::CallHandler for Responder {
    fn call(&self, from: u64, request: Bytes) -> Result<Bytes, String> {
        let node = &self.node.upgrade().ok_or("this node is stopping")?;
        let (request, quotas) = (&request[..], node.quotas());
        protocol::CLOCK
            .answer(request, |()| Ok(clock_report(node)))
            .or_else(|| protocol::FITNESS.answer(request, |it| Ok(probes::answer(node, from, it))))
            .or_else(|| protocol::WARNINGS.answer(request, |()| node.reports().own()))
            .or_else(|| protocol::LEVEL.answer(request, |()| Ok(Level(build_level()))))
            .or_else(|| protocol::APPLIED.answer(request, |()| Ok(read_index::applied(node))))
            .or_else(|| protocol::HEALTH.answer(request, |()| Ok(Report::of(node))))
            .or_else(|| protocol::BOOTSTRAP_OPTIONS.answer(request, |()| Ok(node.config().into())))
            .or_else(|| protocol::SET_TOPIC.answer(request, |it| set(node, it, Change::Topic)))
            .or_else(|| protocol::SET_NAMESPACE.answer(request, |it| set(node, it, Change::Namespace)))
            .or_else(|| protocol::QUOTA_USE.receive(request, |it| quotas.receive(it, node.clock().mono())))
            .or_else(|| protocol::PINS.receive(request, |it| node.pins().receive(node.raft(), it)))
            .or_else(|| protocol::REPLICA_COUNT.receive(request, |it| node.layout().receive(it)))
            .or_else(|| protocol::SHARE_REPORTS.answer(request, |it| shares::receive_reports(node, it)))
            .or_else(|| {
                protocol::SHARE_ASSIGNMENTS.receive(request, |it| shares::accept_assignments(node, it.assignments))
            })
            .unwrap_or_else(|| Err(format!("unknown question of {} bytes", request.len())))
    }

    fn query(&self, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>> {
        let node = self.node.upgrade();
        let answer = crate::deadline::detach(&self.runtime, async move {
            let node = node.ok_or(crate::error::Error::ShuttingDown)?;
            Ok(node.queries().answer(node.partitions(), request).await)
        });
        Box::pin(async { answer.await.map_err(|error| error.to_string()) })
    }
}

fn clock_report(node: &Node) -> ClockReport {
    let wall = node.clock().wall();
    let led = node.partitions().iter().filter(|partition| partition.leads());
    let canaries = led.filter_map(|partition| Some((partition.number(), partition.canary_age()?))).collect();
    ClockReport { wall, canaries, drained: node.drained().contains(node.raft().id()) }
}

fn set<C>(node: &Node, Proposal(partition, command): Proposal<C>, change: fn(C) -> Change) -> Result<(), String> {
    let partition = node.partitions().get(partition as usize).ok_or("no such partition")?;
    let awaited = change(command).propose(partition).map_err(|error| error.to_string())?;
    // The sender waits to see the change in its own replica, so the commit must not wait for the beat.
    let raft = node.raft().clone();
    tokio::spawn(async move { awaited.answer().await.map(|_| raft.send_commits()) });
    Ok(())
}

/// Polls the other nodes until dropped. With a virtual clock there are no times to compare, so only reachability and
/// the drain state are used.
pub async fn ask(node: Node) {
    let me = node.raft().id();
    let started = tokio::time::Instant::now();
    loop {
        // Poll faster at first: the other nodes are starting too, and time is held until a majority has responded.
        let fresh = started.elapsed() < FRESH_FOR;
        tokio::time::sleep(if fresh { ASK_EVERY / 16 } else { ASK_EVERY }).await;
        let (members, silent) = (node.raft().members(), node.unreachable());
        let responding: Vec<u64> = members.iter().map(|member| member.node).filter(|id| !silent.contains(id)).collect();
        node.partitions().iter().for_each(|partition| partition.set_responding(&responding));
        for member in members.into_iter().filter(|member| member.node != me) {
            let node = node.clone();
            tokio::spawn(async move {
                let (clock, partitions, drained) = (node.clock(), node.partitions(), node.drained());
                let before = clock.mono();
                let Ok(report) = protocol::CLOCK.ask(node.raft(), member.node, &(), ROUND_TRIP_MAX).await else {
                    return;
                };
                let round_trip = clock.mono().saturating_sub(before);
                drained.set(member.node, report.drained);
                if round_trip > ROUND_TRIP_MAX || clock.is_virtual() {
                    return;
                }
                let sample = ClockSample { wall: report.wall, mono: before + round_trip / 2 };
                for (partition, age) in report.canaries {
                    if let Some(partition) = partitions.get(partition as usize) {
                        partition.record_canary(age, sample.mono);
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
