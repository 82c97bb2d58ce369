//! The pods of the Helm chart in `packaging/helm`, and the Secret from which they read their files.
//!
//! The Secret is derived from the nodes' folders, so every run writes it again.

use std::collections::BTreeMap;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;
use tls::folder::{API_KEYS_FILE, GIFT_KEY_FILE, SecretsFolder};

use super::{CONFIG_FILE, Failure, PlannedNode, SetupOptions, SetupPlan};

pub fn parse_namespace(text: &str) -> Result<String, &'static str> {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    let is_valid = text.bytes().all(is_allowed) && tls::certificate::is_valid_host(&format!("{text}.svc"));
    is_valid.then(|| text.into()).ok_or("expected a DNS label in lower case, such as jobs")
}

/// Returns the address of a node's pod in the chart's headless Service.
pub fn pod_address(id: u64, namespace: &str) -> String {
    format!("bosingak-{id}.bosingak-nodes.{namespace}.svc:7300")
}

/// Adds a `--node` for each pod that has none, in this run or an earlier one.
pub fn add_pods(options: &mut SetupOptions) -> Result<(), Failure> {
    let Some(namespace) = &options.kubernetes else { return Ok(()) };
    let earlier = SetupPlan::read(&options.folder)?.map(|plan| plan.nodes).unwrap_or_default();
    for id in 1..=options.pods.unwrap_or(if earlier.is_empty() { 3 } else { 0 }) {
        if earlier.iter().chain(&options.nodes).all(|node| node.id != id) {
            // Callers also come through the Service `bosingak`, and through `kubectl port-forward`.
            let node = format!("{id}={},bosingak.{namespace}.svc,localhost", pod_address(id, namespace));
            options.nodes.push(PlannedNode::parse(&node).map_err(Failure::error)?);
        }
    }
    Ok(())
}

/// Writes the Secret if the plan is for Kubernetes, and returns the operator's next steps.
pub fn write_secret(dir: &Path, plan: &SetupPlan, folder: &mut SecretsFolder) -> Result<Vec<String>, Failure> {
    let Some(namespace) = &plan.kubernetes else { return Ok(Vec::new()) };
    let mut data = BTreeMap::new();
    for id in plan.node_ids() {
        for file in [CONFIG_FILE, "node.pem", "node.key", "ca.pem", API_KEYS_FILE, GIFT_KEY_FILE] {
            let path = folder.node_dir(id).join(file);
            let file_error = |reason| Failure::error(format!("{}: {reason}", path.display()));
            let content = BASE64_STANDARD.encode(std::fs::read(&path).map_err(|error| file_error(error.to_string()))?);
            // A node's own files are named after its pod.
            let name = match file.split_once('.') {
                Some(("bosingakd" | "node", extension)) => format!("bosingak-{id}.{extension}"),
                _ => file.into(),
            };
            // Choosing one of two copies could bring back a revoked API key, or drop a new gift key.
            if data.insert(name, content.clone()).is_some_and(|other| other != content) {
                return Err(file_error("expected the same file in each node's folder, because pods share it".into()));
            }
        }
    }
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": { "name": "bosingak", "namespace": namespace },
        // Without a type, an update could keep that of another folder, and succeed.
        "type": plan.secret_type.as_deref().unwrap_or("Opaque"),
        "data": data,
    });
    let path = dir.join("secret.json");
    folder.write_if_changed(path.clone(), &format!("{secret:#}\n"))?;
    Ok(vec![format!("kubectl apply -f {}   # for the Helm chart with nodes={}", path.display(), plan.nodes.len())])
}
