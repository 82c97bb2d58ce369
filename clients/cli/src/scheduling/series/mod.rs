//! `bosingak series`: manages recurring work. A series schedules one trigger for each occurrence of its rule.

mod omitted_settings;
mod options;
mod show;

use clap::Subcommand;
use prost::Name;
use proto::series::v1::{
    BackfillRequest, DeleteSeriesRequest, ExcludeOccurrenceRequest, GetSeriesRequest, ListSeriesRequest,
    PauseSeriesRequest, ResumeSeriesRequest, RunNowResult, RunSeriesNowRequest, Series,
};

use crate::common::failure::{EXIT_CONFLICT, Failure};
use crate::common::table::escape_controls;
use crate::common::{Context, omissions, paging, plural};

#[derive(Subcommand)]
pub enum SeriesSubcommand {
    /// Lists the next occurrences of a rule or of a stored series. Stores nothing.
    Preview(Box<options::PreviewOptions>),
    /// Creates or replaces a series. Repeating the command changes nothing, and a paused series stays paused.
    ///
    /// An omitted setting is reset to its default. On a terminal, the command asks first.
    Put(Box<options::PutOptions>),
    /// Shows a series, its last result, and its latest occurrences that did not run.
    Get {
        /// The id of the series.
        id: String,
    },
    /// Lists series in order of partition and id.
    List {
        #[command(flatten)]
        limit: paging::LimitOption,
    },
    /// Pauses a series. Triggers that it has already scheduled still run.
    Pause {
        /// The id of the series.
        id: String,
    },
    /// Resumes a series at its next future occurrence.
    Resume {
        /// The id of the series.
        id: String,
        /// Resumes from the time of the pause. The series' --missed policy decides which of the missed occurrences run.
        #[arg(long)]
        catch_up: bool,
    },
    /// Excludes one future occurrence, or a whole day.
    Exclude {
        /// The id of the series.
        id: String,
        /// The occurrence as `series preview` shows it, such as 2027-02-16T00:00, or a day such as 2027-02-16.
        local_time: String,
        /// Removes the exclusion.
        #[arg(long)]
        undo: bool,
    },
    /// Schedules the work of up to 1,000 past occurrences now, the oldest first.
    ///
    /// The overlap policy does not apply. A period that includes a future occurrence is rejected.
    Backfill {
        /// The id of the series.
        id: String,
        /// A name for this backfill: up to 16 characters of `[a-z0-9-]`. A retry with the same name schedules only the
        /// missing occurrences.
        #[arg(long)]
        name: String,
        /// The start of the period, inclusive: a local time in the zone of the series, or RFC 3339.
        #[arg(long, value_name = "TIME")]
        from: String,
        /// The end of the period, exclusive.
        #[arg(long, value_name = "TIME")]
        to: String,
    },
    /// Runs the work of a series once, now, even if it is paused. Its schedule does not change.
    ///
    /// The overlap policy applies. If it skips the run, the exit code is 4.
    RunNow {
        /// The id of the series.
        id: String,
        /// Your id for this request. A retry with the same id returns the first response, and starts no second run. A
        /// series remembers its last 8 request ids.
        #[arg(long, value_name = "TEXT")]
        request_id: Option<String>,
    },
    /// Deletes a series. Triggers that it has already scheduled still run, unless you abort them.
    Delete {
        /// The id of the series.
        id: String,
        /// Also aborts its triggers that have not ended, such as running jobs and pending retries.
        #[arg(long)]
        abort_pending: bool,
    },
}

