//! `bosingak calendar`: manages the named sets of days on which series do not run.
//!
//! `source` has the options that supply days, and `days` collects them. `notation` parses days as people write them,
//! `table` reads them from spreadsheets, and `ics` from iCalendar files.

mod days;
#[cfg(test)]
mod fuzzing;
mod ics;
mod notation;
mod source;
mod table;

use clap::Subcommand;
use proto::series::v1::{
    Calendar, CalendarDay, DeleteCalendarRequest, GetCalendarRequest, ListCalendarsRequest, PutCalendarRequest,
    UpdateCalendarRequest,
};

use crate::common::failure::Failure;
use crate::common::output::Output;
use crate::common::table::{Table, escape_controls};
use crate::common::{ConfirmOption, Context, omissions, plural};

#[derive(Subcommand)]
pub enum CalendarSubcommand {
    /// Creates a calendar, or replaces all its days. Repeating the command changes nothing.
    ///
    /// On a terminal, the command asks before it removes days.
    Put {
        /// The id of the calendar: 1 to 64 characters of `[A-Za-z0-9._-]`.
        id: String,
        #[command(flatten)]
        days: source::DaySource,
        /// Fails if the stored version differs from this one.
        #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "VERSION")]
        expected: u64,
        #[command(flatten)]
        confirm: ConfirmOption,
    },
    /// Adds days to a calendar, such as a temporary holiday to kr-holidays.
    Add {
        /// The id of the calendar.
        id: String,
        #[command(flatten)]
        days: source::DaySource,
    },
    /// Removes days from a calendar, including public holidays from kr-holidays.
    Remove {
        /// The id of the calendar.
        id: String,
        #[command(flatten)]
        days: source::DaySource,
    },
    /// Shows a calendar with its days.
    Get {
        /// The id of the calendar.
        id: String,
        /// Shows only this year. Without it, built-in holidays are shown for this year and the next.
        #[arg(long, value_parser = clap::value_parser!(u32).range(1_900..=2_199))]
        year: Option<u32>,
    },
    /// Lists the calendars of the namespace.
    List,
    /// Deletes a calendar that no series uses. For kr-holidays, it undoes all additions and removals.
    Delete {
        /// The id of the calendar.
        id: String,
    },
}

pub async fn run(context: &mut Context, subcommand: CalendarSubcommand) -> Result<u8, Failure> {
    let client = context.client.clone();
    let out = &mut context.out;
    match subcommand {
        CalendarSubcommand::Put { id, days, expected, confirm } => {
            let days = days.read_and_print_warnings(out.format)?;
            // A put replaces all days. Read the stored ones first, to ask before any of them is dropped.
            let result = client.send(GetCalendarRequest { id: id.clone(), ..Default::default() }).await;
            let stored =
                omissions::none_if_read_rejected(result)?.and_then(|response| response.calendar).unwrap_or_default();
            let dropped = omissions::confirm_dropping_if_interactive(
                confirm,
                out.format,
                &omitted_days(&stored, &days),
                // The hint: this command would keep the stored days.
                "`bosingak calendar add`",
            )?;
            // A confirmation holds only for the version that was read, so the put must then expect that version.
            let expected_version = dropped.version_to_require(expected, stored.version);
            let response = client.send(PutCalendarRequest { id, days, expected_version, ..Default::default() }).await?;
            dropped.warn_unless_confirmed(out.format);
            print_change(out, response.calendar, response.replayed)?;
        }
        CalendarSubcommand::Add { id, days } => {
            let response = client
                .send(UpdateCalendarRequest {
                    id,
                    add: days.read_and_print_warnings(out.format)?,
                    ..Default::default()
                })
                .await?;
            print_change(out, response.calendar, response.replayed)?;
        }
        CalendarSubcommand::Remove { id, days } => {
            let remove = days.read_and_print_warnings(out.format)?.into_iter().map(|day| day.date).collect();
            let response = client.send(UpdateCalendarRequest { id, remove, ..Default::default() }).await?;
            print_change(out, response.calendar, response.replayed)?;
        }
        CalendarSubcommand::Get { id, year } => {
            let response =
                client.send(GetCalendarRequest { id, year: year.unwrap_or(0), ..Default::default() }).await?;
            print_detail(out, &response.calendar.unwrap_or_default())?;
        }
        CalendarSubcommand::List => out.print_json_or_table(
            "calendars",
            &client.send(ListCalendarsRequest::default()).await?.calendars,
            calendar_table,
        )?,
        CalendarSubcommand::Delete { id } => {
            let response = client.send(DeleteCalendarRequest { id: id.clone(), ..Default::default() }).await?;
            let text = match (response.deleted, id == "kr-holidays") {
                (_, true) => format!("{id} has only its built-in days"),
                (true, false) => format!("{id} is deleted"),
                (false, false) => format!("there is no calendar {id}"),
            };
            out.print_json_or_line(&response, &escape_controls(&text))?;
        }
    }
    Ok(0)
}

/// Describes the days of `stored` that are neither built in nor among `days`. It lists only the first few.
fn omitted_days(stored: &Calendar, days: &[CalendarDay]) -> Vec<String> {
    let is_lost = |old: &&CalendarDay| !old.built_in && days.iter().all(|new| new.date != old.date);
    let mut lost: Vec<String> = stored.days.iter().filter(is_lost).map(|day| escape_controls(&day.date)).collect();
    if lost.len() > 10 {
        let more = lost.split_off(9).len();
        lost.push(format!("{more} more days"));
    }
    lost
}

fn print_change(out: &mut Output, calendar: Option<Calendar>, is_unchanged: bool) -> Result<(), Failure> {
    let calendar = calendar.unwrap_or_default();
    let replay_note = if is_unchanged { " (unchanged)" } else { "" };
    out.print_json_or_line(
        &calendar,
        &escape_controls(&format!(
            "{} has {}, version {}{replay_note}",
            calendar.id,
            describe_size(&calendar),
            calendar.version
        )),
    )
}

fn print_detail(out: &mut Output, calendar: &Calendar) -> Result<(), Failure> {
    if out.is_json() {
        return out.write_as_json(calendar);
    }
    let fields = [
        ("ID", calendar.id.clone()),
        ("VERSION", calendar.version.to_string()),
        ("DAYS", describe_size(calendar)),
        // The built-in holidays that were removed from the calendar.
        ("REMOVED", calendar.removed.join(" ")),
    ];
    // Labels are padded to 8 columns.
    out.write_fields(8, &fields.map(|(label, text)| (label, escape_controls(&text))))?;
    let mut table = Table::new(&["DATE", "WEEKDAY", "SOURCE", "NAME"]);
    for day in &calendar.days {
        let weekday =
            input::time::parse_date(&day.date).map(|date| date.strftime("%a").to_string()).unwrap_or_default();
        let source = if day.built_in { "built in" } else { "added" };
        table.add_row([day.date.clone(), weekday, source.to_owned(), day.name.clone()]);
    }
    out.append_table_unless_empty(&table)
}

fn calendar_table(calendars: &[Calendar]) -> Table {
    let mut table = Table::new(&["ID", "VERSION", "DAYS"]);
    for calendar in calendars {
        table.add_row([calendar.id.clone(), calendar.version.to_string(), describe_size(calendar)]);
    }
    table
}

fn describe_size(calendar: &Calendar) -> String {
    let days = plural(calendar.day_count, "day");
    match calendar.built_in {
        true => format!("the public holidays, {days} added, {} removed", calendar.removed.len()),
        false => days,
    }
}
