//! Encodes the responses on an executor's stream.

use bytes::Bytes;
use node::leadership::dispatch::SessionMessage;
use prost::Message as _;
use prost::encoding::{self, WireType};
use proto::v1;
use proto::v1::work_response::Message;
use rpc::response_size::{RESPONSE_ITEMS_BYTES_MAX, split_by_response_size};

use crate::convert;

/// The number of the field `WorkResponse.deliveries`.
const DELIVERIES_FIELD: u32 = 2;
/// The number of the field `WorkResponse.results`.
const RESULTS_FIELD: u32 = 3;
/// The number of the only field of `Deliveries` and of `OutcomeResults`.
const LIST_ITEM_FIELD: u32 = 1;

/// Encodes a message of the dispatcher, in parts if it exceeds the size that clients accept.
pub(super) fn encode_session_message(partition: u32, outbound: SessionMessage) -> Vec<Bytes> {
    let message = match outbound {
        SessionMessage::Deliveries(batch) => {
            return encode_list(DELIVERIES_FIELD, convert::deliveries_to_proto(partition, batch));
        }
        SessionMessage::OutcomeResults(batch) => {
            return encode_list(RESULTS_FIELD, convert::outcome_results_to_proto(partition, batch));
        }
        SessionMessage::ShardsAssigned { topic, owned, version } => {
            // The executor owns `owned` of the topic's 1,024 shards.
            Message::Assignment(v1::ShardAssignment { topic: topic.to_string(), owned, total: 1_024, version })
        }
        SessionMessage::LeasesExtended(extended) => Message::Extended(v1::ExtendResults {
            extended: extended.extended.into_iter().map(convert::lease_to_proto_without_progress).collect(),
            // The leases that the executor no longer holds.
            lost: extended.lost.into_iter().map(convert::lease_to_proto_without_progress).collect(),
        }),
        SessionMessage::IdleWanted { is_overdue } => Message::IdleWanted(v1::IdleWanted { overdue: is_overdue }),
        SessionMessage::IdleDemand(demand) => Message::IdleDemand(convert::idle_demand_to_proto(demand).into()),
        SessionMessage::GoAway { reason, leader } => return vec![encode_go_away(reason, leader)],
    };
    encode_in_parts(message)
}

/// Encodes a message, in parts if it exceeds the size that clients accept.
pub(super) fn encode_in_parts(message: Message) -> Vec<Bytes> {
    match message {
        Message::Deliveries(batch) => encode_list(DELIVERIES_FIELD, batch.deliveries),
        Message::Results(batch) => encode_list(RESULTS_FIELD, batch.results),
        Message::Extended(batch) if batch.encoded_len() > RESPONSE_ITEMS_BYTES_MAX => {
            let extended = split_by_response_size(batch.extended).into_iter();
            let extended = extended.map(|extended| v1::ExtendResults { extended, lost: Vec::new() });
            let lost = split_by_response_size(batch.lost)
                .into_iter()
                .map(|lost| v1::ExtendResults { extended: Vec::new(), lost });
            extended.chain(lost).map(Message::Extended).map(encode).collect()
        }
        other => vec![encode(other)],
    }
}

/// Encodes the list in `field` of a `WorkResponse`, in as many responses as its size needs.
///
/// Each item is encoded as soon as it is converted. A generated message would hold all items in memory, and compute
/// their lengths once for each level of nesting, which slows a burst.
fn encode_list(field: u32, items: impl IntoIterator<Item = impl prost::Message>) -> Vec<Bytes> {
    let mut responses = Vec::new();
    let mut list = Vec::new();
    for item in items {
        let earlier_items_bytes = list.len();
        encoding::message::encode(LIST_ITEM_FIELD, &item, &mut list);
        if list.len() > RESPONSE_ITEMS_BYTES_MAX && earlier_items_bytes > 0 {
            responses.push(response_with_list(field, &list[..earlier_items_bytes]));
            list.drain(..earlier_items_bytes);
        }
    }
    if !list.is_empty() {
        responses.push(response_with_list(field, &list));
    }
    responses
}

fn response_with_list(field: u32, encoded_list: &[u8]) -> Bytes {
    let mut header = Vec::new();
    encoding::encode_key(field, WireType::LengthDelimited, &mut header);
    encoding::encode_varint(encoded_list.len() as u64, &mut header);
    [header.as_slice(), encoded_list].concat().into()
}

pub(super) fn encode(message: Message) -> Bytes {
    v1::WorkResponse { message: Some(message) }.encode_to_vec().into()
}

/// Encodes the message that ends the stream. `leader` is the address at which the executor should reconnect.
pub(super) fn encode_go_away(reason: String, leader: Option<String>) -> Bytes {
    encode(Message::GoAway(v1::GoAway { reason, leader: leader.unwrap_or_default() }))
}

#[cfg(test)]
mod tests {
    use scheduler::dispatcher::{OutcomeResult, OutcomeVerdict};

    use super::*;

    #[test]
    fn a_long_list_is_split_without_losing_an_item() {
        let count = 600_000;
        let result = |sequence| OutcomeResult { sequence, verdict: OutcomeVerdict::Superseded, receipt: None };
        let parts = encode_session_message(0, SessionMessage::OutcomeResults((0..count).map(result).collect()));
        assert!(parts.len() > 1 && parts.iter().all(|part| part.len() < 3 << 20));
        let sequences = parts.into_iter().flat_map(|part| match v1::WorkResponse::decode(part).unwrap().message {
            Some(Message::Results(found)) => found.results.into_iter().map(|result| result.sequence),
            other => panic!("{other:?}"),
        });
        assert!(sequences.eq(0..count));
        assert!(encode_session_message(0, SessionMessage::OutcomeResults(Vec::new())).is_empty());
    }

    fn deliveries_with_payloads(sizes: &[usize]) -> Message {
        let delivery = |size: &usize| v1::Delivery { payload: vec![7; *size].into(), ..Default::default() };
        Message::Deliveries(v1::Deliveries { deliveries: sizes.iter().map(delivery).collect() })
    }

    #[test]
    fn a_list_has_the_bytes_of_the_generated_message() {
        let results = (0..300).map(|sequence| v1::OutcomeResult { sequence, ..Default::default() }).collect();
        let results = Message::Results(v1::OutcomeResults { results });
        for message in [results, deliveries_with_payloads(&[0]), deliveries_with_payloads(&[1, 200, 70_000])] {
            assert_eq!(encode_in_parts(message.clone()), [encode(message)]);
        }
    }

    #[test]
    fn an_item_that_does_not_fit_begins_the_next_response() {
        let (third, too_large) = (RESPONSE_ITEMS_BYTES_MAX / 3, RESPONSE_ITEMS_BYTES_MAX + 1);
        let responses = encode_in_parts(deliveries_with_payloads(&[too_large, third, third, third, 1, too_large]));
        let expected = [&[too_large][..], &[third, third], &[third, 1], &[too_large]];
        assert!(responses == expected.map(deliveries_with_payloads).map(encode));
    }
}
