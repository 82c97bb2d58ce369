//! The subcommands of `bosingak cluster` that move replicas: `rebalance`, `add-node`, `remove-node` and `replace-node`.
//!
//! `replicas` is the number of nodes that store each partition. In a request, 0 keeps the cluster's count. In a status,
//! 0 means that the cluster has no count yet, and every node stores every partition.

use std::time::Duration;

use client::retry::Policy;
use proto::admin::v1::{
    AddNodeRequest, PartitionStatus, PlanRebalanceRequest, RebalanceRequest, RemoveNodeRequest, ReplicaMove,
};
use serde_json::json;

use crate::common::failure::Failure;
use crate::common::output::{print_note, warn};
use crate::common::table::{Table, escape_controls};
use crate::common::{ConfirmOption, Context, json, plural};
use crate::operations::copy_progress;
use crate::operations::setup::initial_members;

/// The time limit of one attempt to make a move. A node responds sooner, even if the move takes longer.
const MOVE_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("action").required(true).args(["plan", "apply"]))]
pub struct RebalanceOptions {
    /// Lists the moves, and changes nothing.
    #[arg(long)]
    plan: bool,
    /// Makes the moves.
    #[arg(long)]
    apply: bool,
    /// The number of nodes that store each partition from now on (default: the cluster's count). On a terminal, a
    /// lower number needs a confirmation.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=9))]
    replicas: Option<u32>,
    /// Moves replicas even during a peak, or in the two hours before one.
    #[arg(long, conflicts_with = "plan")]
    force: bool,
    #[command(flatten)]
    confirm: ConfirmOption,
}

#[derive(clap::Args)]
pub struct NodeAddresses {
    /// The new node's address for clients.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_host_and_port)]
    endpoint: String,
    /// The new node's address for other nodes.
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_host_and_port)]
    peer_endpoint: String,
}

#[derive(clap::Args)]
pub struct RemoveNodeOptions {
    /// The node's number.
    node: u64,
    /// Changes the number of nodes that store each partition. It is needed if fewer nodes than that would be left.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=9))]
    replicas: Option<u32>,
    /// Moves the replicas of a running node even during a peak, or in the two hours before one.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    confirm: ConfirmOption,
}

#[derive(clap::Args)]
pub struct ReplaceNodeOptions {
    /// The number of the lost node.
    node: u64,
    /// The number of the new node (default: the same number, for a node that runs again with an empty disk).
    #[arg(long, value_name = "NODE")]
    with: Option<u64>,
    #[command(flatten)]
    addresses: NodeAddresses,
    /// Moves the replicas of a running node even during a peak, or in the two hours before one.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    confirm: ConfirmOption,
}

impl NodeAddresses {
    fn into_add_request(self, node: u64) -> AddNodeRequest {
        AddNodeRequest { node, endpoint: self.endpoint, peer_endpoint: self.peer_endpoint }
    }
}

/// Runs `cluster rebalance`.
pub async fn run(context: &mut Context, options: RebalanceOptions) -> Result<(), Failure> {
    let replicas = options.replicas.unwrap_or(0);
    if options.plan {
        return print_plan(context, replicas).await;
    }
    // Only a person is asked. A script may lower the count without --yes.
    if options.confirm.can_prompt_user(context.out.format)
        && let Some(reduction) = describe_count_reduction(context, options.replicas).await?
    {
        // The prompt continues with "cannot be undone".
        options.confirm.require_confirmation(&format!("{reduction} deletes copies of the data, which"))?;
    }
    let request = RebalanceRequest { replicas, force: options.force, ..Default::default() };
    let (replicas, moved) = move_all_with_progress(context, request).await?;
    match context.out.is_json() {
        true => context.out.write_json(&json!({ "replicas": replicas, "moved": json::to_values(&moved)? })),
        false => context.out.write_line(&format!("the cluster is balanced after {}", plural(moved.len(), "move"))),
    }
}

async fn print_plan(context: &mut Context, replicas: u32) -> Result<(), Failure> {
    let plan = context.client.send(PlanRebalanceRequest { replicas, ..Default::default() }).await?;
    if context.out.is_json() {
        return context.out.write_as_json(&plan);
    }
    let mut table = Table::new(&["PARTITION", "FROM", "TO", "VOTERS AFTER"]);
    for replica_move in &plan.moves {
        let node = |node: u64| if node == 0 { String::new() } else { node.to_string() };
        let voters: Vec<String> = replica_move.voters.iter().map(u64::to_string).collect();
        table.add_row([
            replica_move.partition.to_string(),
            node(replica_move.from),
            node(replica_move.to),
            voters.join(","),
        ]);
    }
    let moves = plural(plan.moves.len(), "move");
    let replicas = plural(plan.replicas as usize, "replica");
    context.out.write_line(&format!("{moves}, for {replicas} of each partition"))?;
    // `--force` overrides an `objection`, such as a forecast peak, but not an `obstacle`, such as an unhealthy target.
    if !plan.objection.is_empty() {
        context
            .out
            .write_line(&format!("warning: --apply needs --force, because {}", escape_controls(&plan.objection)))?;
    }
    if !plan.obstacle.is_empty() {
        context.out.write_line(&format!("warning: --apply would fail, because {}", escape_controls(&plan.obstacle)))?;
    }
    context.out.append_table_unless_empty(&table)
}

