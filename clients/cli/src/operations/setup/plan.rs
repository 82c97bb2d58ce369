//! The accumulated arguments of all runs of `setup`, and the configuration files that are generated from them.

use std::io::ErrorKind;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tls::folder::{API_KEYS_FILE, GIFT_KEY_FILE, TLS_OPTIONS_AND_FILES};
use tls::new_secret;
use toml::Value;

use super::{EXAMPLE_COMMAND, PlannedNode, SetupOptions, kubernetes, not_set_up_failure};
use crate::common::failure::Failure;

/// The name of the plan's file in the folder.
pub const PLAN_FILE: &str = "setup.toml";
/// The default of `--replicas`.
const DEFAULT_REPLICAS: u32 = 3;
/// The default of `--partitions`.
const DEFAULT_PARTITIONS: u32 = 16;

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct SetupPlan {
    cluster: String,
    /// The prefix of the URLs at which recipients open their gifts. Absent unless the operator has named it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    link_base: Option<String>,
    /// Absent in a folder of release 0.2.0, whose nodes all have every partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replicas: Option<u32>,
    /// Absent in a folder of release 0.2.0, whose nodes use the default of `cluster.partitions`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    partitions: Option<u32>,
    /// The Kubernetes namespace, if the nodes are pods.
    pub kubernetes: Option<String>,
    /// The type of the Secret, unique to this folder. Kubernetes cannot change a Secret's type, so it rejects the
    /// Secret of another folder. It is random, because the CA, the keys and the cluster's name can all be replaced.
    ///
    /// Absent if the first run had no `--kubernetes`, as in release 0.5.0. Such a cluster may have an `Opaque` Secret.
    pub secret_type: Option<String>,
    pub nodes: Vec<PlannedNode>,
    /// Whether an earlier run has created the keys. The plan is written after them, so its file proves this.
    #[serde(skip)]
    pub has_earlier_run: bool,
    /// The nodes that this run adds.
    #[serde(skip)]
    pub added: Vec<u64>,
}

impl SetupPlan {
    /// Reads the plan of earlier runs, if there is one.
    pub fn read(dir: &Path) -> Result<Option<SetupPlan>, Failure> {
        let path = dir.join(PLAN_FILE);
        let file_error = |reason: String| Failure::error(format!("{}: {reason}", path.display()));
        let text = match input::file::read_text(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            text => text.map_err(|error| file_error(error.to_string()))?,
        };
        let plan: SetupPlan = input::file::parse_tolerating_unicode_spaces(&text, |text| toml::from_str(text))
            .map_err(|error| file_error(error.to_string()))?;
        if plan.nodes.is_empty() {
            return Err(file_error("nodes: expected at least one".into()));
        }
        plan.nodes.iter().try_for_each(PlannedNode::check).map_err(file_error)?;
        Ok(Some(SetupPlan { has_earlier_run: true, ..plan }))
    }

    /// Returns the plan of earlier runs, extended by the nodes of this run.
    pub fn from_options(options: &SetupOptions) -> Result<SetupPlan, Failure> {
        let cluster = options.cluster.as_deref().map(parse_cluster_name).transpose()?;
        let link_base = options.link_base.as_deref().map(parse_link_base).transpose()?;
        let mut plan = match SetupPlan::read(&options.folder)? {
            Some(plan) => plan,
            None => SetupPlan::for_first_run(options, cluster.clone(), link_base.clone())?,
        };
        for (argument, given, stored) in
            [("--cluster", cluster, Some(&plan.cluster)), ("--link-base", link_base, plan.link_base.as_ref())]
        {
            if given.is_some() && given.as_ref() != stored {
                let stored = stored.map_or("none".to_owned(), |stored| format!("{stored:?}"));
                let hint = format!("change it in {PLAN_FILE} and in the bosingakd.toml of each node");
                return Err(Failure::usage(argument, format!("expected {stored}, as in the first run"), hint));
            }
        }
        if options.replicas.is_some_and(|given| Some(given) != plan.replicas) {
            let hint = "`bosingak cluster rebalance --apply --replicas N` on the running cluster";
            return Err(Failure::usage("--replicas", "expected the number of the first run", hint));
        }
        if options.partitions.is_some_and(|given| Some(given) != plan.partitions) {
            let hint =
                format!("before the first start, change it in {PLAN_FILE} and in the bosingakd.toml of each node");
            return Err(Failure::usage("--partitions", "expected the number of the first run", hint));
        }
        for node in &options.nodes {
            if options.nodes.iter().filter(|other| other.id == node.id).count() > 1 {
                return Err(Failure::usage("--node", format!("expected node {} once", node.id), EXAMPLE_COMMAND));
            }
            plan.add_node(node, options.renew)?;
        }
        for (id, zone) in &options.zones {
            plan.set_zone(*id, zone)?;
        }
        plan.kubernetes = options.kubernetes.clone().or(plan.kubernetes);
        if let Some(namespace) = &plan.kubernetes {
            for node in &plan.nodes {
                let pod = kubernetes::pod_address(node.id, namespace);
                if node.client_address() != pod {
                    let message = format!("expected node {} at {pod}, got {}", node.id, node.client_address());
                    return Err(Failure::usage("--kubernetes", message, "a new folder, or --pods instead of --node"));
                }
            }
        }
        Ok(plan)
    }

