//! The calls that put (create or replace), read, pause, resume and delete a series.

use business::series::{self, Command, CommandKind, PutSeries, Resume, Rule, Series, SeriesBusiness};
use node::admission::NamespaceAdmission;
use node::call::CallContext;
use node::error::{Error, invalid_field_from_refusal, not_found};
use node::partition::Replica;
use node::partition::commands::require_feature_level;
use node::time::deadline;
use proto::series::v1;
use rpc::calls::{AnyNodeHandler, LeaderContext, LeaderHandler};
use rpc::pagination::{self, ListSource, PagedList, ScannedRows};
use scheduler::store::StoreError;
use scheduler::upgrade::{LEVEL_0_8, PREVIOUS_RELEASE_LEVEL};

use super::calendar::RuleWithDaysOff;
use super::days_off::CalendarSnapshot;
use super::{SeriesHandler, convert, edit, plan, work};

impl LeaderHandler<v1::PutSeriesRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        mut message: v1::PutSeriesRequest,
    ) -> Result<v1::PutSeriesResponse, Error> {
        if message.paused_if_new {
            require_feature_level(leader.replica, LEVEL_0_8)?;
        }
        leader.call.fill_traceparent(&mut message.traceparent);
        let traceparent = node::wire::trace::parse_traceparent(&message.traceparent)?;
        let requested = message.series.unwrap_or_default();
        let id = requested.id.clone();
        let requested_day_off = requested.day_off();
        let mut settings = convert::parse_settings(requested, self.node.time_zones())?;
        if !settings.rule.calendar_ids().is_empty() {
            // Wait until this replica has applied all committed changes of the calendars.
            leader.replica.read_barrier().await?;
        }
        let rule_with_days_off = self.load_rule_with_days_off(leader.replica, leader.namespace, &settings.rule)?;
        rule_with_days_off.check_calendars_exist()?;
        let now = leader.replica.current_time().as_millis();
        if let Err(ambiguity) = rule_with_days_off.check_unambiguous(&settings.rule, requested_day_off, now) {
            let read = leader.replica.read_few_rows_linearizable(|rows| series::get(rows, leader.namespace, &id));
            if read.await?.is_none_or(|stored| stored.settings.rule != settings.rule) {
                return Err(ambiguity);
            }
        }
        let admission = NamespaceAdmission::for_namespace(&self.node, leader.replica, leader.namespace).await?;
        admission.check_topic_not_reserved("series.trigger.topic", &settings.template.topic).await?;
        let payload = &mut settings.template.payload;
        // The version identifies a retry, which may have to reuse the stored payload.
        crate::convert::rounded_payloads::encrypt_series_payload(
            &admission,
            leader,
            &id,
            message.expected_version,
            payload,
        )?;
        // A series counts as one trigger in the namespace's quota: its timer. A series that has ended has no timer.
        let is_new = |stored: Option<Series>| stored.is_none_or(|series| series.state() == series::State::Ended);
        let _quota_reservation =
            admission.reserve_quota(|rows| Ok(is_new(series::get(rows, leader.namespace, &id)?).into())).await?;
        // Apply returns no series if that has changed, or has handled a date, after it was read. Calculate again then.
        loop {
            // The first date is calculated from the partition's time. If that is stopped after a clock jump, the series
            // would run dates from before its creation.
            leader.replica.proposer().check_clock_not_held()?;
            let stored = leader.replica.read_few_rows_local(|rows| series::get(rows, leader.namespace, &id))?;
            let now = leader.replica.current_time().as_millis();
            let mut put = plan::put_command(settings.clone(), message.expected_version, &rule_with_days_off, now);
            put.traceparent.clone_from(&traceparent);
            put.only_if_new = message.only_if_new;
            put.paused_if_new = message.paused_if_new;
            let warnings = self.add_rule_change(leader, &mut put, &rule_with_days_off, stored.as_ref())?;
            let (series, replayed) = self.change_series(leader, id.clone(), CommandKind::Put(Box::new(put))).await?;
            if let Some(mut series) = series {
                series.status.get_or_insert_default().warnings.extend(warnings);
                return Ok(v1::PutSeriesResponse { series: Some(series), replayed });
            }
        }
    }

    fn feature_level_needed(message: &v1::PutSeriesRequest) -> u32 {
        if message.paused_if_new { LEVEL_0_8 } else { PREVIOUS_RELEASE_LEVEL }
    }
}

impl LeaderHandler<v1::GetSeriesRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::GetSeriesRequest,
    ) -> Result<v1::GetSeriesResponse, Error> {
        let series = read_series(leader, &message.id).await?;
        Ok(v1::GetSeriesResponse { series: Some(self.to_proto(leader, series)?) })
    }
}

impl AnyNodeHandler<v1::ListSeriesRequest> for SeriesHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListSeriesRequest,
        call: CallContext,
    ) -> Result<v1::ListSeriesResponse, Error> {
        let list = SeriesList { namespace: namespace.to_owned(), now_ms: self.node.current_time().as_millis() };
        // `None`: list all partitions.
        let (series, next_page_token) =
            pagination::read_page(&self.node, list, None, call, message.page_size, &message.page_token).await?;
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

    fn read(&self, source: ListSource<'_>, after: &str, limit: usize) -> Result<ScannedRows<v1::Series>, StoreError> {
        let mut page = Vec::new();
        for series in series::list(source.rows, &self.namespace, after, limit)? {
            let id = series.id.clone();
            let snapshot = CalendarSnapshot::read(source.rows, &self.namespace, &series.settings.rule)?;
            // `Some`: this list has no filter, so every scanned row is an item.
            page.push((
                id,
                Some(convert::series_to_proto(series, snapshot, source.replica, &self.namespace, self.now_ms)),
            ));
            // Calculating the next dates of one rule can take a tenth of a second.
            if source.rows.is_out_of_time() {
                break;
            }
        }
        Ok(page)
    }
}

