//! Schedules the alerts that were raised on this node.
//!
//! An alert is a text for operators. It becomes a trigger in `alerts.namespace`, so that an executor delivers it.

use std::time::Duration;

use node::alerts::pending_alerts;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::partition::Replica;
use node::{Node, wire};
use proto::admin::v1::{TestAlertRequest, TestAlertResponse};
use proto::v1;
use rpc::calls::{AnyNodeHandler, LeaderHandler};
use scheduler::record::ALERT_TOPIC;
use scheduler::time::Timestamp;
use tokio::time::{sleep, timeout};

use crate::triggers::TriggerHandler;

/// Schedules alerts.
#[derive(Clone)]
pub(crate) struct AlertHandler {
    pub(crate) node: Node,
    pub(crate) triggers: TriggerHandler,
}

rpc::handler!(AlertHandler: AlertService);

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of tries with one id. After that a new id is generated, which may belong to a partition that has a
/// leader.
const SCHEDULE_ATTEMPTS_PER_ID: usize = 8;
/// The delivery of an alert is retried every minute, for an hour and a half. Every field is set, because the default
/// backoff would delay an alert by up to an hour, and keep it for days.
const DELIVERY_RETRY: v1::RetryPolicy = v1::RetryPolicy {
    max_attempts: 100,
    initial_backoff: Some(prost_types::Duration { seconds: 1, nanos: 0 }),
    max_backoff: Some(prost_types::Duration { seconds: 60, nanos: 0 }),
    multiplier_percent: 200,
    jitter_percent: 20,
};

/// Lets the other nodes send the queries of this module.
pub(crate) fn register_queries(node: &Node) {
    node.queries().register::<WatermarkQuery>();
}

/// Runs for as long as the node does, if `alerts.namespace` is set.
pub(crate) async fn run(handler: AlertHandler) {
    let Some(namespace) = &handler.node.config().alerts_namespace else { return };
    loop {
        let next = pending_alerts().take_next_to_send(handler.node.clock().monotonic_time());
        match next {
            Some(text) => schedule_until_stored(&handler, namespace, &text).await,
            None => sleep(POLL_INTERVAL).await,
        }
    }
}

async fn schedule_until_stored(handler: &AlertHandler, namespace: &str, text: &str) {
    loop {
        let request = alert_request(&handler.node, namespace, text).await;
        for _ in 0..SCHEDULE_ATTEMPTS_PER_ID {
            if let Ok(Ok(_)) = timeout(
                CALL_TIMEOUT,
                handler.triggers.handle_or_forward_to_leader(request.clone(), CallContext::with_timeout(CALL_TIMEOUT)),
            )
            .await
            {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Asks for the time of a partition's newest entry, in milliseconds.
#[derive(prost::Message)]
struct WatermarkQuery {}

impl Query for WatermarkQuery {
    const NAME: &'static str = "alerts.watermark";
    type Response = u64;

    async fn run(&self, replica: &Replica) -> Result<u64, Error> {
        Ok(replica.published_state().watermark().as_millis())
    }
}

async fn alert_request(node: &Node, namespace: &str, text: &str) -> v1::ScheduleRequest {
    let text = format!("{}, node {}: {text}", node.config().cluster_name, node.config().node_id);
    let id = format!("alert-{}", uuid::Uuid::now_v7());
    // After a jump of the leader's clock, the partition's time may stand still. A trigger that is due at the watermark
    // fires even then.
    let watermark = node
        .query_partition(
            node.partition_of(namespace, &id),
            &WatermarkQuery {},
            CallContext::with_timeout(POLL_INTERVAL),
        )
        .await;
    let due = watermark.map_or_else(|_| node.current_time(), Timestamp::from_millis);
    let at = v1::when::When::At(wire::timestamp_to_proto(due));
    v1::ScheduleRequest {
        namespace: namespace.to_owned(),
        id,
        topic: ALERT_TOPIC.to_owned(),
        when: Some(v1::When { when: Some(at) }),
        payload: serde_json::json!({ "text": text }).to_string().into(),
        retry: Some(DELIVERY_RETRY),
        ..Default::default()
    }
}

impl AnyNodeHandler<TestAlertRequest> for AlertHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        _: TestAlertRequest,
        call: CallContext,
    ) -> Result<TestAlertResponse, Error> {
        let namespace =
            self.node.config().alerts_namespace.clone().ok_or(Error::NotConfigured { what: "alerts.namespace" })?;
        let scheduled = self
            .triggers
            .handle_or_forward_to_leader(alert_request(&self.node, &namespace, "this is a test alert").await, call)
            .await?;
        Ok(TestAlertResponse { namespace, id: scheduled.id })
    }
}
