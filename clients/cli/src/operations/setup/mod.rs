//! `bosingak setup`: writes all files for a cluster with TLS and API keys.
//!
//! The folder gets a CA, a subfolder for each node, and the operator's access file, which holds a client's addresses
//! and credentials. A node's subfolder has its certificate, its configuration, the API keys, and the gift key.
//!
//! The module `initial_members` later rewrites the configurations of the first nodes, so that they join instead of
//! bootstrapping.

pub mod initial_members;
mod kubernetes;
mod node;
mod plan;

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde_json::json;
use tls::ApiKey;
use tls::folder::{API_KEYS_FILE, GIFT_KEY_FILE, OPERATOR_KEY_ID, SecretsFolder};

use self::node::PlannedNode;
use self::plan::SetupPlan;
use crate::common::failure::Failure;
use crate::common::output::Output;

const CONFIG_FILE: &str = "bosingakd.toml";
const EXAMPLE_COMMAND: &str = "bosingak setup shop --node 1=10.0.0.1 --node 2=10.0.0.2 --node 3=10.0.0.3";

#[derive(clap::Args)]
pub struct SetupOptions {
    /// The folder for the files. A second run adds nodes and keeps the existing files.
    folder: PathBuf,
    /// A node's number, its address, and other names that callers use for it. PORT (default: 7300) is for clients, and
    /// the next two ports are for peers and metrics. Can be repeated.
    #[arg(long = "node", value_name = "N=HOST[:PORT][,NAME...]", value_parser = PlannedNode::parse)]
    nodes: Vec<PlannedNode>,
    /// Makes the nodes pods of the Helm chart in this Kubernetes namespace, and writes their Secret to secret.json.
    #[arg(long, value_name = "NAMESPACE", value_parser = kubernetes::parse_namespace)]
    kubernetes: Option<String>,
    /// Adds the missing pods from 1 to N (default in the first run: 3).
    #[arg(long, value_name = "N", requires = "kubernetes", value_parser = clap::value_parser!(u64).range(1..=32))]
    pods: Option<u64>,
    /// A node's number and its zone, such as a rack or an availability zone. Can be repeated.
    #[arg(long = "zone", value_name = "N=ZONE", value_parser = node::parse_zone)]
    zones: Vec<(u64, String)>,
    /// The number of nodes that store each partition (default: 3).
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=9))]
    replicas: Option<u32>,
    /// The number of partitions (default: 16). Only a restore can change it later.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_024))]
    partitions: Option<u32>,
    /// The name of the cluster (default: the name of the folder).
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// The public URL prefix of gift links, such as `https://gift.example.com/g/`. Gifts need it.
    #[arg(long, value_name = "URL")]
    link_base: Option<String>,
    /// Issues new certificates for all nodes and access files. The CA and the API keys do not change.
    #[arg(long)]
    renew: bool,
}

