//! Lists triggers in the order of their times: a merge of the partitions.
//!
//! The sort key is (time, partition, generation), and a page token is one such key. The merge first reads a few
//! triggers from each partition into a buffer. When a partition is next in the order and its buffer is empty, the merge
//! reads from it again.

use std::collections::VecDeque;

use node::call::CallContext;
use node::cluster::queries::Query;
use node::concurrent::try_join_all;
use node::error::Error;
use node::partition::Replica;
use node::validate::Violations;
use prost::Message;
use proto::v1;
use rpc::response_size::PageBudget;
use scheduler::lane::{Generation, Position};
use scheduler::read::{self, HistoryUse, ListQuery};
use scheduler::store::Direction;
use scheduler::time::Timestamp;

use super::TriggerHandler;
use super::list::{TriggerPage, filter_to_query};
use super::running::read_running;

/// The approximate limit of the rows that a call reads in all partitions, for a page or for the count of matches.
pub(super) const SCANNED_ROWS_MAX: usize = 16_000;

/// Returns the start of a page token. The tokens of the default order are hexadecimal, so none is taken for another.
fn token_prefix(direction: Direction) -> char {
    if direction == Direction::Ascending { 't' } else { 'r' }
}

/// Returns the time up to which a list has been read, if this is the token of an order by time.
pub(super) fn time_of_page_token(token: &str) -> Option<Timestamp> {
    let key = [Direction::Ascending, Direction::Descending]
        .into_iter()
        .find_map(|direction| SortKey::from_page_token(token, direction))?;
    Some(Timestamp::from_millis(key.time_ms))
}

/// The namespace and the filter of a list request, both already validated.
#[derive(Clone, Message)]
pub(super) struct ListSelection {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(message, required, tag = "2")]
    pub filter: v1::TriggerFilter,
    #[prost(enumeration = "HistoryUse", tag = "3")]
    pub history: i32,
    #[prost(bool, tag = "4")]
    pub only_running: bool,
    #[prost(bool, tag = "5")]
    pub only_retrying: bool,
}

impl ListSelection {
    pub fn to_query(&self) -> ListQuery {
        // The filter is known to be valid, so violations are ignored. The empty namespace is replaced below.
        let query = filter_to_query(&mut Violations::new(), String::new(), self.filter.clone());
        ListQuery {
            namespace: self.namespace.clone(),
            history: self.history(),
            only_retrying: self.only_retrying,
            ..query
        }
    }
}

/// A position in the merged list.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
struct SortKey {
    #[prost(uint64, tag = "1")]
    time_ms: u64,
    #[prost(uint32, tag = "2")]
    partition: u32,
    #[prost(uint64, tag = "3")]
    generation: u64,
}

impl SortKey {
    fn new(partition: u32, position: Position) -> SortKey {
        SortKey { time_ms: position.due.as_millis(), partition, generation: position.generation.number() }
    }

    /// Returns the position after which a partition continues, in either direction. No trigger has the generation 0.
    fn position_in(self, partition: u32) -> Position {
        let generation = match partition.cmp(&self.partition) {
            std::cmp::Ordering::Less => u64::MAX,
            std::cmp::Ordering::Equal => self.generation,
            std::cmp::Ordering::Greater => 0,
        };
        Position { due: Timestamp::from_millis(self.time_ms), generation: Generation::from_number(generation) }
    }

    fn to_page_token(self, direction: Direction) -> String {
        format!("{}{:x}-{:x}-{:x}", token_prefix(direction), self.time_ms, self.partition, self.generation)
    }

    fn from_page_token(token: &str, direction: Direction) -> Option<SortKey> {
        let mut numbers = token
            .strip_prefix(token_prefix(direction))?
            .splitn(3, '-')
            .map(|digits| u64::from_str_radix(digits, 16).ok());
        let time_ms = numbers.next()?.filter(|time| *time < u64::MAX)?;
        Some(SortKey { time_ms, partition: numbers.next()??.try_into().ok()?, generation: numbers.next()?? })
    }
}

