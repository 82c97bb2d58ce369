//! `bosingak cluster`: shows the health of the cluster, and manages its nodes and leaders.
//!
//! Node numbers start at 1, so a `leader` or `pinned_to` of 0 means none.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Subcommand;
use client::Client;
use proto::admin::v1::{
    AcceptClockRequest, Alarm, DrainNodeRequest, ListLateRequest, PartitionStatus, SkipEntryRequest, StatusResponse,
    TransferLeaderRequest, UnpinLeaderRequest,
};

use crate::common::failure::{EXIT_PARTIAL_OR_UNHEALTHY, Failure};
use crate::common::output::{Output, print_note, warn};
use crate::common::table::{Table, escape_controls};
use crate::common::{ConfirmOption, Context, json, plural, timestamp};
use crate::operations::rebalance;
use crate::scheduling::backlog;
use crate::scheduling::executor;

/// How long `cluster status` waits for each of the client's addresses, when it checks that all reach the same cluster.
const OTHER_ADDRESSES_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Subcommand)]
pub enum ClusterSubcommand {
    /// Shows the alarms, nodes, partitions and executors. Exits with 5 if the cluster is unhealthy.
    ///
    /// It also shows the verdict on the work of the next 24 hours, which does not affect the exit code.
    Status,
    /// Lists the latest delayed triggers with their causes, newest first. Exits with 5 if a node did not respond.
    ///
    /// A trigger is late if it has missed its topic's target. Each node keeps its newest 1,000 in memory, and loses
    /// them when it restarts.
    Late {
        /// Lists only the late ones, as the console does.
        #[arg(long)]
        past_target: bool,
        /// Queries only this node (default: all nodes).
        #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "NODE")]
        node: u64,
        /// The maximum number of results, up to 10,000 (default: 100 in a table, and otherwise 10,000).
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
        limit: Option<u32>,
    },
    /// Copies all data of the running cluster into a directory on this machine. Key files are not included.
    Backup {
        /// An empty directory. It is created if it does not exist.
        #[arg(value_name = "DIR")]
        dir: std::path::PathBuf,
    },
    /// Removes erased personal data from the files of all nodes now. Exits with 5 if a node cannot confirm that.
    ///
    /// Nodes do that by themselves within `storage.erase_within`. This command does not wait for a peak to pass. If it
    /// is interrupted, run it again: the nodes continue, but one that restarts returns to its schedule.
    Scrub,
    /// Skips a log entry at which the replicas of a partition have halted. Prefer upgrading to a build that can apply
    /// it.
    SkipEntry {
        /// The partition's number, from the alarm.
        partition: u32,
        /// The entry's log index, from the alarm.
        index: u64,
        /// The entry's digest, from the alarm: 8 hexadecimal digits.
        #[arg(long)]
        digest: String,
        /// A member that is permanently lost and need not respond. Can be repeated.
        #[arg(long, value_name = "NODE", value_delimiter = ',')]
        without: Vec<u64>,
    },
    /// Moves the leadership of a partition and pins it there until `unpin-leader`.
    TransferLeader {
        /// The partition's number.
        partition: u32,
        /// The new leader (default: the most caught-up healthy node).
        #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "NODE")]
        to: u64,
    },
    /// Undoes `transfer-leader`: the balancer chooses the leader of the partition again.
    UnpinLeader {
        /// The partition's number.
        partition: u32,
    },
    /// Adds a running, empty node to the cluster.
    ///
    /// If the cluster has a replica count, the node gets only replicas that are missing, and `rebalance` gives it its
    /// share. Otherwise it gets every partition. For a node that is a member already, it corrects the addresses.
    AddNode {
        /// The node's number.
        node: u64,
        #[command(flatten)]
        addresses: rebalance::NodeAddresses,
    },
    /// Removes a node. If the cluster has a replica count, the node's replicas move to other nodes first.
    RemoveNode(rebalance::RemoveNodeOptions),
    /// Replaces a lost node with a running, empty one. If it is interrupted, run it again.
    ReplaceNode(rebalance::ReplaceNodeOptions),
    /// Spreads the replicas evenly over the nodes and zones, or changes their number.
    ///
    /// Replicas move one at a time while the cluster serves. If the command is interrupted, the current move finishes,
    /// and running it again continues.
    Rebalance(rebalance::RebalanceOptions),
    /// Moves leadership off a node so that it can be stopped. Lasts until `undrain`, also across restarts.
    Drain {
        /// The node's number.
        node: u64,
        /// Drains the node even if stopping it would lose the quorum, or if all other nodes are drained.
        #[arg(long)]
        force: bool,
    },
    /// Undoes `drain`: the node can lead partitions again.
    Undrain {
        /// The node's number.
        node: u64,
    },
    /// Accepts the clock of a partition's leader after a jump that no majority confirmed.
    AcceptClock {
        /// The partition's number.
        partition: u32,
        #[command(flatten)]
        confirm: ConfirmOption,
    },
}

