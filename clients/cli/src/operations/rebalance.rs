//! The subcommands of `bosingak cluster` that move replicas: `rebalance`, `add-node`, `remove-node` and `replace-node`.

use std::time::Duration;

use client::retry::Policy;
use proto::admin::v1::{
    AddNodeRequest, PartitionStatus, PlanRebalanceRequest, RebalanceRequest, RemoveNodeRequest, ReplicaMove,
};
use serde_json::json;

use crate::common::confirm::Confirm;
use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::json;
use crate::common::output::{remark, warn};
use crate::common::plural::plural;
use crate::common::table::{Table, clean};
use crate::operations::copies;
use crate::operations::setup::founders;

/// The time limit of one attempt to make a move. A node responds sooner, even if the move takes longer.
const ATTEMPT: Duration = Duration::from_secs(20);

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("action").required(true).args(["plan", "apply"]))]
pub struct Options {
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
    confirm: Confirm,
}

#[derive(clap::Args)]
pub struct Addresses {
    /// The new node's address for clients.
    #[arg(long, value_name = "HOST:PORT", value_parser = host_and_port)]
    endpoint: String,
    /// The new node's address for other nodes.
    #[arg(long, value_name = "HOST:PORT", value_parser = host_and_port)]
    peer_endpoint: String,
}

#[derive(clap::Args)]
pub struct Remove {
    /// The node's number.
    node: u64,
    /// Changes the number of nodes that store each partition. It is needed if fewer nodes than that would be left.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=9))]
    replicas: Option<u32>,
    /// Moves the replicas of a running node even during a peak, or in the two hours before one.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    confirm: Confirm,
}

#[derive(clap::Args)]
pub struct Replace {
    /// The number of the lost node.
    node: u64,
    /// The number of the new node (default: the same number, for a node that runs again with an empty disk).
    #[arg(long, value_name = "NODE")]
    with: Option<u64>,
    #[command(flatten)]
    addresses: Addresses,
    /// Moves the replicas of a running node even during a peak, or in the two hours before one.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    confirm: Confirm,
}

impl Addresses {
    fn request(self, node: u64) -> AddNodeRequest {
        AddNodeRequest { node, endpoint: self.endpoint, peer_endpoint: self.peer_endpoint }
    }
}

/// Runs `cluster rebalance`.
pub async fn run(context: &mut Context, options: Options) -> Result<(), Failure> {
    let replicas = options.replicas.unwrap_or(0);
    if !options.plan {
        // Scripts have always lowered the count without --yes.
        if options.confirm.is_interactive(context.out.format)
            && let Some(lowering) = lowering(context, options.replicas).await?
        {
            options.confirm.ask(&format!("{lowering} deletes copies of the data, which"))?;
        }
        let request = RebalanceRequest { replicas, force: options.force, ..Default::default() };
        let (replicas, moved) = move_all(context, request).await?;
        return match context.out.is_json() {
            true => context.out.json(&json!({ "replicas": replicas, "moved": json::values(&moved)? })),
            false => context.out.line(&format!("the cluster is balanced after {}", plural(moved.len(), "move"))),
        };
    }
    let plan = context.client.send(PlanRebalanceRequest { replicas, ..Default::default() }).await?;
    if context.out.is_json() {
        return context.out.message(&plan);
    }
    let mut table = Table::new(&["PARTITION", "FROM", "TO", "VOTERS AFTER"]);
    for one in &plan.moves {
        let node = |node: u64| if node == 0 { String::new() } else { node.to_string() };
        let voters: Vec<String> = one.voters.iter().map(u64::to_string).collect();
        table.row([one.partition.to_string(), node(one.from), node(one.to), voters.join(",")]);
    }
    let (moves, replicas) = (plural(plan.moves.len(), "move"), plural(plan.replicas as usize, "replica"));
    context.out.line(&format!("{moves}, for {replicas} of each partition"))?;
    if !plan.objection.is_empty() {
        context.out.line(&format!("warning: --apply needs --force, because {}", clean(&plan.objection)))?;
    }
    if !plan.obstacle.is_empty() {
        context.out.line(&format!("warning: --apply would fail, because {}", clean(&plan.obstacle)))?;
    }
    context.out.section(&table)
}

