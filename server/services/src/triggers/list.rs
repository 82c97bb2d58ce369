//! Lists triggers in pages, by default one partition after another.

use business::expectation::RangeUnit;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::leadership::canary;
use node::partition::Replica;
use node::validate::Violations;
use node::wire;
use proto::v1;
use rpc::calls::AnyNodeHandler;
use rpc::response_size::{PageBudget, RESPONSE_ITEMS_BYTES_MAX};
use scheduler::command::Label;
use scheduler::read::{self, Cursor, DeadLetterFilter, HistoryUse, ListQuery};
use scheduler::record::links::PARENT_LABEL;

use super::TriggerHandler;
use super::list_by_time::ListSelection;
use super::service::parse_states;

/// The length of a page token for the beginning of a partition: the partition's number in hex, without a cursor.
const PARTITION_START_TOKEN_CHARS: usize = 8;

/// The length of the longest error text that is stored for a failed attempt.
const ERROR_CHARS_MAX: usize = 1_024;

/// Triggers, and the token of the next page.
pub(super) type TriggerPage = (Vec<v1::Trigger>, String);

impl AnyNodeHandler<v1::ListRequest> for TriggerHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        mut message: v1::ListRequest,
        call: CallContext,
    ) -> Result<v1::ListResponse, Error> {
        // The node that the caller has reached decides this for all partitions.
        if !call.forwarded && !message.with_history {
            message.with_history = self.needs_history(namespace, &message, call).await;
        }
        let mut v = Violations::new();
        let filter = message.filter.clone().unwrap_or_default();
        let query = filter_to_query(&mut v, namespace.to_owned(), filter.clone());
        // Clients of 0.7.0 fail without this confirmation. Order 0 is the default.
        let options_applied = message.order != 0 || filter.dead_letters.is_some();
        let needs_time_order = message.running || message.retrying;
        let order = if needs_time_order && message.order == 0 { v1::ListOrder::Time.into() } else { message.order };
        let time_ordered_page = self.parse_page_if_time_ordered(&mut v, order, message.page_size, &message.page_token);
        let selection = ListSelection {
            namespace: query.namespace,
            filter,
            history: history_use(&message).into(),
            only_running: message.running,
            only_retrying: message.retrying,
        };
        let (triggers, next_page_token) = match time_ordered_page {
            Some(page) => self.list_by_time(&selection, v.into_result(page)?, call).await?,
            None => {
                let read_from_partition = |page_size, page_token| {
                    let message = v1::ListRequest { page_size, page_token, with_total: false, ..message.clone() };
                    self.list_in_partition(namespace, message, call)
                };
                fill_page_across_partitions(message.page_size, message.page_token.clone(), call, read_from_partition)
                    .await?
            }
        };
        let coverage = self.coverage(&selection, &next_page_token, call).await?;
        let total = if message.with_total { Some(self.count_matches(selection, call).await?) } else { None };
        Ok(v1::ListResponse { triggers, next_page_token, total, options_applied, coverage })
    }
}

fn history_use(message: &v1::ListRequest) -> HistoryUse {
    if message.with_history || message.running { HistoryUse::Returned } else { HistoryUse::SearchedInNamedStates }
}

/// Fills a page from one partition after another. `read_from_partition` takes a page size and a token, and reads from
/// the token's partition. Filling stops if a read ends before the end of its partition, because then the page is full,
/// or the call has reached its limit of scanned rows.
pub(super) async fn fill_page_across_partitions<F>(
    size: u32,
    mut token: String,
    call: CallContext,
    read_from_partition: impl Fn(u32, String) -> F,
) -> Result<TriggerPage, Error>
where
    F: Future<Output = Result<TriggerPage, Error>>,
{
    // An invalid size is not reported here. The first read rejects it, together with any other invalid field.
    let mut budget = PageBudget::new(Violations::new().check_page_size("page_size", size));
    let mut page = Vec::new();
    loop {
        let (triggers, next) = read_from_partition(budget.items_left as u32, token.clone()).await?;
        if !triggers.iter().all(|trigger| budget.try_add(trigger)) && !page.is_empty() {
            // The triggers of this read do not all fit, so the next page reads them again.
            return Ok((page, token));
        }
        page.extend(triggers);
        token = next;
        // A node that forwarded the call fills the page itself. With many large partitions, return early so that the
        // caller gets a token before its deadline.
        if budget.items_left == 0
            || token.len() != PARTITION_START_TOKEN_CHARS
            || call.forwarded
            || call.time_left() < call.timeout / 2
        {
            return Ok((page, token));
        }
    }
}

