//! `bosingak trigger watch`: prints the changes of triggers as they happen.

use proto::v1::{WatchEventKind, WatchRequest, WatchResponse};

use crate::common::failure::Failure;
use crate::common::output::{Format, print_note};
use crate::common::table::{escape_controls, truncate_to_width};
use crate::common::{Context, json, timestamp};
use crate::scheduling::trigger::list::FilterOptions;
use crate::scheduling::trigger::{format_payload_of, format_state};

#[derive(clap::Args)]
pub struct WatchOptions {
    /// The id of one trigger (default: all triggers that match the filter).
    id: Option<String>,
    #[command(flatten)]
    filter: FilterOptions,
    /// Continues an earlier watch from the cursor that it printed.
    #[arg(long, default_value = "", hide_default_value = true)]
    cursor: String,
    /// Stops after this many events, counting the initial list and the event `synced`; 0 means no limit.
    #[arg(long, default_value_t = 0, value_name = "N")]
    count: u64,
    /// Stops after showing all triggers that matched at the start.
    #[arg(long)]
    until_synced: bool,
}

pub async fn run(context: &mut Context, options: WatchOptions) -> Result<u8, Failure> {
    let mut watch = context.client.watch(WatchRequest {
        id: options.id.unwrap_or_default(),
        filter: Some(options.filter.to_proto()?),
        cursor: options.cursor,
        ..WatchRequest::default()
    });
    let mut event_count = 0;
    loop {
        let event = tokio::select! {
            event = watch.next() => event?,
            // Ctrl-C is the normal way to end a watch.
            _ = tokio::signal::ctrl_c() => break,
        };
        print_event(context, &event)?;
        event_count += 1;
        // `Synced` marks the end of the initial list. Later events are changes.
        let synced = options.until_synced && event.kind() == WatchEventKind::Synced;
        if synced || (options.count > 0 && event_count >= options.count) {
            break;
        }
    }
    if !watch.cursor().is_empty() {
        print_note(context.out.format, &format!("continue with --cursor {}", watch.cursor()));
    }
    Ok(0)
}

fn print_event(context: &mut Context, event: &WatchResponse) -> Result<(), Failure> {
    if context.out.format != Format::Table {
        // A stream cannot be one JSON document, so both JSON formats print one line per event.
        return context.out.write_json_line_and_flush(&json::to_value(event)?);
    }
    let kind = event.kind().as_str_name().trim_start_matches("WATCH_EVENT_KIND_").to_lowercase();
    let line = match &event.trigger {
        None => kind,
        Some(trigger) => format!(
            "{kind:<8} {:<13} {} {} due {} {}",
            format_state(trigger),
            escape_controls(&trigger.topic),
            escape_controls(&trigger.id),
            timestamp::format(trigger.due),
            truncate_to_width(&format_payload_of(trigger), 40),
        ),
    };
    context.out.write_line(line.trim_end())?;
    context.out.flush()
}