/// Runs a subcommand, and returns the exit code.
pub async fn run(context: &mut Context, subcommand: ClusterSubcommand) -> Result<u8, Failure> {
    let client = context.client.clone();
    match subcommand {
        ClusterSubcommand::Status => return run_status(context).await,
        ClusterSubcommand::Late { past_target, node, limit } => {
            let limit = limit.unwrap_or(if context.out.is_json() { 10_000 } else { 100 });
            return list_late(context, ListLateRequest { node, limit, only_past_target: past_target }).await;
        }
        ClusterSubcommand::Backup { dir } => return crate::operations::backup::run(context, &dir).await,
        ClusterSubcommand::Scrub => return super::scrub::run(context).await,
        ClusterSubcommand::SkipEntry { partition, index, digest, without } => {
            let response = client.send(SkipEntryRequest { partition, index, digest, without }).await?;
            let text = format!(
                "entry {index} of partition {partition} is skipped on {}",
                plural(response.nodes.len(), "node")
            );
            context.out.print_json_or_line(&response, &text)?;
        }
        ClusterSubcommand::TransferLeader { partition, to } => {
            let response = client.transfer_leader(TransferLeaderRequest { partition, to }).await?;
            let pin_note = format!("it is pinned there until `bosingak cluster unpin-leader {partition}`");
            let leader = response.leader;
            let term = response.term;
            let text = format!("partition {partition} is led by node {leader} in term {term}; {pin_note}");
            context.out.print_json_or_line(&response, &text)?;
        }
        ClusterSubcommand::UnpinLeader { partition } => {
            let response = client.send(UnpinLeaderRequest { partition }).await?;
            let text = match response.was_pinned_to {
                0 => format!("partition {partition} was not pinned"),
                node => format!("partition {partition} is no longer pinned to node {node}"),
            };
            context.out.print_json_or_line(&response, &text)?;
        }
        ClusterSubcommand::AddNode { node, addresses } => rebalance::add_node(context, node, addresses).await?,
        ClusterSubcommand::RemoveNode(options) => rebalance::remove_node(context, options).await?,
        ClusterSubcommand::ReplaceNode(options) => rebalance::replace_node(context, options).await?,
        ClusterSubcommand::Rebalance(options) => rebalance::run(context, options).await?,
        ClusterSubcommand::Drain { node, force } => {
            let response =
                context.client_with_long_timeout().drain_node(DrainNodeRequest { node, undo: false, force }).await?;
            let text =
                format!("node {node} leads {}", plural(count_led_partitions(&response.partitions, node), "partition"));
            context.out.print_json_or_line(&response, &text)?;
        }
        ClusterSubcommand::Undrain { node } => {
            let response = context
                .client_with_long_timeout()
                .drain_node(DrainNodeRequest { node, undo: true, force: false })
                .await?;
            context.out.print_json_or_line(&response, &format!("node {node} may lead again"))?;
        }
        ClusterSubcommand::AcceptClock { partition, confirm } => {
            // The prompt continues with "cannot be undone".
            confirm.require_confirmation(&format!(
                "accepting the clock of partition {partition} fires all triggers that are due by that clock, which"
            ))?;
            let response = client.accept_clock(AcceptClockRequest { partition }).await?;
            context.out.print_json_or_line(
                &response,
                &format!("accepted {}", timestamp::format_with_relative(response.accepted)),
            )?;
        }
    }
    Ok(0)
}

fn count_led_partitions(partitions: &[PartitionStatus], node: u64) -> usize {
    partitions.iter().filter(|partition| partition.leader == node).count()
}

