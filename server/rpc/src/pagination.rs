//! Paginates lists that span partitions. A page token has a partition and a position in it.

use node::Node;
use node::call::Call;
use node::error::Error;
use node::validate::Violations;
use prost::Message;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use crate::response_size::Room;

/// The maximum number of non-matching rows that one page skips.
const SKIPPED_MAX: usize = 20_000;

/// The start of a page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    pub partition: u32,
    /// The key of the last row before the page, in a form that the list chooses. Empty at the start of a partition.
    pub after: String,
}

impl Page {
    /// Parses a page token. An empty token means the first page.
    pub fn read(v: &mut Violations, field: &str, token: &str, partitions: usize) -> Page {
        if token.is_empty() {
            return Page::default();
        }
        let page = token.split_once('.').and_then(|(number, after)| {
            let partition = number.parse::<u32>().ok().filter(|number| (*number as usize) < partitions)?;
            Some(Page { partition, after: after.to_owned() })
        });
        if page.is_none() {
            v.push(field, "expected the next_page_token of the previous page");
        }
        page.unwrap_or_default()
    }
}

/// Returns the token of a page.
pub fn next_page(page: &Page) -> String {
    format!("{}.{}", page.partition, page.after)
}

/// Returns a page of a list that spans partitions, and the token of the next page. It reads this node's replicas after
/// they have caught up with their leaders. `read` gets a key and a limit, and returns the items after that key, each
/// with its own key.
pub async fn page<T: Message>(
    node: &Node,
    call: Call,
    size: u32,
    token: &str,
    read: impl Fn(&dyn Read, &str, usize) -> Result<Vec<(String, T)>, StoreError>,
) -> Result<(Vec<T>, String), Error> {
    filtered_page(node, None, call, size, token, |rows, after, most| {
        Ok(read(rows, after, most)?.into_iter().map(|(place, item)| (place, Some(item))).collect())
    })
    .await
}

/// Works like [`page`], with a filter: `read` returns `None` for a row that does not match. The page ends early after
/// `SKIPPED_MAX` such rows. `only` restricts the list to one partition, which this node must lead.
pub async fn filtered_page<T: Message>(
    node: &Node,
    only: Option<u32>,
    call: Call,
    size: u32,
    token: &str,
    read: impl Fn(&dyn Read, &str, usize) -> Result<Vec<(String, Option<T>)>, StoreError>,
) -> Result<(Vec<T>, String), Error> {
    timed_page(node, only, call, size, token, |rows, _, after, most| read(rows, after, most)).await
}

/// Works like [`filtered_page`], for items whose state depends on the time. `read` also gets the [log
/// time](node::partition::Partition::log_time) of the partition that it reads.
pub async fn timed_page<T: Message>(
    node: &Node,
    only: Option<u32>,
    call: Call,
    size: u32,
    token: &str,
    read: impl Fn(&dyn Read, Timestamp, &str, usize) -> Result<Vec<(String, Option<T>)>, StoreError>,
) -> Result<(Vec<T>, String), Error> {
    let mut v = Violations::new();
    let mut room = Room::of(v.page_size("page_size", size));
    let mut at = Page::read(&mut v, "page_token", token, node.partitions().len());
    v.finish(())?;
    match only {
        Some(number) => {
            node.partition(number)?.barrier().await?;
            at.partition = number;
        }
        None => node::peers::read_index::catch_up(node, call).await,
    }
    let (mut items, mut skipped) = (Vec::new(), 0);
    while let Some(partition) = node.partitions().get(at.partition as usize) {
        // Read larger batches when few rows match.
        let most = room.items.max(skipped.min(1_000));
        let now = partition.log_time();
        let found = partition.read_local(|rows| read(rows, now, &at.after, most))?;
        let is_last = found.len() < most;
        for (place, item) in found {
            match item {
                Some(item) if room.takes(&item) => items.push(item),
                Some(_) => return Ok((items, next_page(&at))),
                None => skipped += 1,
            }
            at.after = place;
            if room.items == 0 || skipped == SKIPPED_MAX {
                return Ok((items, next_page(&at)));
            }
        }
        match (is_last, only) {
            (true, Some(_)) => break,
            (true, None) => at = Page { partition: at.partition + 1, after: String::new() },
            (false, _) => {}
        }
    }
    Ok((items, String::new()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_read_back_and_others_refused() {
        let page = Page { partition: 3, after: "a.b".into() };
        let mut v = Violations::new();
        assert_eq!(Page::read(&mut v, "page_token", &next_page(&page), 4), page);
        assert!(v.finish(()).is_ok());
        for wrong in ["4.x", "x", ".", "-1.x"] {
            let mut v = Violations::new();
            Page::read(&mut v, "page_token", wrong, 4);
            assert!(v.finish(()).is_err(), "{wrong}");
        }
    }
}
