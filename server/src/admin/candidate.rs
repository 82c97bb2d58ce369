//! The checks of `AddNode`, which run before any membership changes, and the correction of a member's addresses.

use node::cluster::{partition_list, protocol, replace_command, wrong_state};
use node::error::Error;
use node::health::report::{self, PATIENT, Report};
use node::health::{alarms, forwarding};
use node::partition::Partition;
use raft::{CallError, ChangeError, Member};

use super::AdminHandler;
use super::cluster::change_error;

impl AdminHandler {
    /// Rejects a node that cannot become a member. If it is one already, it gets the addresses in `member`.
    pub(super) async fn prepare_member(&self, member: &Member) -> Result<(), Error> {
        let Member { node, peer_endpoint, .. } = member;
        let known = self.known(*node).ok();
        let has_moved = known.as_ref().is_some_and(|known| known.peer_endpoint != *peer_endpoint);
        let report = match self.examine(member).await {
            Ok(report) => report,
            Err(CallError::Refused(reason)) => {
                return Err(wrong_state(0, format!("cannot add node {node} at {peer_endpoint}: {reason}")));
            }
            Err(error) => {
                let silent = format!("node {node} does not respond at {peer_endpoint} ({error})");
                return Err(match known {
                    // It may be starting, so the caller retries.
                    None => Error::NoQuorum { partition: 0, reason: silent },
                    Some(_) if has_moved => wrong_state(0, format!("{silent}, so it keeps its addresses")),
                    Some(_) => is_member_but(
                        member,
                        "does not answer. Start it. If its data is lost, start it with cluster.join = true and run",
                    ),
                });
            }
        };
        if let Some(stranger) = forwarding::stranger_at(&self.node, member).await {
            let expected = format!("expected the client port of node {node}, got {}: {stranger}", member.endpoint);
            return Err(Error::invalid("endpoint", expected));
        }
        let Some(known) = known else { return Ok(()) };
        if !has_moved {
            self.check_replicas(member, &report).await?;
        } else if report.is_empty() {
            return Err(wrong_state(
                0,
                format!(
                    "node {node} is a member at {}, and the node at {peer_endpoint} has none of its data. Give that \
                     one a new node.id, and run `bosingak cluster replace-node {node} --with NEW_ID`",
                    known.peer_endpoint
                ),
            ));
        }
        self.correct_addresses(member).await
    }

    /// Returns the report of the node at a member's address. The error is [`CallError::Refused`] if it can never join.
    async fn examine(&self, member: &Member) -> Result<Report, CallError> {
        let raft = self.node.raft();
        raft.probe(member, PATIENT).await?;
        let level = self.node.partitions().iter().map(Partition::writes_at).max().unwrap_or(0);
        if let Some(reason) = self.node.levels().objection(raft, member, level).await {
            return Err(CallError::Refused(reason));
        }
        let report = protocol::HEALTH.ask_at(raft, member, &(), PATIENT).await;
        let report = report.map_err(|error| CallError::Unreachable(error.to_string()))?;
        if report.node != member.node {
            return Err(CallError::Refused(format!("the node there has node.id = {}", report.node)));
        }
        let (ours, theirs) = (self.node.partitions().len(), report.replicas.len());
        if ours != theirs {
            return Err(CallError::Refused(format!(
                "it has cluster.partitions = {theirs}, and the cluster has {ours}. Start it with that number and an \
                 empty data directory"
            )));
        }
        Ok(report)
    }

    /// Rejects a member that lacks its replicas: adding it would succeed and repair nothing.
    async fn check_replicas(&self, member: &Member, report: &Report) -> Result<(), Error> {
        if self.node.layout().replicas().is_some() && !report.is_empty() {
            return Ok(());
        }
        let survey = report::survey(&self.node, PATIENT).await;
        match alarms::lost_replicas(&report::groups(&self.node, &survey), member.node, report).as_slice() {
            [] => Ok(()),
            lost => Err(is_member_but(member, &format!("has no data of {}. Run", partition_list(lost)))),
        }
    }

    /// Writes the addresses into every group, even if they seem unchanged: an earlier call may have been interrupted.
    async fn correct_addresses(&self, wanted: &Member) -> Result<(), Error> {
        self.node.raft().readdress(wanted.clone()).await.map_err(|error| match error {
            ChangeError::Permanent(reason) => wrong_state(
                0,
                format!(
                    "{reason}. Use those, or change listen.advertise_client and listen.advertise_peers on that node"
                ),
            ),
            error => change_error(0, error),
        })
    }
}

/// Returns the error for a member that has to be replaced. The command for that follows `problem`.
fn is_member_but(member: &Member, problem: &str) -> Error {
    wrong_state(0, format!("node {} is a member already, but {problem} {}", member.node, replace_command(member)))
}
