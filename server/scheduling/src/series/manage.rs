//! The calls that put, read, pause, resume and delete a series.

use domain::series::{self, Command, Kind, Recurring, Resume, Rule, Series};
use node::admission::Intake;
use node::call::Call;
use node::error::{Error, invalid, not_found};
use node::partition::Replica;
use proto::series::v1;
use rpc::calls::{AnyNodeHandler, LeaderContext, LeaderHandler};
use rpc::pagination::{self, ListSource, PagedList, ScannedRows};
use scheduler::store::StoreError;

use super::calendar::Calendar;
use super::days_off::Snapshot;
use super::{SeriesHandler, convert, plan, work};

impl LeaderHandler<v1::PutSeriesRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        mut message: v1::PutSeriesRequest,
    ) -> Result<v1::PutSeriesResponse, Error> {
        at.call.fill_traceparent(&mut message.traceparent);
        let traceparent = node::wire::trace::checked(&message.traceparent)?;
        let given = message.series.unwrap_or_default();
        let id = given.id.clone();
        let mut settings = convert::settings(given, self.node.zones())?;
        if !settings.rule.calendars().is_empty() {
            at.partition.barrier().await?;
        }
        let calendar = self.calendar(at.partition, at.namespace, &settings.rule)?;
        calendar.check_calendars_exist()?;
        let intake = Intake::of(&self.node, at.partition, at.namespace).await?;
        intake.check_topic("series.trigger.topic", &settings.template.topic).await?;
        let payload = &mut settings.template.payload;
        crate::convert::rounded::seal_series(&intake, at, &id, message.expected_version, payload)?;
        // The quota counts the timer, and a series that has ended has none.
        let is_new = |found: Option<Series>| found.is_none_or(|series| series.state() == series::State::Ended);
        let _admission = intake.admit(|rows| Ok(is_new(series::get(rows, at.namespace, &id)?).into())).await?;
        // The first date follows the present. With a held clock, the series would run dates from before its creation.
        at.partition.proposer().check_clock()?;
        let mut put = plan::put(settings, message.expected_version, &calendar, at.partition.present().as_millis());
        put.traceparent = traceparent;
        let (series, replayed) = self.change_series(at, id, Kind::Put(Box::new(put))).await?;
        Ok(v1::PutSeriesResponse { series, replayed })
    }
}

impl LeaderHandler<v1::GetSeriesRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::GetSeriesRequest,
    ) -> Result<v1::GetSeriesResponse, Error> {
        let series = stored(at, &message.id).await?;
        Ok(v1::GetSeriesResponse { series: Some(self.shown(at, series)?) })
    }
}

impl AnyNodeHandler<v1::ListSeriesRequest> for SeriesHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListSeriesRequest,
        call: Call,
    ) -> Result<v1::ListSeriesResponse, Error> {
        let list = SeriesList { namespace: namespace.to_owned(), now_ms: self.node.present().as_millis() };
        let (series, next_page_token) =
            pagination::list(&self.node, list, None, call, message.page_size, &message.page_token).await?;
        Ok(v1::ListSeriesResponse { series, next_page_token })
    }
}

/// The series of a namespace.
#[derive(Clone, prost::Message)]
pub(super) struct SeriesList {
    #[prost(string, tag = "1")]
    namespace: String,
    /// The time after which upcoming occurrences are shown.
    #[prost(uint64, tag = "2")]
    now_ms: u64,
}

impl PagedList for SeriesList {
    const NAME: &'static str = "series.list";
    type Item = v1::Series;

    fn read(&self, from: ListSource<'_>, after: &str, most: usize) -> Result<ScannedRows<v1::Series>, StoreError> {
        let mut page = Vec::new();
        for series in series::list(from.rows, &self.namespace, after, most)? {
            let (id, snapshot) =
                (series.id.clone(), Snapshot::read(from.rows, &self.namespace, &series.settings.rule)?);
            page.push((id, Some(convert::shown(series, snapshot, from.replica, &self.namespace, self.now_ms))));
            // The next dates of one rule can take a tenth of a second.
            if from.rows.is_out_of_time() {
                break;
            }
        }
        Ok(page)
    }
}

impl LeaderHandler<v1::DeleteSeriesRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::DeleteSeriesRequest,
    ) -> Result<v1::DeleteSeriesResponse, Error> {
        let (_, replayed) = self.change_series(at, message.id.clone(), Kind::Delete(())).await?;
        // Do this even if the series is already deleted, so that a retry finishes an interrupted call.
        let aborted = if message.abort_pending { Some(work::abort_pending(at, &message.id).await?) } else { None };
        Ok(v1::DeleteSeriesResponse { deleted: !replayed, aborted })
    }
}

impl LeaderHandler<v1::PauseSeriesRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::PauseSeriesRequest,
    ) -> Result<v1::PauseSeriesResponse, Error> {
        let (series, replayed) = self.change_series(at, message.id, Kind::Pause(())).await?;
        Ok(v1::PauseSeriesResponse { series, replayed })
    }
}

impl LeaderHandler<v1::ResumeSeriesRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::ResumeSeriesRequest,
    ) -> Result<v1::ResumeSeriesResponse, Error> {
        let resume = Kind::Resume(Resume { catch_up: message.catch_up });
        let (series, replayed) = self.change_series(at, message.id, resume).await?;
        Ok(v1::ResumeSeriesResponse { series, replayed })
    }
}

impl SeriesHandler {
    /// Commits a command. Returns the resulting series, and whether there was nothing to change.
    pub(super) async fn change_series(
        &self,
        at: LeaderContext<'_>,
        id: String,
        kind: Kind,
    ) -> Result<(Option<v1::Series>, bool), Error> {
        series::check_id("id", &id).map_err(invalid)?;
        let answered =
            at.partition.commit_as::<Recurring>(at.namespace, Command { series: id, kind: Some(kind) }).await?;
        Ok((answered.answer.series.map(|series| self.shown(at, series)).transpose()?, answered.replayed))
    }

    /// Parses a rule, and reads its calendars from this node's replica of a partition.
    pub(super) fn calendar(&self, partition: &Replica, namespace: &str, rule: &Rule) -> Result<Calendar, Error> {
        let snapshot = partition.find_local(|rows| Snapshot::read(rows, namespace, rule))?;
        Ok(Calendar::of(rule, self.node.zones())?.with(snapshot))
    }

    fn shown(&self, at: LeaderContext<'_>, series: Series) -> Result<v1::Series, Error> {
        let snapshot = at.partition.find_local(|rows| Snapshot::read(rows, at.namespace, &series.settings.rule))?;
        Ok(convert::shown(series, snapshot, at.partition, at.namespace, at.partition.present().as_millis()))
    }
}

/// Returns a series, with a linearizable read.
pub(super) async fn stored(at: LeaderContext<'_>, id: &str) -> Result<Series, Error> {
    series::check_id("id", id).map_err(invalid)?;
    let found = at.partition.find(|rows| series::get(rows, at.namespace, id)).await?;
    found.ok_or_else(|| not_found(at.partition.number(), "series"))
}