/// The size of a page, and the key after which it begins.
pub(super) struct TimePageStart {
    size: usize,
    after: SortKey,
    direction: Direction,
}

impl TriggerHandler {
    /// Validates the page of a request. Returns `None` if the request has the default order.
    pub(super) fn parse_page_if_time_ordered(
        &self,
        v: &mut Violations,
        order: i32,
        size: u32,
        token: &str,
    ) -> Option<TimePageStart> {
        match v1::ListOrder::try_from(order) {
            Ok(v1::ListOrder::Unspecified) => return None,
            Ok(v1::ListOrder::Time | v1::ListOrder::TimeDescending) => {}
            Err(_) => v.push("order", format!("expected a value of ListOrder, got {order}")),
        }
        let is_descending = order == i32::from(v1::ListOrder::TimeDescending);
        let direction = if is_descending { Direction::Descending } else { Direction::Ascending };
        let before_all = SortKey { time_ms: if is_descending { u64::MAX - 1 } else { 0 }, ..SortKey::default() };
        let after = SortKey::from_page_token(token, direction)
            .filter(|key| (key.partition as usize) < self.node.partitions().len());
        v.require(token.is_empty() || after.is_some(), "page_token", || {
            "expected the next_page_token of the previous page, with the same order".into()
        });
        Some(TimePageStart {
            size: v.check_page_size("page_size", size),
            after: after.unwrap_or(before_all),
            direction,
        })
    }

    /// Returns a page, and the token of the next one, which is empty at the end of the list. The page ends early if few
    /// rows match, or if the call is running out of time.
    pub(super) async fn list_by_time(
        &self,
        selection: &ListSelection,
        start: TimePageStart,
        call: CallContext,
    ) -> Result<TriggerPage, Error> {
        let partitions = self.node.partitions();
        let direction = start.direction;
        let mut budget = PageBudget::new(start.size);
        let mut page = Vec::new();
        let mut last_key = start.after;
        let read_partition = |partition_index: usize, after, items: usize, bytes: usize, rows: usize| {
            let [items, bytes, rows] = [items, bytes, rows].map(|limit| limit as u64);
            let query = PageByTimeQuery {
                selection: selection.clone(),
                after,
                items_max: items,
                bytes_max: bytes,
                scanned_rows_max: rows,
                direction: direction.into(),
            };
            async move {
                self.node.query_partition(&partitions[partition_index], &query, call).await.map(PartitionBuffer::from)
            }
        };
        let partition_count = partitions.len();
        // Each partition first returns about twice its even part of the page. These reads may scan half of the rows.
        let items = start.size.min(2 * start.size / partition_count + 4);
        let bytes = 2 * budget.bytes_left / partition_count;
        let first_reads: Vec<_> = (0..partition_count)
            .map(|number| read_partition(number, last_key, items, bytes, SCANNED_ROWS_MAX / 2 / partition_count))
            .collect();
        let mut buffers = try_join_all(first_reads).await?;
        let mut rows_left = SCANNED_ROWS_MAX / 2;
        loop {
            let heads =
                buffers.iter().enumerate().filter_map(|(number, buffer)| Some((buffer.next_sort_key()?, number)));
            let head = if direction == Direction::Ascending { heads.min() } else { heads.max() };
            let Some((key, number)) = head else { return Ok((page, String::new())) };
            match buffers[number].items.pop_front() {
                Some(item) if budget.try_add(&item.trigger) => {
                    page.push(item.trigger);
                    last_key = key;
                }
                Some(_) => return Ok((page, last_key.to_page_token(direction))),
                None if budget.items_left == 0 => return Ok((page, last_key.to_page_token(direction))),
                // The scan budget or the time is used up. The next page starts after this key, because no partition has
                // a further trigger up to it.
                None if rows_left == 0 || call.time_left() < call.timeout / 2 => {
                    return Ok((page, key.to_page_token(direction)));
                }
                None => {
                    let rows = rows_left.min(SCANNED_ROWS_MAX / 4);
                    let buffer = read_partition(number, key, budget.items_left, budget.bytes_left, rows).await?;
                    rows_left = rows_left.saturating_sub(buffer.unmatched_rows);
                    buffers[number] = buffer;
                }
            }
        }
    }
}

