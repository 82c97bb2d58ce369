//! The calls that pause and resume topics and namespaces.
//!
//! The leader of partition 0 decides them like any other change of the settings. Without that leader, the node that
//! received the call gives the other partitions a stamped pause or resume (`node::peers::pause_sync`).
//!
//! The pause of a namespace is a row, plus a flag in each of its topics, so lanes and the dispatcher handle only one
//! kind of pause. A pause is confirmed when every leader has verified its leadership with a majority (a read barrier),
//! and reports through `ListBacklog` that dispatch has stopped.
//!
//! A partition keeps the pause or resume with the highest stamp, and the other settings with the highest version.
//!
//! A partition can miss a pause, so nodes compare the newest stamps of their replicas every 2 s, and keep the newest
//! pauses and resumes in `known_pauses`. A leader that is new, or whose process was frozen, stores the missing pauses
//! with the time of its previous entry. The watermark thus does not advance, and nothing fires, before the pause
//! applies.

use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use node::Node;
use node::call::CallContext;
use node::cluster::format_partition_list;
use node::concurrent::join_all;
use node::error::Error;
use node::partition::Partition;
use node::peers::pause_sync;
use node::peers::settings_sync::SettingsChange;
use node::validate::Violations;
use node::wire::status::Reason;
use proto::calls::Request;
use proto::v1;
use rpc::calls::{AnyNodeHandler, LeaderContext};
use scheduler::command::{PauseDetails, SetPause, TopicSettings};
use scheduler::read;
use scheduler::record::{Namespace, Topic, namespace_pause_applies_to};
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use super::{TopicHandler, settings};
use crate::convert::timestamp_field_from_ms;

const REASON_CHARS_MAX: usize = 200;
/// The time that a partition has to confirm a pause or a resume. It is long enough for an election.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that other nodes have to report a newer stamp. If one is slower, only the clock time in the stamps orders
/// its changes and this one.
const STAMP_COMPARE_TIMEOUT: Duration = Duration::from_millis(300);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl AnyNodeHandler<v1::PauseTopicRequest> for TopicHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::PauseTopicRequest,
        call: CallContext,
    ) -> Result<v1::PauseTopicResponse, Error> {
        // `Some("")` is a pause without a reason. `None` would be a resume.
        let request = PauseRequest::for_topic(namespace, &message.name, Some(""), call)?;
        let decision = match self.decide_or_forward(&message, &request).await? {
            Break(response) => return Ok(response),
            Continue(decision) => decision,
        };
        // This response has no list of unconfirmed partitions that released clients would check, so the call fails if a
        // partition lacks the pause.
        let missing = self.store_in_all_partitions(&decision, call.time_left() * 9 / 10).await?;
        if !missing.is_empty() {
            let reason =
                format!("the pause has yet to reach {}, and is in force elsewhere", format_partition_list(&missing));
            return Err(Error::OutcomeUnknown { reason });
        }
        self.store_and_confirm_pause(&request, &decision).await;
        // Every partition has stored the pause, so none is passed as unresponsive.
        Ok(v1::PauseTopicResponse {
            topic: Some(self.topic_after_pause_change(namespace, &message.name, &[], call).await?),
        })
    }
}

impl AnyNodeHandler<v1::PauseDeliveryRequest> for TopicHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::PauseDeliveryRequest,
        call: CallContext,
    ) -> Result<v1::PauseDeliveryResponse, Error> {
        let request = PauseRequest::for_topic(namespace, &message.name, Some(&message.reason), call)?;
        let decision = match self.decide_or_forward(&message, &request).await? {
            Break(response) => return Ok(response),
            Continue(decision) => decision,
        };
        // `outstanding` counts the triggers that executors still hold. `unconfirmed` lists the partitions that have not
        // confirmed the pause.
        let (outstanding, unconfirmed) = self.store_and_confirm_pause(&request, &decision).await;
        decision.check_stored_anywhere(&self.node)?;
        let topic = Some(self.topic_after_pause_change(namespace, &message.name, &unconfirmed, call).await?);
        Ok(v1::PauseDeliveryResponse { topic, outstanding, unconfirmed })
    }
}

