//! Detects a peak of load: many triggers that are due soon, or a large backlog that is being delivered. Replica moves
//! and scrubs wait until a peak has passed.

use std::collections::BTreeMap;
use std::sync::Arc;

use node::Node;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::leadership::canary;
use node::partition::Replica;
use node::wire;
use prost::Message;
use proto::calls::Request;
use proto::v1::{ForecastRequest, ForecastResponse};
use rpc::calls::CallHandler;
use scheduler::lane::{Class, LaneId};
use scheduler::read;
use scheduler::time::Delay;

/// Two hours, and the current minute.
const FORECAST_SPAN: Delay = Delay::from_secs(121 * 60);
const MINUTE: Delay = Delay::from_secs(60);

/// Lets other nodes query this node's backlog. Returns the handler of `Forecast`, which must be among `calls`.
pub(super) fn register_and_find_forecast_handler(node: &Node, calls: &[Arc<CallHandler>]) -> Arc<CallHandler> {
    node.queries().register::<BacklogQuery>();
    calls
        .iter()
        .find(|handler| handler.declaration.path == ForecastRequest::CALL.path)
        .expect("a declared call")
        .clone()
}

/// Returns a description of the peak, if there is one. A peak is a minute of the next two hours, or else a backlog,
/// with at least `rebalance.peak_per_minute` triggers. `forecast` is the handler of the call `Forecast`.
pub(super) async fn describe_current_or_upcoming(
    node: &Node,
    forecast: &CallHandler,
    call: CallContext,
) -> Result<Option<String>, Error> {
    let threshold = node.config().peak_triggers_per_minute;
    // The empty topic means all topics. Each cell of the response is one minute.
    let request = ForecastRequest {
        topic: String::new(),
        step: Some(wire::delay_to_proto(MINUTE)),
        span: Some(wire::delay_to_proto(FORECAST_SPAN)),
    };
    let response = forecast.answer_without_caller_check(request.encode_to_vec().into(), call).await?;
    let cells = ForecastResponse::decode(response).map_err(|error| Error::Internal(error.to_string()))?.cells;
    if let Some(cell) = cells.into_iter().max_by_key(|cell| cell.count).filter(|cell| cell.count >= threshold) {
        let start = cell.start.unwrap_or_default();
        return Ok(Some(format!("a peak is due within two hours: {} triggers in the minute from {start}", cell.count)));
    }
    // Count the backlog second, so that a peak that fires between the two reads is not missed.
    let backlog: u64 = node.query_all_partitions(&BacklogQuery {}, call).await?.into_iter().sum();
    Ok((backlog >= threshold).then(|| format!("a peak is in progress: {backlog} triggers are due and have not ended")))
}

/// Asks for the number of triggers that are due and have not ended, including retries and those that a rate limit holds
/// back. Paused topics and blocked triggers are left out: they cause no load, and may wait for days.
#[derive(Message)]
struct BacklogQuery {}

impl Query for BacklogQuery {
    const NAME: &'static str = "rebalance.backlog";
    type Response = u64;

    async fn run(&self, replica: &Replica) -> Result<u64, Error> {
        let wheel = replica
            .read_wheel_with_snapshot(|wheel| wheel.not_yet_due_by_lane().iter().collect::<BTreeMap<LaneId, u64>>());
        let (not_due, topics, snapshot) = wheel.await?;
        replica.read_snapshot(&snapshot, |rows| {
            let mut backlog = 0;
            for topic in topics.iter().filter(|topic| !topic.is_paused() && !canary::is_canary_topic(topic)) {
                for lane in Class::DELIVERABLE.map(|class| topic.lane(class)) {
                    let (unfinished, _) = read::unfinished_and_completed_counts(rows, lane)?;
                    backlog += unfinished.saturating_sub(not_due.get(&lane).copied().unwrap_or(0));
                }
            }
            Ok(backlog)
        })
    }
}
