//! Watches the alarms of this node, and schedules the alerts that were raised.

use std::collections::BTreeMap;
use std::time::Duration;

use node::alerts::{raise, raised};
use node::call::Call;
use node::cluster::at::Query;
use node::error::Error;
use node::health::alarms;
use node::partition::Replica;
use node::{Node, wire};
use proto::admin::v1::{TestAlertRequest, TestAlertResponse};
use proto::v1;
use rpc::calls::{Anywhere, Lead};
use scheduler::record::ALERT_TOPIC;
use scheduler::time::Timestamp;
use tokio::time::{Instant, sleep, timeout};

use crate::triggers::TriggerHandler;

/// Schedules alerts.
#[derive(Clone)]
pub(crate) struct AlertHandler {
    pub(crate) node: Node,
    pub(crate) triggers: TriggerHandler,
}

rpc::handler!(AlertHandler: AlertService);

const LOOK_EVERY: Duration = Duration::from_millis(250);
/// An alarm must last this long to raise an alert. A shorter one is an election or a restart.
const ALARM_FOR: Duration = Duration::from_secs(30);
const CALL_WITHIN: Duration = Duration::from_secs(5);
/// The number of tries with one id. After that a new id is generated, which may belong to a partition that has a
/// leader.
const TRIES: usize = 8;
/// With the default backoff, the delivery of an alert is retried for an hour and a half.
const ATTEMPTS: u32 = 100;

/// Lets the other nodes send the queries of this module.
pub(crate) fn serve(node: &Node) {
    node.serve::<WatermarkQuery>();
}

/// Runs for as long as the node does, if `alerts.namespace` is set.
pub(crate) async fn run(handler: AlertHandler) {
    let Some(namespace) = &handler.node.config().alerts_namespace else { return };
    let send = async {
        loop {
            let next = raised().next(handler.node.clock().mono());
            match next {
                Some(text) => schedule(&handler, namespace, &text).await,
                None => sleep(LOOK_EVERY).await,
            }
        }
    };
    tokio::join!(send, watch_alarms(&handler.node));
}

async fn schedule(handler: &AlertHandler, namespace: &str, text: &str) {
    loop {
        let request = request(&handler.node, namespace, text).await;
        for _ in 0..TRIES {
            if let Ok(Ok(_)) =
                timeout(CALL_WITHIN, handler.triggers.ask(request.clone(), Call::within(CALL_WITHIN))).await
            {
                return;
            }
            sleep(LOOK_EVERY).await;
        }
    }
}

/// Raises each alarm once, when it has lasted for a while. Alarms that differ only in numbers are one kind.
async fn watch_alarms(node: &Node) {
    // The start of each kind of alarm, or `None` once it has been raised.
    let mut lasting: BTreeMap<String, Option<Instant>> = BTreeMap::new();
    loop {
        sleep(LOOK_EVERY * 4).await;
        // A node that has not yet joined the cluster reports no alarms.
        let alarms = if node.raft().members().is_empty() { Vec::new() } else { alarms::of(node) };
        let alarms: BTreeMap<_, _> =
            alarms.into_iter().map(|text| (text.replace(char::is_numeric, ""), text)).collect();
        lasting.retain(|kind, _| alarms.contains_key(kind));
        for (kind, text) in alarms {
            let since = lasting.entry(kind.clone()).or_insert_with(|| Some(Instant::now()));
            if since.take_if(|since| since.elapsed() >= ALARM_FOR).is_some() {
                raise(&kind, &text);
            }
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
        Ok(replica.feed().watermark().as_millis())
    }
}

async fn request(node: &Node, namespace: &str, text: &str) -> v1::ScheduleRequest {
    let text = format!("{}, node {}: {text}", node.config().cluster, node.config().node);
    let id = format!("alert-{}", uuid::Uuid::now_v7());
    // A due time in the past fires at once, even while the clock is held after a jump.
    let watermark = node.at(node.partition_of(namespace, &id), &WatermarkQuery {}, Call::within(LOOK_EVERY)).await;
    let due = watermark.map_or_else(|_| node.present(), Timestamp::from_millis);
    let at = v1::when::When::At(wire::moment(due));
    v1::ScheduleRequest {
        namespace: namespace.to_owned(),
        id,
        topic: ALERT_TOPIC.to_owned(),
        when: Some(v1::When { when: Some(at) }),
        payload: serde_json::json!({ "text": text }).to_string().into(),
        retry: Some(v1::RetryPolicy { max_attempts: ATTEMPTS, ..Default::default() }),
        ..Default::default()
    }
}

impl Anywhere<TestAlertRequest> for AlertHandler {
    async fn anywhere(&self, _: &str, _: TestAlertRequest, call: Call) -> Result<TestAlertResponse, Error> {
        let namespace =
            self.node.config().alerts_namespace.clone().ok_or(Error::NotConfigured { what: "alerts.namespace" })?;
        let scheduled = self.triggers.ask(request(&self.node, &namespace, "this is a test alert").await, call).await?;
        Ok(TestAlertResponse { namespace, id: scheduled.id })
    }
}
