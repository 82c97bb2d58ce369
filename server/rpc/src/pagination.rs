//! Paginates lists that span partitions. A page token has a partition and a position in it.
//!
//! A page is filled from the partitions in their order. For example, the token `3.order-7` continues in partition 3
//! after the key `order-7`, and then goes on with partition 4.

use std::fmt::Debug;

use node::Node;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::concurrent::join_all;
use node::error::Error;
use node::partition::Replica;
use node::time::deadline::is_out_of_time;
use node::validate::Violations;
use prost::Message;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use crate::response_size::PageBudget;

/// The maximum number of non-matching rows that one page skips.
const SKIPPED_ROWS_MAX: usize = 20_000;
/// The maximum number of partitions that one page asks concurrently.
const PARALLEL_QUERIES_MAX: usize = 16;

/// The start of a page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PageStart {
    pub partition: u32,
    /// The key of the last row before the page, in a form that the list chooses. Empty at the start of a partition.
    pub after_key: String,
}

impl PageStart {
    /// Parses a page token. An empty token means the first page.
    pub fn parse_token(violations: &mut Violations, field: &str, token: &str, partitions: usize) -> PageStart {
        if token.is_empty() {
            return PageStart::default();
        }
        let page = token.split_once('.').and_then(|(number, after)| {
            let partition = number.parse::<u32>().ok().filter(|number| (*number as usize) < partitions)?;
            Some(PageStart { partition, after_key: after.to_owned() })
        });
        if page.is_none() {
            violations.push(field, "expected the next_page_token of the previous page");
        }
        page.unwrap_or_default()
    }
}

/// Returns the token of a page.
pub fn page_token_of(page: &PageStart) -> String {
    format!("{}.{}", page.partition, page.after_key)
}

/// The filter of a list that spans partitions. It is sent to other nodes, like a [`Query`].
pub trait PagedList: Message + Clone + Debug + Default + 'static {
    /// The unique name of the list, such as `gifts.list`.
    const NAME: &'static str;

    type Item: Message + Debug + Default + 'static;

    /// Returns at most `rows_max` rows of one partition after the key `after`. Each has its key, and its item unless
    /// the filter rejects it. It may stop after any row if the call is running out of time.
    fn read(&self, source: ListSource<'_>, after: &str, rows_max: usize)
    -> Result<ScannedRows<Self::Item>, StoreError>;
}

/// The partition that a list reads.
#[derive(Clone, Copy)]
pub struct ListSource<'a> {
    pub rows: &'a dyn Read,
    /// The partition's time for expiry checks, for items whose state depends on the time.
    pub log_time: Timestamp,
    pub replica: &'a Replica,
}

/// The rows that a list has examined: the key of each, and its item if it matches the filter.
pub type ScannedRows<T> = Vec<(String, Option<T>)>;

/// Lets the other nodes read this list. Call it once, when the handlers are created.
pub fn register_list_query<L: PagedList>(node: &Node) {
    node.queries().register::<PagePartQuery<L>>();
}

/// Returns a page of a list, and the token of the next page, which is empty after the last one. The page has every
/// write that was acknowledged before the call. It ends early after `SKIPPED_ROWS_MAX` rows that do not match, or when
/// the call is running out of time. `only_partition` restricts the list to one partition, which this node must lead.
pub async fn read_page<L: PagedList>(
    node: &Node,
    list: L,
    only_partition: Option<u32>,
    call: CallContext,
    page_size: u32,
    page_token: &str,
) -> Result<(Vec<L::Item>, String), Error> {
    let mut violations = Violations::new();
    let mut budget = PageBudget::new(violations.check_page_size("page_size", page_size));
    let mut position = PageStart::parse_token(&mut violations, "page_token", page_token, node.partitions().len());
    violations.into_result(())?;
    let mut remaining_partitions = match only_partition {
        Some(number) => {
            let partition = node.partition(number)?;
            // Waits until every acknowledged write is readable here.
            partition.read_barrier().await?;
            position.partition = number;
            std::slice::from_ref(partition)
        }
        None => {
            node::peers::read_index::wait_for_acknowledged_writes(node, call).await;
            &node.partitions()[position.partition as usize..]
        }
    };
    let mut items = Vec::new();
    let mut skipped = 0;
    let mut queries_max = 1;
    while !remaining_partitions.is_empty() {
        // If a partition does not fill the page, ask several of those on other nodes at once.
        let query_count = remaining_partitions
            .iter()
            .take(queries_max)
            .take_while(|partition| partition.local_replica().is_none())
            .count()
            .max(1);
        let mut queries = Vec::new();
        for partition in &remaining_partitions[..query_count] {
            let query = PagePartQuery {
                list: list.clone(),
                after: if partition.number() == position.partition {
                    position.after_key.clone()
                } else {
                    String::new()
                },
                items_left: budget.items_left as u64,
                bytes_left: budget.bytes_left as u64,
                skipped_rows: skipped,
            };
            queries.push(async move { node.query_partition(partition, &query, call).await });
        }
        for part in join_all(queries).await {
            let part = part?;
            for (key, item) in part.keys.into_iter().zip(part.items) {
                if !budget.try_add(&item) {
                    return Ok((items, page_token_of(&position)));
                }
                items.push(item);
                position.after_key = key;
                if budget.items_left == 0 {
                    return Ok((items, page_token_of(&position)));
                }
            }
            if let Some(after) = part.stopped_after {
                return Ok((items, page_token_of(&PageStart { after_key: after, ..position })));
            }
            skipped += part.skipped_rows;
            position = PageStart { partition: position.partition + 1, after_key: String::new() };
        }
        remaining_partitions = &remaining_partitions[query_count..];
        queries_max = (queries_max * 2).min(PARALLEL_QUERIES_MAX);
        if !remaining_partitions.is_empty() && is_out_of_time() {
            return Ok((items, page_token_of(&position)));
        }
    }
    Ok((items, String::new()))
}

