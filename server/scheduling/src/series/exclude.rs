//! ExcludeOccurrence: finds the occurrence or the day that a caller names.

use domain::series::{Date, Exclude, Kind, Series};
use jiff::civil;
use node::error::Error;
use proto::series::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use super::calendar::Calendar;
use super::times::{self, Given, SECOND_PASS};
use super::{SeriesHandler, manage, plan};

impl LeaderHandler<v1::ExcludeOccurrenceRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::ExcludeOccurrenceRequest,
    ) -> Result<v1::ExcludeOccurrenceResponse, Error> {
        let series = manage::stored(at, &message.id).await?;
        let calendar = self.calendar(at.partition, at.namespace, &series.settings.rule)?;
        let date = match times::day(&message.local_time) {
            Some(day) if !means_midnight(&series, &calendar, day, message.undo) => {
                whole_day(&series, &calendar, day, message.undo)?
            }
            _ => named(&series, &calendar, &message.local_time)?,
        };
        let local_time = date.name.clone();
        // Only the name and the timestamp are stored, so that exclusions stay small.
        let date = Date { is_day_off: false, note: String::new(), ..date };
        let exclude = Kind::Exclude(Exclude { date, undo: message.undo });
        let (series, replayed) = self.change_series(at, message.id, exclude).await?;
        Ok(v1::ExcludeOccurrenceResponse { series, local_time, replayed })
    }
}

/// Returns whether a day stands for its occurrence at 00:00, as it does in release 0.2.0: that is its only occurrence,
/// or the exclusion to undo.
fn means_midnight(series: &Series, calendar: &Calendar, day: civil::Date, undo: bool) -> bool {
    let (first, last) = calendar.span(day);
    let is_only = calendar.dates(first.saturating_sub(1), last).take(2).map(|found| found.date.at).eq([first]);
    let is_undone = undo && series.excluded.iter().any(|date| date.at == first);
    (is_only || is_undone) && series.excluded.iter().all(|date| date.name != day.to_string())
}

/// Returns the exclusion of a whole day. A day without occurrences is rejected, because it is probably a mistake.
fn whole_day(series: &Series, calendar: &Calendar, day: civil::Date, undo: bool) -> Result<Date, Error> {
    let (name, (_, last)) = (day.to_string(), calendar.span(day));
    let is_used = [day, calendar.moved(day)].into_iter().any(|runs_on| {
        let (first, last) = calendar.span(runs_on);
        let found = calendar.dates(first.saturating_sub(1), last).next();
        found.is_some_and(|found| calendar.is_on(&found.date, &name))
    });
    if is_used || undo || series.excluded.iter().any(|date| date.name == name) {
        // The day can be excluded until its occurrences have run, which may be on another day.
        return Ok(Date { name, at: calendar.span(calendar.moved(day)).1, ..Date::default() });
    }
    Err(not_an_occurrence(calendar, last, &name))
}

/// Returns the date that `text` names: a date of the rule, or one that was excluded under an earlier rule.
fn named(series: &Series, calendar: &Calendar, text: &str) -> Result<Date, Error> {
    let first_pass = text.trim_end().strip_suffix(SECOND_PASS);
    let given = times::given("local_time", first_pass.unwrap_or(text))?;
    let at = calendar.moment(given);
    let (name, moved_at) = match given {
        Given::Local(local) => {
            let moved = calendar.moved(local.date()).to_datetime(local.time());
            (times::name(local, first_pass.is_some()), calendar.moment(Given::Local(moved)))
        }
        Given::Moment(_) => (String::new(), at),
    };
    let is_meant = |date: &Date| date.name == name || (date.at == at && (name.is_empty() || calendar.is_in_utc()));
    let near = |at: u64| {
        // The timestamp of a local time may be on either side of a clock change.
        let around = calendar.clock_change_ms(at) + 1;
        calendar.dates(at.saturating_sub(around), at + around).map(|found| found.date)
    };
    let found = near(at).chain(near(moved_at)).chain(series.excluded.iter().cloned()).find(is_meant);
    // A moved occurrence is also known by the local time at which it runs.
    let moved_here = || near(at).find(|date| date.at == at && !date.note.is_empty());
    found.or_else(moved_here).ok_or_else(|| not_an_occurrence(calendar, at, text))
}

fn not_an_occurrence(calendar: &Calendar, at: u64, text: &str) -> Error {
    let next = calendar.dates(at.saturating_sub(1), plan::horizon(at)).next();
    let hint = next.map_or_else(String::new, |next| format!("; the next one is {}", next.date.name));
    let text = input::text::cut(text, 64);
    Error::invalid("local_time", format!("expected an occurrence of the series, got {text:?}{hint}"))
}