/// The triggers of a partition that were read, and are not on the page yet.
struct PartitionBuffer {
    items: VecDeque<KeyedTrigger>,
    scanned_up_to: Option<SortKey>,
    unmatched_rows: usize,
}

impl From<PartitionPage> for PartitionBuffer {
    fn from(part: PartitionPage) -> PartitionBuffer {
        let unmatched_rows = (part.scanned_rows as usize).saturating_sub(part.items.len());
        PartitionBuffer { items: part.items.into(), scanned_up_to: part.scanned_up_to, unmatched_rows }
    }
}

impl PartitionBuffer {
    /// Returns the key of the next trigger, or else the key up to which the partition has been read.
    fn next_sort_key(&self) -> Option<SortKey> {
        self.items.front().map(|item| item.key).or(self.scanned_up_to)
    }
}

/// Asks for the next triggers of a partition.
#[derive(Message)]
pub(super) struct PageByTimeQuery {
    #[prost(message, required, tag = "1")]
    selection: ListSelection,
    #[prost(message, required, tag = "2")]
    after: SortKey,
    #[prost(uint64, tag = "3")]
    items_max: u64,
    #[prost(uint64, tag = "4")]
    bytes_max: u64,
    #[prost(uint64, tag = "5")]
    scanned_rows_max: u64,
    #[prost(enumeration = "Direction", tag = "6")]
    direction: i32,
}

#[derive(Message)]
pub(super) struct PartitionPage {
    #[prost(message, repeated, tag = "1")]
    items: Vec<KeyedTrigger>,
    /// The key up to which the partition was read. Unset if it has no more triggers.
    #[prost(message, optional, tag = "2")]
    scanned_up_to: Option<SortKey>,
    #[prost(uint64, tag = "3")]
    scanned_rows: u64,
}

#[derive(Message)]
struct KeyedTrigger {
    #[prost(message, required, tag = "1")]
    key: SortKey,
    #[prost(message, required, tag = "2")]
    trigger: v1::Trigger,
}

impl Query for PageByTimeQuery {
    const NAME: &'static str = "triggers.by-time";
    // Only the dispatcher knows which triggers are delivered.
    const LEADER_ONLY: bool = true;
    type Response = PartitionPage;

    async fn run(&self, replica: &Replica) -> Result<PartitionPage, Error> {
        let limit = self.items_max as usize;
        let bytes = self.bytes_max as usize;
        let partition = replica.number();
        let query = ListQuery {
            limit,
            page_bytes_max: bytes,
            direction: self.direction(),
            current_time: replica.current_time(),
            ..self.selection.to_query()
        };
        let after = Some(self.after.position_in(partition));
        let rows_max = self.scanned_rows_max as usize;
        let page = if self.selection.only_running {
            read_running(replica, &query, after, rows_max).await?
        } else {
            replica.read_linearizable(|rows| read::list_by_time(rows, &query, after, rows_max)).await?
        };
        // An attempt may end while the page is read.
        let is_running =
            |trigger: &v1::Trigger| trigger.history.as_ref().is_some_and(|history| history.running.is_some());
        let keys: Vec<SortKey> = page.items.iter().map(|view| SortKey::new(partition, view.position)).collect();
        let items = keys
            .into_iter()
            .zip(replica.triggers_to_proto(page.items).await)
            .filter(|(_, trigger)| !self.selection.only_running || is_running(trigger))
            .map(|(key, trigger)| KeyedTrigger { key, trigger });
        let next = page.next.map(|position| SortKey::new(partition, position));
        Ok(PartitionPage { items: items.collect(), scanned_up_to: next, scanned_rows: page.rows_read as u64 })
    }
}