/// Describes the change of the replica count that a rebalance would make, if it lowers the count.
async fn describe_count_reduction(context: &Context, target_count: Option<u32>) -> Result<Option<String>, Failure> {
    let status = context.client.cluster_status().await?;
    let target_count = match target_count {
        Some(target_count) => target_count,
        // The first rebalance uses the option cluster.replicas.
        None if status.replicas == 0 => context.client.send(PlanRebalanceRequest::default()).await?.replicas,
        None => status.replicas,
    };
    let current_count = if status.replicas == 0 { status.nodes.len() as u32 } else { status.replicas };
    Ok((target_count < current_count)
        .then(|| format!("lowering the replica count from {current_count} to {target_count}")))
}

/// Runs `cluster add-node`.
pub async fn add_node(context: &mut Context, node: u64, addresses: NodeAddresses) -> Result<(), Failure> {
    let response = copy_progress::report_progress_during(
        context,
        context.client_with_long_timeout().add_node(addresses.into_add_request(node)),
    )
    .await?;
    response.warnings.iter().for_each(|warning| warn(context.out.format, &escape_controls(warning)));
    // Update the files that `bosingak setup` wrote, so that no initial member can bootstrap a second cluster.
    initial_members::rewrite_configs_to_join(context);
    let count = count_voting_partitions(&response.partitions, node);
    let advice = if count == 0 { "; `bosingak cluster rebalance --apply` gives it its share" } else { "" };
    context.out.print_json_or_line(&response, &format!("node {node} votes in {}{advice}", plural(count, "partition")))
}

/// Runs `cluster remove-node`.
pub async fn remove_node(context: &mut Context, options: RemoveNodeOptions) -> Result<(), Failure> {
    let RemoveNodeOptions { node, replicas, force, confirm } = options;
    let reduction = if replicas.is_some() { describe_count_reduction(context, replicas).await? } else { None };
    confirm.require_confirmation(&format!(
        "removing node {node}{}",
        reduction.map(|text| format!(" and {text}")).unwrap_or_default()
    ))?;
    // RemoveNode would move the replicas too, but it reports no progress. So a rebalance moves them first: `without`
    // names the node to empty, and `repair_only` skips moves that only improve the balance.
    let mut target_count = context.cluster_status_from_member().await?.replicas;
    if target_count != 0 || replicas.is_some() {
        let request = RebalanceRequest { replicas: replicas.unwrap_or(0), without: node, repair_only: true, force };
        (target_count, _) = move_all_with_progress(context, request).await?;
    }
    let response = context.client_with_long_timeout().remove_node(RemoveNodeRequest { node }).await?;
    if response.partitions.iter().any(|partition| (1..target_count as usize).contains(&partition.voters.len())) {
        warn(context.out.format, &format!("fewer than {target_count} nodes store each partition until you add a node"));
    }
    initial_members::rewrite_configs_to_join(context);
    advise_disabling_node(context, node);
    context.out.print_json_or_line(
        &response,
        &format!("node {node} is removed from {}", plural(response.partitions.len(), "partition")),
    )
}

/// Advises the operator to disable a removed node. The cluster no longer contacts it, so with an empty disk it could
/// bootstrap a second cluster.
fn advise_disabling_node(context: &Context, node: u64) {
    let advice = format!(
        "disable the service of node {node}, and remove its address from all clients: with an empty disk and without \
         cluster.join, it could start a second cluster"
    );
    print_note(context.out.format, &advice);
}