impl AnyNodeHandler<v1::ResumeTopicRequest> for TopicHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ResumeTopicRequest,
        call: CallContext,
    ) -> Result<v1::ResumeTopicResponse, Error> {
        let decision = match self
            .decide_or_forward(&message, &PauseRequest::for_topic(namespace, &message.name, None, call)?)
            .await?
        {
            Break(response) => return Ok(response),
            Continue(decision) => decision,
        };
        let unconfirmed = self.store_in_all_partitions(&decision, confirmation_timeout(call)).await?;
        let topic = Some(self.topic_after_pause_change(namespace, &message.name, &unconfirmed, call).await?);
        Ok(v1::ResumeTopicResponse { topic })
    }
}

impl AnyNodeHandler<v1::PauseNamespaceRequest> for TopicHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::PauseNamespaceRequest,
        call: CallContext,
    ) -> Result<v1::PauseNamespaceResponse, Error> {
        let request = PauseRequest::for_namespace(namespace, Some(&message.reason), call)?;
        let decision = match self.decide_or_forward(&message, &request).await? {
            Break(response) => return Ok(response),
            Continue(decision) => decision,
        };
        let (outstanding, unconfirmed) = self.store_and_confirm_pause(&request, &decision).await;
        decision.check_stored_anywhere(&self.node)?;
        let namespace = Some(self.namespace_after_pause_change(namespace, &unconfirmed, call).await?);
        Ok(v1::PauseNamespaceResponse { namespace, outstanding, unconfirmed })
    }
}

impl AnyNodeHandler<v1::ResumeNamespaceRequest> for TopicHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ResumeNamespaceRequest,
        call: CallContext,
    ) -> Result<v1::ResumeNamespaceResponse, Error> {
        let decision =
            match self.decide_or_forward(&message, &PauseRequest::for_namespace(namespace, None, call)?).await? {
                Break(response) => return Ok(response),
                Continue(decision) => decision,
            };
        let unconfirmed = self.store_in_all_partitions(&decision, confirmation_timeout(call)).await?;
        Ok(v1::ResumeNamespaceResponse {
            namespace: Some(self.namespace_after_pause_change(namespace, &unconfirmed, call).await?),
        })
    }
}

/// A validated request for a pause or a resume.
struct PauseRequest<'a> {
    namespace: &'a str,
    /// Empty for the whole namespace.
    topic: &'a str,
    /// `None` for a resume.
    pause_reason: Option<String>,
    call: CallContext,
}

impl<'a> PauseRequest<'a> {
    fn for_topic(
        namespace: &'a str,
        topic: &'a str,
        reason: Option<&str>,
        call: CallContext,
    ) -> Result<PauseRequest<'a>, Error> {
        settings::check_topic_name(namespace, topic)?;
        Ok(PauseRequest { topic, ..PauseRequest::for_namespace(namespace, reason, call)? })
    }

    fn for_namespace(namespace: &'a str, reason: Option<&str>, call: CallContext) -> Result<PauseRequest<'a>, Error> {
        let mut v = Violations::new();
        v.reject_reserved_namespace("namespace", namespace);
        let reason = reason.map(|reason| v.check_and_normalize_single_line("reason", reason, 0..=REASON_CHARS_MAX));
        v.into_result(PauseRequest { namespace, topic: "", pause_reason: reason, call })
    }

    /// Returns the pause or resume that follows `before`. Pausing again keeps the start time, and keeps the reason
    /// unless a new one is given.
    fn stamped_after(&self, before: SetPause, now: Timestamp) -> SetPause {
        let api_key_id = self.call.api_key_id().to_owned();
        // `since` is the start time in milliseconds. A pause without one counts as new.
        let pause = self.pause_reason.clone().map(|reason| match before.pause.filter(|before| before.since > 0) {
            Some(before) if reason.is_empty() => before,
            Some(before) => PauseDetails { reason, api_key_id, ..before },
            None => PauseDetails { reason, api_key_id, since: now.as_millis() },
        });
        let stamp = SetPause::stamp_after(before.stamp, now, pause.is_some());
        SetPause { namespace: before.namespace, topic: before.topic, stamp, pause }
    }
}