pub async fn run(context: &mut Context, subcommand: SeriesSubcommand) -> Result<u8, Failure> {
    let client = context.client.clone();
    match subcommand {
        SeriesSubcommand::Preview(options) => {
            let request = options.into_request();
            show::print_preview(&mut context.out, &client.send(request).await?)?;
        }
        SeriesSubcommand::Put(options) => {
            let confirm = options.confirm;
            let mut request = options.into_request()?;
            // A put replaces the whole series, so confirm before it drops stored settings that the options leave out.
            let (omitted, stored_version) =
                omitted_settings::find_with_stored_version(&client, request.series.clone().unwrap_or_default()).await?;
            let dropped_settings = omissions::confirm_dropping_if_interactive(
                confirm,
                context.out.format,
                &omitted,
                // The suggestion for keeping these settings.
                "the same with the options of these settings",
            )?;
            // A confirmation is valid only for the version that was shown.
            request.expected_version = dropped_settings.version_to_require(request.expected_version, stored_version);
            let response = client.send(request).await?;
            dropped_settings.warn_unless_confirmed(context.out.format);
            let status = response.series.as_ref().and_then(|series| series.status.clone()).unwrap_or_default();
            print_state(context, response.series, response.replayed)?;
            show::print_rule_and_next_occurrences(&mut context.out, &status)?;
        }
        SeriesSubcommand::Get { id } => {
            let response = client.send(GetSeriesRequest { id, ..Default::default() }).await?;
            show::print_details(context, &response.series.unwrap_or_default()).await?;
        }
        SeriesSubcommand::List { limit } => list(context, limit).await?,
        SeriesSubcommand::Pause { id } => {
            let response = client.send(PauseSeriesRequest { id, ..Default::default() }).await?;
            print_state(context, response.series, response.replayed)?;
        }
        SeriesSubcommand::Resume { id, catch_up } => {
            let response = client.send(ResumeSeriesRequest { id, catch_up, ..Default::default() }).await?;
            print_state(context, response.series, response.replayed)?;
        }
        SeriesSubcommand::Exclude { id, local_time, undo } => {
            let request = ExcludeOccurrenceRequest { id: id.clone(), local_time, undo, ..Default::default() };
            let response = client.send(request).await?;
            let effect = if undo { "is no longer excluded" } else { "does not run" };
            let preposition = if response.local_time.contains('T') { "at" } else { "on" };
            print(context, &response, &format!("{id} {effect} {preposition} {}", response.local_time))?;
        }
        SeriesSubcommand::Backfill { id, name, from: from_time, to: to_time } => {
            let response = client.send(BackfillRequest { id, name, from_time, to_time, ..Default::default() }).await?;
            let text = format!("{} scheduled, {} existed", plural(response.scheduled, "trigger"), response.existed);
            print(context, &response, &text)?;
        }
        SeriesSubcommand::RunNow { id, request_id } => {
            return run_now(context, id, request_id.unwrap_or_default()).await;
        }
        SeriesSubcommand::Delete { id, abort_pending } => delete(context, id, abort_pending).await?,
    }
    Ok(0)
}

async fn run_now(context: &mut Context, id: String, request_id: String) -> Result<u8, Failure> {
    let request = RunSeriesNowRequest { id: id.clone(), request_id, ..Default::default() };
    let response = context.client.run_series_now(request).await?;
    let trigger = &response.trigger_id;
    let (text, code) = match response.result() {
        RunNowResult::Skipped => (format!("{id} does not run: its trigger {trigger} has not ended"), EXIT_CONFLICT),
        RunNowResult::Buffered => (format!("{id} runs when its trigger {trigger} has ended"), 0),
        RunNowResult::Started | RunNowResult::Unspecified => (format!("{id} runs now as trigger {trigger}"), 0),
    };
    let replay_note = if response.replayed { " (requested before)" } else { "" };
    print(context, &response, &format!("{text}{replay_note}"))?;
    Ok(code)
}

async fn delete(context: &mut Context, id: String, abort_pending: bool) -> Result<(), Failure> {
    let request = DeleteSeriesRequest { id: id.clone(), abort_pending, ..Default::default() };
    let response = context.client.delete_series(request).await?;
    let mut text = if response.deleted { format!("{id} is deleted") } else { format!("there is no series {id}") };
    if let Some(aborted) = response.aborted {
        text += &format!(", {} aborted", plural(aborted, "trigger"));
    }
    print(context, &response, &text)
}

fn print(context: &mut Context, message: &impl Name, text: &str) -> Result<(), Failure> {
    context.out.print_json_or_line(message, &escape_controls(text))
}

fn print_state(context: &mut Context, series: Option<Series>, is_unchanged: bool) -> Result<(), Failure> {
    let series = series.unwrap_or_default();
    let replay_note = if is_unchanged { " (unchanged)" } else { "" };
    print(context, &series, &format!("{}{replay_note}", show::describe_state(&series)))
}

async fn list(context: &mut Context, limit: paging::LimitOption) -> Result<(), Failure> {
    let limit = limit.for_output(&context.out);
    let mut series = Vec::new();
    let mut page_token = String::new();
    loop {
        // Ask for one more than the limit, to learn whether there are more.
        let page_size = (limit - series.len()).saturating_add(1).min(1_000) as u32;
        let page = context.client.send(ListSeriesRequest { page_size, page_token, ..Default::default() }).await?;
        series.extend(page.series);
        page_token = page.next_page_token;
        if page_token.is_empty() || series.len() > limit {
            break;
        }
    }
    paging::print_up_to_limit(&mut context.out, "series", &series, limit, show::table)?;
    show::print_list_warnings(&mut context.out, &series[..series.len().min(limit)])
}