impl TriggerHandler {
    /// Returns whether a list must compare its labels with those that ended triggers have kept.
    async fn needs_history(&self, namespace: &str, message: &v1::ListRequest, call: CallContext) -> bool {
        let Some(filter) = &message.filter else { return false };
        if filter.labels.is_empty() || filter.blocked || filter.dead_letters.is_some() || message.retrying {
            return false;
        }
        let Some(id) = filter.labels.get(PARENT_LABEL).filter(|_| filter.labels.len() == 1) else {
            // Each partition searches the named states without being asked.
            return filter.states.is_empty();
        };
        // Ended children are found through their parent, which is faster and has no gaps. Without such a parent,
        // `parent` is a label like any other.
        let query = IsParentQuery { namespace: namespace.to_owned(), id: id.clone() };
        !self.node.query_partition(self.node.partition_of(namespace, id), &query, call).await.unwrap_or(false)
    }

    /// Returns the part of a page that is in the partition of its token.
    async fn list_in_partition(
        &self,
        namespace: &str,
        message: v1::ListRequest,
        call: CallContext,
    ) -> Result<TriggerPage, Error> {
        let mut v = Violations::new();
        let limit = v.check_page_size("page_size", message.page_size);
        let query = filter_to_query(&mut v, namespace.to_owned(), message.filter.clone().unwrap_or_default());
        let partitions = self.node.partitions().len();
        let token = PageToken::parse(&mut v, "page_token", &message.page_token, partitions, Cursor::from_bytes);
        v.into_result(())?;
        let partition = self.node.partition(token.partition)?;
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok((response.triggers, response.next_page_token));
        }
        let partition = &partition.require_local_replica()?;
        let query =
            ListQuery { limit, history: history_use(&message), current_time: partition.current_time(), ..query };
        let page = partition.read_linearizable(|rows| read::list(rows, &query, token.after)).await?;
        let cursors: Vec<Cursor> =
            page.items.iter().map(|view| Cursor { lane: view.lane, position: view.position }).collect();
        let count = cursors.len();
        let mut triggers = Vec::new();
        let last_included_cursor = PageBudget::new(count)
            .fill(&mut triggers, cursors.into_iter().zip(partition.triggers_to_proto(page.items).await));
        let after = if triggers.len() < count { last_included_cursor } else { page.next_cursor };
        Ok((triggers, token.next_page_token(after, partitions, |cursor| cursor.to_bytes().to_vec())))
    }
}

/// Asks whether a trigger is a parent. Get does not show that once it has ended.
#[derive(prost::Message)]
pub(super) struct IsParentQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    id: String,
}

impl Query for IsParentQuery {
    const NAME: &'static str = "triggers.is_parent";
    const LEADER_ONLY: bool = true;
    type Response = bool;

    async fn run(&self, replica: &Replica) -> Result<bool, Error> {
        replica.read_few_rows_local(|rows| read::is_parent(rows, &self.namespace, &self.id))
    }
}

/// Validates a filter, and returns its query.
pub fn filter_to_query(v: &mut Violations, namespace: String, filter: v1::TriggerFilter) -> ListQuery {
    if !filter.topic.is_empty() {
        v.check_topic("filter.topic", &filter.topic);
    }
    // A caller that lists the canaries does not need to know their namespace.
    let namespace = if filter.topic == canary::TOPIC { canary::NAMESPACE.into() } else { namespace };
    v.check_labels("filter.labels", &filter.labels);
    let dead_letters =
        filter.dead_letters.map(|conditions| validate_dead_letter_filter(v, "filter.dead_letters.", conditions));
    ListQuery {
        namespace,
        topic: Some(filter.topic).filter(|topic| !topic.is_empty()),
        states: parse_states(v, "filter.states", &filter.states),
        due_from: filter.due_from.map(|at| wire::timestamp_from_proto(v, "filter.due_from", &at)),
        due_to: filter.due_to.map(|at| wire::timestamp_from_proto(v, "filter.due_to", &at)),
        labels: filter.labels.into_iter().map(|(key, value)| Label { key, value }).collect(),
        only_blocked: filter.blocked,
        dead_letter_filter: dead_letters,
        page_bytes_max: RESPONSE_ITEMS_BYTES_MAX,
        ..ListQuery::default()
    }
}

