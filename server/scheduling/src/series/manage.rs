//! The calls that put, read, pause, resume and delete a series, and exclude its occurrences.

use domain::Business;
use domain::series::{self, Command, Date, Exclude, Kind, Recurring, Resume, Series};
use node::admission::Intake;
use node::call::Call;
use node::error::{Error, invalid, not_found};
use proto::series::v1;
use rpc::calls::{Anywhere, At, Lead};
use rpc::pagination;
use scheduler::upgrade::{LEVEL_CONTROL, LEVEL_FIRST};

use super::calendar::{CHANGE_MAX_S, Calendar};
use super::times::{self, Given, SECOND_PASS};
use super::{SeriesHandler, convert, plan, work};

impl Lead<v1::PutSeriesRequest> for SeriesHandler {
    async fn lead(&self, at: At<'_>, mut message: v1::PutSeriesRequest) -> Result<v1::PutSeriesResponse, Error> {
        at.call.fill_traceparent(&mut message.traceparent);
        let traceparent = node::wire::trace::checked(&message.traceparent)?;
        let given = message.series.unwrap_or_default();
        let id = given.id.clone();
        let mut settings = convert::settings(given, self.node.zones())?;
        let calendar = Calendar::of(&settings.rule, self.node.zones())?;
        let intake = Intake::of(&self.node, at.partition, at.namespace).await?;
        intake.check_topic("series.trigger.topic", &settings.template.topic)?;
        intake.seal(&id, &mut settings.template.payload)?;
        // The quota counts the timer, and a series that has ended has none.
        let is_new = |found: Option<Series>| found.is_none_or(|series| series.state() == series::State::Ended);
        let _admission = intake.admit(|rows| Ok(is_new(series::get(rows, at.namespace, &id)?).into())).await?;
        let mut put = plan::put(settings, message.expected_version, &calendar, at.partition.present().as_millis());
        put.traceparent = traceparent;
        let (series, replayed) = self.change_series(at, id, Kind::Put(Box::new(put))).await?;
        Ok(v1::PutSeriesResponse { series, replayed })
    }
}

impl Lead<v1::GetSeriesRequest> for SeriesHandler {
    async fn lead(&self, at: At<'_>, message: v1::GetSeriesRequest) -> Result<v1::GetSeriesResponse, Error> {
        let series = stored(at, &message.id).await?;
        let series = convert::shown(series, &self.node, at.namespace, at.partition.present().as_millis());
        Ok(v1::GetSeriesResponse { series: Some(series) })
    }
}

impl Anywhere<v1::ListSeriesRequest> for SeriesHandler {
    async fn anywhere(
        &self,
        namespace: &str,
        message: v1::ListSeriesRequest,
        call: Call,
    ) -> Result<v1::ListSeriesResponse, Error> {
        let now = self.node.present().as_millis();
        let (series, next_page_token) =
            pagination::page(&self.node, call, message.page_size, &message.page_token, |rows, after, most| {
                let found = series::list(rows, namespace, after, most)?.into_iter();
                Ok(found
                    .map(|series| (series.id.clone(), convert::shown(series, &self.node, namespace, now)))
                    .collect())
            })
            .await?;
        Ok(v1::ListSeriesResponse { series, next_page_token })
    }
}

impl Lead<v1::DeleteSeriesRequest> for SeriesHandler {
    async fn lead(&self, at: At<'_>, message: v1::DeleteSeriesRequest) -> Result<v1::DeleteSeriesResponse, Error> {
        if message.abort_pending && at.partition.writes_at() < LEVEL_CONTROL {
            return Err(Error::UpgradeUnfinished { partition: at.partition.number() });
        }
        let (_, replayed) = self.change_series(at, message.id.clone(), Kind::Delete(())).await?;
        // Do this even if the series is already deleted, so that a retry finishes an interrupted call.
        let aborted = if message.abort_pending { Some(work::abort_pending(at, &message.id).await?) } else { None };
        Ok(v1::DeleteSeriesResponse { deleted: !replayed, aborted })
    }

    fn level_needed(message: &v1::DeleteSeriesRequest) -> u32 {
        if message.abort_pending { LEVEL_CONTROL } else { LEVEL_FIRST }
    }
}

