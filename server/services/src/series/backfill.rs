//! Backfill: schedules the triggers of a series' past occurrences (dates) with ordinary Schedule commands. A trigger's
//! id is derived from its date and the backfill's name, which makes the call idempotent.

use business::series::{self, Date};
use node::admission::NamespaceAdmission;
use node::error::Error;
use proto::series::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::command::encrypted_payload::is_encrypted;
use scheduler::command::{CommandKind, Schedule};
use scheduler::reply::Reply;

use super::calendar::RuleWithDaysOff;
use super::{SeriesHandler, manage, plan, times};

const OCCURRENCES_MAX: usize = 1_000;
/// The number of commands in flight. It keeps a backfill from filling the proposer's queue.
const IN_FLIGHT_MAX: usize = 100;

impl LeaderHandler<v1::BackfillRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::BackfillRequest,
    ) -> Result<v1::BackfillResponse, Error> {
        let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if !(1..=16).contains(&message.name.len()) || !message.name.bytes().all(allowed) {
            return Err(Error::invalid("name", "expected 1 to 16 characters of [a-z0-9-]"));
        }
        let mut series = manage::read_series(leader, &message.id).await?;
        let rule = self.load_rule_with_days_off(leader.replica, leader.namespace, &series.settings.rule)?;
        // While the partition's time is stopped after a clock jump, a past date can seem to be in the future. Return
        // the clock's error then, so that the caller retries.
        let dates = requested_dates(&rule, &message, leader.replica.current_time().as_millis())
            .map_err(|error| leader.replica.proposer().check_clock_not_held().err().unwrap_or(error))?;
        let admission = NamespaceAdmission::for_namespace(&self.node, leader.replica, leader.namespace).await?;
        admission.check_topic_not_reserved("series.trigger.topic", &series.settings.template.topic).await?;
        // The series may have been stored before encryption was turned on for its namespace.
        if !is_encrypted(&series.settings.template.payload) {
            admission.encrypt_payload_if_configured(&series.id, &mut series.settings.template.payload)?;
        }
        let schedule_for = |date: &Date| {
            let work = series::work_schedule_command(leader.namespace, &series, date);
            // A backfill is late on purpose, so it has no deadline.
            Schedule {
                id: format!("{}+{}", work.id, message.name),
                dead_letter_lateness_ms: 0,
                ignores_default_deadline: true,
                ..work
            }
        };
        let work: Vec<Schedule> = dates.iter().map(schedule_for).collect();
        let _quota_reservation = admission.reserve_quota_for_schedules(&work.iter().collect::<Vec<_>>()).await?;
        let mut response = v1::BackfillResponse::default();
        for chunk in work.chunks(IN_FLIGHT_MAX) {
            let propose = |work: &Schedule| leader.replica.proposer().propose(CommandKind::Schedule(work.clone()));
            let proposed = chunk.iter().map(propose).collect::<Result<Vec<_>, _>>()?;
            for proposal in proposed {
                match proposal.wait().await?.into_result(leader.replica.number())? {
                    // `replayed`: an earlier call has already scheduled this trigger.
                    Reply::Scheduled { replayed: true, .. } => response.existed += 1,
                    _ => response.scheduled += 1,
                }
            }
        }
        Ok(response)
    }
}

/// Returns the dates in the range of a request, oldest first.
fn requested_dates(rule: &RuleWithDaysOff, message: &v1::BackfillRequest, now: u64) -> Result<Vec<Date>, Error> {
    let from = rule.resolve_time(times::parse_time("from_time", &message.from_time)?);
    let to = rule.resolve_time(times::parse_time("to_time", &message.to_time)?);
    let invalid_to_time = |expected: String| Err(Error::invalid("to_time", format!("expected {expected}")));
    if to <= from || to > plan::date_search_horizon(from) {
        return invalid_to_time("a time after from_time, by at most ten years".into());
    }
    // The request includes `from` and excludes `to`, but `occurrences_after` excludes its start and includes its end.
    let dates = rule.occurrences_after(from.saturating_sub(1), to - 1).map(|occurrence| occurrence.date);
    let dates: Vec<Date> =
        // The clock change here is one of the time zone, such as daylight saving time.
        dates.filter(|date| !date.is_rejected_for_clock_change && !date.is_day_off).take(OCCURRENCES_MAX + 1).collect();
    match (dates.iter().find(|date| date.due_ms > now), dates.get(OCCURRENCES_MAX)) {
        (Some(future), _) => {
            invalid_to_time(format!("only past occurrences, and {} is in the future", future.local_time))
        }
        (_, Some(first_excess)) => invalid_to_time(format!(
            "at most {OCCURRENCES_MAX} occurrences: end this backfill at {}",
            first_excess.local_time
        )),
        (None, None) => Ok(dates),
    }
}
