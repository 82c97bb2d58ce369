//! DeadLetterService: lists, summarizes, requeues and drops dead letters.

use node::call::CallContext;
use node::error::{Error, unexpected_reply};
use node::validate::Violations;
use node::wire;
use proto::v1;
use rpc::calls::{AnyNodeHandler, LeaderContext, LeaderHandler};
use rpc::response_size::PageBudget;
use scheduler::command::CommandKind;
use scheduler::lane::{Generation, Position};
use scheduler::read::{self, ListQuery};
use scheduler::reply::Reply;
use scheduler::time::Timestamp;

use super::TriggerHandler;
use super::list::{PageToken, TriggerPage, fill_page_across_partitions, validate_dead_letter_filter};
use super::list_by_time::{ListSelection, SCANNED_ROWS_MAX};
use crate::convert;

impl LeaderHandler<v1::RequeueDeadLetterRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::RequeueDeadLetterRequest,
    ) -> Result<v1::RequeueDeadLetterResponse, Error> {
        match leader
            .replica
            .commit_scheduler_command(CommandKind::Requeue(convert::requeue_command(self.node.extension(), message)?))
            .await?
        {
            // The trigger has moved out of the lane of dead letters.
            Reply::Moved(receipt) => Ok(v1::RequeueDeadLetterResponse {
                generation: receipt.generation.number(),
                receipt: Some(wire::receipt_to_proto(leader.replica.number(), &receipt)),
            }),
            other => Err(unexpected_reply("Requeue", other)),
        }
    }
}

impl LeaderHandler<v1::DropDeadLetterRequest> for TriggerHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::DropDeadLetterRequest,
    ) -> Result<v1::DropDeadLetterResponse, Error> {
        match leader
            .replica
            .commit_scheduler_command(CommandKind::Drop(convert::drop_dead_letter_command(
                self.node.extension(),
                message,
            )?))
            .await?
        {
            Reply::Ended(receipt) => Ok(v1::DropDeadLetterResponse {
                receipt: Some(wire::receipt_to_proto(leader.replica.number(), &receipt)),
            }),
            other => Err(unexpected_reply("Drop", other)),
        }
    }
}

impl AnyNodeHandler<v1::ListDeadLettersRequest> for TriggerHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListDeadLettersRequest,
        call: CallContext,
    ) -> Result<v1::ListDeadLettersResponse, Error> {
        let mut v = Violations::new();
        let conditions = v1::DeadLetterFilter {
            error_contains: message.error_contains.clone(),
            error_group: message.error_group.clone(),
            // The period in which the triggers became dead letters.
            died_from: message.died_from,
            died_to: message.died_to,
        };
        // Clients of 0.7.0 fail without this confirmation.
        let options_applied = message.order != 0 || conditions != v1::DeadLetterFilter::default();
        let selection = check_selection(&mut v, namespace, message.topic.clone(), conditions);
        let (triggers, next_page_token) =
            match self.parse_page_if_time_ordered(&mut v, message.order, message.page_size, &message.page_token) {
                Some(start) => self.list_by_time(&selection, v.into_result(start)?, call).await?,
                None => {
                    v.check_page_size("page_size", message.page_size);
                    // The token is only validated here, so that all invalid fields are reported together.
                    PageToken::parse(
                        &mut v,
                        "page_token",
                        &message.page_token,
                        self.node.partitions().len(),
                        decode_position,
                    );
                    v.into_result(())?;
                    let read_part = |page_size, page_token| {
                        let message =
                            v1::ListDeadLettersRequest { page_size, page_token, with_total: false, ..message.clone() };
                        self.list_dead_letters_in_partition(&selection, message, call)
                    };
                    fill_page_across_partitions(message.page_size, message.page_token.clone(), call, read_part).await?
                }
            };
        let total = if message.with_total { Some(self.count_matches(selection, call).await?) } else { None };
        Ok(v1::ListDeadLettersResponse { triggers, next_page_token, total, options_applied })
    }
}

impl AnyNodeHandler<v1::SummarizeDeadLettersRequest> for TriggerHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::SummarizeDeadLettersRequest,
        call: CallContext,
    ) -> Result<v1::SummarizeDeadLettersResponse, Error> {
        let v1::SummarizeDeadLettersRequest { topic, error_contains, error_group, died_from, died_to, .. } = message;
        let conditions = v1::DeadLetterFilter { error_contains, error_group, died_from, died_to };
        self.summarize_dead_letters(Violations::run_checks(|v| check_selection(v, namespace, topic, conditions))?, call)
            .await
    }
}

/// Validates the fields of a request that select dead letters.
fn check_selection(
    v: &mut Violations,
    namespace: &str,
    topic: String,
    conditions: v1::DeadLetterFilter,
) -> ListSelection {
    if !topic.is_empty() {
        v.check_topic("topic", &topic);
    }
    // The prefix is empty, because these fields are at the top level of the request.
    validate_dead_letter_filter(v, "", conditions.clone());
    let filter = v1::TriggerFilter { topic, dead_letters: Some(conditions), ..Default::default() };
    ListSelection { namespace: namespace.to_owned(), filter, ..ListSelection::default() }
}

impl TriggerHandler {
    /// Returns the part of a page that is in the partition of its token.
    async fn list_dead_letters_in_partition(
        &self,
        selection: &ListSelection,
        message: v1::ListDeadLettersRequest,
        call: CallContext,
    ) -> Result<TriggerPage, Error> {
        let partitions = self.node.partitions().len();
        let token = Violations::run_checks(|v| {
            PageToken::parse(v, "page_token", &message.page_token, partitions, decode_position)
        })?;
        let partition = self.node.partition(token.partition)?;
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok((response.triggers, response.next_page_token));
        }
        let query = ListQuery { limit: message.page_size as usize, ..selection.to_query() };
        let page =
            partition.read_linearizable(|rows| read::list_by_time(rows, &query, token.after, SCANNED_ROWS_MAX)).await?;
        let mut triggers = Vec::new();
        let mut budget = PageBudget::new(query.limit);
        let count = page.items.len();
        let items = page
            .items
            .into_iter()
            .map(|view| (view.position, node::partition::triggers::trigger_to_proto(partition, view)));
        let last_included_position = budget.fill(&mut triggers, items);
        let next = if triggers.len() < count { last_included_position } else { page.next };
        Ok((triggers, token.next_page_token(next, partitions, encode_position)))
    }
}

pub fn encode_position(position: Position) -> Vec<u8> {
    [position.due.as_millis().to_be_bytes(), position.generation.number().to_be_bytes()].concat()
}

pub fn decode_position(bytes: &[u8]) -> Option<Position> {
    let (due, generation) = bytes.split_first_chunk::<8>()?;
    Some(Position {
        due: Timestamp::from_millis(u64::from_be_bytes(*due)),
        generation: Generation::from_number(u64::from_be_bytes(generation.try_into().ok()?)),
    })
}
