//! CalendarService: manages named calendars, the lists of days off that series refer to. Partition 0 decides each
//! change, and `calendar_sync` copies it to the other partitions.
//!
//! A calendar can change while a leader calculates the dates of a series. So each partition counts the calendar changes
//! of each namespace, and the series commands `Put`, `Advance` and `MoveNextDate` carry the count that the leader read.
//! If it is outdated, apply discards the dates, and the leader calculates them again.
//!
//! A change can also affect dates that are already stored. After a copy, and at the start of each term, the leader
//! reads the series of its partition and moves the timers whose next date has changed. This stores no progress, so it
//! needs no recovery.

use std::collections::BTreeMap;
use std::time::Duration;

use business::calendar::{
    self, CHANGES_WATCH_KEY, Calendar, CalendarBusiness, Command, CommandKind, DAYS_MAX, KOREAN_HOLIDAYS_ID,
    PutCalendar, Update,
};
use business::series::{self, State};
use jiff::civil::Date;
use node::cluster::queries::Query;
use node::cluster::wrong_state_error;
use node::error::{Error, not_found};
use node::partition::Replica;
use node::validate::{Violations, quote_value};
use proto::series::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use super::times::{self, ALLOWED_YEARS};
use super::{SeriesHandler, days_off, holidays};

const NAME_CHARS_MAX: usize = 50;
/// The number of series that the rejection of a deletion names.
const LISTED_DEPENDENT_SERIES_MAX: usize = 5;
const SERIES_PAGE_ROWS: usize = 1_000;
/// The interval for checking whether a calendar's copy has arrived. A copy that arrives in a snapshot sends no
/// notification.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl LeaderHandler<v1::PutCalendarRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::PutCalendarRequest,
    ) -> Result<v1::PutCalendarResponse, Error> {
        let year = parse_year(message.year)?;
        if message.id == KOREAN_HOLIDAYS_ID {
            return put_unchanged_built_in_calendar(leader, &message, year).await;
        }
        let mut v = Violations::new();
        // Lists, and the responses to changes, have a calendar's count without its days.
        v.require(message.day_count == 0 || !message.days.is_empty() || year.is_some(), "days", || {
            "expected the calendar's days: get it by its id, or omit the day count to remove them all".into()
        });
        v.require(message.removed.is_empty(), "removed", || "expected nothing: leave these dates out of days".into());
        let days = parse_days(&mut v, "days", &message.days);
        let mut put = v.into_result(PutCalendar { days, expected_version: message.expected_version })?;
        if let Some(year) = year {
            keep_other_years(leader, &message.id, year, &mut put).await?;
        }
        let (calendar, replayed) = self.change_calendar(leader, message.id, CommandKind::Put(put)).await?;
        Ok(v1::PutCalendarResponse { calendar: Some(calendar_summary(calendar)), replayed })
    }
}

/// Adds the stored days of all other years to the days of one year.
async fn keep_other_years(leader: LeaderContext<'_>, id: &str, year: i16, put: &mut PutCalendar) -> Result<(), Error> {
    Violations::run_checks(|v| days_off::check_calendar_id(v, "id", id))?;
    let prefix = year.to_string();
    if let Some(date) = put.days.keys().find(|date| !date.starts_with(&prefix)) {
        return Err(Error::invalid("days", format!("expected only days of the year {year}, got {date}")));
    }
    let stored = leader.replica.read_linearizable(|rows| calendar::get_or_empty(rows, leader.namespace, id)).await?;
    put.days.extend(stored.days.into_iter().filter(|(date, _)| !date.starts_with(&prefix)));
    // The command must not undo a change that follows this read.
    if put.expected_version == 0 {
        put.expected_version = stored.version;
    }
    Ok(())
}