impl Lead<v1::PauseSeriesRequest> for SeriesHandler {
    async fn lead(&self, at: At<'_>, message: v1::PauseSeriesRequest) -> Result<v1::PauseSeriesResponse, Error> {
        let (series, replayed) = self.change_series(at, message.id, Kind::Pause(())).await?;
        Ok(v1::PauseSeriesResponse { series, replayed })
    }
}

impl Lead<v1::ResumeSeriesRequest> for SeriesHandler {
    async fn lead(&self, at: At<'_>, message: v1::ResumeSeriesRequest) -> Result<v1::ResumeSeriesResponse, Error> {
        let resume = Kind::Resume(Resume { catch_up: message.catch_up });
        let (series, replayed) = self.change_series(at, message.id, resume).await?;
        Ok(v1::ResumeSeriesResponse { series, replayed })
    }
}

impl Lead<v1::ExcludeOccurrenceRequest> for SeriesHandler {
    async fn lead(
        &self,
        at: At<'_>,
        message: v1::ExcludeOccurrenceRequest,
    ) -> Result<v1::ExcludeOccurrenceResponse, Error> {
        let series = stored(at, &message.id).await?;
        let date = named(&series, &Calendar::of(&series.settings.rule, self.node.zones())?, &message.local_time)?;
        let local_time = date.name.clone();
        let exclude = Kind::Exclude(Exclude { date, undo: message.undo });
        let (series, replayed) = self.change_series(at, message.id, exclude).await?;
        Ok(v1::ExcludeOccurrenceResponse { series, local_time, replayed })
    }
}

impl SeriesHandler {
    /// Commits a command. Returns the resulting series, and whether there was nothing to change.
    async fn change_series(&self, at: At<'_>, id: String, kind: Kind) -> Result<(Option<v1::Series>, bool), Error> {
        series::check_id("id", &id).map_err(invalid)?;
        let answered =
            at.partition.commit_as::<Recurring>(at.namespace, Command { series: id, kind: Some(kind) }).await?;
        let now = at.partition.present().as_millis();
        Ok((
            answered.answer.series.map(|series| convert::shown(series, &self.node, at.namespace, now)),
            answered.replayed,
        ))
    }
}

/// Returns a series, with a linearizable read.
pub(super) async fn stored(at: At<'_>, id: &str) -> Result<Series, Error> {
    series::check_id("id", id).map_err(invalid)?;
    let partition = at.partition.number();
    match at.partition.find(|rows| series::get(rows, at.namespace, id)).await? {
        Some(series) => Ok(series),
        None if at.partition.writes_at() < Recurring::LEVEL => Err(Error::UpgradeUnfinished { partition }),
        None => Err(not_found(partition, "series")),
    }
}

/// Returns the date that `text` names: a date of the rule, or one that was excluded under an earlier rule.
fn named(series: &Series, calendar: &Calendar, text: &str) -> Result<Date, Error> {
    let first_pass = text.trim_end().strip_suffix(SECOND_PASS);
    let given = times::given("local_time", first_pass.unwrap_or(text))?;
    let at = calendar.moment(given);
    let name = if let Given::Local(local) = given { times::name(local, first_pass.is_some()) } else { String::new() };
    let is_meant = |date: &Date| date.name == name || (date.at == at && (name.is_empty() || calendar.is_in_utc()));
    // The timestamp of a local time may be on either side of a clock change.
    let around = if calendar.is_in_utc() { 1 } else { CHANGE_MAX_S.cast_unsigned() * 1_000 };
    let near = calendar.dates(at.saturating_sub(around), at + around).map(|found| found.date);
    near.chain(series.excluded.iter().cloned()).find(is_meant).ok_or_else(|| {
        let next = calendar.dates(at.saturating_sub(1), plan::horizon(at)).next();
        let hint = next.map_or_else(String::new, |next| format!("; the next one is {}", next.date.name));
        let text = input::text::cut(text, 64);
        Error::invalid("local_time", format!("expected an occurrence of the series, got {text:?}{hint}"))
    })
}
