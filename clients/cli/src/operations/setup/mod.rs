//! `bosingak setup`: all files that a cluster with TLS and API keys needs.

mod node;
mod plan;

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde_json::json;
use tls::ApiKey;
use tls::folder::{Folder, GIFT_KEY, KEYS, OPERATOR};

use self::node::Node;
use self::plan::Plan;
use crate::common::failure::Failure;
use crate::common::output::Output;

const CONFIG: &str = "bosingakd.toml";
const EXAMPLE: &str = "bosingak setup shop --node 1=10.0.0.1 --node 2=10.0.0.2 --node 3=10.0.0.3";

#[derive(clap::Args)]
pub struct Options {
    /// Where the files go. Running it again adds nodes and keeps what is there.
    folder: PathBuf,
    /// A node, its address, and further names that callers use. PORT (7300) is for clients, the next two for peers and metrics.
    #[arg(long = "node", value_name = "N=HOST[:PORT][,NAME...]", value_parser = Node::parse)]
    nodes: Vec<Node>,
    /// Name of the cluster [default: that of the folder].
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// What links to gifts begin with [default: /g/ of the first node].
    #[arg(long, value_name = "URL")]
    link_base: Option<String>,
    /// Issue new certificates for all nodes and access files. The CA and the API keys stay.
    #[arg(long)]
    renew: bool,
}

/// Writes what is missing, and with `--renew` new certificates.
pub fn run(out: &mut Output, options: Options) -> Result<(), Failure> {
    let plan = Plan::of(&options)?;
    let (ids, addresses) = (plan.ids(), plan.addresses());
    let mut folder = Folder::open(&options.folder, SystemTime::now())?;
    let is_lost = |name: &&str| !ids.iter().any(|id| folder.node(*id).join(name).exists());
    if let Some(name) = [KEYS, GIFT_KEY].into_iter().find(is_lost).filter(|_| plan.has_secrets) {
        let failure = Failure::error(format!("no node's folder has {name}, and a new one would not fit the cluster"));
        return Err(failure.or_hint(format!("copy it from a node to {}", folder.node(ids[0]).display())));
    }
    for node in &plan.nodes {
        // A run that did not finish may have certified a new node for other hosts.
        folder.certify(node.id, &node.hosts, options.renew || plan.added.contains(&node.id))?;
    }
    folder.share_gift_key(&ids)?;
    folder.share_keys(&ids, &addresses)?;
    folder.write(options.folder.join(plan::FILE), &plan.text()?)?;

    let mut next = Vec::new();
    let operator = format!("bosingak --access {}", folder.access(OPERATOR).display());
    for node in &plan.nodes {
        let config = folder.node(node.id).join(CONFIG);
        if config.exists() {
            continue;
        }
        next.push(format!("bosingakd serve --config {}   # on {}", config.display(), node.hosts[0]));
        if node.joins {
            next.push(format!(
                "{operator} cluster add-node {} --endpoint {} --peer-endpoint {}",
                node.id,
                node.client(),
                node.peers()
            ));
        }
        folder.write(config, &plan.config(node))?;
    }
    if options.renew {
        folder.renew_access(&addresses)?;
        next.push(
            "# copy node.pem and node.key to each node (no restart), and the access files to their callers".into(),
        );
    }
    next.push(format!("{operator} cluster status"));
    next.push(format!("# keep {} off the nodes", options.folder.join("ca.key").display()));
    report(out, &folder, &next)
}

/// `api-key new --in`.
pub fn add_key(out: &mut Output, dir: &Path, key: &ApiKey) -> Result<(), Failure> {
    let plan = Plan::read(dir)?.ok_or_else(|| not_set_up("--in", dir))?;
    let mut folder = Folder::open(dir, SystemTime::now())?;
    folder.add_key(&plan.ids(), key, &plan.addresses())?;
    let next =
        format!("# copy {KEYS} to each node (no restart), and {} to the caller", folder.access(&key.id).display());
    report(out, &folder, &[next])
}

fn not_set_up(argument: &str, dir: &Path) -> Failure {
    let message = format!("expected a folder of `bosingak setup`, but {} has no {}", dir.display(), plan::FILE);
    Failure::usage(argument, message, EXAMPLE)
}

fn report(out: &mut Output, folder: &Folder, next: &[String]) -> Result<(), Failure> {
    let mut written: Vec<String> = folder.written().iter().map(|path| path.display().to_string()).collect();
    written.sort();
    if out.is_json() {
        return out.json(&json!({ "written": written }));
    }
    if written.is_empty() {
        return out.line("all files are there; nothing was changed");
    }
    out.line(&format!("written:\n  {}\nnext:\n  {}", written.join("\n  "), next.join("\n  ")))
}
