//! The call `Complete`, with which an executor reports outcomes without a stream.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{FutureExt, TryFutureExt};
use node::call::CallContext;
use node::cluster::forward;
use node::concurrent::join_all;
use node::error::Error;
use node::leadership::dispatch::DispatchEvent;
use node::security::api_keys::namespace_or_default;
use node::validate::Violations;
use proto::v1;
use proto::v1::executor_service_client::ExecutorServiceClient;
use rpc::auth::caller::Caller;
use tokio::sync::oneshot;

use super::ExecutorHandler;
use crate::convert;

impl ExecutorHandler {
    pub(crate) async fn handle_reported_outcomes(
        &self,
        message: v1::CompleteRequest,
        caller: &Caller,
        mut call: CallContext,
    ) -> Result<v1::CompleteResponse, Error> {
        let mut violations = Violations::new();
        violations.check_executor_name("executor", &message.executor);
        violations.check_batch_size("outcomes", message.outcomes.len());
        violations.into_result(())?;
        // The outcome of a worker that has nothing else to do is not urgent, so the leader may defer it to its next
        // entry.
        if !call.forwarded {
            call.is_deferrable = message.outcomes.len() == 1 && self.polling_workers.is_worker_idle(&message.executor);
        }
        let omit_receipts = message.omit_receipts;
        let executor: Arc<str> = message.executor.as_str().into();
        // An API key may be restricted to some namespaces and topics. `None` marks an outcome that is still to be
        // reported.
        let mut results: Vec<Option<v1::OutcomeResult>> = match caller.has_namespace_or_topic_limits() {
            true => self.scope_rejections(caller, &message.outcomes).await,
            false => vec![None; message.outcomes.len()],
        };
        let sequences: Vec<u64> = message.outcomes.iter().map(|outcome| outcome.sequence).collect();
        let mut by_partition: BTreeMap<u32, Vec<(usize, v1::DeliveryOutcome)>> = BTreeMap::new();
        for (index, outcome) in message.outcomes.into_iter().enumerate() {
            if results[index].is_none() {
                self.node.fairness().count_call(&outcome.namespace, call.forwarded);
                // `outcome.partition` is ignored, because a caller may leave it out.
                let partition = self.node.partition_of(namespace_or_default(&outcome.namespace), &outcome.id);
                by_partition.entry(partition.number()).or_default().push((index, outcome));
            }
        }
        let parts = by_partition.into_iter().map(|(partition, outcomes)| {
            self.report_outcomes_to_partition(partition, &executor, outcomes, omit_receipts, call)
        });
        for (index, result) in join_all(parts).await.into_iter().flatten() {
            results[index] = Some(result);
        }
        let results = results.into_iter().zip(sequences).map(|(result, sequence)| {
            let missing = || Error::OutcomeUnknown { reason: "no result in time".into() };
            let mut result = result.unwrap_or_else(|| convert::outcome_error_result(sequence, missing()));
            result.sequence = sequence;
            result.receipt.take_if(|_| omit_receipts);
            result
        });
        let results: Vec<_> = results.collect();
        // If this node is unfit to serve and every outcome failed as unavailable, fail the whole call. The client then
        // retries at another node.
        self.node.fitness().fail_batch_if_unfit(results.iter().map(|result| result.error.as_ref()))?;
        Ok(v1::CompleteResponse { results })
    }

    /// Reports outcomes to one partition's leader. Each outcome and each result comes with its index in the request.
    pub(super) async fn report_outcomes_to_partition(
        &self,
        partition: u32,
        executor: &Arc<str>,
        outcomes: Vec<(usize, v1::DeliveryOutcome)>,
        omit_receipts: bool,
        call: CallContext,
    ) -> Vec<(usize, v1::OutcomeResult)> {
        let indexes: Vec<(usize, u64)> = outcomes.iter().map(|(index, outcome)| (*index, outcome.sequence)).collect();
        let fail_all = |error: Error| -> Vec<(usize, v1::OutcomeResult)> {
            indexes
                .iter()
                .map(|(index, sequence)| (*index, convert::outcome_error_result(*sequence, error.clone())))
                .collect()
        };
        let partition = match self.node.partition(partition) {
            Ok(partition) => partition,
            Err(error) => return fail_all(error),
        };
        if !partition.proposer().is_leading() {
            let error = partition.not_leader_error();
            let Some(leader) = call.forwarding_address_after_error(&error) else { return fail_all(error) };
            let channel = match self.node.forwarder().channel(&leader) {
                Ok(channel) => channel,
                Err(error) => return fail_all(error),
            };
            let (indexes, outcomes): (Vec<usize>, Vec<_>) = outcomes.into_iter().unzip();
            let message = v1::CompleteRequest { executor: executor.to_string(), outcomes, omit_receipts };
            let mut client = ExecutorServiceClient::new(channel);
            let response = client.complete(call.forwarded_request(message)).map_err(forward::error_from_status).boxed();
            return match self.node.fitness().await_unless_leader_lost(partition, response).await {
                Ok(response) => indexes.into_iter().zip(response.into_inner().results).collect(),
                Err(error) => fail_all(error),
            };
        }
        let mut results = Vec::new();
        let mut valid_outcomes = Vec::new();
        let feature_level = partition.feature_level_for_writes();
        for (index, outcome) in outcomes {
            let sequence = outcome.sequence;
            // Use the index as the sequence number, because a caller may send the same number twice.
            match convert::parse_outcome(self.node.extension(), outcome, index as u64, feature_level) {
                Ok(outcome) => valid_outcomes.push(outcome),
                Err(error) => results.push((index, convert::outcome_error_result(sequence, error))),
            }
        }
        let rejections = self.encrypt_or_reject_outputs(partition.number(), &mut valid_outcomes).await;
        results.extend(rejections.into_iter().map(|result| (result.sequence as usize, result)));
        if valid_outcomes.is_empty() {
            return results;
        }
        let decided = async {
            let dispatcher = partition.wait_for_dispatcher().await?;
            let (reply, response) = oneshot::channel();
            let executor = executor.clone();
            let report = DispatchEvent::ReportOutcomesByCall {
                executor,
                outcomes: valid_outcomes,
                is_deferrable: call.is_deferrable,
                reply,
            };
            dispatcher.send(partition.number(), report).await?;
            response.await.map_err(|_| Error::OutcomeUnknown { reason: "leadership was lost".into() })
        };
        match decided.await {
            Ok(decided) => {
                let decided = convert::outcome_results_to_proto(partition.number(), decided);
                results.extend(decided.map(|result| (result.sequence as usize, result)));
                results
            }
            // Later results replace earlier ones, so an invalid outcome keeps its own error and does not look
            // retryable.
            Err(error) => fail_all(error).into_iter().chain(results).collect(),
        }
    }
}