impl LeaderHandler<v1::DeleteSeriesRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::DeleteSeriesRequest,
    ) -> Result<v1::DeleteSeriesResponse, Error> {
        let command = match message.expected_version {
            0 => CommandKind::Delete(()),
            version => CommandKind::DeleteVersion(version),
        };
        let (_, replayed) = self.change_series(leader, message.id.clone(), command).await?;
        // `replayed` means that there was nothing to delete. Abort the work even then, so that a retry finishes an
        // interrupted call.
        let aborted = if message.abort_pending {
            Some(work::abort_unfinished_triggers(&self.node, leader, &message.id).await?)
        } else {
            None
        };
        Ok(v1::DeleteSeriesResponse { deleted: !replayed, aborted })
    }
}

impl LeaderHandler<v1::PauseSeriesRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::PauseSeriesRequest,
    ) -> Result<v1::PauseSeriesResponse, Error> {
        let (series, replayed) = self.change_series(leader, message.id, CommandKind::Pause(())).await?;
        Ok(v1::PauseSeriesResponse { series, replayed })
    }
}

impl LeaderHandler<v1::ResumeSeriesRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ResumeSeriesRequest,
    ) -> Result<v1::ResumeSeriesResponse, Error> {
        // With `catch_up`, the dates during the pause count as missed dates, instead of being ignored.
        let resume = CommandKind::Resume(Resume { catch_up: message.catch_up });
        let (series, replayed) = self.change_series(leader, message.id, resume).await?;
        Ok(v1::ResumeSeriesResponse { series, replayed })
    }
}

impl SeriesHandler {
    /// Commits a command. Returns the resulting series, and whether there was nothing to change.
    pub(super) async fn change_series(
        &self,
        leader: LeaderContext<'_>,
        id: String,
        kind: CommandKind,
    ) -> Result<(Option<v1::Series>, bool), Error> {
        series::check_id("id", &id).map_err(invalid_field_from_refusal)?;
        let outcome = leader
            .replica
            .commit_business_command::<SeriesBusiness>(leader.namespace, Command { series: id, kind: Some(kind) })
            .await?;
        Ok((outcome.answer.series.map(|series| self.to_proto(leader, series)).transpose()?, outcome.replayed))
    }

    /// Calls [`edit::add_rule_change`], unless apply would ignore the result because an upgrade is unfinished.
    pub(super) fn add_rule_change(
        &self,
        leader: LeaderContext<'_>,
        put: &mut PutSeries,
        new_rule: &RuleWithDaysOff,
        stored: Option<&Series>,
    ) -> Result<Vec<String>, Error> {
        if leader.replica.feature_level_for_writes() < LEVEL_0_8 {
            return Ok(Vec::new());
        }
        let load_rule = |rule: &Rule| {
            let snapshot =
                leader.replica.read_few_rows_local(|rows| CalendarSnapshot::read(rows, leader.namespace, rule))?;
            // A series whose zone this node lacks must remain editable.
            let parsed = RuleWithDaysOff::from_rule(rule, self.node.time_zones()).ok();
            Ok(parsed.map(|parsed| parsed.with_named_calendars(snapshot)))
        };
        if stored.is_none_or(|series| series.settings.rule == put.settings.rule) {
            return edit::add_rule_change(put, new_rule, stored, &load_rule);
        }
        deadline::run_blocking(|| edit::add_rule_change(put, new_rule, stored, &load_rule))
    }

    /// Parses a rule, and reads its calendars from this node's replica of a partition.
    pub(super) fn load_rule_with_days_off(
        &self,
        partition: &Replica,
        namespace: &str,
        rule: &Rule,
    ) -> Result<RuleWithDaysOff, Error> {
        let snapshot = partition.read_few_rows_local(|rows| CalendarSnapshot::read(rows, namespace, rule))?;
        Ok(RuleWithDaysOff::from_rule(rule, self.node.time_zones())?.with_named_calendars(snapshot))
    }

    pub(super) fn to_proto(&self, leader: LeaderContext<'_>, series: Series) -> Result<v1::Series, Error> {
        let snapshot = leader
            .replica
            .read_few_rows_local(|rows| CalendarSnapshot::read(rows, leader.namespace, &series.settings.rule))?;
        Ok(convert::series_to_proto(
            series,
            snapshot,
            leader.replica,
            leader.namespace,
            leader.replica.current_time().as_millis(),
        ))
    }
}

/// Returns a series, with a linearizable read.
pub(super) async fn read_series(leader: LeaderContext<'_>, id: &str) -> Result<Series, Error> {
    series::check_id("id", id).map_err(invalid_field_from_refusal)?;
    let stored = leader.replica.read_few_rows_linearizable(|rows| series::get(rows, leader.namespace, id)).await?;
    stored.ok_or_else(|| not_found(leader.replica.number(), "series"))
}
