//! `bosingak audit`: reads the audit log.

use clap::Subcommand;
use prost_types::Timestamp;
use proto::admin::v1::{AuditEntry, ListAuditRequest};

use crate::common::failure::Failure;
use crate::common::table::Table;
use crate::common::{Context, duration, json, paging, timestamp, when};

#[derive(Subcommand)]
pub enum AuditSubcommand {
    /// Lists operator calls, pauses and topic changes in all namespaces, the oldest first.
    List {
        /// The start of the period: a duration such as 1h, a date, or a timestamp.
        #[arg(long, default_value = "24h")]
        since: String,
        /// Only calls with this key id.
        #[arg(long, value_name = "ID")]
        key: Option<String>,
        /// Only methods whose name contains this text, such as pause.
        #[arg(long, value_name = "TEXT")]
        method: Option<String>,
    },
}

pub async fn run(
    context: &mut Context,
    AuditSubcommand::List { since, key, method }: AuditSubcommand,
) -> Result<u8, Failure> {
    let method = method.unwrap_or_default().to_lowercase();
    let matches = |entry: &AuditEntry| {
        key.as_ref().is_none_or(|key| *key == entry.key_id) && entry.method.to_lowercase().contains(&method)
    };
    let from = Some(parse_since(&since)?);
    let listing = paging::collect_pages(paging::UNLIMITED, async |page_size, page_token| {
        let page = context.client.send(ListAuditRequest { since: from, page_size, page_token }).await?;
        Ok((page.entries.into_iter().filter(matches).collect(), page.next_page_token))
    });
    let (entries, _) = listing.await?;
    if context.out.is_json() {
        // `None`: there is no next page.
        context.out.write_json_list("entries", json::to_values(&entries)?, None)?;
    } else if entries.is_empty() {
        context.out.write_line(&format!("no entries match with --since {since}"))?;
    } else {
        context.out.write_table(&table(entries))?;
    }
    Ok(0)
}

fn parse_since(since: &str) -> Result<Timestamp, Failure> {
    let Ok(age) = duration::parse(since) else {
        let message = format!("expected a duration, a date or a timestamp, got {since:?}");
        return when::parse_as_timestamp("--since", since)
            .map_err(|_| Failure::usage("--since", message, "--since 1h, --since 2027-02-14"));
    };
    Ok(Timestamp {
        seconds: jiff::Timestamp::now().as_second().saturating_sub_unsigned(age.as_secs()).max(0),
        nanos: 0,
    })
}

fn table(entries: Vec<AuditEntry>) -> Table {
    let mut table = Table::new(&["TIME", "KEY", "ADDRESS", "METHOD", "OUTCOME", "SUBJECT", "REASON"]);
    // `subject` holds the ids and settings of the request, as `field=value`.
    for AuditEntry { time, key_id, address, method, outcome, subject, reason, .. } in entries {
        let or_placeholder =
            |text: String, placeholder: &str| if text.is_empty() { placeholder.to_owned() } else { text };
        table.add_row([
            timestamp::format(time),
            or_placeholder(key_id, "(none)"),
            address,
            method,
            or_placeholder(outcome, "(unknown)"),
            subject,
            reason,
        ]);
    }
    table
}
