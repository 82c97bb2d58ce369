//! Runs a series manually, and aborts its pending *work*: the triggers that it has created for its occurrences.

use domain::series::{self, Command, Kind, Recurring, RunNow, RunResult};
use node::admission::TriggerIntake;
use node::error::{Error, invalid};
use node::validate::Violations;
use proto::series::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::command::Abort;
use scheduler::read;
use scheduler::reply::Refusal;

use super::SeriesHandler;
use crate::triggers::fired;

/// The number of aborts in flight.
const ABORTS_IN_FLIGHT: usize = 100;

impl LeaderHandler<v1::RunSeriesNowRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::RunSeriesNowRequest,
    ) -> Result<v1::RunSeriesNowResponse, Error> {
        series::check_id("id", &message.id).map_err(invalid)?;
        let request = Violations::check(|v| v.request_id("request_id", &message.request_id))?;
        let intake = TriggerIntake::for_namespace(&self.node, leader.partition, leader.namespace).await?;
        let is_new = |series: &series::Series| series.manual_runs.iter().all(|run| run.request != request);
        let stored = leader.partition.find_local(|rows| series::get(rows, leader.namespace, &message.id))?;
        if let Some(series) = stored.filter(is_new) {
            intake.check_topic("series.trigger.topic", &series.settings.template.topic).await?;
        }
        // A new request counts as one trigger in the namespace's quota, and a retry as none.
        let _admission = intake
            .admit(|rows| Ok(series::get(rows, leader.namespace, &message.id)?.as_ref().is_some_and(is_new).into()))
            .await?;
        let command = Command { series: message.id, kind: Some(Kind::RunNow(RunNow { request })) };
        let outcome = leader.partition.commit_as::<Recurring>(leader.namespace, command).await?;
        let run = outcome.answer.run.ok_or_else(|| Error::Internal("a manual run has no result".into()))?;
        let result = match run.result() {
            RunResult::Started => v1::RunNowResult::Started,
            RunResult::Buffered => v1::RunNowResult::Buffered,
            RunResult::Skipped => v1::RunNowResult::Skipped,
        };
        Ok(v1::RunSeriesNowResponse { result: result.into(), trigger_id: run.work, replayed: outcome.replayed })
    }
}

/// Aborts the unfinished triggers of a series, and returns the number that it stopped.
pub(super) async fn abort_pending(leader: LeaderContext<'_>, id: &str) -> Result<u32, Error> {
    let prefix = format!("{}{{{id}}}.", series::WORK_PREFIX);
    let partition = leader.partition.clone();
    let namespace = leader.namespace.to_owned();
    let search = async move { partition.read(|rows| read::pending_with_prefix(rows, &namespace, &prefix)).await };
    let pending = leader.call.detach(search).await?;
    let mut aborted = 0;
    for chunk in pending.chunks(ABORTS_IN_FLIGHT) {
        let aborts = chunk.iter().map(|(id, generation)| {
            let command = Abort { namespace: leader.namespace.to_owned(), id: id.clone(), ..Abort::default() };
            fired::abort(leader.partition, command, *generation)
        });
        for result in futures::future::join_all(aborts).await {
            match result {
                Ok((_, is_stopped)) => aborted += u32::from(is_stopped),
                Err(Error::Refused { refusal: Refusal::AlreadyEnded(_) | Refusal::NotFound, .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(aborted)
}
