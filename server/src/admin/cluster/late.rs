//! ListLate: collects the records of late deliveries that each node keeps in memory.

use std::time::Duration;

use node::call::CallContext;
use node::concurrent::join_all;
use node::error::Error;
use node::leadership::targets;
use node::validate::Violations;
use node::wire;
use proto::admin::v1;
use rpc::calls::AnyNodeHandler;

use super::AdminHandler;

/// The number of late triggers in a response if the request sets no limit.
const LIMIT_DEFAULT: u32 = 100;
const LIMIT_MAX: u32 = 10_000;
/// How long to wait for another node's list of late triggers.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// Lists the late triggers of the given node, or of all nodes if it is 0. The unused argument is the namespace.
impl AnyNodeHandler<v1::ListLateRequest> for AdminHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: v1::ListLateRequest,
        call: CallContext,
    ) -> Result<v1::ListLateResponse, Error> {
        Violations::run_checks(|violations| {
            violations.require(message.limit <= LIMIT_MAX, "limit", || {
                format!("expected 1 to {LIMIT_MAX}, or 0 for {LIMIT_DEFAULT}, got {}", message.limit)
            })
        })?;
        let limit = if message.limit == 0 { LIMIT_DEFAULT } else { message.limit };
        let own_id = self.node.raft().id();
        let members = match message.node {
            0 => self.node.raft().members(),
            node => vec![self.find_member(node)?],
        };
        let remote_calls = members.iter().filter(|member| member.node != own_id).map(|member| async move {
            let request = v1::ListLateRequest { node: member.node, limit, ..message };
            let result =
                tokio::time::timeout(NODE_TIMEOUT, self.node.forward_to(&member.client_endpoint, &request, call)).await;
            let timed_out = |_| Err(Error::OutcomeUnknown { reason: format!("no answer within {NODE_TIMEOUT:?}") });
            (member.node, result.unwrap_or_else(timed_out))
        });
        let mut response = v1::ListLateResponse::default();
        for (node, result) in join_all(remote_calls).await {
            match result {
                Ok(remote) => response.triggers.extend(remote.triggers),
                Err(error) => {
                    tracing::debug!(node, %error, "cannot get a node's late triggers");
                    // `missing` lists the nodes whose triggers are not in the response.
                    response.missing.push(node);
                }
            }
        }
        if members.iter().any(|member| member.node == own_id) {
            let lists = self.node.late_triggers();
            let list = if message.only_past_target { &lists.past_target } else { &lists.all };
            for (partition, late) in list.newest(limit as usize) {
                let within_target = targets::is_within_target(&late, self.node.default_lateness_targets());
                response.triggers.push(wire::late_trigger_to_proto(own_id, partition, &late, within_target));
            }
        }
        // Newest first. `until` is the time of the dispatch, or of the completion if the executor caused the delay.
        let late_until = |trigger: &v1::LateTrigger| trigger.until.map(|at| (at.seconds, at.nanos));
        response.triggers.sort_by_key(|trigger| std::cmp::Reverse(late_until(trigger)));
        response.triggers.truncate(limit as usize);
        Ok(response)
    }
}