    fn for_first_run(
        options: &SetupOptions,
        cluster: Option<String>,
        link_base: Option<String>,
    ) -> Result<SetupPlan, Failure> {
        if options.renew {
            return Err(not_set_up_failure("--renew", &options.folder));
        }
        if options.nodes.is_empty() {
            return Err(Failure::usage("--node", "expected at least one", EXAMPLE_COMMAND));
        }
        let folder = std::path::absolute(&options.folder)?;
        Ok(SetupPlan {
            cluster: cluster
                .map_or_else(|| parse_cluster_name(&folder.file_name().unwrap_or_default().to_string_lossy()), Ok)?,
            link_base,
            replicas: Some(options.replicas.unwrap_or(DEFAULT_REPLICAS)),
            partitions: Some(options.partitions.unwrap_or(DEFAULT_PARTITIONS)),
            kubernetes: None,
            secret_type: options.kubernetes.is_some().then(|| format!("bosingak/setup-folder-{:.16}", new_secret())),
            nodes: Vec::new(),
            has_earlier_run: false,
            added: Vec::new(),
        })
    }

    fn add_node(&mut self, node: &PlannedNode, renews_certificates: bool) -> Result<(), Failure> {
        if let Some(other) = self.nodes.iter().find(|other| other.has_port_conflict(node)) {
            let message = format!("nodes {} and {} share a host: expected ports at least 3 apart", other.id, node.id);
            let hint = format!("--node 1=HOST:7300 --node 2=HOST:7310; delete a node that is gone from {PLAN_FILE}");
            return Err(Failure::usage("--node", message, hint));
        }
        match self.nodes.iter_mut().find(|existing| existing.id == node.id) {
            None => {
                self.added.push(node.id);
                self.nodes.push(PlannedNode { joins: self.has_earlier_run, ..node.clone() });
            }
            Some(existing) if renews_certificates => {
                *existing = PlannedNode { joins: existing.joins, zone: existing.zone.clone(), ..node.clone() }
            }
            Some(existing) if (&existing.hosts, existing.port) == (&node.hosts, node.port) => {}
            Some(existing) => {
                let message = format!(
                    "node {} was set up for {} and port {}",
                    existing.id,
                    existing.hosts.join(", "),
                    existing.port
                );
                return Err(Failure::usage("--node", message, "--renew, to issue a certificate for other names"));
            }
        }
        Ok(())
    }

    /// Sets the zone, such as a rack, of a node that this run adds. The configuration of an earlier node is not written
    /// again.
    fn set_zone(&mut self, id: u64, zone: &str) -> Result<(), Failure> {
        let Some(node) = self.nodes.iter_mut().find(|node| node.id == id) else {
            return Err(Failure::usage("--zone", format!("expected a node of --node, got {id}"), EXAMPLE_COMMAND));
        };
        if node.zone != zone && !(node.zone.is_empty() && self.added.contains(&id)) {
            let message = format!("expected one zone for node {id}, in the run that adds the node");
            return Err(Failure::usage("--zone", message, format!("set node.zone in the bosingakd.toml of node {id}")));
        }
        zone.clone_into(&mut node.zone);
        Ok(())
    }

