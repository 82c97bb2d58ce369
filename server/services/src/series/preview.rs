//! PreviewSeries: returns the next dates of a rule or of a stored series. It changes nothing.

use business::series::{Date, Rule, check_id};
use node::call::CallContext;
use node::error::Error;
use node::fairness::turns;
use node::time::deadline;
use proto::series::v1;
use rpc::calls::{AnyNodeHandler, LeaderHandler};

use super::{SeriesHandler, convert, plan, status, times};

const COUNT_DEFAULT: usize = 10;
const COUNT_MAX: u32 = 1_000;

impl AnyNodeHandler<v1::PreviewSeriesRequest> for SeriesHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::PreviewSeriesRequest,
        call: CallContext,
    ) -> Result<v1::PreviewSeriesResponse, Error> {
        let count = match message.count {
            0 => COUNT_DEFAULT,
            count @ ..=COUNT_MAX => count as usize,
            count => return Err(Error::invalid("count", format!("expected 1 to {COUNT_MAX}, got {count}"))),
        };
        let is_stored = !message.id.is_empty();
        let series = match message.series {
            Some(series) if !is_stored => v1::Series { status: None, ..series },
            None if is_stored => {
                // Read from the leader, so that a preview right after a change includes that change.
                let request = v1::GetSeriesRequest { namespace: namespace.to_owned(), id: message.id };
                self.handle_or_forward_to_leader(request, CallContext::with_timeout(call.time_left()))
                    .await?
                    .series
                    .unwrap_or_default()
            }
            _ => {
                return Err(Error::invalid("series", "expected either a rule here or the id of a stored series in id"));
            }
        };
        let zones = self.node.time_zones();
        let rule = convert::validated_rule_from_proto(&series, zones)?;
        if !rule.calendar_ids().is_empty() {
            node::peers::read_index::wait_for_acknowledged_writes(&self.node, call).await;
        }
        // `calendar` is the parsed rule with its time zone and its days off, which may come from stored calendars.
        let calendar = self.load_rule_with_days_off(&self.node.settings_replica()?, namespace, &rule)?;
        if !is_stored {
            calendar.check_calendars_exist()?;
            let now = self.node.current_time().as_millis();
            if let Err(ambiguity) = calendar.check_unambiguous(&rule, series.day_off(), now)
                && !self.is_stored_rule(namespace, &series, &rule, call).await?
            {
                return Err(ambiguity);
            }
        }
        let after = match message.from_time.as_str() {
            "" => self.node.current_time().as_millis(),
            // Dates are searched strictly after this time, and `from_time` itself must be included.
            text => calendar.resolve_time(times::parse_time("from_time", text)?).saturating_sub(1),
        };
        let stored_status = series.status.unwrap_or_default();
        // A rule may move a date from a day off to an earlier day, but a new series runs nothing in the past. The
        // preview of a new rule from now must match that, so it shows such a date as a day off.
        let is_series_start = !is_stored && message.from_time.is_empty();
        // The next runs can differ from the rule's dates. New days off can move a date that has already run into the
        // future, and an edit can leave a date out or keep one of the previous rule. So they come from the status.
        let due_s = |occurrence: &v1::Occurrence| occurrence.due.unwrap_or_default().seconds;
        let mut next_runs = if message.from_time.is_empty() { stored_status.upcoming.clone() } else { Vec::new() };
        next_runs.retain(|run| due_s(run) > (after / 1_000).cast_signed());
        let next_runs_until_s = next_runs.last().map_or(0, due_s);
        let is_covered_by_next_runs = |date: &Date| {
            (date.due_ms / 1_000).cast_signed() <= next_runs_until_s
                && plan::skip_reason(stored_status.excluded.iter(), &calendar, date).is_none()
        };
        let walk = || {
            let dates = calendar.walk_dates(after, plan::date_search_horizon(after), is_series_start);
            let dates = dates.filter(|occurrence| !is_covered_by_next_runs(&occurrence.date)).take(count);
            let dates = dates.inspect(|_| turns::wait_if_due());
            let explained = dates.take_while(|_| !deadline::is_caller_gone()).map(|occurrence| {
                let reason = plan::skip_reason(stored_status.excluded.iter(), &calendar, &occurrence.date);
                status::occurrence_proto_with_note(&calendar, occurrence, reason)
            });
            explained.collect()
        };
        let mut occurrences: Vec<_> = deadline::run_blocking(|| turns::as_read(walk));
        occurrences.extend(next_runs);
        occurrences.sort_by_key(due_s);
        occurrences.truncate(count);
        if occurrences.is_empty() && !is_stored {
            let field = format!("series.{}", rule.schedule_field_name());
            return Err(Error::invalid(field, "expected a rule with a date in the next ten years"));
        }
        Ok(v1::PreviewSeriesResponse {
            occurrences,
            description: calendar.describe(),
            tzdb_version: zones.version().to_owned(),
            paused: stored_status.state() == v1::SeriesState::Paused,
            warnings: if is_stored { stored_status.warnings } else { calendar.warnings(after) },
        })
    }
}

impl SeriesHandler {
    /// Returns whether the series that `requested` names is stored with this rule.
    async fn is_stored_rule(
        &self,
        namespace: &str,
        requested: &v1::Series,
        rule: &Rule,
        call: CallContext,
    ) -> Result<bool, Error> {
        // The Spring starter of 0.7.0 previews its rules at each start. It sends no id, but that equals the topic.
        let id = match &requested.trigger {
            Some(template) if requested.id.is_empty() => &template.topic,
            _ => &requested.id,
        };
        if check_id("series.id", id).is_err() {
            return Ok(false);
        }
        let request = v1::GetSeriesRequest { namespace: namespace.to_owned(), id: id.clone() };
        let stored = match self.handle_or_forward_to_leader(request, CallContext::with_timeout(call.time_left())).await
        {
            Ok(response) => response.series.unwrap_or_default(),
            Err(error) if tonic::Status::from(error.clone()).code() == tonic::Code::NotFound => return Ok(false),
            Err(error) => return Err(error),
        };
        Ok(convert::validated_rule_from_proto(&stored, self.node.time_zones())? == *rule)
    }
}
