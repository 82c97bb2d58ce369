//! PreviewSeriesChange: returns a stored and a wanted series in the same form, and what the change does to the runs.
//!
//! The caller puts the series first, and then changes its calendars. The preview takes the same two steps on a copy.

use business::calendar::{self, Calendar};
use business::series::{self, Rule, Series, Settings, State};
use bytes::Bytes;
use node::admission::NamespaceAdmission;
use node::error::{Error, invalid_field_from_refusal};
use node::fairness::turns;
use node::time::deadline;
use node::validate::Violations;
use proto::series::v1::{self, PreviewSeriesChangeResponse as Response};
use rpc::calls::{LeaderContext, LeaderHandler};

use super::calendars;
use super::runs::{self, Schedule};
use crate::series::{CalendarSnapshot, RuleWithDaysOff, SeriesHandler, convert, plan};

impl LeaderHandler<v1::PreviewSeriesChangeRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::PreviewSeriesChangeRequest,
    ) -> Result<Response, Error> {
        let v1::PreviewSeriesChangeRequest { id, series: wanted, keep_payload, calendars, .. } = message;
        series::check_id("series.id", &id).map_err(invalid_field_from_refusal)?;
        let stored = leader.replica.read_few_rows_linearizable(|rows| series::get(rows, leader.namespace, &id)).await?;
        let stored_message = stored.clone().map(|series| self.to_proto(leader, series)).transpose()?;
        let mut response = Response { stored: stored_message, ..Default::default() };
        let stored_payload = response.stored.as_mut().map(take_payload);
        let requested_day_off = wanted.as_ref().map(v1::Series::day_off).unwrap_or_default();
        let settings = match (wanted, &stored) {
            (Some(mut wanted), _) => {
                wanted.id.clone_from(&id);
                if keep_payload {
                    copy_payload(stored_payload.clone().unwrap_or_default(), &mut wanted)?;
                }
                let settings = convert::parse_settings(wanted, self.node.time_zones())?;
                let admission = NamespaceAdmission::for_namespace(&self.node, leader.replica, leader.namespace).await?;
                admission.check_topic_not_reserved("series.trigger.topic", &settings.template.topic).await?;
                let mut payload =
                    take_payload(response.wanted.insert(convert::settings_to_proto(id.clone(), settings.clone())));
                response.payload_changes = payload != stored_payload.unwrap_or_default();
                let is_sealed = admission.encrypt_payload_if_configured(&id, &mut payload)?.is_some();
                response.payload_needs_sealing =
                    is_sealed && stored.as_ref().is_some_and(|stored| stored.settings.template.payload != payload);
                settings
            }
            (None, Some(stored)) => stored.settings.clone(),
            (None, None) => return Ok(response),
        };

        let new_calendars = parse_calendars(leader, &calendars)?;
        let load_rule = |rule: &Rule, new_calendars: &[Calendar]| {
            let rows = |rows: &dyn scheduler::store::Read| CalendarSnapshot::read(rows, leader.namespace, rule);
            let snapshot = leader.replica.read_few_rows_local(rows)?.with_replaced(new_calendars);
            Ok::<_, Error>(RuleWithDaysOff::from_rule(rule, self.node.time_zones())?.with_named_calendars(snapshot))
        };
        let new_rule = load_rule(&settings.rule, &new_calendars)?;
        let now = leader.replica.current_time().as_millis();
        let is_rule_new = stored.as_ref().is_none_or(|stored| stored.settings.rule != settings.rule);
        // A file stays valid after its series has ended and been removed, so this comes before the other checks.
        if is_rule_new && has_last_date_passed(&settings, &new_rule, now)? {
            response.has_no_dates = true;
            return Ok(response);
        }
        if keep_payload && stored.is_none() {
            let expected = "expected only for a series that exists: give a new one its payload";
            return Err(Error::invalid("keep_payload", expected));
        }
        if is_put_needed(&response) {
            new_rule.check_calendars_exist()?;
        }
        if is_rule_new {
            new_rule.check_unambiguous(&settings.rule, requested_day_off, now)?;
        } else if new_calendars.is_empty() {
            return Ok(response);
        }

        let mut series = stored.clone().unwrap_or_default();
        if is_rule_new {
            // A new calendar is created before the put, and the others are changed after it.
            let created_calendars = calendars_to_create(leader, &new_calendars)?;
            let rule_during_put = load_rule(&settings.rule, &created_calendars)?;
            let mut put = plan::put_command(settings.clone(), 0, &rule_during_put, now);
            response.warnings = self.add_rule_change(leader, &mut put, &rule_during_put, stored.as_ref())?;
            let keeps_dates = series::differ_only_in_days_off(&series.settings.rule, &settings.rule);
            series::switch_dates(&mut series, &put, keeps_dates, now);
        } else if series.state() == State::Ended {
            return Ok(response);
        }
        let after = Schedule::new(Series { settings, ..series }, new_rule, now);
        let before = match stored {
            Some(series) => {
                let rule = load_rule(&series.settings.rule, &[])?;
                Some(Schedule::new(series, rule, now))
            }
            None => None,
        };
        deadline::run_blocking(|| turns::as_read(|| add_effects_on_runs(&mut response, before.as_ref(), &after, now)));
        Ok(response)
    }
}