/// Writes the missing files, and with `--renew` new certificates.
pub fn run(out: &mut Output, mut options: SetupOptions) -> Result<(), Failure> {
    kubernetes::add_pods(&mut options)?;
    let plan = SetupPlan::from_options(&options)?;
    let node_ids = plan.node_ids();
    let addresses = plan.client_urls();
    let mut folder = SecretsFolder::open(&options.folder, SystemTime::now())?;
    check_secrets_exist(&plan, &folder, &node_ids)?;
    for node in &plan.nodes {
        // An interrupted run may have issued a new node's certificate for other hosts. So replace it for the nodes that
        // this run adds.
        folder.write_node_certificate(node.id, &node.hosts, options.renew || plan.added.contains(&node.id))?;
    }
    folder.ensure_nodes_have_gift_key(&node_ids)?;
    // The first run also creates the operator's key, and its access file with these addresses.
    folder.ensure_nodes_have_api_keys(&node_ids, &addresses)?;
    folder.write_if_changed(options.folder.join(plan::PLAN_FILE), &plan.to_toml()?)?;

    let mut next_steps = Vec::new();
    let operator_command = format!("bosingak --access {}", folder.access_file_path(OPERATOR_KEY_ID).display());
    for node in &plan.nodes {
        let config = folder.node_dir(node.id).join(CONFIG_FILE);
        if config.exists() {
            continue;
        }
        if plan.kubernetes.is_none() {
            next_steps.push(format!("bosingakd serve --config {}   # on {}", config.display(), node.hosts[0]));
        }
        // A node that was added after the bootstrap must join the running cluster.
        if node.joins {
            next_steps.push(format!(
                "{operator_command} cluster add-node {} --endpoint {} --peer-endpoint {}",
                node.id,
                node.client_address(),
                node.peer_address()
            ));
        }
        folder.write_if_changed(config, &plan.node_config_text(node))?;
    }
    if plan.needs_rebalance() {
        next_steps.push(format!("{operator_command} cluster rebalance --apply"));
    }
    if options.renew {
        folder.renew_access_files(&addresses)?;
        next_steps.push(copy_step(&plan, "node.pem and node.key", "the access files to their callers"));
    }
    next_steps.push(format!("{operator_command} cluster status"));
    next_steps.push(format!("# keep {} off the nodes", options.folder.join("ca.key").display()));
    let first_steps = kubernetes::write_secret(&options.folder, &plan, &mut folder)?;
    print_summary(out, &folder, &[first_steps, next_steps].concat())
}

/// Fails if the secrets of an earlier run are gone. New ones would not match those of the running cluster.
fn check_secrets_exist(plan: &SetupPlan, folder: &SecretsFolder, node_ids: &[u64]) -> Result<(), Failure> {
    let is_lost = |name: &&str| !node_ids.iter().any(|id| folder.node_dir(*id).join(name).exists());
    if let Some(name) = [API_KEYS_FILE, GIFT_KEY_FILE].into_iter().find(is_lost).filter(|_| plan.has_earlier_run) {
        let failure = Failure::error(format!("no node's folder has {name}, and a new one would not match the cluster"));
        return Err(
            failure.with_hint_if_missing(format!("copy it from a node to {}", folder.node_dir(node_ids[0]).display()))
        );
    }
    Ok(())
}

/// Adds a key to a folder of `setup`, for `api-key new --in`.
pub fn add_api_key(out: &mut Output, dir: &Path, key: &ApiKey) -> Result<(), Failure> {
    let plan = SetupPlan::read(dir)?.ok_or_else(|| not_set_up_failure("--in", dir))?;
    let mut folder = SecretsFolder::open(dir, SystemTime::now())?;
    folder.add_api_key(&plan.node_ids(), key, &plan.client_urls())?;
    let mut next_steps = kubernetes::write_secret(dir, &plan, &mut folder)?;
    let for_caller = format!("{} to the caller", folder.access_file_path(&key.id).display());
    next_steps.push(copy_step(&plan, API_KEYS_FILE, &for_caller));
    print_summary(out, &folder, &next_steps)
}

/// Tells the operator which files to copy. Pods get theirs from the Secret.
fn copy_step(plan: &SetupPlan, node_files: &str, for_callers: &str) -> String {
    match plan.kubernetes {
        Some(_) => format!("# copy {for_callers}"),
        None => format!("# copy {node_files} to each node (no restart), and {for_callers}"),
    }
}

fn not_set_up_failure(argument: &str, dir: &Path) -> Failure {
    let message = format!("expected a folder of `bosingak setup`, but {} has no {}", dir.display(), plan::PLAN_FILE);
    Failure::usage(argument, message, EXAMPLE_COMMAND)
}

fn print_summary(out: &mut Output, folder: &SecretsFolder, next_steps: &[String]) -> Result<(), Failure> {
    let mut written: Vec<String> = folder.written_files().iter().map(|path| path.display().to_string()).collect();
    written.sort();
    if out.is_json() {
        return out.write_json(&json!({ "written": written }));
    }
    if written.is_empty() {
        return out.write_line("all files are there; nothing was changed");
    }
    out.write_line(&format!("written:\n  {}\nnext:\n  {}", written.join("\n  "), next_steps.join("\n  ")))
}