/// Accepts the built-in calendar as GetCalendar returns it, with or without a year, and rejects any change.
async fn put_unchanged_built_in_calendar(
    leader: LeaderContext<'_>,
    message: &v1::PutCalendarRequest,
    year: Option<i16>,
) -> Result<v1::PutCalendarResponse, Error> {
    let stored =
        leader.replica.read_linearizable(|rows| calendar::get_or_empty(rows, leader.namespace, &message.id)).await?;
    let has_same_days = listed_days(&stored, year, current_year(leader.replica)) == message.days;
    if message.removed != stored.removed_built_in_days || !has_same_days {
        let expected = format!("expected the built-in {KOREAN_HOLIDAYS_ID} unchanged: add and remove its days instead");
        return Err(Error::invalid("id", expected));
    }
    Ok(v1::PutCalendarResponse { calendar: Some(calendar_summary(stored)), replayed: true })
}

impl LeaderHandler<v1::UpdateCalendarRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::UpdateCalendarRequest,
    ) -> Result<v1::UpdateCalendarResponse, Error> {
        let mut v = Violations::new();
        v.require(!message.add.is_empty() || !message.remove.is_empty(), "add", || {
            "expected a day to add or to remove, got none".into()
        });
        let add = parse_days(&mut v, "add", &message.add);
        let mut remove = Vec::new();
        for (index, text) in check_day_count(&mut v, "remove", &message.remove).iter().enumerate() {
            let field = format!("remove[{index}]");
            let Some(date) = parse_date(&mut v, &field, text) else { continue };
            v.require(!add.contains_key(&date), &field, || format!("expected {date} in either add or remove"));
            remove.push(date);
        }
        v.into_result(())?;
        // The command lists which of its dates are built-in holidays, because replicas of other releases may differ.
        let built_in = add
            .keys()
            .chain(&remove)
            .filter(|_| message.id == KOREAN_HOLIDAYS_ID)
            .filter(|date| is_public_holiday(date))
            .cloned()
            .collect();
        let update = CommandKind::Update(Update { add, remove, built_in_holiday_dates: built_in });
        let (calendar, replayed) = self.change_calendar(leader, message.id, update).await?;
        Ok(v1::UpdateCalendarResponse { calendar: Some(calendar_summary(calendar)), replayed })
    }
}

impl LeaderHandler<v1::GetCalendarRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::GetCalendarRequest,
    ) -> Result<v1::GetCalendarResponse, Error> {
        Violations::run_checks(|v| days_off::check_calendar_id(v, "id", &message.id))?;
        let year = parse_year(message.year)?;
        let stored = leader
            .replica
            .read_linearizable(|rows| calendar::get_or_empty(rows, leader.namespace, &message.id))
            .await?;
        // A calendar that was never created also counts as deleted, unless it is the built-in one.
        if stored.is_deleted {
            // 0 is the partition that owns the calendars.
            return Err(not_found(0, "calendar"));
        }
        let days = listed_days(&stored, year, current_year(leader.replica));
        let year = year.map(|_| message.year);
        Ok(v1::GetCalendarResponse { calendar: Some(v1::Calendar { days, year, ..calendar_summary(stored) }) })
    }
}

impl LeaderHandler<v1::ListCalendarsRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        _: v1::ListCalendarsRequest,
    ) -> Result<v1::ListCalendarsResponse, Error> {
        let mut calendars =
            leader.replica.read_linearizable(|rows| calendar::list_including_deleted(rows, leader.namespace)).await?;
        if let Err(index) = calendars.binary_search_by(|calendar| calendar.id.as_str().cmp(KOREAN_HOLIDAYS_ID)) {
            calendars.insert(index, Calendar { id: KOREAN_HOLIDAYS_ID.to_owned(), ..Calendar::default() });
        }
        Ok(v1::ListCalendarsResponse {
            calendars: calendars.into_iter().filter(|calendar| !calendar.is_deleted).map(calendar_summary).collect(),
        })
    }
}

impl LeaderHandler<v1::DeleteCalendarRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::DeleteCalendarRequest,
    ) -> Result<v1::DeleteCalendarResponse, Error> {
        if message.id != KOREAN_HOLIDAYS_ID {
            let dependents = self.dependent_series(leader, &message.id).await?;
            if !dependents.is_empty() {
                let id = &message.id;
                let dependents = dependents.join(", ");
                return Err(wrong_state_error(
                    0,
                    format!("calendar {id} is in use: change or delete the series {dependents}"),
                ));
            }
        }
        let (_, was_unchanged) = self.change_calendar(leader, message.id, CommandKind::Delete(())).await?;
        Ok(v1::DeleteCalendarResponse { deleted: !was_unchanged })
    }
}

