//! Runs cross-partition steps (`commerce_rules::remote`). The leader sends each step to the leader of the target
//! partition, and commits the reply.
//!
//! A step is a trigger, which a *built-in executor* inside the leader's node runs. Steps have their own executor
//! session, so a partition that does not respond delays no other internal trigger.

pub mod fences;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commerce_rules::Reply;
use commerce_rules::remote::Step;
use commerce_rules::triggers::REMOTE_STEP_TOPIC;
use node::Node;
use node::call::CallContext;
use node::error::Error;
use node::metrics::gauges::MetricsPage;
use node::partition::{Partition, Replica};
use prost::Message;
use proto::admin::v1::{RunStepRequest, RunStepResponse};
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::dispatcher::WorkResult;
use scheduler::read;
use scheduler::store::Read;

use crate::commands::EnumStyleCommands;
use fences::StepFences;

/// The handler of the steps that other partitions send.
#[derive(Clone)]
pub struct StepHandler {
    pub node: Node,
    /// The locks with which a backup holds back steps.
    pub fences: Arc<StepFences>,
}

rpc::handler!(StepHandler: StepService);

/// Steps that have no reply yet, by `partition`.
const BACKLOG_METRIC: &str = "bosingak_remote_steps";
/// The timeout of one attempt. It is longer than an election, and much shorter than the attempt's lease.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two calls of an attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Sends the steps of a partition whenever this node leads it. Runs until it is dropped.
pub async fn send_while_leader(handler: StepHandler, partition: Partition) {
    let work = |namespace, id, payload| send_step(handler.clone(), namespace, id, payload);
    partition.run_built_in_executor(REMOTE_STEP_TOPIC, work).await;
}

async fn send_step(handler: StepHandler, namespace: Arc<str>, trigger_id: String, payload: Bytes) -> WorkResult {
    let Some(step) = Step::from_trigger(&trigger_id, &payload) else {
        return WorkResult::Fail { error: "it is no step".to_owned() };
    };
    let request = RunStepRequest {
        namespace: namespace.to_string(),
        record: step.target_record_id().to_owned(),
        trigger_id,
        payload,
    };
    let call = CallContext::with_timeout(ATTEMPT_TIMEOUT);
    let mut error = "the other partition does not answer".to_owned();
    let call_until_success = async {
        loop {
            match handler.handle_or_forward_to_leader(request.clone(), call).await {
                Ok(answer) => return answer.reply,
                Err(call_error) => error = call_error.to_string(),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    };
    let Ok(reply) = tokio::time::timeout(ATTEMPT_TIMEOUT, call_until_success).await else {
        return WorkResult::retry(node::validate::truncate_error(error));
    };
    match Reply::decode(reply).and_then(|reply| step.completion_command(reply)) {
        // The success carries the command that records the target's reply in the sending partition.
        Ok(completion_command) => WorkResult::success(completion_command.into_log_command()),
        Err(error) => WorkResult::Fail { error: error.to_string() },
    }
}

impl LeaderHandler<RunStepRequest> for StepHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: RunStepRequest,
    ) -> Result<RunStepResponse, Error> {
        // Build the command here instead of accepting it from the caller: bytes that replicas cannot decode would halt
        // the partition.
        let step = Step::from_trigger(&message.trigger_id, &message.payload)
            .filter(|step| step.target_record_id() == message.record);
        let step = step.ok_or_else(|| Error::invalid("payload", "expected a step about this record"))?;
        let _fence_guard = self.fences.acquire_for_step(leader.replica.number()).await;
        let reply = leader.replica.commit_enum_style_command(leader.namespace, step.target_command()).await?;
        Ok(RunStepResponse { reply: reply.encode_to_vec().into() })
    }
}

/// Writes the backlog of each partition.
pub fn write_gauges(page: &mut MetricsPage, led_replicas: &[Replica]) {
    page.begin_gauge(BACKLOG_METRIC, "Unfinished cross-partition steps, such as wallet debits. Labels: partition.");
    for replica in led_replicas {
        let topics = replica.published_state().topics();
        let count = |rows: &dyn Read| {
            let counts = topics
                .iter()
                .filter(|topic| topic.name == REMOTE_STEP_TOPIC)
                .map(|topic| read::topic_counts(rows, topic.id));
            counts
                .map(|counts| counts.map(|counts| counts.scheduled + counts.fired + counts.retrying))
                .sum::<Result<u64, _>>()
        };
        if let Ok(count) = replica.read_local(count) {
            page.add_sample(&[("partition", replica.number().to_string())], count as f64);
        }
    }
}