/// Asks for one partition's part of a page.
#[derive(Message)]
struct PagePartQuery<L: PagedList> {
    #[prost(message, required, tag = "1")]
    list: L,
    #[prost(string, tag = "2")]
    after: String,
    /// The room that the page has left, in items and in bytes.
    #[prost(uint64, tag = "3")]
    items_left: u64,
    #[prost(uint64, tag = "4")]
    bytes_left: u64,
    /// The rows that the page has skipped in earlier partitions.
    #[prost(uint64, tag = "5")]
    skipped_rows: u64,
}

#[derive(Message)]
struct PagePart<T: Message + Debug + Default> {
    /// The key of each item.
    #[prost(string, repeated, tag = "1")]
    keys: Vec<String>,
    #[prost(message, repeated, tag = "2")]
    items: Vec<T>,
    #[prost(uint64, tag = "3")]
    skipped_rows: u64,
    /// The key after which the next page begins. Unset if the partition has no more rows.
    #[prost(string, optional, tag = "4")]
    stopped_after: Option<String>,
}

impl<L: PagedList> Query for PagePartQuery<L> {
    const NAME: &'static str = L::NAME;
    type Response = PagePart<L::Item>;

    async fn run(&self, replica: &Replica) -> Result<PagePart<L::Item>, Error> {
        let mut part = PagePart::<L::Item>::default();
        let mut after = self.after.clone();
        let mut budget = PageBudget::new(self.items_left as usize);
        budget.bytes_left = self.bytes_left as usize;
        loop {
            // Read larger batches when few rows match.
            let rows_max = budget.items_left.max((self.skipped_rows + part.skipped_rows).min(1_000) as usize);
            let now = replica.time_for_expiry_checks();
            let scanned = replica
                .read_local(|rows| self.list.read(ListSource { rows, log_time: now, replica }, &after, rows_max))?;
            let count = scanned.len();
            for (key, item) in scanned {
                match item {
                    Some(item) if budget.try_add(&item) => {
                        part.keys.push(key.clone());
                        part.items.push(item);
                    }
                    Some(_) => return Ok(PagePart { stopped_after: Some(after), ..part }),
                    None => part.skipped_rows += 1,
                }
                after = key;
                if budget.items_left == 0 || self.skipped_rows + part.skipped_rows >= SKIPPED_ROWS_MAX as u64 {
                    return Ok(PagePart { stopped_after: Some(after), ..part });
                }
            }
            if count > 0 && is_out_of_time() {
                return Ok(PagePart { stopped_after: Some(after), ..part });
            }
            if count < rows_max {
                return Ok(part);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_read_back_and_others_refused() {
        let page = PageStart { partition: 3, after_key: "a.b".into() };
        let mut violations = Violations::new();
        assert_eq!(PageStart::parse_token(&mut violations, "page_token", &page_token_of(&page), 4), page);
        assert!(violations.into_result(()).is_ok());
        for wrong in ["4.x", "x", ".", "-1.x"] {
            let mut violations = Violations::new();
            PageStart::parse_token(&mut violations, "page_token", wrong, 4);
            assert!(violations.into_result(()).is_err(), "{wrong}");
        }
    }
}
