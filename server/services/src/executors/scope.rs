//! Restricts an executor to the namespaces and topics of its API key.
//!
//! An outcome does not name its topic, so the trigger is looked up. Unrestricted keys need no lookup.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use node::concurrent::join_all;
use node::error::Error;
use node::extension::{BuiltInTopics, Extension};
use node::security::api_keys::{DeniableRight, namespace_or_default};
use proto::v1;
use proto::v1::work_request::Message;
use proto::v1::work_response::Message as ResponseMessage;
use rpc::auth::caller::Caller;
use rpc::calls::MessageStream;
use rpc::response_size::split_by_response_size;
use tokio::sync::mpsc;

use super::lease_topics::LeasedTrigger;
use super::{ExecutorHandler, responses};
use crate::convert;

/// The most lookups of one call at once. Each is a call to the leader if this node has no replica of the trigger.
const CONCURRENT_LOOKUPS_MAX: usize = 64;

impl ExecutorHandler {
    /// Returns the result for an outcome that the caller may not report, or `None` if it may.
    pub(crate) async fn scope_rejection(
        &self,
        caller: &Caller,
        outcome: &v1::DeliveryOutcome,
    ) -> Option<v1::OutcomeResult> {
        let sequence = outcome.sequence;
        match self.may_report(caller, outcome).await {
            Ok(true) => check_result_in_scope(self.node.extension().topics(), caller, outcome)
                .err()
                .map(|error| convert::outcome_error_result(sequence, error)),
            // A trigger outside the key's scope is reported as not found.
            Ok(false) => {
                Some(v1::OutcomeResult { sequence, verdict: v1::OutcomeVerdict::NotFound.into(), ..Default::default() })
            }
            Err(error) => Some(convert::outcome_error_result(sequence, error)),
        }
    }

    /// Returns the result of [`Self::scope_rejection`] for each outcome.
    pub(crate) async fn scope_rejections(
        &self,
        caller: &Caller,
        outcomes: &[v1::DeliveryOutcome],
    ) -> Vec<Option<v1::OutcomeResult>> {
        let mut rejected = Vec::with_capacity(outcomes.len());
        for part in outcomes.chunks(CONCURRENT_LOOKUPS_MAX) {
            let lookups: Vec<_> = part.iter().map(|outcome| self.scope_rejection(caller, outcome)).collect();
            rejected.extend(join_all(lookups).await);
        }
        rejected
    }

    /// Returns whether the key allows the namespace and the topic of an outcome's trigger.
    async fn may_report(&self, caller: &Caller, outcome: &v1::DeliveryOutcome) -> Result<bool, Error> {
        let v1::DeliveryOutcome { namespace, id, generation, .. } = outcome;
        is_in_scope(self.node.extension(), caller, namespace, id, *generation, |trigger| self.topic_of_outcome(trigger))
            .await
    }

    /// Returns whether the key allows the namespace and the topic of a lease's trigger.
    async fn may_hold(&self, caller: &Caller, lease: &v1::HeldLease) -> Result<bool, Error> {
        let v1::HeldLease { namespace, id, generation, .. } = lease;
        is_in_scope(self.node.extension(), caller, namespace, id, *generation, |trigger| self.topic_of_renewal(trigger))
            .await
    }

    /// Returns the result of [`Self::may_hold`] for each lease.
    pub(crate) async fn may_hold_leases(&self, caller: &Caller, leases: &[v1::HeldLease]) -> Vec<Result<bool, Error>> {
        let mut allowed = Vec::with_capacity(leases.len());
        for part in leases.chunks(CONCURRENT_LOOKUPS_MAX) {
            let lookups: Vec<_> = part.iter().map(|lease| self.may_hold(caller, lease)).collect();
            allowed.extend(join_all(lookups).await);
        }
        allowed
    }

    /// Removes and returns the leases that the caller may not hold, or that cannot be checked.
    pub(crate) async fn remove_forbidden_leases(
        &self,
        caller: &Caller,
        leases: &mut Vec<v1::HeldLease>,
    ) -> Vec<v1::HeldLease> {
        let mut allowed = self.may_hold_leases(caller, leases).await.into_iter();
        let rejected = leases.extract_if(.., |_| !matches!(allowed.next(), Some(Ok(true))));
        rejected.map(|lease| v1::HeldLease { progress: None, ..lease }).collect()
    }

