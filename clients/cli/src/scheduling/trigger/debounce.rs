//! `bosingak trigger debounce`: merges many calls into one trigger.

use std::time::Duration;

use proto::v1::DebounceRequest;

use super::schedule::ContentOptions;
use crate::common::failure::Failure;
use crate::common::table::escape_controls;
use crate::common::{Context, duration, timestamp};

#[derive(clap::Args)]
pub struct DebounceOptions {
    /// The debounce id: 1 to 64 printable ASCII characters without spaces and braces. Calls with the same id are
    /// merged.
    id: String,
    /// The topic, which selects the handler.
    #[arg(long)]
    topic: String,
    /// The trigger fires when there has been no further call for this long: 100ms to 1h.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    quiet: Duration,
    /// The trigger is due at most this long after the first call: from --quiet to 24h (default: 10 times --quiet). It
    /// still waits until the previous trigger of this debounce id has ended.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_wait: Option<Duration>,
    #[command(flatten)]
    content: ContentOptions,
    /// Your id for this request. A retry with the same id returns the first response, and does not count as a call. A
    /// debounce id remembers its last 32 request ids.
    #[arg(long, value_name = "TEXT")]
    request_id: Option<String>,
}

pub async fn run(context: &mut Context, options: DebounceOptions) -> Result<u8, Failure> {
    let content = options.content.into_partial_schedule_request()?;
    let request = DebounceRequest {
        id: options.id,
        topic: options.topic,
        quiet: Some(duration::to_proto(options.quiet)),
        max_wait: options.max_wait.map(duration::to_proto),
        request_id: options.request_id.unwrap_or_default(),
        shard_key: content.shard_key,
        payload: content.payload,
        labels: content.labels,
        priority: content.priority,
        retry: content.retry,
        late: content.late,
        traceparent: content.traceparent,
        ..DebounceRequest::default()
    };
    let response = context.client.debounce(request).await?;
    if context.out.is_json() {
        context.out.write_as_json(&response)?;
    } else {
        let id = escape_controls(&response.trigger_id);
        let due = timestamp::format_with_relative(response.due);
        // `replayed` marks a retry with a known request id. `calls` counts the calls merged into the trigger.
        let replay_note = if response.replayed { " (called before)" } else { "" };
        context.out.write_line(&format!("{id} is due {due}, call {}{replay_note}", response.calls))?;
        // `waits_for` is the id of the previous trigger of this debounce id, if that has not ended.
        if !response.waits_for.is_empty() {
            context.out.write_line(&format!(
                "it waits until the previous round has ended: {}",
                escape_controls(&response.waits_for)
            ))?;
        }
    }
    Ok(0)
}