impl SeriesHandler {
    /// Commits a command, and waits until every partition has the result. Returns the calendar, and whether there was
    /// nothing to change.
    async fn change_calendar(
        &self,
        leader: LeaderContext<'_>,
        id: String,
        kind: CommandKind,
    ) -> Result<(Calendar, bool), Error> {
        Violations::run_checks(|v| days_off::check_calendar_id(v, "id", &id))?;
        let outcome = leader
            .replica
            .commit_business_command::<CalendarBusiness>(leader.namespace, Command { id, kind: Some(kind) })
            .await?;
        let changed = outcome.answer;
        let await_copy = AwaitCalendarVersionQuery {
            namespace: leader.namespace.to_owned(),
            id: changed.id.clone(),
            version: changed.version,
        };
        self.node.query_all_partitions(&await_copy, leader.call).await.map_err(|error| Error::OutcomeUnknown {
            reason: format!("the calendar is stored, but not yet in every partition: {error}"),
        })?;
        Ok((changed, outcome.replayed))
    }

    /// Returns the ids of the first series that use a calendar and have not ended.
    async fn dependent_series(&self, leader: LeaderContext<'_>, id: &str) -> Result<Vec<String>, Error> {
        node::peers::read_index::wait_for_acknowledged_writes(&self.node, leader.call).await;
        let query = SeriesUsingCalendarQuery { namespace: leader.namespace.to_owned(), id: id.to_owned() };
        let node = self.node.clone();
        let call = leader.call;
        let search = async move { node.query_all_partitions(&query, call).await };
        let parts = call.spawn_with_deadline(self.node.reader(leader.namespace, call).run(search)).await?;
        Ok(parts.into_iter().flat_map(|dependents| dependents.series).take(LISTED_DEPENDENT_SERIES_MAX).collect())
    }
}

/// Waits until a partition has this version of a calendar.
#[derive(prost::Message)]
pub(super) struct AwaitCalendarVersionQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    id: String,
    #[prost(uint64, tag = "3")]
    version: u64,
}

impl Query for AwaitCalendarVersionQuery {
    const NAME: &'static str = "calendars.copied";
    type Response = ();

    async fn run(&self, replica: &Replica) -> Result<(), Error> {
        // The key is a namespace and a pseudo id, which are notified when any calendar changes.
        let mut copies =
            replica.published_state().business_record_watchers().watch(CHANGES_WATCH_KEY.0, CHANGES_WATCH_KEY.1);
        while replica.read_few_rows_local(|rows| calendar::get_or_empty(rows, &self.namespace, &self.id))?.version
            < self.version
        {
            let _ = tokio::time::timeout(POLL_INTERVAL, copies.changed()).await;
        }
        Ok(())
    }
}

/// Asks for the first series that use a calendar and have not ended.
#[derive(prost::Message)]
pub(super) struct SeriesUsingCalendarQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    id: String,
}

#[derive(prost::Message)]
pub(super) struct DependentSeries {
    #[prost(string, repeated, tag = "1")]
    series: Vec<String>,
}

impl Query for SeriesUsingCalendarQuery {
    const NAME: &'static str = "calendars.users";
    type Response = DependentSeries;

    async fn run(&self, replica: &Replica) -> Result<DependentSeries, Error> {
        let mut dependents = Vec::new();
        let mut after = String::new();
        while dependents.len() < LISTED_DEPENDENT_SERIES_MAX {
            let page = replica.read_local(|rows| series::list(rows, &self.namespace, &after, SERIES_PAGE_ROWS))?;
            let Some(last) = page.last() else { break };
            after.clone_from(&last.id);
            let matching = page.into_iter().filter(|series| {
                series.state() != State::Ended && series.settings.rule.calendar_ids().contains(&self.id)
            });
            dependents.extend(matching.map(|series| series.id));
        }
        dependents.truncate(LISTED_DEPENDENT_SERIES_MAX);
        Ok(DependentSeries { series: dependents })
    }
}