/// Describes the change of the replica count that a rebalance would make, if it lowers the count.
async fn lowering(context: &Context, wanted: Option<u32>) -> Result<Option<String>, Failure> {
    let status = context.client.cluster_status().await?;
    let wanted = match wanted {
        Some(wanted) => wanted,
        // The first rebalance uses the option cluster.replicas.
        None if status.replicas == 0 => context.client.send(PlanRebalanceRequest::default()).await?.replicas,
        None => status.replicas,
    };
    let now = if status.replicas == 0 { status.nodes.len() as u32 } else { status.replicas };
    Ok((wanted < now).then(|| format!("lowering the replica count from {now} to {wanted}")))
}

/// Runs `cluster add-node`.
pub async fn add(context: &mut Context, node: u64, addresses: Addresses) -> Result<(), Failure> {
    let answer = copies::watch(context, context.patient().add_node(addresses.request(node))).await?;
    answer.warnings.iter().for_each(|warning| warn(context.out.format, &clean(warning)));
    founders::retire(context);
    let count = votes(&answer.partitions, node);
    let next = if count == 0 { "; `bosingak cluster rebalance --apply` gives it its share" } else { "" };
    context.out.print(&answer, &format!("node {node} votes in {}{next}", plural(count, "partition")))
}

/// Runs `cluster remove-node`.
pub async fn remove(context: &mut Context, options: Remove) -> Result<(), Failure> {
    let Remove { node, replicas, force, confirm } = options;
    let lowered = if replicas.is_some() { lowering(context, replicas).await? } else { None };
    confirm.ask(&format!("removing node {node}{}", lowered.map(|it| format!(" and {it}")).unwrap_or_default()))?;
    // RemoveNode would make the moves too, but without progress.
    let mut wanted = context.member_status().await?.replicas;
    if wanted != 0 || replicas.is_some() {
        let request = RebalanceRequest { replicas: replicas.unwrap_or(0), without: node, repair_only: true, force };
        (wanted, _) = move_all(context, request).await?;
    }
    let answer = context.patient().remove_node(RemoveNodeRequest { node }).await?;
    if answer.partitions.iter().any(|partition| (1..wanted as usize).contains(&partition.voters.len())) {
        warn(context.out.format, &format!("fewer than {wanted} nodes store each partition until you add a node"));
    }
    founders::retire(context);
    advise_retirement(context, node);
    context.out.print(&answer, &format!("node {node} is removed from {}", plural(answer.partitions.len(), "partition")))
}

/// No node calls a former member, so nothing would stop it from bootstrapping.
fn advise_retirement(context: &Context, node: u64) {
    let advice = format!(
        "disable the service of node {node}, and remove its address from all clients: with an empty disk and without \
         cluster.join, it could start a second cluster"
    );
    remark(context.out.format, &advice);
}

