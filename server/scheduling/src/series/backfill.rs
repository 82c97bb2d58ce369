//! Backfill: schedules the work of past occurrences with ordinary Schedule commands. Their ids make the call
//! idempotent.

use domain::series::{self, Date};
use node::admission::Intake;
use node::error::Error;
use proto::series::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::command::sealed::is_sealed;
use scheduler::command::{Kind, Schedule};
use scheduler::reply::Reply;

use super::calendar::Calendar;
use super::{SeriesHandler, manage, plan, times};

const OCCURRENCES_MAX: usize = 1_000;
/// The number of commands in flight. It keeps a backfill from filling the proposer's queue.
const CHUNK: usize = 100;

impl LeaderHandler<v1::BackfillRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::BackfillRequest,
    ) -> Result<v1::BackfillResponse, Error> {
        let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if !(1..=16).contains(&message.name.len()) || !message.name.bytes().all(allowed) {
            return Err(Error::invalid("name", "expected 1 to 16 characters of [a-z0-9-]"));
        }
        let mut series = manage::stored(at, &message.id).await?;
        let calendar = self.calendar(at.partition, at.namespace, &series.settings.rule)?;
        // With a held clock, a past date can seem to be in the future. The caller must then retry.
        let dates = dates(&calendar, &message, at.partition.present().as_millis())
            .map_err(|error| at.partition.proposer().check_clock().err().unwrap_or(error))?;
        let intake = Intake::of(&self.node, at.partition, at.namespace).await?;
        intake.check_topic("series.trigger.topic", &series.settings.template.topic).await?;
        // The series may have been stored before encryption was turned on for its namespace.
        if !is_sealed(&series.settings.template.payload) {
            intake.seal(&series.id, &mut series.settings.template.payload)?;
        }
        let work_of = |date: &Date| {
            let work = series::work(at.namespace, &series, date);
            Schedule { id: format!("{}+{}", work.id, message.name), ..work }
        };
        let work: Vec<Schedule> = dates.iter().map(work_of).collect();
        let _admission = intake.admit_schedules(&work.iter().collect::<Vec<_>>()).await?;
        let mut answer = v1::BackfillResponse::default();
        for chunk in work.chunks(CHUNK) {
            let propose = |work: &Schedule| at.partition.proposer().propose(Kind::Schedule(work.clone()));
            let proposed = chunk.iter().map(propose).collect::<Result<Vec<_>, _>>()?;
            for awaited in proposed {
                match awaited.answer().await?.accepted(at.partition.number())? {
                    Reply::Scheduled { replayed: true, .. } => answer.existed += 1,
                    _ => answer.scheduled += 1,
                }
            }
        }
        Ok(answer)
    }
}

/// Returns the dates in the range of a request, oldest first.
fn dates(calendar: &Calendar, message: &v1::BackfillRequest, now: u64) -> Result<Vec<Date>, Error> {
    let from = calendar.moment(times::given("from_time", &message.from_time)?);
    let to = calendar.moment(times::given("to_time", &message.to_time)?);
    let wrong = |expected: String| Err(Error::invalid("to_time", format!("expected {expected}")));
    if to <= from || to > plan::horizon(from) {
        return wrong("a time after from_time, by at most ten years".into());
    }
    let dates = calendar.dates(from.saturating_sub(1), to - 1).map(|found| found.date);
    let dates: Vec<Date> =
        dates.filter(|date| !date.is_rejected && !date.is_day_off).take(OCCURRENCES_MAX + 1).collect();
    match (dates.iter().find(|date| date.at > now), dates.get(OCCURRENCES_MAX)) {
        (Some(future), _) => wrong(format!("only past occurrences, and {} is in the future", future.name)),
        (_, Some(over)) => wrong(format!("at most {OCCURRENCES_MAX} occurrences: end this backfill at {}", over.name)),
        (None, None) => Ok(dates),
    }
}
