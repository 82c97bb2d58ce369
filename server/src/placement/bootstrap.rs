//! Bootstraps a cluster. With `cluster.replicas`, the initial members first exchange their availability zones, and each
//! calculates the same *layout* from them: the nodes that hold each partition.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use futures::TryFutureExt;
use node::cluster::protocol::{self, BootstrapOptions};
use node::{Node, config};
use serde::{Deserialize, Serialize};

use super::planner::{self, Goal, Host};

/// The file in the data directory that has the first layout. An interrupted bootstrap must continue with that layout,
/// even if the options or the zones have changed since.
const LAYOUT_FILE: &str = "BOOTSTRAP";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

#[derive(Deserialize, Serialize)]
struct FirstLayout {
    /// The number of replicas of each partition.
    replicas: u32,
    /// The node ids of the voters, by partition.
    voters: Vec<Vec<u64>>,
}

/// Bootstraps the cluster, unless the data directory already belongs to one.
pub(crate) async fn run(node: &Node, own_member: raft::Member) -> anyhow::Result<()> {
    let config = node.config();
    let raft = node.raft();
    let members = if config.initial_members.is_empty() { vec![own_member] } else { config.initial_members.clone() };
    let mut first_layout = read_layout(&config.data_dir)
        .with_context(|| format!("cannot read {}", config.data_dir.join(LAYOUT_FILE).display()))?;
    // A node without any replica is new, unless it has finished a bootstrap before. Then it was removed from its
    // cluster, and must not calculate a new layout.
    let was_removed = first_layout.is_some() && node.cluster().layout.replicas_per_partition().is_some();
    if raft.group_statuses().iter().all(|group| group.health == raft::Health::NoReplica) && !was_removed {
        first_layout = match config.initial_replica_count {
            Some(replicas) => {
                // The layout waits for all members. Meanwhile, fail as soon as one of them knows that this node has
                // lost its data.
                let data_loss_check = raft.fail_if_own_data_lost(&members).err_into::<anyhow::Error>();
                Some(tokio::try_join!(calculate_layout(node, &members, replicas).err_into(), data_loss_check)?.0)
            }
            None => None,
        };
        write_layout(&config.data_dir, first_layout.as_ref())
            .with_context(|| format!("cannot write {}", config.data_dir.join(LAYOUT_FILE).display()))?;
    }
    let replicas = match first_layout {
        Some(first_layout) => {
            raft.bootstrap_with_placement(&members, &first_layout.voters).await.map(|()| Some(first_layout.replicas))?
        }
        None => {
            raft.bootstrap(&members).await?;
            // A restored cluster has one node, and gets its replica count here.
            if config.initial_replica_count.is_some() && is_only_member(node).await {
                config.initial_replica_count
            } else {
                None
            }
        }
    };
    if let Some(replicas) = replicas {
        node.cluster().layout.set_initial_replica_count(raft, replicas).await;
    }
    Ok(())
}

async fn calculate_layout(node: &Node, members: &[raft::Member], replicas: u32) -> Result<FirstLayout, config::Error> {
    let own_options = BootstrapOptions::from(node.config());
    let mut hosts = Vec::new();
    for member in members {
        let member_options =
            if member.node == node.raft().id() { own_options.clone() } else { fetch_options(node, member).await };
        let differences = [
            ("cluster.replicas", own_options.replicas.to_string(), member_options.replicas.to_string()),
            ("cluster.partitions", own_options.partitions.to_string(), member_options.partitions.to_string()),
            ("cluster.members", format!("{:?}", own_options.members), format!("{:?}", member_options.members)),
        ];
        if let Some((option, here, there)) = differences.into_iter().find(|(_, here, there)| here != there) {
            return Err(config::Error::Unusable(format!(
                "{option} differs between the initial members: {here} here, but {there} on node {}. Give all of them \
                 the same value. If the cluster exists already, start this node with cluster.join = true",
                member.node
            )));
        }
        hosts.push(Host { node: member.node, zone: member_options.zone, accepts_new_replicas: true });
    }
    hosts.sort_by_key(|host| host.node);
    // The empty lists are the current voters of each partition.
    let voters =
        planner::best_layout(&hosts, &vec![Vec::new(); own_options.partitions as usize], replicas, Goal::Balance);
    Ok(FirstLayout { replicas, voters })
}

/// Asks an initial member for its options until it responds.
async fn fetch_options(node: &Node, member: &raft::Member) -> BootstrapOptions {
    let mut is_first_failure = true;
    loop {
        let error =
            match protocol::GET_BOOTSTRAP_OPTIONS.ask_at_address(node.raft(), member, &(), RESPONSE_TIMEOUT).await {
                Ok(options) => return options,
                Err(error) => error,
            };
        if std::mem::take(&mut is_first_failure) {
            tracing::info!(peer = member.node, %error, "bootstrap is waiting until every initial member is reachable");
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Returns whether this node is the only member. Waits briefly, because a replica that has just started lists none.
async fn is_only_member(node: &Node) -> bool {
    let members = async {
        loop {
            match node.raft().groups()[0].status().replicas.len() {
                0 => tokio::time::sleep(RETRY_PAUSE).await,
                count => return count,
            }
        }
    };
    tokio::time::timeout(RESPONSE_TIMEOUT, members).await.is_ok_and(|count| count == 1)
}

fn read_layout(dir: &Path) -> anyhow::Result<Option<FirstLayout>> {
    match fs::read(dir.join(LAYOUT_FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => Ok(Some(serde_json::from_slice(&text?)?)),
    }
}

/// Writes the file durably, or removes that of an earlier attempt.
fn write_layout(dir: &Path, first_layout: Option<&FirstLayout>) -> std::io::Result<()> {
    match first_layout {
        Some(first_layout) => raft::write_atomically(dir, LAYOUT_FILE, &serde_json::to_vec(first_layout)?),
        None if dir.join(LAYOUT_FILE).exists() => {
            fs::remove_file(dir.join(LAYOUT_FILE)).and_then(|()| File::open(dir)?.sync_all())
        }
        None => Ok(()),
    }
}
