//! Every method rejects a list that exceeds its declared limit, and shorter lists reach their handlers.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use node::cluster::forward::BytesCodec;
use node::validate::{BATCH_ITEMS_MAX, EXECUTOR_TOPICS_MAX};
use prost_reflect::{Kind, MessageDescriptor};
use proto::limits::max_items;
use proto::v1;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::{Code, Request, Status};

use crate::support::{One, Work, after, reason, within};

fn delimited(number: u32, content: Vec<u8>) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::bytes::encode(number, &content, &mut bytes);
    bytes
}

/// Returns a message for each list, in which that list has too many items, with the text of its error.
fn overfull(message: &MessageDescriptor) -> Vec<(Vec<u8>, String)> {
    let mut all = Vec::new();
    for field in message.fields() {
        if let Some(max) = max_items(message.full_name(), field.number()) {
            // An empty string or message, or a packed list of one number.
            let item = if field.is_packed() { vec![0] } else { Vec::new() };
            let text = format!("{}: expected at most {max} items", field.name());
            all.push((delimited(field.number(), item).repeat(max + 100), text));
        }
        if let Kind::Message(inner) = field.kind() {
            all.extend(overfull(&inner).into_iter().map(|(bytes, text)| (delimited(field.number(), bytes), text)));
        }
    }
    all
}

async fn send(one: &One, path: &str, message: Vec<u8>, is_compressed: bool) -> Result<Vec<Bytes>, Status> {
    let client = tonic::client::Grpc::new(one.channel.clone());
    let mut client = if is_compressed { client.send_compressed(Gzip) } else { client };
    client.ready().await.expect("connected");
    let responses = client.server_streaming(Request::new(message.into()), path.parse().expect("a path"), BytesCodec);
    responses.await?.into_inner().try_collect().await
}

#[tokio::test(flavor = "multi_thread")]
async fn long_lists_are_rejected_before_they_are_decoded() {
    let one = One::start().await;
    for method in protojson::DESCRIPTOR_POOL.services().flat_map(|service| service.methods().collect::<Vec<_>>()) {
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        for (index, (message, text)) in overfull(&method.input()).into_iter().enumerate() {
            let status = within(send(&one, &path, message, index % 2 == 0)).await.expect_err(&path);
            assert!(status.message().ends_with(&text), "{path}: {status:?}");
            assert_eq!(reason::<()>(Err(status)), (Code::InvalidArgument, "INVALID_FIELD".into()), "{path}");
        }
    }
    an_invalid_item_still_fails_alone(&one).await;
    an_open_stream_ends_with_the_error(&one).await;
    one.stop().await;
}

fn with_labels(count: usize) -> v1::ScheduleRequest {
    let labels = (0..count).map(|number| (number.to_string(), String::new())).collect();
    v1::ScheduleRequest { labels, ..after("", "t", Duration::from_secs(3_600)) }
}

async fn an_invalid_item_still_fails_alone(one: &One) {
    let oversized = v1::ScheduleRequest { payload: vec![0; 5 << 20].into(), ..with_labels(0) };
    let batch = v1::BatchScheduleRequest { items: vec![with_labels(16), with_labels(5_000), oversized.clone()] };
    let results = within(one.scheduler().batch_schedule(batch)).await.expect("answered").into_inner().results;
    let is_ok = |item: &v1::BatchScheduleResult| matches!(item.result, Some(v1::batch_schedule_result::Result::Ok(_)));
    assert_eq!(results.iter().map(is_ok).collect::<Vec<_>>(), [true, false, false]);
    let status = within(one.scheduler().schedule(oversized)).await.expect_err("too large");
    assert!(status.message().starts_with("request: expected at most 4194304 bytes"), "{status:?}");
}

async fn an_open_stream_ends_with_the_error(one: &One) {
    let items = [0, 17, 10_001].map(|count| v1::ScheduleStreamRequest { sequence: 1, item: Some(with_labels(count)) });
    let responses = within(one.scheduler().schedule_stream(stream::iter(items))).await.expect("open").into_inner();
    let codes = responses.map(|response| response.err().map(|status| status.code()));
    assert_eq!(within(codes.collect::<Vec<_>>()).await, [None, None, Some(Code::InvalidArgument)]);

    let mut work = Work::open(one.executor(), "worker", "t", 0, Vec::new()).await;
    work.report(vec![v1::DeliveryOutcome::default(); 131_073]).await;
    let status = loop {
        match within(work.answers.message()).await {
            Ok(response) => assert!(response.is_some(), "the stream ended without an error"),
            Err(status) => break status,
        }
    };
    assert!(status.message().starts_with("outcomes.outcomes: expected at most"), "{status:?}");
}

#[test]
fn declared_limits_agree_with_those_of_the_handlers() {
    for (message, field, handled) in [
        ("v1.BatchScheduleRequest", "items", BATCH_ITEMS_MAX),
        ("v1.BatchCancelRequest", "items", BATCH_ITEMS_MAX),
        ("v1.CompleteRequest", "outcomes", BATCH_ITEMS_MAX),
        ("v1.ExtendLeasesRequest", "leases", BATCH_ITEMS_MAX),
        ("v1.Hello", "topics", EXECUTOR_TOPICS_MAX),
        ("v1.PollRequest", "topics", EXECUTOR_TOPICS_MAX),
        ("v1.TransactRequest", "operations", scheduler::command::Transact::OPERATIONS_MAX),
        ("gift.v1.BatchBeginSendRequest", "items", commerce_rules::gift::prepared::BATCH_GIFTS_MAX),
        ("series.v1.PutCalendarRequest", "days", business::calendar::DAYS_MAX),
        ("series.v1.UpdateCalendarRequest", "add", business::calendar::DAYS_MAX),
        ("series.v1.UpdateCalendarRequest", "remove", business::calendar::DAYS_MAX),
    ] {
        let message = protojson::DESCRIPTOR_POOL.get_message_by_name(&format!("bosingak.{message}")).expect(message);
        let number = message.get_field_by_name(field).expect(field).number();
        assert_eq!(max_items(message.full_name(), number), Some(handled), "{}.{field}", message.name());
    }
    // The handler ignores excess leases.
    assert!(max_items("bosingak.v1.Hello", 5) > Some(services::executors::service::HELD_LEASES_MAX));
}