/// A pause or resume that has yet to reach all partitions.
enum PauseDecision {
    /// A version of the settings, which partition 0 has stored.
    Versioned(SettingsChange),
    /// It was made without partition 0, and is not stored anywhere yet.
    Stamped(SetPause),
}

impl PauseDecision {
    /// Waits until a partition has stored it.
    async fn store_in_partition(&self, node: &Node, partition: &Partition) {
        match self {
            PauseDecision::Versioned(change) => change.send_until_applied(node, partition).await,
            PauseDecision::Stamped(pause) => pause_sync::send_until_stored(node, partition, pause).await,
        }
    }

    /// Fails unless at least one partition has stored it. The others then get it from there.
    fn check_stored_anywhere(&self, node: &Node) -> Result<(), Error> {
        match self {
            PauseDecision::Stamped(pause)
                if node.cluster().known_pauses.newest_stamp(&pause.namespace, &pause.topic) < pause.stamp =>
            {
                Err(Error::OutcomeUnknown { reason: "no partition has confirmed the change".into() })
            }
            _ => Ok(()),
        }
    }
}

impl TopicHandler {
    /// Returns `Continue` with a decision that this node has made, or `Break` with the response of the leader of
    /// partition 0, to which it has forwarded the call.
    async fn decide_or_forward<R: Request>(
        &self,
        message: &R,
        request: &PauseRequest<'_>,
    ) -> Result<ControlFlow<R::Response, PauseDecision>, Error> {
        let node = &self.node;
        let settings_partition = self.node.partition(0)?;
        let has_any_leader = node.partitions().iter().any(Partition::has_confirmed_leader);
        if settings_partition.has_confirmed_leader() || !has_any_leader {
            let result = match node.forward_unless_leader(settings_partition, message, request.call).await {
                Ok(Some(response)) => return Ok(Break(response)),
                Ok(None) => self.decide_as_leader(settings_partition, request).await,
                Err(error) => Err(error),
            };
            match result {
                Err(error)
                    if has_any_leader && (Reason::NotLeader.matches(&error) || Reason::NoQuorum.matches(&error)) => {}
                result => return result.map(Continue),
            }
        }
        // Partition 0 is unavailable, but another partition has a leader. So this node stamps the change itself.
        pause_sync::learn_newest_from_peers(node, STAMP_COMPARE_TIMEOUT.min(request.call.time_left() / 4)).await;
        let before = pause_sync::newest_pause_or_resume(node, request.namespace, request.topic)?;
        Ok(Continue(PauseDecision::Stamped(request.stamped_after(before, node.current_time()))))
    }

    /// Stores a new version of the settings in partition 0.
    async fn decide_as_leader(
        &self,
        settings_partition: &Partition,
        request: &PauseRequest<'_>,
    ) -> Result<PauseDecision, Error> {
        let PauseRequest { namespace, topic, call, .. } = *request;
        let leader = LeaderContext { replica: &settings_partition.require_local_replica()?, namespace, call };
        let known_pauses = &self.node.cluster().known_pauses;
        pause_sync::learn_newest_from_peers(&self.node, STAMP_COMPARE_TIMEOUT.min(call.time_left() / 4)).await;
        let next_pause_and_stamp = |before| {
            let SetPause { stamp, pause, .. } = request.stamped_after(before, leader.replica.current_time());
            (pause, stamp)
        };
        let update_namespace = |stored: &Namespace| {
            let mut row = stored.clone();
            known_pauses.apply_newer_to_namespace(&mut row);
            (row.pause, row.pause_stamp) = next_pause_and_stamp(row.to_pause_command());
            Ok(row)
        };
        let update_topic = |stored: &TopicSettings| {
            let mut settings = stored.clone();
            known_pauses.apply_newer_to_topic(namespace, topic, &mut settings);
            let (pause, pause_stamp) = next_pause_and_stamp(SetPause::from_topic_settings(namespace, topic, &settings));
            Ok(TopicSettings { paused: pause.is_some(), pause, pause_stamp, ..settings })
        };
        let change = match topic {
            "" => self.change_namespace_in_partition_0(leader, update_namespace).await?,
            // The expected version 0 accepts any version.
            _ => self.change_topic_in_partition_0(leader, topic, 0, update_topic).await?,
        };
        Ok(PauseDecision::Versioned(change))
    }