async fn run_status(context: &mut Context) -> Result<u8, Failure> {
    let (status, others) = tokio::join!(context.client.cluster_status(), status_at_each_address(&context.client));
    let mut status = status?;
    let mut alarms = Alarm::from_texts_and_details(&status.alarms, &status.alarm_details);
    if let Some(text) = second_cluster_alarm(&status, &others) {
        alarms.insert(0, Alarm { text, ..Alarm::default() });
    }
    // Text output merges and omits repetitions. JSON keeps the complete lists, for scripts.
    let is_brief = !context.out.is_json();
    if is_brief {
        alarms = merge_partition_alarms(&alarms);
    }
    set_alarms(&mut status, alarms);
    // Scripts use the exit code to check the health of the nodes. So it ignores a backlog of triggers, and
    // `review_alarms`, which are about overloads, manual reviews and failing providers.
    let code = if problem_summary(&status).is_empty() { 0 } else { EXIT_PARTIAL_OR_UNHEALTHY };
    // Findings are notes on the work, such as a backlog, some with a command that helps. A node that is not a member
    // has no verdict, and `print_status` then prints no findings, so the error needs no text.
    let (verdict, findings) = if status.not_member {
        (Err(String::new()), Vec::new())
    } else {
        backlog::fetch_verdict_and_findings(&context.client, is_brief).await
    };
    if context.out.is_json() {
        let mut value = json::to_value(&status)?;
        value["work"] = findings.iter().map(backlog::Finding::to_json).collect();
        value["verdict"] = verdict.as_ref().ok().map(json::to_value).transpose()?.unwrap_or_default();
        context.out.write_json(&value)?;
        return Ok(code);
    }
    let findings: Vec<_> = backlog::verdict_findings(verdict).into_iter().chain(findings).collect();
    let review_alarms = Alarm::from_texts_and_details(&status.review_alarms, &status.review_alarm_details);
    let all_alarms = [status.alarm_details.clone(), review_alarms].concat();
    set_alarms(&mut status, all_alarms);
    print_status(&mut context.out, &status, &findings)?;
    Ok(code)
}

fn set_alarms(status: &mut StatusResponse, alarms: Vec<Alarm>) {
    status.alarms = alarms.iter().map(|alarm| alarm.text.clone()).collect();
    status.alarm_details = alarms;
}

/// Prints the health, the alarms, the findings about the work, and the tables of nodes, partitions and executors.
fn print_status(out: &mut Output, status: &StatusResponse, findings: &[backlog::Finding]) -> Result<(), Failure> {
    let problem_summary = problem_summary(status);
    let healthy_text = if findings.iter().all(|finding| finding.remedy_command.is_empty()) {
        "all is well"
    } else {
        "all is well with the nodes, but work needs attention"
    };
    let health = if problem_summary.is_empty() { healthy_text.to_owned() } else { out.in_red(&problem_summary) };
    let cluster = escape_controls(&status.cluster);
    let node = status.node;
    let version = escape_controls(&status.version);
    out.write_line(&format!("cluster {cluster}: {health} (as node {node} sees it, version {version})"))?;
    for alarm in &status.alarm_details {
        let line = out.in_red(&format!("! {}", escape_controls(&alarm.text)));
        out.write_line(&line)?;
        if !alarm.runbook.is_empty() {
            out.write_line(&format!("  see {}", escape_controls(&alarm.runbook)))?;
        }
    }
    if status.not_member {
        return Ok(());
    }
    for warning in &status.warnings {
        out.write_line(&format!("warning: {}", escape_controls(warning)))?;
    }
    // `copies` are the replicas that are being filled from a snapshot.
    for copy in &status.copies {
        out.write_line(&super::copy_progress::describe(copy))?;
    }
    for line in super::scrub::pending_scrub_lines(status) {
        out.write_line(&line)?;
    }
    for finding in findings {
        finding.print(out)?;
    }
    out.write_line("")?;
    out.write_table(&node_table(status))?;
    if !status.cluster_id.is_empty() {
        out.write_line(&format!("cluster id: {}", escape_controls(&status.cluster_id)))?;
    }
    out.write_line("")?;
    out.write_table(&partition_table(status))?;
    let executors = executor::all_executors(status);
    if out.is_terminal() {
        // The table has a row for each executor and partition, so the alarms would scroll out of view.
        let names: BTreeSet<_> = executors.iter().map(|row| &row.executor).collect();
        out.write_line(&format!("\n{}; see `bosingak executor list`", plural(names.len(), "executor")))?;
    } else {
        out.append_table_unless_empty(&executor::table(&executors))?;
    }
    if status.partitions.iter().any(|partition| partition.leader != 0 && partition.leader != node) {
        out.write_line("a partition's IN FLIGHT is known only to its leader; `bosingak top` shows them all")?;
    }
    if let unconfirmed @ [_, ..] = executor::partitions_missing_from_executor_list(status).as_slice() {
        out.write_line(&format!("the executors of partitions {unconfirmed:?} are unknown"))?;
    }
    Ok(())
}

