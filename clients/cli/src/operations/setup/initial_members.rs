//! Turns the initial members into joining nodes, in the folder that `bosingak setup` wrote, once their cluster has
//! grown.
//!
//! An initial member that starts with an empty disk looks for its cluster only at the nodes in its `cluster.members`.
//! If those have left or are empty too, it could bootstrap a second cluster. A node with `cluster.join` never
//! bootstraps. `setup` cannot make this change when it adds a node, because the first cluster may not have started yet.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use super::CONFIG_FILE;
use super::plan::{self, SetupPlan};
use crate::common::Context;
use crate::common::failure::Failure;
use crate::common::output::{print_note, warn};

/// Updates the folder that holds this CLI's access file (the cluster's addresses and the credentials), if `setup` wrote
/// it. The cluster must just have changed its members, which proves that it exists.
pub fn rewrite_configs_to_join(context: &Context) {
    let Some(dir) = context.access_file.as_deref().and_then(Path::parent) else { return };
    let format = context.out.format;
    let report = |path: &Path| {
        let path = path.display();
        print_note(format, &format!("{path} now has `join = \"true\"`; make the same change in the node's own copy"));
    };
    if let Err(failure) = update_folder(dir, report) {
        warn(format, &format!("the initial members in the folder of `setup` were not updated: {}", failure.message()));
    }
}

fn update_folder(dir: &Path, report: impl Fn(&Path)) -> Result<(), Failure> {
    // `joins` is false for an initial member, and true for a node that was added later.
    let has_grown =
        |plan: &SetupPlan| plan.nodes.iter().any(|node| node.joins) && plan.nodes.iter().any(|node| !node.joins);
    let Some(mut plan) = SetupPlan::read(dir)?.filter(has_grown) else { return Ok(()) };
    let file_error = |path: &Path, error: std::io::Error| Failure::error(format!("{}: {error}", path.display()));
    for node in plan.nodes.iter_mut().filter(|node| !node.joins) {
        node.joins = true;
        let path = dir.join(format!("node-{}", node.id)).join(CONFIG_FILE);
        let text = match input::file::read_text(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            text => text.map_err(|error| file_error(&path, error))?,
        };
        if let Some(text) = with_join_option(&text) {
            // Writing in place keeps the owner and the mode, so a node that uses this file can still read it.
            fs::write(&path, text).map_err(|error| file_error(&path, error))?;
            report(&path);
        }
    }
    let path = dir.join(plan::PLAN_FILE);
    fs::write(&path, plan.to_toml()?).map_err(|error| file_error(&path, error))
}

/// Replaces the list of members in a configuration with the option `join`. Returns `None` if it has no such list, or
/// the result is not valid TOML.
fn with_join_option(config: &str) -> Option<String> {
    let start = config.find("\nmembers = [")? + 1;
    // An IPv6 address has brackets too, so try each `]` as the end of the list, until the result is valid TOML.
    config[start..].match_indices(']').find_map(|(end, _)| {
        let text = format!("{}join = \"true\"{}", &config[..start], &config[start + end + 1..]);
        text.parse::<toml::Table>().is_ok().then_some(text)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_list_of_members_is_replaced() {
        let config = |line: &str| format!("[cluster]\n{line} # ours\n\n[tls]\nmode = \"on\"\n");
        for members in ["members = [\"1=a:1/a:2\"]", "members = [\n  \"1=[::1]:1/[::1]:2\",\n]"] {
            assert_eq!(with_join_option(&config(members)), Some(config("join = \"true\"")));
        }
        for other in ["join = \"true\"", "# members = []", "join = \"false\"\nmembers = []"] {
            assert_eq!(with_join_option(&config(other)), None);
        }
    }
}