    /// Gives a decision to every partition. Returns those that have not stored it in time.
    async fn store_in_all_partitions(&self, decision: &PauseDecision, timeout: Duration) -> Result<Vec<u32>, Error> {
        let store = |partition| tokio::time::timeout(timeout, decision.store_in_partition(&self.node, partition));
        let responses = join_all(self.node.partitions().iter().map(store)).await;
        decision.check_stored_anywhere(&self.node)?;
        Ok(super::failed_partitions(&responses))
    }

    /// Gives a pause to every partition, and waits until each leader has stopped dispatching.
    ///
    /// Returns the number of triggers that executors still hold, and the partitions that did not confirm.
    async fn store_and_confirm_pause(&self, request: &PauseRequest<'_>, decision: &PauseDecision) -> (u64, Vec<u32>) {
        let timeout = confirmation_timeout(request.call);
        let confirm =
            |partition| tokio::time::timeout(timeout, self.store_and_await_stop(partition, request, decision));
        let responses = join_all(self.node.partitions().iter().map(confirm)).await;
        (responses.iter().flatten().sum(), super::failed_partitions(&responses))
    }

    /// Stores the pause in one partition, and waits until its leader has stopped dispatching. Returns the number of
    /// triggers that executors hold.
    async fn store_and_await_stop(
        &self,
        partition: &Partition,
        request: &PauseRequest<'_>,
        decision: &PauseDecision,
    ) -> u64 {
        decision.store_in_partition(&self.node, partition).await;
        loop {
            if let Ok(mut response) = self.backlog_at_leader(partition, request.namespace, request.topic).await
                && response.unconfirmed.is_empty()
            {
                // Internal topics and alerts are exempt from the pause of a namespace, so do not wait for them to stop.
                response
                    .topics
                    .retain(|backlog| backlog.topic == request.topic || namespace_pause_applies_to(&backlog.topic));
                if response.topics.iter().all(|backlog| backlog.stopped) {
                    return response.topics.iter().map(|backlog| backlog.outstanding).sum();
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn confirmation_timeout(call: CallContext) -> Duration {
    CONFIRM_TIMEOUT.min(call.time_left() * 2 / 3)
}

/// Returns the pause that applies to a topic in the rows of one partition.
pub(crate) fn read_effective_pause(rows: &dyn Read, topic: &Topic) -> Result<Option<v1::Pause>, StoreError> {
    Ok(effective_pause(&topic.settings, read::namespace_whose_pause_applies(rows, &topic.namespace, &topic.name)?))
}

/// Returns the pause that applies to a topic: its own, or else that of its namespace.
pub(crate) fn effective_pause(settings: &TopicSettings, paused_namespace: Option<Namespace>) -> Option<v1::Pause> {
    match settings.paused {
        true => Some(settings.pause.clone().map(|pause| pause_to_proto(pause, String::new())).unwrap_or_default()),
        false => paused_namespace.and_then(namespace_pause_to_proto),
    }
}

pub(crate) fn namespace_pause_to_proto(stored: Namespace) -> Option<v1::Pause> {
    Some(pause_to_proto(stored.pause?, stored.namespace))
}

/// `namespace` names the paused namespace. It is empty for a topic's own pause.
fn pause_to_proto(PauseDetails { reason, since, api_key_id: key }: PauseDetails, namespace: String) -> v1::Pause {
    v1::Pause { reason, since: timestamp_field_from_ms(since), key_id: key, namespace }
}