/// Merges the alarms that differ only in the number of their partition.
fn merge_partition_alarms(alarms: &[Alarm]) -> Vec<Alarm> {
    let mut groups: Vec<(&Alarm, Vec<String>)> = Vec::new();
    for alarm in alarms {
        match groups.iter_mut().find(|(first, _)| differ_only_in_partition(first, alarm)) {
            Some((_, other_partitions)) => other_partitions.push(alarm.partitions[0].to_string()),
            None => groups.push((alarm, Vec::new())),
        }
    }
    let mut merged = Vec::new();
    for (first, other_partitions) in groups {
        let mut alarm = first.clone();
        if !other_partitions.is_empty() {
            let more = plural(other_partitions.len(), "more partition");
            alarm.text += &format!(" (and {more}: {})", other_partitions.join(", "));
        }
        merged.push(alarm);
    }
    merged
}

/// Returns whether two alarms are about one partition each, and are otherwise the same.
fn differ_only_in_partition(one: &Alarm, other: &Alarm) -> bool {
    let rest = |alarm: &Alarm| Alarm { partitions: Vec::new(), text: String::new(), ..alarm.clone() };
    one.partitions.len() == 1 && other.partitions.len() == 1 && rest(one) == rest(other)
}

/// Returns the status at each address that responds in time, if there are several addresses.
async fn status_at_each_address(client: &Client) -> Vec<(String, StatusResponse)> {
    let endpoints = client.endpoints().iter().filter(|_| client.endpoints().len() > 1);
    let calls = endpoints.map(|endpoint| async move {
        let status = tokio::time::timeout(OTHER_ADDRESSES_TIMEOUT, client.cluster_status_of(endpoint)).await;
        Some((endpoint.clone(), status.ok()?.ok()?))
    });
    futures::future::join_all(calls).await.into_iter().flatten().collect()
}

/// Returns an alarm if the client's addresses lead to more than one cluster. Only the client can detect this, because
/// the clusters do not know each other.
fn second_cluster_alarm(status: &StatusResponse, others: &[(String, StatusResponse)]) -> Option<String> {
    let differs = |other: &StatusResponse| !other.cluster_id.is_empty() && other.cluster_id != status.cluster_id;
    let foreign: Vec<&str> =
        others.iter().filter(|(_, other)| differs(other)).map(|(address, _)| address.as_str()).collect();
    (!status.cluster_id.is_empty() && !foreign.is_empty()).then(|| {
        format!(
            "the addresses lead to different clusters, so writes are divided between them: {} and node {} have \
             different cluster ids. Stop a former member that has started with an empty disk, and remove its address",
            foreign.join(", "),
            status.node
        )
    })
}

/// Counts the problems of the cluster as text, which is empty if it is healthy.
fn problem_summary(status: &StatusResponse) -> String {
    if status.not_member {
        return "no member responds".into();
    }
    let without_leader = status.partitions.iter().filter(|partition| partition.leader == 0).count();
    let unreachable = status.nodes.iter().filter(|node| !node.reachable).count();
    let counts = [
        (status.alarms.len(), "alarm", ""),
        (without_leader, "partition", " without leader"),
        (unreachable, "node", " unreachable"),
    ];
    let counts = counts.into_iter().filter(|(count, ..)| *count > 0);
    counts.map(|(count, noun, state)| plural(count, noun) + state).collect::<Vec<_>>().join(", ")
}

