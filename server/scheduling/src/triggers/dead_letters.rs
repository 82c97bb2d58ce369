//! DeadLetterService: lists, requeues and drops dead letters.

use node::call::Call;
use node::error::{Error, unexpected};
use node::validate::Violations;
use node::wire;
use proto::v1;
use rpc::calls::{Anywhere, At, Lead};
use rpc::response_size::{LISTED_BYTES_MAX, Room};
use scheduler::command::Kind;
use scheduler::lane::{Generation, Position};
use scheduler::read;
use scheduler::reply::Reply;
use scheduler::time::Timestamp;

use super::TriggerHandler;
use super::list::{Listed, PageToken, fill};
use crate::convert;

impl Lead<v1::RequeueDeadLetterRequest> for TriggerHandler {
    async fn lead(
        &self,
        at: At<'_>,
        message: v1::RequeueDeadLetterRequest,
    ) -> Result<v1::RequeueDeadLetterResponse, Error> {
        match at.partition.decide(Kind::Requeue(convert::requeue(message)?)).await? {
            Reply::Moved(receipt) => Ok(v1::RequeueDeadLetterResponse {
                generation: receipt.generation.number(),
                receipt: Some(wire::receipt(at.partition.number(), &receipt)),
            }),
            other => Err(unexpected("Requeue", other)),
        }
    }
}

impl Lead<v1::DropDeadLetterRequest> for TriggerHandler {
    async fn lead(&self, at: At<'_>, message: v1::DropDeadLetterRequest) -> Result<v1::DropDeadLetterResponse, Error> {
        match at.partition.decide(Kind::Drop(convert::drop_letter(message)?)).await? {
            Reply::Ended(receipt) => {
                Ok(v1::DropDeadLetterResponse { receipt: Some(wire::receipt(at.partition.number(), &receipt)) })
            }
            other => Err(unexpected("Drop", other)),
        }
    }
}

/// Reads from the leader of each partition in turn.
impl Anywhere<v1::ListDeadLettersRequest> for TriggerHandler {
    async fn anywhere(
        &self,
        namespace: &str,
        message: v1::ListDeadLettersRequest,
        call: Call,
    ) -> Result<v1::ListDeadLettersResponse, Error> {
        let part = |page_size, page_token| {
            self.dead_letters_part(
                namespace,
                v1::ListDeadLettersRequest { page_size, page_token, ..message.clone() },
                call,
            )
        };
        let (triggers, next_page_token) = fill(message.page_size, message.page_token.clone(), call, part).await?;
        Ok(v1::ListDeadLettersResponse { triggers, next_page_token })
    }
}

impl TriggerHandler {
    /// Returns the part of a page that is in the partition of its token.
    async fn dead_letters_part(
        &self,
        namespace: &str,
        message: v1::ListDeadLettersRequest,
        call: Call,
    ) -> Result<Listed, Error> {
        let mut v = Violations::new();
        if !message.topic.is_empty() {
            v.topic("topic", &message.topic);
        }
        let limit = v.page_size("page_size", message.page_size);
        let partitions = self.node.partitions().len();
        let page = PageToken::parse(&mut v, "page_token", &message.page_token, partitions, position_of);
        v.finish(())?;
        let partition = self.node.partition(page.partition)?;
        if let Some(answer) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok((answer.triggers, answer.next_page_token));
        }
        let topic = Some(message.topic.as_str()).filter(|topic| !topic.is_empty());
        let found = partition
            .read(|rows| read::dead_letters(rows, namespace, topic, page.after, limit, LISTED_BYTES_MAX))
            .await?;
        let (mut triggers, mut room) = (Vec::new(), Room::of(limit));
        let count = found.items.len();
        let items =
            found.items.into_iter().map(|view| (view.position, node::partition::triggers::trigger(partition, view)));
        let last = room.fill(&mut triggers, items);
        let next = if triggers.len() < count { last } else { found.next };
        Ok((triggers, page.next(next, partitions, bytes_of)))
    }
}

pub fn bytes_of(position: Position) -> Vec<u8> {
    [position.due.as_millis().to_be_bytes(), position.generation.number().to_be_bytes()].concat()
}

pub fn position_of(bytes: &[u8]) -> Option<Position> {
    let (due, generation) = bytes.split_first_chunk::<8>()?;
    Some(Position {
        due: Timestamp::from_millis(u64::from_be_bytes(*due)),
        generation: Generation::from_number(u64::from_be_bytes(generation.try_into().ok()?)),
    })
}