    /// Splits an executor's stream into the allowed requests, and the responses to the rejected items.
    pub(crate) fn filter_stream_by_scope(
        &self,
        caller: Caller,
        inbound: MessageStream<v1::WorkRequest>,
    ) -> (MessageStream<v1::WorkRequest>, RejectionResponses) {
        let handler = self.clone();
        let (sender, receiver) = mpsc::channel(1);
        let allowed = inbound.then(move |request| {
            let handler = handler.clone();
            let caller = caller.clone();
            let sender = sender.clone();
            async move {
                let mut request = request?;
                for response in handler.remove_forbidden_items(&caller, &mut request).await {
                    // This fails if the executor has disconnected.
                    let _ = sender.send(response).await;
                }
                Ok(request)
            }
        });
        (Box::pin(allowed), RejectionResponses(receiver))
    }

    async fn remove_forbidden_items(&self, caller: &Caller, request: &mut v1::WorkRequest) -> Vec<ResponseMessage> {
        match &mut request.message {
            Some(Message::Outcomes(report)) => {
                let mut results = Vec::new();
                let rejected = self.scope_rejections(caller, &report.outcomes).await;
                for (outcome, rejected) in std::mem::take(&mut report.outcomes).into_iter().zip(rejected) {
                    match rejected {
                        Some(result) => results.push(result),
                        None => report.outcomes.push(outcome),
                    }
                }
                let parts = split_by_response_size(results).into_iter().filter(|part| !part.is_empty());
                parts.map(|results| ResponseMessage::Results(v1::OutcomeResults { results })).collect()
            }
            Some(Message::Extend(extend)) => {
                let parts = split_by_response_size(self.remove_forbidden_leases(caller, &mut extend.leases).await)
                    .into_iter()
                    .filter(|part| !part.is_empty());
                parts.map(|lost| ResponseMessage::Extended(v1::ExtendResults { extended: Vec::new(), lost })).collect()
            }
            _ => Vec::new(),
        }
    }
}

/// Returns whether the caller's key allows a trigger. `find_topic` is called only if the topic matters.
async fn is_in_scope<F: Future<Output = Result<Option<Arc<str>>, Error>>>(
    extension: &dyn Extension,
    caller: &Caller,
    namespace: &str,
    id: &str,
    generation: u64,
    find_topic: impl FnOnce(LeasedTrigger) -> F,
) -> Result<bool, Error> {
    let namespace = namespace_or_default(namespace);
    let scope = caller.api_key_scope();
    if scope.is_some_and(|scope| !scope.allows_namespace(namespace)) {
        return Ok(false);
    }
    let has_topic_list = scope.is_some_and(|scope| !scope.topics.is_empty());
    // Most workers are denied the reserved topics. The id shows that a job is their own, which saves them the lookup.
    let must_not_be_reserved = caller.is_denied(DeniableRight::ReservedTopics) && extension.owned_trigger(id).is_some();
    if !has_topic_list && !must_not_be_reserved {
        return Ok(true);
    }

    let trigger = LeasedTrigger { namespace: namespace.into(), id: id.into(), generation };
    let Some(topic) = find_topic(trigger).await? else { return Ok(false) };
    if must_not_be_reserved && extension.topics().is_reservable(&topic) {
        return Ok(false);
    }
    Ok(scope.is_none_or(|scope| scope.allows_topic(&topic)))
}

/// The responses to the items that an executor was not allowed to send.
pub(crate) struct RejectionResponses(mpsc::Receiver<ResponseMessage>);

impl RejectionResponses {
    /// Merges them into the responses of the session, after its first message, the welcome.
    pub fn merge_into(mut self, mut session_responses: MessageStream<Bytes>) -> MessageStream<Bytes> {
        let mut is_welcome_sent = false;
        Box::pin(stream::poll_fn(move |cx| {
            if is_welcome_sent && let std::task::Poll::Ready(Some(message)) = self.0.poll_recv(cx) {
                return std::task::Poll::Ready(Some(Ok(responses::encode(message))));
            }
            let response = session_responses.poll_next_unpin(cx);
            is_welcome_sent |= response.is_ready();
            response
        }))
    }
}

/// Rejects a success whose attached business result belongs to a topic outside the key's scope: the executor that sends
/// a gift must not report its payment as captured.
fn check_result_in_scope(built_in: BuiltInTopics, caller: &Caller, outcome: &v1::DeliveryOutcome) -> Result<(), Error> {
    let Some(v1::delivery_outcome::Outcome::Success(v1::Success { result: Some(result), .. })) = &outcome.outcome
    else {
        return Ok(());
    };
    if !caller.has_namespace_or_topic_limits() {
        return Ok(());
    }
    let type_name = result.type_url.rsplit('/').next().unwrap_or_default();
    built_in.allowing_result(type_name).map_or(Ok(()), |topics| caller.check_may_work_on_one_of(built_in, &topics))
}