fn node_table(status: &StatusResponse) -> Table {
    let mut table = Table::new(&["NODE", "ENDPOINT", "PEERS", "STATE", "LEADS", "LEVEL", "VOTES", "ZONE"]);
    for node in &status.nodes {
        let state = match (node.reachable, node.draining) {
            (false, _) => "UNREACHABLE",
            (true, _) if node.lost_data => "EMPTY",
            (true, true) => "DRAINING",
            // `unfit` is the reason why the node is unfit to serve.
            (true, false) if !node.unfit.is_empty() => "UNFIT",
            (true, false) => "UP",
        };
        table.add_row([
            node.node.to_string(),
            node.endpoint.clone(),
            node.peer_endpoint.clone(),
            state.to_owned(),
            count_led_partitions(&status.partitions, node.node).to_string(),
            feature_level_cell(status, node.feature_level),
            rebalance::count_voting_partitions(&status.partitions, node.node).to_string(),
            node.zone.clone(),
        ]);
    }
    table
}

/// Formats a node's feature level, and the cluster's level if an older node keeps that lower.
fn feature_level_cell(status: &StatusResponse, node_level: u32) -> String {
    // A partition that is not open on the responding node reports 0.
    let levels = status.partitions.iter().map(|partition| partition.feature_level).filter(|level| *level != 0);
    let cluster_level = levels.min().unwrap_or(0);
    match node_level {
        0 => "?".to_owned(),
        _ if cluster_level != 0 && cluster_level < node_level => format!("{node_level} (at {cluster_level})"),
        _ => node_level.to_string(),
    }
}

fn partition_table(status: &StatusResponse) -> Table {
    let mut table = Table::new(&[
        "PARTITION",
        "LEADER",
        "TERM",
        "VOTERS",
        "APPLIED",
        "LAG",
        "WATERMARK",
        "SCHEDULED",
        "FIRED",
        "IN FLIGHT",
        "DEAD",
        "CANARY",
        "CLOCK",
    ]);
    for partition in &status.partitions {
        let numbers = |numbers: &[u64]| numbers.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
        let voters = match partition.learners.as_slice() {
            [] => numbers(&partition.voters),
            learners => format!("{}+{}", numbers(&partition.voters), numbers(learners)),
        };
        let lagging: Vec<String> =
            partition.lag.iter().filter(|(_, lag)| **lag > 0).map(|(node, lag)| format!("{node}:{lag}")).collect();
        // `clock_hold` is the reason why the partition's time does not advance.
        let clock = if partition.clock_hold.is_empty() { "ok".to_owned() } else { partition.clock_hold.clone() };
        // `unknown` names the fields whose values the responding node does not know.
        let if_known = |field: &str, value: String| match partition.unknown.iter().any(|unknown| unknown == field) {
            true => "?".to_owned(),
            false => value,
        };
        table.add_row([
            partition.partition.to_string(),
            leader_cell(partition),
            if_known("term", partition.term.to_string()),
            if_known("voters", voters),
            if_known("applied_index", format!("{}/{}", partition.applied_index, partition.committed_index)),
            if_known("lag", lagging.join(" ")),
            if_known("watermark", timestamp::format(partition.watermark)),
            if_known("scheduled", partition.scheduled.to_string()),
            if_known("fired", partition.fired.to_string()),
            if_known("in_flight", partition.in_flight.to_string()),
            if_known("dead_lettered", partition.dead_lettered.to_string()),
            canary_cell(partition),
            if_known("clock_hold", clock),
        ]);
    }
    table
}

/// Formats the leader of a partition, and the node to which `transfer-leader` has pinned the leadership.
fn leader_cell(partition: &PartitionStatus) -> String {
    let leader = if partition.leader == 0 { "NONE".to_owned() } else { partition.leader.to_string() };
    match partition.pinned_to {
        0 => leader,
        pinned if pinned == partition.leader => format!("{leader} (pinned)"),
        pinned => format!("{leader} (pinned to {pinned})"),
    }
}