/// Runs `cluster replace-node`. Each step is skipped or harmless if an earlier run has made it.
pub async fn replace(context: &mut Context, options: Replace) -> Result<(), Failure> {
    let Replace { node, with, addresses, force, confirm } = options;
    let (new, client) = (with.unwrap_or(node), context.patient());
    let status = context.member_status().await?;
    let member = |id: u64| status.nodes.iter().find(|member| member.node == id);
    if new != node && member(node).is_none() && member(new).is_none() {
        let message = format!("expected a member of the cluster, got {node}");
        return Err(Failure::usage("NODE", message, "`bosingak cluster status` lists the members"));
    }
    // This continues an interrupted replacement, but it may also be a mistyped number.
    let both = member(node).zip(member(new)).filter(|_| new != node);
    if let Some((old, existing)) = both {
        let left = plural(status.nodes.len() - 1, "node");
        let is_too_few = !old.lost_data && status.nodes.len() <= status.replicas as usize;
        if is_too_few || existing.endpoint != addresses.endpoint {
            let message =
                format!("expected the number of a new node, but node {new} is the member at {}", existing.endpoint);
            return Err(Failure::usage(
                "--with",
                clean(&message),
                "the `node.id` of an empty node with `cluster.join = true`",
            ));
        }
        warn(context.out.format, &format!("node {new} is a member already, so this leaves the cluster with {left}"));
    }
    confirm.ask(&format!("replacing node {node}"))?;
    // A number cannot be a member twice, so an emptied node leaves before it joins.
    if new == node && member(node).is_some_and(|member| member.lost_data) {
        client.remove_node(RemoveNodeRequest { node }).await?;
    }
    if both.is_none() {
        remark(context.out.format, &format!("adding node {new}"));
    }
    let mut answer = copies::watch(context, client.add_node(addresses.request(new))).await?;
    if new != node && member(node).is_some() {
        if status.replicas != 0 {
            move_all(context, RebalanceRequest { replicas: 0, without: node, repair_only: true, force }).await?;
        }
        answer.partitions = client.remove_node(RemoveNodeRequest { node }).await?.partitions;
        advise_retirement(context, node);
    }
    answer.warnings.iter().for_each(|warning| warn(context.out.format, &clean(warning)));
    founders::retire(context);
    let partitions = plural(votes(&answer.partitions, new), "partition");
    // A repeated command cannot be distinguished from a mistyped number, so neither reports a replacement.
    let outcome = match member(node) {
        None if new != node => format!("node {node} is not a member; node {new} is a member already"),
        Some(member) if new == node && !member.lost_data => format!("node {node} is a member already"),
        _ if both.is_some() => format!("node {node} is removed; node {new} is a member already"),
        _ => format!("node {new} has replaced node {node}"),
    };
    context.out.print(&answer, &format!("{outcome}, and votes in {partitions}"))
}

/// Returns the number of partitions in which a node votes.
pub fn votes(partitions: &[PartitionStatus], node: u64) -> usize {
    partitions.iter().filter(|partition| partition.voters.contains(&node)).count()
}

/// Makes moves until none is left, and reports each. Returns the replica count and the moves that have finished.
async fn move_all(context: &Context, request: RebalanceRequest) -> Result<(u32, Vec<ReplicaMove>), Failure> {
    copies::watch(context, move_each(context, request)).await
}

async fn move_each(context: &Context, mut request: RebalanceRequest) -> Result<(u32, Vec<ReplicaMove>), Failure> {
    let policy = context.patient().policy();
    let client = context.client.with_policy(Policy { attempt: ATTEMPT.min(policy.attempt), ..policy });
    let (mut moved, mut announced) = (Vec::new(), None);
    loop {
        let answer = client.send(request).await?;
        // The cluster keeps the count. Sending it again would undo another operator's later change.
        request.replicas = 0;
        let total = moved.len() + answer.moves.len();
        if let Some(finished) = answer.finished {
            remark(context.out.format, &format!("{}/{} {}: done", moved.len() + 1, total + 1, describe(&finished)));
            moved.push(finished);
        } else if let Some(running) = answer.moves.first().filter(|running| announced.as_ref() != Some(*running)) {
            remark(context.out.format, &format!("{}/{total} {}: in progress", moved.len() + 1, describe(running)));
            announced = Some(running.clone());
        }
        if answer.moves.is_empty() {
            return Ok((answer.replicas, moved));
        }
    }
}

fn describe(one: &ReplicaMove) -> String {
    match (one.partition, one.from, one.to) {
        (partition, 0, to) => format!("copy partition {partition} to node {to}"),
        (partition, from, 0) => format!("remove partition {partition} from node {from}"),
        (partition, from, to) => format!("move partition {partition} from node {from} to node {to}"),
    }
}

/// Parses `HOST:PORT`, also from a URL.
fn host_and_port(text: &str) -> Result<String, String> {
    let address = text.strip_prefix("http://").or(text.strip_prefix("https://")).unwrap_or(text).trim_end_matches('/');
    let valid = address.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok_and(|port| port != 0)
    });
    if valid { Ok(address.to_string()) } else { Err("expected HOST:PORT, as in 10.0.0.4:7300".into()) }
}
