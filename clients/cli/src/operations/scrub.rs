//! `bosingak cluster scrub`, and the lines of `cluster status` about erased data on disk.

use proto::admin::v1::{ErasedData, ScrubRequest, StatusResponse};

use crate::common::context::Context;
use crate::common::failure::{Failure, PARTIAL};
use crate::common::output::remark;
use crate::common::table::clean;
use crate::common::timestamp;

pub async fn run(context: &mut Context) -> Result<u8, Failure> {
    let (client, mut request, mut shown) = (context.patient(), ScrubRequest::default(), Vec::new());
    let answer = loop {
        let answer = client.send(request).await?;
        if answer.remaining.iter().all(|node| node.erased_at.is_none()) {
            break answer;
        }
        let lines: Vec<String> =
            answer.remaining.iter().flat_map(|node| describe(node, "is removing erased data")).collect();
        lines.iter().filter(|line| !shown.contains(*line)).for_each(|line| remark(context.out.format, line));
        (request.erased_until, shown) = (answer.erased_until, lines);
    };
    let mut lines: Vec<String> = answer.remaining.iter().flat_map(|node| describe(node, "")).collect();
    lines.push(match lines.is_empty() {
        true => format!("no data erased until {} is in a file of any node", timestamp::show(answer.erased_until)),
        false => "the scrub is incomplete; run it again when these nodes can confirm it".to_owned(),
    });
    context.out.print(&answer, &lines.join("\n"))?;
    Ok(if answer.remaining.is_empty() { 0 } else { PARTIAL })
}

pub fn of_status(status: &StatusResponse) -> Vec<String> {
    let of_node = |node: &ErasedData| {
        describe(node, &format!("will remove erased data from its disk by {}", timestamp::show(node.deadline)))
    };
    status.erased_data.iter().flat_map(of_node).collect()
}

/// Describes a node. `pending` follows its number if it has erased data.
fn describe(data: &ErasedData, pending: &str) -> Vec<String> {
    let (node, mut lines) = (data.node, Vec::new());
    if data.erased_at.is_some() {
        let obstacle = if data.obstacle.is_empty() { String::new() } else { format!("; {}", clean(&data.obstacle)) };
        lines.push(format!("node {node} {pending}{obstacle}"));
    }
    if !data.unknown.is_empty() {
        lines.push(format!("erased data on node {node} is unknown: {}", clean(&data.unknown)));
    }
    lines
}
