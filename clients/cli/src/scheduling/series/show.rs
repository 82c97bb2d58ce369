//! Formats series and their occurrences as text.

use proto::series::v1::series::Rule;
use proto::series::v1::{
    CronDialect, NotRunReason, Occurrence, PreviewSeriesResponse, Series, SeriesCounts, SeriesState, SeriesStatus,
};

use crate::common::failure::Failure;
use crate::common::output::{Output, print_note, warn};
use crate::common::table::{Table, escape_controls, truncate_to_width};
use crate::common::{Context, timestamp};
use crate::scheduling::trigger::{UNDECRYPTABLE_PLACEHOLDER, format_payload, history};

/// Describes the state of a series in one line.
pub fn describe_state(series: &Series) -> String {
    let status = series.status.clone().unwrap_or_default();
    let state = match (status.state(), &status.next) {
        (SeriesState::Paused, _) => "is paused".to_owned(),
        (SeriesState::Ended, _) => "has ended".to_owned(),
        (_, Some(next)) => format!("runs next at {}", timestamp::format(next.due)),
        (_, None) => "has no further date that runs".to_owned(),
    };
    format!("{} {state}, version {}", series.id, status.version)
}

/// Prints the rule in words, its next occurrences and its warnings. Prints nothing for JSON output, where they are
/// fields of the series.
pub fn print_rule_and_next_occurrences(out: &mut Output, status: &SeriesStatus) -> Result<(), Failure> {
    if out.is_json() {
        return Ok(());
    }
    if !status.description.is_empty() {
        out.write_line(&escape_controls(&status.description))?;
    }
    if !status.upcoming.is_empty() {
        out.write_table(&occurrence_table(&status.upcoming))?;
    }
    print_warnings(out, &status.warnings)
}

/// Prints the first warnings of the listed series. Prints nothing for JSON output, where they are fields of each
/// series.
pub fn print_list_warnings(out: &mut Output, series_list: &[Series]) -> Result<(), Failure> {
    const SHOWN_MAX: usize = 20;
    if out.is_json() {
        return Ok(());
    }
    let mut lines = Vec::new();
    for series in series_list {
        let warnings = series.status.iter().flat_map(|status| &status.warnings);
        lines.extend(warnings.map(|warning| format!("{}: {warning}", series.id)));
    }
    if lines.len() > SHOWN_MAX {
        let more = lines.drain(SHOWN_MAX..).count();
        lines.push(format!("{more} more: `-o json` shows all warnings"));
    }
    print_warnings(out, &lines)
}

fn print_warnings(out: &mut Output, warnings: &[String]) -> Result<(), Failure> {
    out.flush()?;
    warnings.iter().for_each(|warning| warn(out.format, &escape_controls(warning)));
    Ok(())
}

pub fn print_preview(out: &mut Output, response: &PreviewSeriesResponse) -> Result<(), Failure> {
    if out.is_json() {
        return out.write_as_json(response);
    }
    print_note(out.format, &escape_controls(&response.description));
    if response.paused {
        print_note(out.format, "The series is paused: none of these runs until it is resumed.");
    }
    out.write_table(&occurrence_table(&response.occurrences))?;
    print_warnings(out, &response.warnings)
}