/// Runs `cluster replace-node`. Each step is skipped or harmless if an earlier run has made it.
pub async fn replace_node(context: &mut Context, options: ReplaceNodeOptions) -> Result<(), Failure> {
    let ReplaceNodeOptions { node, with, addresses, force, confirm } = options;
    let new_node = with.unwrap_or(node);
    let client = context.client_with_long_timeout();
    let status = context.cluster_status_from_member().await?;
    let member = |id: u64| status.nodes.iter().find(|member| member.node == id);
    if new_node != node && member(node).is_none() && member(new_node).is_none() {
        let message = format!("expected a member of the cluster, got {node}");
        return Err(Failure::usage("NODE", message, "`bosingak cluster status` lists the members"));
    }
    // If both nodes are members, either an earlier run was interrupted, or the user mistyped a number.
    let both_members = member(node).zip(member(new_node)).filter(|_| new_node != node);
    if let Some((old, existing)) = both_members {
        let remaining_nodes = plural(status.nodes.len() - 1, "node");
        let would_leave_too_few = !old.lost_data && status.nodes.len() <= status.replicas as usize;
        if would_leave_too_few || existing.endpoint != addresses.endpoint {
            let message = format!(
                "expected the number of a new node, but node {new_node} is the member at {}",
                existing.endpoint
            );
            return Err(Failure::usage(
                "--with",
                escape_controls(&message),
                "the `node.id` of an empty node with `cluster.join = true`",
            ));
        }
        warn(
            context.out.format,
            &format!("node {new_node} is a member already, so this leaves the cluster with {remaining_nodes}"),
        );
    }
    confirm.require_confirmation(&format!("replacing node {node}"))?;
    // A node number cannot be a member twice, so a node that has lost its data leaves before it joins.
    if new_node == node && member(node).is_some_and(|member| member.lost_data) {
        client.remove_node(RemoveNodeRequest { node }).await?;
    }
    if both_members.is_none() {
        print_note(context.out.format, &format!("adding node {new_node}"));
    }
    let mut response =
        copy_progress::report_progress_during(context, client.add_node(addresses.into_add_request(new_node))).await?;
    if new_node != node && member(node).is_some() {
        if status.replicas != 0 {
            move_all_with_progress(context, RebalanceRequest { replicas: 0, without: node, repair_only: true, force })
                .await?;
        }
        response.partitions = client.remove_node(RemoveNodeRequest { node }).await?.partitions;
        advise_disabling_node(context, node);
    }
    response.warnings.iter().for_each(|warning| warn(context.out.format, &escape_controls(warning)));
    initial_members::rewrite_configs_to_join(context);
    let partitions = plural(count_voting_partitions(&response.partitions, new_node), "partition");
    // A repeated command cannot be distinguished from a mistyped number, so neither reports a replacement.
    let outcome = match member(node) {
        None if new_node != node => format!("node {node} is not a member; node {new_node} is a member already"),
        Some(member) if new_node == node && !member.lost_data => format!("node {node} is a member already"),
        _ if both_members.is_some() => format!("node {node} is removed; node {new_node} is a member already"),
        _ => format!("node {new_node} has replaced node {node}"),
    };
    context.out.print_json_or_line(&response, &format!("{outcome}, and votes in {partitions}"))
}

/// Returns the number of partitions in which a node votes.
pub fn count_voting_partitions(partitions: &[PartitionStatus], node: u64) -> usize {
    partitions.iter().filter(|partition| partition.voters.contains(&node)).count()
}

/// Makes moves until none is left, and reports each. Returns the replica count and the moves that have finished.
async fn move_all_with_progress(
    context: &Context,
    request: RebalanceRequest,
) -> Result<(u32, Vec<ReplicaMove>), Failure> {
    copy_progress::report_progress_during(context, move_all(context, request)).await
}

async fn move_all(context: &Context, mut request: RebalanceRequest) -> Result<(u32, Vec<ReplicaMove>), Failure> {
    let policy = context.client_with_long_timeout().policy();
    // `attempt` is the time limit of one attempt.
    let client = context.client.with_policy(Policy { attempt: MOVE_ATTEMPT_TIMEOUT.min(policy.attempt), ..policy });
    let mut moved = Vec::new();
    let mut announced = None;
    loop {
        let response = client.send(request).await?;
        // The cluster keeps the count. Sending it again would undo another operator's later change.
        request.replicas = 0;
        // `finished` is a move that has just ended, and `moves` are those that remain.
        let total = moved.len() + response.moves.len();
        if let Some(finished) = response.finished {
            print_note(
                context.out.format,
                &format!("{}/{} {}: done", moved.len() + 1, total + 1, describe_move(&finished)),
            );
            moved.push(finished);
        } else if let Some(running) = response.moves.first().filter(|running| announced.as_ref() != Some(*running)) {
            print_note(
                context.out.format,
                &format!("{}/{total} {}: in progress", moved.len() + 1, describe_move(running)),
            );
            announced = Some(running.clone());
        }
        if response.moves.is_empty() {
            return Ok((response.replicas, moved));
        }
    }
}

/// Describes a move. `from` is 0 if it only adds a replica, and `to` is 0 if it only removes one.
fn describe_move(replica_move: &ReplicaMove) -> String {
    match (replica_move.partition, replica_move.from, replica_move.to) {
        (partition, 0, to) => format!("copy partition {partition} to node {to}"),
        (partition, from, 0) => format!("remove partition {partition} from node {from}"),
        (partition, from, to) => format!("move partition {partition} from node {from} to node {to}"),
    }
}

/// Parses `HOST:PORT`, also from a URL.
fn parse_host_and_port(text: &str) -> Result<String, String> {
    let address = text.strip_prefix("http://").or(text.strip_prefix("https://")).unwrap_or(text).trim_end_matches('/');
    let valid = address.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok_and(|port| port != 0)
    });
    if valid { Ok(address.to_string()) } else { Err("expected HOST:PORT, as in 10.0.0.4:7300".into()) }
}
