//! Encodes the responses on an executor's stream.

use bytes::Bytes;
use node::leadership::dispatch::SessionMessage;
use prost::Message as _;
use proto::v1;
use proto::v1::work_response::Message;
use rpc::response_size::{RESPONSE_ITEMS_BYTES_MAX, split_by_response_size};

use crate::convert;

/// Encodes a message of the dispatcher, in parts if it exceeds the size that clients accept.
pub(super) fn encode_session_message(partition: u32, outbound: SessionMessage) -> Vec<Bytes> {
    let message = match outbound {
        SessionMessage::Deliveries(batch) => {
            Message::Deliveries(v1::Deliveries { deliveries: convert::deliveries_to_proto(partition, batch) })
        }
        SessionMessage::OutcomeResults(batch) => {
            Message::Results(v1::OutcomeResults { results: convert::outcome_results_to_proto(partition, batch) })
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
        Message::Deliveries(batch) => split_by_response_size(batch.deliveries)
            .into_iter()
            .map(|deliveries| encode(Message::Deliveries(v1::Deliveries { deliveries })))
            .collect(),
        Message::Results(batch) => split_by_response_size(batch.results)
            .into_iter()
            .map(|results| encode(Message::Results(v1::OutcomeResults { results })))
            .collect(),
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
}
