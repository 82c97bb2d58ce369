//! Dependencies, parents and concurrency keys in requests and responses. `grpc::bulk` has their bulk changes.

mod input;
mod order;
mod stories;

use node::wire::status::from_status_proto;
use proto::v1;
use proto::v1::scheduler_service_client::SchedulerServiceClient;
use serde_json::Value;
use tonic::Status;
use tonic::transport::Channel;

use crate::support::within;

/// Reads a request from its JSON form. The topic defaults to `t`.
pub fn request(fields: Value) -> v1::ScheduleRequest {
    let request: v1::ScheduleRequest = protojson::from_object(fields.as_object().unwrap().clone()).unwrap();
    v1::ScheduleRequest { topic: if request.topic.is_empty() { "t".into() } else { request.topic.clone() }, ..request }
}

pub async fn batch(channel: &Channel, items: Vec<v1::ScheduleRequest>) -> Vec<Result<v1::ScheduleResponse, Status>> {
    use v1::batch_schedule_result::Result as Item;
    let mut client = SchedulerServiceClient::new(channel.clone());
    let results = within(client.batch_schedule(v1::BatchScheduleRequest { items })).await.unwrap().into_inner().results;
    let result = |item: v1::BatchScheduleResult| match item.result.unwrap() {
        Item::Ok(response) => Ok(response),
        Item::Error(error) => Err(from_status_proto(error)),
    };
    results.into_iter().map(result).collect()
}

/// Schedules requests in their JSON form. All must be accepted.
pub async fn schedule_all(channel: &Channel, items: impl IntoIterator<Item = Value>) -> Vec<v1::ScheduleResponse> {
    batch(channel, items.into_iter().map(request).collect()).await.into_iter().map(Result::unwrap).collect()
}
