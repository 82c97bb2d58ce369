//! The checks of `AddNode`, which run before any membership changes, and the correction of a member's addresses.
//!
//! An error must name a partition. These errors concern the whole cluster, so they name partition 0.

use node::cluster::{format_partition_list, protocol, replace_node_cli_command, wrong_state_error};
use node::error::Error;
use node::health::report::{self, HealthReport, LONG_SURVEY_TIMEOUT};
use node::health::{alarms, forwarding};
use node::partition::Partition;
use raft::{GroupChangeError, Member, PeerCallError};

use super::AdminHandler;
use super::cluster::membership_change_error;

impl AdminHandler {
    /// Rejects a node that cannot become a member. If it is one already, it gets the addresses in `member`.
    pub(super) async fn check_candidate_and_update_addresses(&self, member: &Member) -> Result<(), Error> {
        // `peer_endpoint` is the address for other nodes. The request calls the address for clients `endpoint`.
        let Member { node, peer_endpoint, .. } = member;
        let existing = self.find_member(*node).ok();
        let has_new_peer_address = existing.as_ref().is_some_and(|existing| existing.peer_endpoint != *peer_endpoint);
        let report = match self.probe_candidate(member).await {
            Ok(report) => report,
            Err(PeerCallError::Refused(reason)) => {
                return Err(wrong_state_error(0, format!("cannot add node {node} at {peer_endpoint}: {reason}")));
            }
            Err(error) => {
                let no_response = format!("node {node} does not respond at {peer_endpoint} ({error})");
                return Err(match existing {
                    // It may be starting, so the caller retries.
                    None => Error::NoQuorum { partition: 0, reason: no_response },
                    Some(_) if has_new_peer_address => {
                        wrong_state_error(0, format!("{no_response}, so it keeps its addresses"))
                    }
                    Some(_) => needs_replacement_error(
                        member,
                        "does not answer. Start it. If its data is lost, start it with cluster.join = true and run",
                    ),
                });
            }
        };
        if let Some(mismatch) = forwarding::describe_client_address_mismatch(&self.node, member).await {
            let expected =
                format!("expected the client port of node {node}, got {}: {mismatch}", member.client_endpoint);
            return Err(Error::invalid("endpoint", expected));
        }
        let Some(existing) = existing else { return Ok(()) };
        if !has_new_peer_address {
            self.reject_if_replicas_lost(member, &report).await?;
        } else if report.has_no_data() {
            return Err(wrong_state_error(
                0,
                format!(
                    "node {node} is a member at {}, and the node at {peer_endpoint} has none of its data. Give that \
                     one a new node.id, and run `bosingak cluster replace-node {node} --with NEW_ID`",
                    existing.peer_endpoint
                ),
            ));
        }
        self.correct_addresses(member).await
    }

    /// Returns the report of the node at a member's address. The error is [`PeerCallError::Refused`] if it can never
    /// join.
    async fn probe_candidate(&self, member: &Member) -> Result<HealthReport, PeerCallError> {
        let raft = self.node.raft();
        raft.probe_connection(member, LONG_SURVEY_TIMEOUT).await?;
        let level = self.node.partitions().iter().map(Partition::feature_level_for_writes).max().unwrap_or(0);
        if let Some(reason) = self.node.cluster().feature_levels.reason_not_to_join(raft, member, level).await {
            return Err(PeerCallError::Refused(reason));
        }
        let report = protocol::GET_HEALTH.ask_at_address(raft, member, &(), LONG_SURVEY_TIMEOUT).await;
        let report = report.map_err(|error| PeerCallError::Unreachable(error.to_string()))?;
        if report.node != member.node {
            return Err(PeerCallError::Refused(format!("the node there has node.id = {}", report.node)));
        }
        let cluster_partitions = self.node.partitions().len();
        // The report has an item for every partition, even without a replica of it.
        let candidate_partitions = report.replicas_by_partition.len();
        if cluster_partitions != candidate_partitions {
            return Err(PeerCallError::Refused(format!(
                "it has cluster.partitions = {candidate_partitions}, and the cluster has {cluster_partitions}. \
                 Start it with that number and an empty data directory"
            )));
        }
        Ok(report)
    }

    /// Rejects a member that lacks its replicas: adding it would succeed and repair nothing.
    async fn reject_if_replicas_lost(&self, member: &Member, report: &HealthReport) -> Result<(), Error> {
        // With a configured number of replicas, a node need not have every partition, so any data is enough.
        if self.node.cluster().layout.replicas_per_partition().is_some() && !report.has_no_data() {
            return Ok(());
        }
        let survey = report::survey_all_nodes(&self.node, LONG_SURVEY_TIMEOUT).await;
        match alarms::partitions_with_lost_replica(&report::group_statuses(&self.node, &survey), member.node, report)
            .as_slice()
        {
            [] => Ok(()),
            lost_partitions => Err(needs_replacement_error(
                member,
                &format!("has no data of {}. Run", format_partition_list(lost_partitions)),
            )),
        }
    }

    /// Writes the addresses into every group, even if they seem unchanged: an earlier call may have been interrupted.
    async fn correct_addresses(&self, member: &Member) -> Result<(), Error> {
        self.node.raft().change_member_address(member.clone()).await.map_err(|error| match error {
            // The member itself announces other addresses than those in the request.
            GroupChangeError::Permanent(reason) => wrong_state_error(
                0,
                format!(
                    "{reason}. Use those, or change listen.advertise_client and listen.advertise_peers on that node"
                ),
            ),
            error => membership_change_error(0, error),
        })
    }
}

/// Returns the error for a member that has to be replaced. Its text ends with `problem` and the CLI command to run.
fn needs_replacement_error(member: &Member, problem: &str) -> Error {
    wrong_state_error(
        0,
        format!("node {} is a member already, but {problem} {}", member.node, replace_node_cli_command(member)),
    )
}
