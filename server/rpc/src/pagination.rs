//! Pages of lists that go from partition to partition: which one, and behind what.

use node::Node;
use node::call::Call;
use node::error::Error;
use node::validate::Violations;
use prost::Message;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;

use crate::response_size::Room;

/// Rows that one page passes over.
const SKIPPED_MAX: usize = 20_000;

/// Where a list goes on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// In which partition.
    pub partition: u32,
    /// Behind this, in the list's own words; empty: from the beginning.
    pub after: String,
}

impl Page {
    /// Reads a token; empty is the beginning.
    pub fn read(v: &mut Violations, field: &str, token: &str, partitions: usize) -> Page {
        if token.is_empty() {
            return Page::default();
        }
        let page = token.split_once('.').and_then(|(number, after)| {
            let partition = number.parse::<u32>().ok().filter(|number| (*number as usize) < partitions)?;
            Some(Page { partition, after: after.to_owned() })
        });
        if page.is_none() {
            v.push(field, "expected next_page_token of the page before");
        }
        page.unwrap_or_default()
    }
}

/// The token of a page.
pub fn next_page(page: &Page) -> String {
    format!("{}.{}", page.partition, page.after)
}

/// A page of a list that goes from one partition to the next, and the token of the next page. Partitions are read here, once they have
/// caught up with their leaders. `read` is asked for at most so many items behind a place of the list, each with its own place.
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

/// As [`page`], of all partitions or of one that this node leads. `read` has `None` for a row that does not match. The
/// page ends early when [`SKIPPED_MAX`] rows did not.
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

/// As [`filtered_page`], for items whose state depends on the time. `read` also gets the
/// [log time](node::partition::Partition::log_time) of the partition that it reads.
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
        // The fewer match, the more are read at a time.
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
