//! `bosingak cluster scrub`, and the lines of `cluster status` about erased data on disk.

use proto::admin::v1::{ErasedData, ScrubRequest, StatusResponse};

use crate::common::failure::{EXIT_PARTIAL_OR_UNHEALTHY, Failure};
use crate::common::output::print_note;
use crate::common::table::escape_controls;
use crate::common::{Context, timestamp};

pub async fn run(context: &mut Context) -> Result<u8, Failure> {
    let client = context.client_with_long_timeout();
    let mut request = ScrubRequest::default();
    let mut last_reported = Vec::new();
    let response = loop {
        let response = client.send(request).await?;
        // `erased_at` is set while a node still has erased data. The other remaining nodes are in an unknown state, and
        // the command does not wait for them.
        if response.remaining.iter().all(|node| node.erased_at.is_none()) {
            break response;
        }
        let lines: Vec<String> =
            response.remaining.iter().flat_map(|node| describe(node, "is removing erased data")).collect();
        lines
            .iter()
            .filter(|line| !last_reported.contains(*line))
            .for_each(|line| print_note(context.out.format, line));
        // Keep the cutoff of the first call, so that later erasures do not prolong the wait.
        request.erased_until = response.erased_until;
        last_reported = lines;
    };
    // Only nodes in an unknown state remain, so there is no activity to describe.
    let mut lines: Vec<String> = response.remaining.iter().flat_map(|node| describe(node, "")).collect();
    lines.push(match lines.is_empty() {
        true => format!("no data erased until {} is in a file of any node", timestamp::format(response.erased_until)),
        false => "the scrub is incomplete; run it again when these nodes can confirm it".to_owned(),
    });
    context.out.print_json_or_line(&response, &lines.join("\n"))?;
    Ok(if response.remaining.is_empty() { 0 } else { EXIT_PARTIAL_OR_UNHEALTHY })
}

pub fn pending_scrub_lines(status: &StatusResponse) -> Vec<String> {
    let describe_node = |node: &ErasedData| {
        describe(node, &format!("will remove erased data from its disk by {}", timestamp::format(node.deadline)))
    };
    status.erased_data.iter().flat_map(describe_node).collect()
}

/// Returns the lines about one node. `activity` completes the sentence "node N …" if it still has erased data.
fn describe(data: &ErasedData, activity: &str) -> Vec<String> {
    let node = data.node;
    let mut lines = Vec::new();
    if data.erased_at.is_some() {
        // `obstacle` is the reason why the node's last scrub did not finish.
        let obstacle =
            if data.obstacle.is_empty() { String::new() } else { format!("; {}", escape_controls(&data.obstacle)) };
        lines.push(format!("node {node} {activity}{obstacle}"));
    }
    // `unknown` is the reason why the node's state is not known, such as that it does not respond.
    if !data.unknown.is_empty() {
        lines.push(format!("erased data on node {node} is unknown: {}", escape_controls(&data.unknown)));
    }
    lines
}