    /// Returns whether this run adds a node that gets replicas only from a rebalance.
    pub fn needs_rebalance(&self) -> bool {
        let has_more_nodes_than_replicas = self.replicas.is_some_and(|replicas| self.nodes.len() > replicas as usize);
        self.has_earlier_run && !self.added.is_empty() && has_more_nodes_than_replicas
    }

    pub fn node_ids(&self) -> Vec<u64> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    /// Returns the nodes' URLs for access files, the files with which clients connect to the cluster.
    pub fn client_urls(&self) -> Vec<String> {
        self.nodes.iter().map(|node| format!("https://{}", node.client_address())).collect()
    }

    /// Returns the content of the plan's file.
    pub fn to_toml(&self) -> Result<String, Failure> {
        let text = toml::to_string(self).map_err(|error| Failure::error(error.to_string()))?;
        Ok(format!("# The arguments of all runs of `bosingak setup`. Nodes do not read this file.\n{text}"))
    }

    /// Returns the content of a node's configuration file.
    pub fn node_config_text(&self, node: &PlannedNode) -> String {
        // A node that `joins` was added after the cluster's bootstrap.
        let initial_members = self.nodes.iter().filter(|member| !member.joins);
        let members: Vec<_> = initial_members
            .map(|member| format!("{}={}/{}", member.id, member.client_address(), member.peer_address()))
            .collect();
        let membership =
            if node.joins { "join = \"true\"".into() } else { format!("members = {}", Value::from(members)) };
        let id = node.id;
        let [client, peers, admin] = node.listen_addresses();
        let shares_machine = client.ip().is_loopback() || self.nodes.iter().any(|other| other.shares_host(node));
        let data_dir = if shares_machine { format!("data-{id}") } else { "data".into() };
        let advertise_client = node.client_address();
        let advertise_peers = node.peer_address();
        let cluster = Value::from(self.cluster.as_str());
        let link_base = match &self.link_base {
            Some(base) => format!("link_base = {}", Value::from(base.as_str())),
            None => "# Gifts need the public URL of /g/.\n# link_base = \"https://gift.example.com/g/\"".into(),
        };
        let zone = if node.zone.is_empty() { String::new() } else { format!("zone = {}\n", Value::from(&*node.zone)) };
        let replicas = self.replicas.map(|replicas| format!("replicas = {replicas}\n")).unwrap_or_default();
        let partitions = self.partitions.map(|count| format!("partitions = {count}\n")).unwrap_or_default();
        let [ca, certificate, private_key] = TLS_OPTIONS_AND_FILES.map(|(_, file)| file);
        format!(
            r#"# `bosingakd options` lists all options.
[node]
id = {id}
{zone}# In the working directory, which is /var/lib/bosingak for the service.
data = "{data_dir}"

[cluster]
name = {cluster}
{partitions}{replicas}{membership}

[listen]
client = "{client}"
peers = "{peers}"
admin = "{admin}"
advertise_client = "{advertise_client}"
advertise_peers = "{advertise_peers}"

[tls]
mode = "on"
ca_file = "{ca}"
certificate_file = "{certificate}"
private_key_file = "{private_key}"

[api]
keys_file = "{API_KEYS_FILE}"

[gift]
key_file = "{GIFT_KEY_FILE}"
{link_base}
"#
        )
    }
}

fn parse_cluster_name(given: &str) -> Result<String, Failure> {
    let name = input::text::normalize_single_line(given);
    match name.len() {
        1..=64 => Ok(name),
        _ => Err(Failure::usage(
            "--cluster",
            format!("expected a name of 1 to 64 bytes, got {name:?}"),
            "--cluster shop",
        )),
    }
}

fn parse_link_base(given: &str) -> Result<String, Failure> {
    let base = format!("{}/", input::text::fold_lookalikes_and_trim(given).trim_end_matches('/'));
    if base.starts_with("https://") || base.starts_with("http://") {
        return Ok(base);
    }
    let message = format!("expected an https:// or http:// address, got {given:?}");
    Err(Failure::usage("--link-base", message, "--link-base https://gift.example.com/g/"))
}
