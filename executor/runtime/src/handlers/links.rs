//! The dependencies and child counts of a delivery, in the API's JSON form, for the shell commands of `--exec` and the
//! receivers of `--http`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proto::v1::{ChildCounts, Dependency};
use serde_json::{Value, json};

use crate::delivery::Delivery;

/// Returns the list of dependencies, unless there is none. An output is marked as omitted if it would take the text
/// beyond `bytes_max`.
pub(super) fn dependencies_json(delivery: &Delivery, bytes_max: usize) -> Option<String> {
    let dependencies = Some(delivery.dependencies()).filter(|dependencies| !dependencies.is_empty())?;
    let entry = |dependency: &Dependency, output: &str, omitted: bool| {
        let state = dependency.state().as_str_name();
        json!({ "id": dependency.id, "state": state, "output": output, "outputOmitted": omitted })
    };
    let without_outputs = Value::from_iter(dependencies.iter().map(|dependency| entry(dependency, "", false)));
    let mut bytes_left = bytes_max.saturating_sub(without_outputs.to_string().len());
    let entries = dependencies.iter().map(|dependency| {
        let output = STANDARD.encode(&dependency.output);
        let Some(left) = bytes_left.checked_sub(output.len()) else { return entry(dependency, "", true) };
        bytes_left = left;
        entry(dependency, &output, dependency.output_omitted)
    });
    Some(Value::from_iter(entries).to_string())
}

/// Returns the counts of a parent's children.
pub(super) fn child_counts_json(delivery: &Delivery) -> Option<String> {
    let ChildCounts { total, completed, failed, cancelled, .. } = delivery.child_counts()?;
    Some(json!({ "total": total, "completed": completed, "failed": failed, "cancelled": cancelled }).to_string())
}
