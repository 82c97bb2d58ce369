//! The checker of the status, and the two faults that a status can overlook most easily.
//!
//! Whenever every node reports that all is well, a write through each node to each partition must succeed. And stopping
//! a node whose drain was accepted must not stall a partition for longer than a failover.
//!
//! Writes are repeated until they succeed, and every node is asked for its status once a second meanwhile. A violation
//! needs ten such samples, which leaves time to detect a fault or to elect a leader. A sample counts only if all
//! running nodes respond, so an overloaded machine causes no violation.

use std::time::{Duration, Instant};

use futures::future::{join_all, try_join_all};
use harness::caller::{self, Caller};
use harness::{Error, Result, wait};
use proto::admin::v1 as admin;
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};

use crate::environment::switch::{Filter, Line};
use crate::findings::{STOPPABLE, WRITABLE};
use crate::nemesis::{Attempt, World};
use crate::probes::{Ending, Probe, Sample};

/// How long to wait for a healthy status. An overloaded machine may need longer, which is not an error.
const WELL_WITHIN: Duration = Duration::from_secs(20);
/// The pause between checks while a fault is held, and that between other attempts.
const CHECK_EVERY: Duration = Duration::from_secs(1);
const AGAIN: Duration = Duration::from_millis(200);
/// How long a follower is kept from catching up, while the drain of another voter is requested. A drain waits ten
/// seconds before it is rejected, so only the longer time shows a rejection. A run begins with the shorter one.
const BEHIND_FOR: [Duration; 2] = [Duration::from_millis(2_500), Duration::from_secs(13)];
/// The time within which a healed cluster must accept a drain, or its end.
const DRAINED_WITHIN: Duration = Duration::from_secs(90);
/// A packet size that is enough for heartbeats and health reports, but not for a backlog of entries or a snapshot.
const SMALL_BYTES: usize = 2_000;

/// Returns the reason why `bosingak cluster status` would not print "all is well".
fn trouble(status: &admin::StatusResponse) -> Option<String> {
    let without_leader = status.partitions.iter().find(|partition| partition.leader == 0);
    let unreachable = status.nodes.iter().find(|node| !node.reachable);
    (status.alarms.first().cloned())
        .or_else(|| Some(format!("partition {} has no leader", without_leader?.partition)))
        .or_else(|| Some(format!("node {} is unreachable", unreachable?.node)))
}

impl World {
    /// Fails with the reason unless every member reports that all is well.
    async fn all_is_well(&self) -> Result<(), String> {
        let asked = self.members.iter().map(|node| async move {
            let status = self.cluster.status((*node).into()).await;
            let trouble = status.map_or_else(|error| Some(error.message().to_owned()), |status| trouble(&status));
            trouble.map_or(Ok(()), |trouble| Err(format!("node {node}: {trouble}")))
        });
        try_join_all(asked).await.map(drop)
    }

    /// Returns a probe through each of these nodes to each partition.
    pub(crate) fn probes_through(&self, nodes: &[u8]) -> Vec<Probe> {
        let through = |node: u8| {
            (0..self.cluster.partition_count()).map(move |partition| Probe {
                name: format!("partition {partition} through node {node}"),
                endpoints: self.endpoints(&[node]),
                partition,
            })
        };
        nodes.iter().copied().flat_map(through).collect()
    }

    /// Writes through each node to each partition, if all is well. The writes may fail only if a node stops reporting
    /// that. Fails with the reason if there is no result.
    async fn check_status(&mut self) -> Result<(), String> {
        self.findings.checks += 1;
        self.all_is_well().await?;
        let probes = self.workload.probe(self.probes_through(&self.members), self.cluster.partition_count());
        let ending = probes.ending(async || self.all_is_well().await.map_or_else(Sample::Excused, |()| Sample::Counts));
        match ending.await {
            Ending::Succeeded => {}
            Ending::Stalled(writes) => self.findings.violate(WRITABLE, writes),
            Ending::Undecided(reason) => return Err(reason),
        }
        self.findings.well += 1;
        Ok(())
    }

    /// Checks the status at the first moment after a fault at which all is well.
    pub async fn check_healed(&mut self) {
        self.findings.healings += 1;
        let deadline = Instant::now() + WELL_WITHIN;
        while let Err(reason) = self.check_status().await {
            if Instant::now() >= deadline {
                return eprintln!("          status not checked: {reason}");
            }
            tokio::time::sleep(AGAIN).await;
        }
        self.findings.well_after_healing += 1;
    }

    /// Holds a fault for a random time, and checks the status meanwhile. A check that has begun extends the fault until
    /// the writes succeed, a node reports a problem, or the guarantee is violated.
    pub(crate) async fn hold_and_check(&mut self, shortest_ms: u64, longest_ms: u64) {
        let deadline = Instant::now() + Duration::from_millis(self.rng.random_range(shortest_ms..=longest_ms));
        while Instant::now() < deadline {
            // A status with an alarm promises nothing.
            drop(self.check_status().await);
            tokio::time::sleep_until(deadline.min(Instant::now() + CHECK_EVERY).into()).await;
        }
    }

    /// Drains a node as soon as the cluster accepts that, and stops and restarts it. Fails if the drain is never
    /// accepted.
    pub async fn drain_and_stop(&mut self, node: u8) -> Result<()> {
        self.drain(node, DRAINED_WITHIN).await?;
        self.stop_drained(node).await
    }