pub async fn print_details(context: &mut Context, series: &Series) -> Result<(), Failure> {
    let Context { client, namespace, out, .. } = context;
    if out.is_json() {
        return out.write_as_json(series);
    }
    let status = series.status.clone().unwrap_or_default();
    let trigger_template = series.trigger.clone().unwrap_or_default();
    let format_occurrence = |date: &Occurrence| {
        let note = if date.note.is_empty() { String::new() } else { format!(": {}", date.note) };
        format!("{}, due {}{note}", date.local_time, timestamp::format_with_relative(date.due))
    };
    let dialect = Some(series.cron_dialect()).filter(|dialect| *dialect != CronDialect::Unspecified);
    let labels: Vec<String> = trigger_template.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let skipped = match status.skipped_in_a_row {
        0 => String::new(),
        count => format!("{count} in a row, because earlier work had not ended"),
    };
    let replaced = match status.replaced_in_a_row {
        0 => String::new(),
        count => format!("{count} since the last success"),
    };
    let last_result = match status.last_trigger_id.as_str() {
        "" => String::new(),
        id => history::fetch_result(client, id.to_owned()).await,
    };
    let runs_command = format!(
        "bosingak -n {namespace} trigger list --history --topic {} -l 'series={}'",
        trigger_template.topic,
        series.id.replace('\'', r"'\''")
    );
    let rows = [
        ("ID", series.id.clone()),
        ("STATE", cli_spelling(status.state().as_str_name(), "SERIES_STATE_")),
        ("VERSION", status.version.to_string()),
        ("RULE", format_rule(series)),
        ("DIALECT", dialect.map(|dialect| cli_spelling(dialect.as_str_name(), "CRON_DIALECT_")).unwrap_or_default()),
        ("MEANING", status.description),
        ("ZONE", series.time_zone.clone()),
        ("START", series.start.clone()),
        // The policies for an occurrence that falls into a clock change, is missed, or overlaps earlier work.
        ("CLOCK CHANGE", cli_spelling(series.clock_change().as_str_name(), "LOCAL_TIME_POLICY_")),
        ("MISSED", cli_spelling(series.missed().as_str_name(), "MISSED_")),
        ("OVERLAP", cli_spelling(series.overlap().as_str_name(), "OVERLAP_")),
        ("TOPIC", trigger_template.topic),
        ("LABELS", labels.join(" ")),
        (
            "PAYLOAD",
            if trigger_template.unreadable {
                UNDECRYPTABLE_PLACEHOLDER.to_owned()
            } else {
                format_payload(&trigger_template.payload)
            },
        ),
        ("NEXT", status.next.as_ref().map(format_occurrence).unwrap_or_default()),
        ("THEN", status.upcoming.get(1).map(format_occurrence).unwrap_or_default()),
        ("THEN", status.upcoming.get(2).map(format_occurrence).unwrap_or_default()),
        // The occurrence that waits for the previous work to end.
        ("WAITING", status.waiting.as_ref().map(format_occurrence).unwrap_or_default()),
        ("EXCLUDED", status.excluded.join(" ")),
        ("LAST TRIGGER", status.last_trigger_id),
        ("LAST RESULT", last_result),
        ("RUNS", runs_command),
        ("RAN", status.counts.unwrap_or_default().ran.to_string()),
        ("DID NOT RUN", describe_not_run_counts(status.counts.unwrap_or_default())),
        ("SKIPPED", skipped),
        ("REPLACED", replaced),
    ];
    // 13 is the width of the column of labels.
    out.write_fields(13, &rows.map(|(label, text)| (label, escape_controls(&text))))?;
    // The latest occurrences that did not run.
    out.append_table_unless_empty(&occurrence_table(&status.not_run))?;
    print_warnings(out, &status.warnings)
}

pub fn table(series_list: &[Series]) -> Table {
    let mut table = Table::new(&["ID", "STATE", "RULE", "ZONE", "TOPIC", "NEXT"]);
    for series in series_list {
        let status = series.status.clone().unwrap_or_default();
        table.add_row([
            series.id.clone(),
            cli_spelling(status.state().as_str_name(), "SERIES_STATE_"),
            truncate_to_width(&format_rule(series), 40),
            series.time_zone.clone(),
            series.trigger.as_ref().map(|trigger| trigger.topic.clone()).unwrap_or_default(),
            timestamp::format(status.next.and_then(|next| next.due)),
        ]);
    }
    table
}

fn occurrence_table(occurrences: &[Occurrence]) -> Table {
    let mut table = Table::new(&["DUE", "LOCAL", "NOTE"]);
    for occurrence in occurrences {
        let note = match occurrence.not_run() {
            NotRunReason::Unspecified => occurrence.note.clone(),
            NotRunReason::ClockChange | NotRunReason::DayOff if !occurrence.note.is_empty() => {
                format!("does not run: {}", occurrence.note)
            }
            reason => format!("does not run: {}", cli_spelling(reason.as_str_name(), "NOT_RUN_REASON_")),
        };
        table.add_row([timestamp::format(occurrence.due), occurrence.local_time.clone(), note]);
    }
    table
}

fn format_rule(series: &Series) -> String {
    match &series.rule {
        Some(Rule::Cron(text) | Rule::Rrule(text)) => text.clone(),
        Some(Rule::Every(every)) => {
            // `duration::format` keeps only the two largest units, but this must be exact.
            let units = [(86_400, "d"), (3_600, "h"), (60, "m")];
            let (size, unit) = units.into_iter().find(|(size, _)| every.seconds % size == 0).unwrap_or((1, "s"));
            format!("every {}{unit}", every.seconds / size)
        }
        None => String::new(),
    }
}

fn describe_not_run_counts(counts: SeriesCounts) -> String {
    let SeriesCounts { missed, overlap, excluded, clock_change, refused, day_off, .. } = counts;
    let names = ["missed", "overlap", "excluded", "clock-change", "refused", "day-off"];
    let named_counts = [missed, overlap, excluded, clock_change, refused, day_off].into_iter().zip(names);
    named_counts
        .filter(|(count, _)| *count > 0)
        .map(|(count, reason)| format!("{count} {reason}"))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Converts the name of a protocol value to its spelling on the command line.
fn cli_spelling(name: &str, prefix: &str) -> String {
    name.strip_prefix(prefix).unwrap_or(name).to_lowercase().replace('_', "-")
}