/// Validates the conditions on dead letters. The names of their fields begin with `prefix`. An `error_group` is an
/// error text with `*` in place of ids, addresses, times and long numbers.
pub(super) fn validate_dead_letter_filter(
    v: &mut Violations,
    prefix: &str,
    filter: v1::DeadLetterFilter,
) -> DeadLetterFilter {
    for (name, text) in [("error_contains", &filter.error_contains), ("error_group", &filter.error_group)] {
        v.check_count(&format!("{prefix}{name}"), text.chars().count(), 0..=ERROR_CHARS_MAX, RangeUnit::Chars);
    }
    DeadLetterFilter {
        error_contains: filter.error_contains.to_lowercase(),
        error_group: filter.error_group,
        died_from: filter.died_from.map(|at| wire::timestamp_from_proto(v, &format!("{prefix}died_from"), &at)),
        died_to: filter.died_to.map(|at| wire::timestamp_from_proto(v, &format!("{prefix}died_to"), &at)),
    }
}

/// The start of a page: a partition, and a cursor in it. It is opaque to clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageToken<C> {
    pub partition: u32,
    pub after: Option<C>,
}

impl<C> PageToken<C> {
    /// Parses a token. An empty token means the first page.
    pub fn parse(
        v: &mut Violations,
        field: &str,
        text: &str,
        partitions: usize,
        decode_cursor: impl FnOnce(&[u8]) -> Option<C>,
    ) -> PageToken<C> {
        let first = PageToken { partition: 0, after: None };
        if text.is_empty() {
            return first;
        }
        let parse = || {
            let bytes = hex::decode(text).ok()?;
            let (partition, after) = bytes.split_first_chunk::<4>()?;
            let partition = u32::from_be_bytes(*partition);
            let after = if after.is_empty() { None } else { Some(decode_cursor(after)?) };
            ((partition as usize) < partitions).then_some(PageToken { partition, after })
        };
        parse().unwrap_or_else(|| {
            v.push(field, "expected the next_page_token of the previous page");
            first
        })
    }

    /// Returns the token that continues after `after`, or else at the next partition. Returns an empty string after the
    /// last partition.
    pub fn next_page_token(
        self,
        after: Option<C>,
        partitions: usize,
        encode_cursor: impl FnOnce(C) -> Vec<u8>,
    ) -> String {
        let partition = self.partition + u32::from(after.is_none());
        if (partition as usize) < partitions {
            PageToken { partition, after }.encode(encode_cursor)
        } else {
            String::new()
        }
    }

    /// Encodes the token.
    pub fn encode(self, encode_cursor: impl FnOnce(C) -> Vec<u8>) -> String {
        let mut token = self.partition.to_be_bytes().to_vec();
        token.extend(self.after.map(encode_cursor).unwrap_or_default());
        hex::encode(&token)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(text: &str) -> Result<PageToken<Vec<u8>>, Error> {
        let mut v = Violations::new();
        let token = PageToken::parse(&mut v, "page_token", text, 4, |bytes| Some(bytes.to_vec()));
        v.into_result(token)
    }

    #[test]
    fn tokens_round_trip() {
        for token in [PageToken { partition: 0, after: None }, PageToken { partition: 3, after: Some(vec![1, 2, 255]) }]
        {
            assert_eq!(parse(&token.clone().encode(|bytes| bytes)).expect("ours"), token);
        }
        assert_eq!(parse("").expect("the first page"), PageToken { partition: 0, after: None });
        assert!(parse("00000004").is_err(), "there are four partitions");
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(text in ".*") {
            let _ = parse(&text);
        }
    }
}