    /// Requests a drain until it is accepted.
    async fn drain(&mut self, node: u8, within: Duration) -> Result<()> {
        let (caller, mut last) = (self.admin_of(&self.others(node))?, "no response".to_owned());
        let accepted = tokio::time::timeout(within, async {
            while let Err(problem) = request_drain(&caller, node, false).await {
                self.findings.drains_rejected += u32::from(problem.reason == "WRONG_STATE");
                last = problem.to_string();
                tokio::time::sleep(AGAIN).await;
            }
        });
        accepted.await.map_err(|_| Error(format!("no drain of node {node} within {within:?}; last seen: {last}")))
    }

    /// Stops a drained node. Every partition must then take a write through some other node. Restarts the node, and
    /// ends its drain.
    async fn stop_drained(&mut self, node: u8) -> Result<()> {
        let others = &self.others(node);
        self.cluster.terminate(node.into())?;
        let (endpoints, partitions) = (self.endpoints(others), self.cluster.partition_count());
        let probe =
            |partition| Probe { name: format!("partition {partition}"), endpoints: endpoints.clone(), partition };
        let probes = self.workload.probe((0..partitions).map(probe).collect(), partitions);
        let sample = async || {
            let answers = join_all(others.iter().map(|other| self.cluster.status((*other).into()))).await;
            if answers.iter().all(Result::is_ok) { Sample::Counts } else { Sample::Slow }
        };
        let ending = probes.ending(sample).await;
        if let Ending::Stalled(writes) = &ending {
            self.findings.violate(STOPPABLE, format!("after the stop of node {node}, {writes}"));
        }
        self.cluster.spawn(node.into())?;
        self.findings.stops += u32::from(!matches!(ending, Ending::Undecided(_)));
        let caller = self.admin_of(others)?;
        wait::until("end of the drain", DRAINED_WITHIN, || request_drain(&caller, node, true)).await
    }

    /// Drops the packets from the other members to a port of `node`, if they are longer than `bytes_max`.
    fn filter(&self, node: u8, port: u16, bytes_max: usize) {
        let line = Line { filter: Some(Filter { port, bytes_max }), ..Line::default() };
        self.others(node).into_iter().for_each(|other| self.network.switch().set(other, node, line));
    }

    /// Keeps the other nodes from forwarding calls to the leading node. Callers still reach it.
    pub(crate) async fn block_client_port(&mut self) -> Result<Attempt> {
        // An alarm that is left from an earlier fault would excuse the failed writes.
        if let Err(error) = wait::until("healthy status", WELL_WITHIN, || self.all_is_well()).await {
            return Ok(Attempt::Skipped(error.to_string()));
        }
        let node = self.leader().await?;
        self.filter(node, self.cluster.node(node.into()).client.port(), 0);
        self.hold_and_check(1_500, 3_000).await;
        self.network.switch().heal();
        Ok(Attempt::Survived)
    }

    /// Restarts a voter that has missed many writes, and keeps it from catching up for a while. As in a rolling
    /// restart, another voter of its partition is stopped as soon as its drain is accepted.
    pub(crate) async fn follower_behind(&mut self) -> Result<Attempt> {
        let mut voters = self.voters().await?.choose(&mut self.rng).cloned().unwrap_or_default();
        voters.shuffle(&mut self.rng);
        let [behind, next, ..] = voters[..] else {
            return Err(Error(format!("a partition has the voters {voters:?}")));
        };
        self.cluster.kill(behind.into())?;
        self.workload.fill_log().await?;
        self.filter(behind, self.cluster.node(behind.into()).peers.port(), SMALL_BYTES);
        self.cluster.spawn(behind.into())?;
        self.cluster.answering(behind.into()).await?;
        // Until the others reach it again, its silence alone would prevent the drain.
        let contact = wait::until("contact with the restarted node", DRAINED_WITHIN, || async {
            let status = self.cluster.status(next.into()).await.map_err(|error| error.to_string())?;
            if status.nodes.iter().all(|node| node.reachable) { Ok(()) } else { Err(status.alarms.join("; ")) }
        });
        contact.await?;
        let stops = self.findings.stops;
        let behind_for = BEHIND_FOR[usize::from(stops > 0 && self.rng.random_bool(0.5))];
        let is_accepted = self.drain(next, behind_for).await.is_ok();
        if is_accepted {
            self.stop_drained(next).await?;
        } else {
            drop(self.check_status().await);
        }
        self.network.switch().heal();
        if !is_accepted {
            self.drain_and_stop(next).await?;
        }
        let has_result = self.findings.stops > stops;
        Ok(if has_result { Attempt::Survived } else { Attempt::Skipped("the nodes responded too slowly".into()) })
    }
}

async fn request_drain(caller: &Caller, node: u8, undo: bool) -> Result<(), harness::call::Problem> {
    let request = admin::DrainNodeRequest { node: node.into(), undo, force: false };
    caller.call(|channel| async move { caller::cluster(channel).drain_node(request).await }).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if a warning excuses failed writes, or if a problem without an alarm does not.
    #[test]
    fn healthy_means_no_alarms_and_every_leader_and_node() {
        let status = |leader, reachable, alarms: &[&str]| admin::StatusResponse {
            partitions: vec![admin::PartitionStatus { leader, ..Default::default() }],
            nodes: vec![admin::NodeStatus { node: 2, reachable, ..Default::default() }],
            alarms: alarms.iter().map(ToString::to_string).collect(),
            warnings: vec!["no TLS".into()],
            ..Default::default()
        };
        assert_eq!(trouble(&status(1, true, &[])), None);
        assert_eq!(trouble(&status(1, true, &["disk low"])).unwrap(), "disk low");
        assert_eq!(trouble(&status(0, true, &[])).unwrap(), "partition 0 has no leader");
        assert_eq!(trouble(&status(1, false, &[])).unwrap(), "node 2 is unreachable");
    }
}
