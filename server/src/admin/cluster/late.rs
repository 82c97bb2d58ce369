//! Collects the late triggers that the nodes remember.

use std::time::Duration;

use node::call::Call;
use node::error::Error;
use node::validate::Violations;
use node::wire;
use proto::admin::v1;
use rpc::calls::AnyNodeHandler;

use super::AdminHandler;

/// The number of late triggers in a response if the request sets no limit.
const LATE_DEFAULT: u32 = 100;
const LATE_MAX: u32 = 10_000;
/// How long to wait for another node's list of late triggers.
const LATE_WITHIN: Duration = Duration::from_secs(2);

/// Lists the late triggers of the given node, or of all nodes.
impl AnyNodeHandler<v1::ListLateRequest> for AdminHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: v1::ListLateRequest,
        call: Call,
    ) -> Result<v1::ListLateResponse, Error> {
        Violations::check(|v| {
            v.require(message.limit <= LATE_MAX, "limit", || {
                format!("expected 1 to {LATE_MAX}, or 0 for {LATE_DEFAULT}, got {}", message.limit)
            })
        })?;
        let limit = if message.limit == 0 { LATE_DEFAULT } else { message.limit };
        let me = self.node.raft().id();
        let asked = match message.node {
            0 => self.node.raft().members(),
            node => vec![self.known(node)?],
        };
        let others = asked.iter().filter(|member| member.node != me).map(|member| async move {
            let request = v1::ListLateRequest { node: member.node, limit };
            let found = tokio::time::timeout(LATE_WITHIN, self.node.forward_to(&member.endpoint, &request, call)).await;
            let silent = |_| Err(Error::OutcomeUnknown { reason: format!("no answer within {LATE_WITHIN:?}") });
            (member.node, found.unwrap_or_else(silent))
        });
        let mut answer = v1::ListLateResponse::default();
        for (node, found) in futures::future::join_all(others).await {
            match found {
                Ok(found) => answer.triggers.extend(found.triggers),
                Err(error) => {
                    tracing::debug!(node, %error, "cannot get a node's late triggers");
                    answer.missing.push(node);
                }
            }
        }
        if asked.iter().any(|member| member.node == me) {
            let own = self.node.late().newest(limit as usize).into_iter();
            answer.triggers.extend(own.map(|(partition, late)| wire::late_trigger(me, partition, &late)));
        }
        let until = |trigger: &v1::LateTrigger| trigger.until.map(|at| (at.seconds, at.nanos));
        answer.triggers.sort_by_key(|trigger| std::cmp::Reverse(until(trigger)));
        answer.triggers.truncate(limit as usize);
        Ok(answer)
    }
}