/// Returns whether a new rule has only past dates. Rejects one that has no past date either, such as 30 February.
fn has_last_date_passed(settings: &Settings, rule: &RuleWithDaysOff, now: u64) -> Result<bool, Error> {
    if plan::put_command(settings.clone(), 0, rule, now).first_date.is_some() {
        return Ok(false);
    }
    if deadline::run_blocking(|| rule.occurrences_after(0, now).next().is_some()) {
        return Ok(true);
    }
    let field = format!("series.{}", settings.rule.schedule_field_name());
    Err(Error::invalid(field, "expected a rule with a date in the next ten years"))
}

fn take_payload(series: &mut v1::Series) -> Bytes {
    std::mem::take(&mut series.trigger.get_or_insert_default().payload)
}

fn copy_payload(stored: Bytes, wanted: &mut v1::Series) -> Result<(), Error> {
    let payload = &mut wanted.trigger.get_or_insert_default().payload;
    if !payload.is_empty() {
        return Err(Error::invalid("keep_payload", "expected either this or a payload"));
    }
    *payload = stored;
    Ok(())
}

fn is_put_needed(response: &Response) -> bool {
    let stored = response.stored.clone().map(|stored| v1::Series { status: None, ..stored });
    let has_new_fields = response.wanted.is_some() && response.wanted != stored;
    has_new_fields || response.payload_changes || response.payload_needs_sealing
}

fn parse_calendars(leader: LeaderContext<'_>, wanted: &[v1::CalendarSettings]) -> Result<Vec<Calendar>, Error> {
    let stored: Vec<Calendar> = leader.replica.read_few_rows_local(|rows| {
        wanted.iter().map(|calendar| calendar::get_or_empty(rows, leader.namespace, &calendar.id)).collect()
    })?;
    Violations::run_checks(|v| calendars::normalize_all(v, "calendars", wanted, &stored))
}

/// Returns those of the wanted calendars that do not exist yet.
fn calendars_to_create(leader: LeaderContext<'_>, wanted: &[Calendar]) -> Result<Vec<Calendar>, Error> {
    let mut missing = Vec::new();
    for calendar in wanted {
        let stored =
            leader.replica.read_few_rows_local(|rows| calendar::get_or_empty(rows, leader.namespace, &calendar.id))?;
        if stored.is_deleted {
            missing.push(calendar.clone());
        }
    }
    Ok(missing)
}

fn add_effects_on_runs(response: &mut Response, before: Option<&Schedule>, after: &Schedule, now: u64) {
    let starting = before.map(|before| runs::starting_at_once(before, after, now)).unwrap_or_default();
    response.starts_at_once = starting.first().map(|date| runs::to_proto(&after.series, &after.rule, date));
    let changes = runs::changes(before, after, &starting, now);
    response.run_change_count = changes.len() as u32;
    response.run_changes = changes.into_iter().take(runs::LISTED_CHANGES_MAX).collect();
    response.warnings.extend(after.rule.warnings(now));
    response.warnings.extend(run_lost_in_the_past(after, now));
}

/// A new rule begins now, so it has no run that a day off would move to an earlier time.
fn run_lost_in_the_past(Schedule { series, rule }: &Schedule, now: u64) -> Option<String> {
    let first = plan::all_unhandled_dates(series, rule, now).next()?;
    (first.is_day_off && rule.moves_dates())
        .then(|| format!("{} does not run: {}", first.local_time, first.day_off_note))
}
