//! Reads lists that the server returns in pages, up to the value of `--limit`.

use futures::{Stream, StreamExt, TryStreamExt};
use prost::Name;

use crate::common::failure::Failure;
use crate::common::output::{Output, warn};
use crate::common::table::Table;

/// The limit that reads a whole list.
pub const UNLIMITED: usize = usize::MAX;

const TABLE_ROWS_DEFAULT: usize = 1_000;

/// The option `--limit`.
#[derive(clap::Args, Clone, Copy, Debug)]
pub struct LimitOption {
    /// The maximum number of results; 0 means no limit (default: 1000 in a table, and otherwise no limit).
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
}

impl LimitOption {
    /// Returns the maximum number of items in this output.
    pub fn for_output(self, out: &Output) -> usize {
        match self.limit {
            None if !out.is_json() => TABLE_ROWS_DEFAULT,
            _ => self.for_script(),
        }
    }

    /// Returns the maximum number of items in output that a program reads.
    pub fn for_script(self) -> usize {
        self.limit.filter(|limit| *limit > 0).unwrap_or(UNLIMITED)
    }
}

/// Returns the page size for a `--limit`.
pub fn page_size_for_limit(limit: usize) -> u32 {
    limit.min(1_000) as u32
}

/// Reads up to `limit` items, and returns them and whether there may be more. `fetch_page` takes a page size and a
/// token, and returns the items and the next token.
pub async fn collect_pages<T>(
    limit: usize,
    mut fetch_page: impl AsyncFnMut(u32, String) -> Result<(Vec<T>, String), client::Error>,
) -> Result<(Vec<T>, bool), Failure> {
    let mut items = Vec::new();
    let mut token = String::new();
    loop {
        let (mut page_items, next_token) = fetch_page(page_size_for_limit(limit), token).await?;
        items.append(&mut page_items);
        if items.len() >= limit || next_token.is_empty() {
            let has_more = items.len() > limit || !next_token.is_empty();
            items.truncate(limit);
            return Ok((items, has_more));
        }
        token = next_token;
    }
}

/// Prints up to `limit` items of a stream. It reads one further item, to learn whether there are more.
pub async fn print_stream<M: Name>(
    out: &mut Output,
    json_key: &str,
    stream: impl Stream<Item = Result<M, client::Error>>,
    limit: usize,
    table: fn(&[M]) -> Table,
) -> Result<(), Failure> {
    let items: Vec<M> = stream.take(limit.saturating_add(1)).try_collect().await?;
    print_up_to_limit(out, json_key, &items, limit, table)
}

/// Prints up to `limit` items, and a warning if there are more. JSON output has the list under `json_key`.
pub fn print_up_to_limit<M: Name>(
    out: &mut Output,
    json_key: &str,
    items: &[M],
    limit: usize,
    table: fn(&[M]) -> Table,
) -> Result<(), Failure> {
    let shown = items.len().min(limit);
    out.print_json_or_table(json_key, &items[..shown], table)?;
    warn_if_truncated(out, shown < items.len());
    Ok(())
}

/// Warns that the limit may have left items out.
pub fn warn_if_truncated(out: &Output, is_truncated: bool) {
    if is_truncated {
        warn(out.format, "there may be more: --limit 0 for all");
    }
}