/// Returns the requested days. If there are too many, reports that and returns none.
fn check_day_count<'a, T>(v: &mut Violations, field: &str, requested: &'a [T]) -> &'a [T] {
    v.require(requested.len() <= DAYS_MAX, field, || {
        format!("expected at most {DAYS_MAX} days, got {}", requested.len())
    });
    if requested.len() <= DAYS_MAX { requested } else { &[] }
}

/// Returns the name of each requested day by its date.
pub(super) fn parse_days(v: &mut Violations, field: &str, requested: &[v1::CalendarDay]) -> BTreeMap<String, String> {
    let mut days = BTreeMap::new();
    for (index, day) in check_day_count(v, field, requested).iter().enumerate() {
        let name = v.check_and_normalize_single_line(&format!("{field}[{index}].name"), &day.name, 0..=NAME_CHARS_MAX);
        let field = format!("{field}[{index}].date");
        let Some(date) = parse_date(v, &field, &day.date) else { continue };
        v.require(!days.contains_key(&date), &field, || format!("expected each date once, got {date} again"));
        days.insert(date, name);
    }
    days
}

pub(super) fn parse_date(v: &mut Violations, field: &str, text: &str) -> Option<String> {
    let parsed = times::parse_day(text);
    v.require(parsed.is_some(), field, || {
        let first = ALLOWED_YEARS.start();
        let last = ALLOWED_YEARS.end();
        format!("expected a date such as \"2027-02-08\" in the years {first} to {last}, got {}", quote_value(text))
    });
    parsed.map(|day| day.to_string())
}

pub(super) fn is_public_holiday(date: &str) -> bool {
    date.parse().ok().and_then(holidays::korean_holiday_name).is_some()
}

/// Returns `None` for 0, which means all years.
fn parse_year(requested: u32) -> Result<Option<i16>, Error> {
    let year = i16::try_from(requested).ok().filter(|year| ALLOWED_YEARS.contains(year));
    if year.is_none() && requested != 0 {
        let expected = format!("expected {} to {}, got {requested}", ALLOWED_YEARS.start(), ALLOWED_YEARS.end());
        return Err(Error::invalid("year", expected));
    }
    Ok(year)
}

fn current_year(replica: &Replica) -> i16 {
    times::seconds_to_utc_datetime((replica.current_time().as_millis() / 1_000).cast_signed()).year()
}

/// Returns the days of one year, or else all added days and the built-in days of two years.
fn listed_days(calendar: &Calendar, year: Option<i16>, this_year: i16) -> Vec<v1::CalendarDay> {
    // Maps a date to the day's name, and whether the day is built in.
    let mut days = BTreeMap::new();
    if calendar.id == KOREAN_HOLIDAYS_ID {
        let (first, last) = year.map_or((this_year, this_year + 1), |year| (year, year));
        let every_day = std::iter::successors(Date::new(first, 1, 1).ok(), |day| day.tomorrow().ok());
        let every_day = every_day.take_while(|day| day.year() <= last);
        days.extend(every_day.filter_map(|day| Some((day.to_string(), (holidays::korean_holiday_name(day)?, true)))));
        days.retain(|date, _| !calendar.removed_built_in_days.contains(date));
    }
    let prefix = year.map(|year| year.to_string()).unwrap_or_default();
    let added = calendar.days.iter().filter(|(date, _)| date.starts_with(&prefix));
    days.extend(added.map(|(date, name)| (date.clone(), (name.clone(), false))));
    days.into_iter().map(|(date, (name, built_in))| v1::CalendarDay { date, name, built_in }).collect()
}

fn calendar_summary(calendar: Calendar) -> v1::Calendar {
    v1::Calendar {
        built_in: calendar.id == KOREAN_HOLIDAYS_ID,
        id: calendar.id,
        days: Vec::new(),
        version: calendar.version,
        day_count: calendar.days.len() as u32,
        removed: calendar.removed_built_in_days,
        year: None,
    }
}