async fn list_late(context: &mut Context, request: ListLateRequest) -> Result<u8, Failure> {
    let limit = request.limit as usize;
    let response = context.client.list_late(request).await?;
    if response.triggers.len() >= limit {
        warn(context.out.format, "there may be more: raise --limit, or narrow the list with --node or --past-target");
    }
    if context.out.is_json() {
        // `None`: the list has no next page.
        context.out.write_json_list("triggers", json::to_values(&response.triggers)?, None)?;
    } else {
        let mut table =
            Table::new(&["DUE", "LATE MS", "CAUSE", "DETAIL", "NAMESPACE", "TOPIC", "ID", "PARTITION", "NODE"]);
        for trigger in &response.triggers {
            let late = trigger.late.as_ref().map_or(0, |late| late.seconds * 1_000 + i64::from(late.nanos / 1_000_000));
            table.add_row([
                timestamp::format(trigger.due),
                late.to_string(),
                trigger.cause().as_str_name().trim_start_matches("LATE_CAUSE_").to_owned(),
                trigger.detail.clone(),
                trigger.namespace.clone(),
                trigger.topic.clone(),
                trigger.id.clone(),
                trigger.partition.to_string(),
                trigger.node.to_string(),
            ]);
        }
        context.out.write_table(&table)?;
    }
    for node in &response.missing {
        print_note(
            context.out.format,
            &format!("node {node} did not answer: its late triggers are missing from this list"),
        );
    }
    Ok(if response.missing.is_empty() { 0 } else { EXIT_PARTIAL_OR_UNHEALTHY })
}

/// Formats the age of the newest completed canary.
fn canary_cell(partition: &PartitionStatus) -> String {
    let age = partition.canary_age.as_ref().map(|age| format!("{}s", age.seconds));
    match (age, partition.canary_overdue) {
        (Some(age), true) => format!("OVERDUE:{age}"),
        // Nothing fires without a leader, so a small age would mislead.
        (Some(_), false) if partition.leader == 0 => "?".to_owned(),
        (age, _) => age.unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use proto::admin::v1::{AlarmKind, NodeStatus};

    use super::*;

    #[test]
    fn only_a_cluster_without_problems_is_healthy() {
        let of = |alarms: usize, leaders: [u64; 2], reachable: [bool; 2]| {
            problem_summary(&StatusResponse {
                alarms: vec!["odd".into(); alarms],
                partitions: leaders.map(|leader| PartitionStatus { leader, ..Default::default() }).into(),
                nodes: reachable.map(|reachable| NodeStatus { reachable, ..Default::default() }).into(),
                ..Default::default()
            })
        };
        assert_eq!(of(0, [1, 2], [true, true]), "");
        assert_eq!(of(1, [1, 2], [true, true]), "1 alarm");
        assert_eq!(of(0, [0, 0], [true, true]), "2 partitions without leader");
        assert_eq!(of(2, [1, 0], [false, true]), "2 alarms, 1 partition without leader, 1 node unreachable");
    }

    #[test]
    fn an_alarm_of_several_partitions_is_one_line() {
        let of = |kind, partition, detail: &str| Alarm {
            partitions: vec![partition],
            detail: detail.into(),
            text: format!("about {partition}"),
            ..Alarm::new(kind)
        };
        // A node of 0.7.0 sends only texts.
        let only_text = |text: &str| Alarm { text: text.into(), ..Alarm::default() };
        let alarms = [
            of(AlarmKind::NoLeader, 0, ""),
            only_text("partition 4 has no leader"),
            only_text("partition 5 has no leader"),
            of(AlarmKind::Halted, 1, "at index 7"),
            of(AlarmKind::Halted, 2, "at index 9"),
            of(AlarmKind::NoLeader, 3, ""),
            of(AlarmKind::NoLeader, 12, ""),
        ];
        let merged = merge_partition_alarms(&alarms);
        assert_eq!(merged[0].text, "about 0 (and 2 more partitions: 3, 12)");
        assert_eq!(merged[1..], alarms[1..5]);
    }

    #[test]
    fn a_partition_without_a_leader_shows_no_fresh_canary() {
        let canary_age = Some(prost_types::Duration { seconds: 4, nanos: 0 });
        let of = |leader, canary_overdue| {
            canary_cell(&PartitionStatus { leader, canary_age, canary_overdue, ..Default::default() })
        };
        assert_eq!([of(1, false), of(0, false), of(0, true)], ["4s", "?", "OVERDUE:4s"]);
    }

    #[test]
    fn only_two_known_cluster_ids_raise_an_alarm() {
        let with = |id: &str| StatusResponse { cluster_id: id.into(), ..StatusResponse::default() };
        let alarm = |own: &str, other: &str| second_cluster_alarm(&with(own), &[("host:1".to_owned(), with(other))]);
        assert_eq!([alarm("a", "a"), alarm("a", ""), alarm("", "b")], [None, None, None]);
        assert!(alarm("a", "b").unwrap().contains("host:1 and node 0 have different cluster ids"));
    }
}
