//! Runs a series manually, and aborts its pending *work*: the triggers that it has created for its occurrences. An
//! abort cancels a trigger even if it has fired.

pub(super) mod previous;

use business::series::{self, Command, CommandKind, ManualRunResult, RunNow, SeriesBusiness};
use node::Node;
use node::admission::NamespaceAdmission;
use node::concurrent::join_all;
use node::error::{Error, invalid_field_from_refusal};
use node::validate::Violations;
use proto::series::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::command::Abort;
use scheduler::read;
use scheduler::reply::Refusal;

use super::SeriesHandler;
use crate::triggers::abort_and_retry;

/// The number of aborts in flight.
const ABORTS_IN_FLIGHT: usize = 100;

impl LeaderHandler<v1::RunSeriesNowRequest> for SeriesHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::RunSeriesNowRequest,
    ) -> Result<v1::RunSeriesNowResponse, Error> {
        series::check_id("id", &message.id).map_err(invalid_field_from_refusal)?;
        let request_id = Violations::run_checks(|v| v.parse_request_id("request_id", &message.request_id))?;
        let admission = NamespaceAdmission::for_namespace(&self.node, leader.replica, leader.namespace).await?;
        let is_new_request =
            |series: &series::Series| series.manual_runs.iter().all(|run| run.request_id != request_id);
        let stored = leader.replica.read_few_rows_local(|rows| series::get(rows, leader.namespace, &message.id))?;
        let stored = stored.filter(is_new_request);
        if let Some(series) = &stored {
            admission.check_topic_not_reserved("series.trigger.topic", &series.settings.template.topic).await?;
        }
        // A new request counts as one trigger in the namespace's quota, and a retry as none.
        let _quota_reservation = admission
            .reserve_quota(|rows| {
                Ok(series::get(rows, leader.namespace, &message.id)?.as_ref().is_some_and(is_new_request).into())
            })
            .await?;
        if let Some(series) = &stored {
            let now = leader.replica.current_time().as_millis();
            let in_former_topic = |job: &read::TriggerView| previous::replacement_in_former_topic(series, job, now);
            previous::replace_if_waiting(leader.replica, leader.namespace, series, in_former_topic).await?;
        }
        let command = Command { series: message.id, kind: Some(CommandKind::RunNow(RunNow { request_id })) };
        let outcome = leader.replica.commit_business_command::<SeriesBusiness>(leader.namespace, command).await?;
        let run = outcome.answer.manual_run.ok_or_else(|| Error::Internal("a manual run has no result".into()))?;
        let result = match run.result() {
            ManualRunResult::Started => v1::RunNowResult::Started,
            // The run starts when the previous work has ended.
            ManualRunResult::Buffered => v1::RunNowResult::Buffered,
            ManualRunResult::Skipped => v1::RunNowResult::Skipped,
        };
        Ok(v1::RunSeriesNowResponse {
            result: result.into(),
            trigger_id: run.started_or_blocking_work_id,
            replayed: outcome.replayed,
        })
    }
}

/// Aborts the unfinished triggers of a series, and returns the number that it stopped.
pub(super) async fn abort_unfinished_triggers(node: &Node, leader: LeaderContext<'_>, id: &str) -> Result<u32, Error> {
    let prefix = format!("{}{{{id}}}.", series::WORK_ID_PREFIX);
    let replica = leader.replica.clone();
    let namespace = leader.namespace.to_owned();
    let search = async move {
        replica.read_linearizable(|rows| read::due_or_retrying_by_id_prefix(rows, &namespace, &prefix)).await
    };
    let pending = leader.call.spawn_with_deadline(node.reader(leader.namespace, leader.call).run(search)).await?;
    let mut aborted = 0;
    for chunk in pending.chunks(ABORTS_IN_FLIGHT) {
        let aborts = chunk.iter().map(|(id, generation)| {
            let command = Abort { namespace: leader.namespace.to_owned(), id: id.clone(), ..Abort::default() };
            abort_and_retry::abort_through_dispatcher(leader.replica, command, *generation)
        });
        for result in join_all(aborts).await {
            match result {
                Ok((_, was_stopped_by_this_abort)) => aborted += u32::from(was_stopped_by_this_abort),
                Err(Error::Refused { refusal: Refusal::AlreadyEnded(_) | Refusal::NotFound, .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(aborted)
}
