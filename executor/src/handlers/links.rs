//! The dependencies and child counts of a delivery, in the API's JSON form, for commands and HTTP receivers.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proto::v1::{ChildCounts, Dependency};
use serde_json::{Value, json};

use crate::delivery::Delivery;

/// Returns the list of dependencies, unless there is none. An output is marked as omitted if it would take the text
/// beyond `bytes_max`.
pub(super) fn dependencies(delivery: &Delivery, bytes_max: usize) -> Option<String> {
    let all = Some(delivery.dependencies()).filter(|all| !all.is_empty())?;
    let entry = |one: &Dependency, output: &str, omitted: bool| {
        let state = one.state().as_str_name();
        json!({ "id": one.id, "state": state, "output": output, "outputOmitted": omitted })
    };
    let without_outputs = Value::from_iter(all.iter().map(|one| entry(one, "", false)));
    let mut room = bytes_max.saturating_sub(without_outputs.to_string().len());
    let entries = all.iter().map(|one| {
        let output = STANDARD.encode(&one.output);
        let Some(left) = room.checked_sub(output.len()) else { return entry(one, "", true) };
        room = left;
        entry(one, &output, one.output_omitted)
    });
    Some(Value::from_iter(entries).to_string())
}

/// Returns the counts of a parent's children.
pub(super) fn child_counts(delivery: &Delivery) -> Option<String> {
    let ChildCounts { total, completed, failed, cancelled, .. } = delivery.child_counts()?;
    Some(json!({ "total": total, "completed": completed, "failed": failed, "cancelled": cancelled }).to_string())
}
