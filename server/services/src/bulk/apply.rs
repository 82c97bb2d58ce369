//! ApplyBulk: changes the triggers that a preview counted.
//!
//! The preview's token has the position of each partition's log at that time. The change goes through each partition in
//! pages. Without blocked triggers, one *pass* (`Only`) is enough. Otherwise, changing a trigger could unblock another
//! one, so the pass `First` changes those that others would unblock, and further passes follow (see `passes`). If the
//! pages do not add up to the preview's count, a response may have been lost, and further pages *recount* the changed
//! triggers (see `total`).
//!
//! To *skip* a due trigger means to move it to the dead letters. To *abort* a trigger means to cancel it even if it has
//! fired.

use std::time::Duration;

use bytes::Bytes;
use leader::entry::EncodedCommands;
use node::call::CallContext;
use node::concurrent::try_join_all;
use node::error::Error;
use node::leadership::dispatch::DispatchEvent;
use node::partition::Replica;
use proto::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::command::Abort;
use scheduler::dispatcher::WaitCause;
use scheduler::read::{self, TriggerView};
use scheduler::reply::{Refusal, Reply};
use tokio::sync::oneshot;

use super::passes::{BulkPass, needs_several_passes, retain_without_selected_waiters};
use super::plan::{BulkAction, BulkEffect, BulkPlan};
use super::token::{BulkToken, encode_cursor};
use super::{BulkHandler, shifts, total};
use crate::descendants;

/// The interval for checking whether a dispatcher has stopped delivering a paused topic.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl AnyNodeHandler<v1::ApplyBulkRequest> for BulkHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        mut message: v1::ApplyBulkRequest,
        call: CallContext,
    ) -> Result<v1::ApplyBulkResponse, Error> {
        let plan = BulkPlan::new(self.node.extension(), namespace, message.change.as_ref())?;
        let mut sum = v1::ApplyBulkResponse::default();
        // No further page is started once a third of the call's time is used.
        let time_reserve = call.time_left() * 2 / 3;
        loop {
            let page = match self.apply_page(&plan, &message, call).await {
                Ok(page) => page,
                // The caller gets the counts so far, and the error with its next call.
                Err(_) if !sum.next_page_token.is_empty() => return Ok(sum),
                Err(error) => return Err(error),
            };
            sum.changed += page.changed;
            // The triggers that have fired since the preview, so that the change came too late for them.
            sum.fired += page.fired;
            // The triggers that were not skipped, because executors hold them.
            sum.outstanding += page.outstanding;
            sum.changed_total = page.changed_total;
            sum.next_page_token = page.next_page_token;
            if sum.next_page_token.is_empty() || call.forwarded || call.time_left() < time_reserve {
                return Ok(sum);
            }
            message.page_token.clone_from(&sum.next_page_token);
        }
    }
}

impl BulkHandler {
    /// Changes or recounts one page, on the leader of the partition that the page token names.
    async fn apply_page(
        &self,
        plan: &BulkPlan,
        message: &v1::ApplyBulkRequest,
        call: CallContext,
    ) -> Result<v1::ApplyBulkResponse, Error> {
        let preview = BulkToken::parse_for_plan("token", &message.token, plan)?;
        let mut progress = BulkToken {
            preview_log_positions: preview.preview_log_positions,
            ..BulkToken::parse_for_plan("page_token", &message.page_token, plan)?
        };
        if progress.preview_log_positions.len() != self.node.partitions().len() {
            return Err(Error::invalid("token", "expected the token from the last page of a preview"));
        }
        let partition = self.node.partition(progress.partition)?;
        if let Some(response) = self.node.forward_unless_leader(partition, message, call).await? {
            return Ok(response);
        }
        let partition = &partition.require_local_replica()?;
        let _permit = self.try_acquire_page_permit(plan, call)?;
        if message.page_token.is_empty() {
            // If the change is a shift of due times, record its start (`false`).
            shifts::record_start_or_end(partition, plan, message, false).await?;
        }
        let preview_position = progress.preview_log_positions[progress.partition as usize].clone();
        let mut tally = progress.tally.unwrap_or_default();
        let mut next_pass = None;
        let (mut response, cursor) = if tally.is_recounting() {
            let query = total::recount_query(plan);
            let page = partition.read_linearizable(|rows| read::list(rows, &query, progress.cursor())).await?;
            tally.add_recounted(
                page.items.iter().filter(|view| total::looks_changed(plan, view, &preview_position)).count() as u64,
            );
            (v1::ApplyBulkResponse::default(), page.next_cursor.map(encode_cursor))
        } else {
            let is_first_page = progress.pass() == BulkPass::Only && progress.encoded_cursor.is_empty();
            let has_blocked_triggers = || partition.read_local(|rows| needs_several_passes(rows, plan));
            if is_first_page && has_blocked_triggers()? {
                progress.set_pass(
                    partition.read_linearizable(|rows| BulkPass::initial_for_linked_triggers(rows, plan)).await?,
                );
            }
            let (response, cursor) = self.change_page(plan, partition, &mut progress).await?;
            if plan.ends_triggers() {
                // A repeated page waits too, although it no longer finds the parents that its first try stopped.
                descendants::await_all_stopped(partition, &plan.trigger_filter.namespace).await?;
            }
            progress.has_pass_changed_any |= response.changed > 0;
            if cursor.is_none() {
                next_pass = progress.pass().next(plan, progress.has_pass_changed_any, has_blocked_triggers()?);
                progress.pass = next_pass.unwrap_or_default().into();
                progress.has_pass_changed_any = false;
            }
            (response, cursor)
        };
        tally.add_changed_and_unchanged(response.changed, response.fired + response.outstanding);
        if cursor.is_none() && next_pass.is_none() {
            match plan.action {
                // A retry that was brought forward leaves no trace by which a recount could find it.
                BulkAction::RetryNow => tally.finish_partition(),
                _ => tally.finish_partition_or_recount(preview_position.trigger_count),
            }
        }
        progress.tally = Some(tally);
        let starts_recount = cursor.is_none() && tally.is_recounting();
        response.next_page_token = if starts_recount || next_pass.is_some() {
            BulkToken { encoded_cursor: Default::default(), ..progress }.to_text()
        } else {
            progress.next_page_token(cursor, self.node.config().partition_count)
        };
        if response.next_page_token.is_empty() {
            // If the change is a shift of due times, record its end (`true`).
            shifts::record_start_or_end(partition, plan, message, true).await?;
            response.changed_total = Some(tally.total);
        }
        Ok(response)
    }

    /// Changes the triggers of one page. Returns the counts, and the cursor of the partition's next page.
    async fn change_page(
        &self,
        plan: &BulkPlan,
        partition: &Replica,
        progress: &mut BulkToken,
    ) -> Result<(v1::ApplyBulkResponse, Option<Bytes>), Error> {
        let pass = progress.pass();
        let (items, mut next) =
            partition.read_linearizable(|rows| pass.read_page(rows, plan, &progress.encoded_cursor)).await?;
        if pass.goes_backwards(plan) {
            // A backward pass first walks to the last page and saves the cursors, and then changes the pages in reverse
            // order.
            if next.is_some() && progress.try_postpone_page() {
                return Ok((v1::ApplyBulkResponse::default(), next));
            }
            next = progress.pop_postponed_page();
        }
        let mut response = v1::ApplyBulkResponse::default();
        let preview_position = &progress.preview_log_positions[progress.partition as usize];
        let mut views = Vec::new();
        for view in items {
            match plan.effect_on(&view, preview_position) {
                BulkEffect::Change if plan.is_too_late_for(&view, partition) => {}
                BulkEffect::Change if pass.includes(plan, &view) => views.push(view),
                BulkEffect::FiredAfterPreview => response.fired += u64::from(pass.counts_fired()),
                BulkEffect::Change
                | BulkEffect::ExemptFromBulkChange
                | BulkEffect::WillStillRun
                | BulkEffect::Ignore => {}
            }
        }
        if plan.ends_triggers() && pass == BulkPass::First {
            // Ending a trigger would unblock the selected triggers of other pages that wait for it, so it is left for a
            // later run of this pass.
            views =
                partition.read_local(|rows| retain_without_selected_waiters(rows, plan, preview_position, views))?;
        }
        if plan.action == BulkAction::SkipToDeadLetters {
            let held = self.await_pause_and_find_delivered(partition, plan, &views).await?;
            response.outstanding = held.iter().filter(|held| **held).count() as u64;
            views = views.into_iter().zip(held).filter_map(|(view, held)| (!held).then_some(view)).collect();
        }
        // A blocked trigger that has fired since is counted when the pass reaches its new lane.
        let is_counted = |view: &TriggerView| {
            pass.counts_fired()
                && !matches!(plan.action, BulkAction::SkipToDeadLetters | BulkAction::Abort | BulkAction::RetryNow)
                && view.blocked_by.is_none()
        };
        let counted: Vec<bool> = views.iter().map(is_counted).collect();
        for (reply, is_counted) in propose(plan, partition, pass, views).await?.into_iter().zip(counted) {
            match reply {
                Reply::Refused(Refusal::AlreadyFired(receipt) | Refusal::AlreadyEnded(receipt)) => {
                    response.fired += u64::from(is_counted && receipt.fired.is_some());
                }
                Reply::Refused(Refusal::VersionMismatch { .. } | Refusal::NotFound | Refusal::NotDeadLettered(_)) => {}
                Reply::Refused(Refusal::NotRetrying(_)) => {}
                // A trigger that was to be skipped has been blocked since, or a dead letter has passed its deadline.
                Reply::Refused(Refusal::Invalid { field: "generation", .. }) => {}
                Reply::Refused(refusal) => return Err(Error::Refused { partition: progress.partition, refusal }),
                Reply::AlreadyDecided(_) => {}
                _ => response.changed += 1,
            }
        }
        Ok((response, next))
    }

    /// Waits until the dispatcher has stopped delivering these triggers. Returns for each whether an executor holds it.
    async fn await_pause_and_find_delivered(
        &self,
        partition: &Replica,
        plan: &BulkPlan,
        views: &[TriggerView],
    ) -> Result<Vec<bool>, Error> {
        let dispatcher = partition.wait_for_dispatcher().await?;
        loop {
            views.iter().try_for_each(|view| plan.require_paused_if_dead_lettering(partition, view))?;
            let (reply, dispatch_state) = oneshot::channel();
            dispatcher.send(partition.number(), DispatchEvent::Status(reply)).await?;
            let dispatch_state = dispatch_state.await.map_err(|_| partition.not_leader_error())?;
            let is_stopped = |view: &TriggerView| {
                dispatch_state
                    .dispatcher_snapshot
                    .lanes
                    .iter()
                    .any(|lane| lane.lane == view.lane && lane.wait_cause == Some(WaitCause::Paused))
            };
            // A new leader knows what executors hold only after the grace period in which they report their leases.
            if crate::topics::backlog::has_failover_grace_ended(&self.node, &dispatch_state)
                && views.iter().all(is_stopped)
            {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let (reply, held) = oneshot::channel();
        let rows = views.iter().map(|view| (view.lane, view.position)).collect();
        dispatcher.send(partition.number(), DispatchEvent::DeliveryStates { rows, reply }).await?;
        Ok(held.await.map_err(|_| partition.not_leader_error())?.into_iter().map(|row| row.is_in_flight).collect())
    }
}

/// Proposes the change of each trigger, and returns the replies in order.
async fn propose(
    plan: &BulkPlan,
    partition: &Replica,
    pass: BulkPass,
    views: Vec<TriggerView>,
) -> Result<Vec<Reply>, Error> {
    if plan.action == BulkAction::Abort && pass != BulkPass::First {
        return try_join_all(views.into_iter().map(|view| abort(partition, view))).await;
    }
    if pass != BulkPass::Only && !views.is_empty() {
        // An entry unblocks triggers only after all its commands, so none of these triggers can fire because another
        // was changed first.
        let mut commands = EncodedCommands::default();
        views.into_iter().for_each(|view| commands.append(EncodedCommands::from_command(plan.command_for(view))));
        return partition.proposer().propose_in_one_entry(&plan.trigger_filter.namespace, commands)?.wait().await;
    }
    // Queue all commands before awaiting any, so that they share log entries and keep their order.
    let proposed: Result<Vec<_>, _> =
        views.into_iter().map(|view| partition.proposer().propose(plan.command_for(view))).collect();
    let mut replies = Vec::new();
    for proposal in proposed? {
        replies.push(proposal.wait().await?.reply);
    }
    Ok(replies)
}

/// Aborts a trigger through the dispatcher, so that its receipt shows whether it may have run.
async fn abort(partition: &Replica, view: TriggerView) -> Result<Reply, Error> {
    let TriggerView { namespace, id, generation, .. } = view;
    let command = Abort { namespace, id, expected_generation: generation.number(), ..Abort::default() };
    match crate::triggers::abort_and_retry::abort_through_dispatcher(partition, command, generation).await {
        // The flag is whether this command stopped the trigger.
        Ok((receipt, true)) => Ok(Reply::OutcomeDecided(receipt)),
        Ok((receipt, false)) => Ok(Reply::AlreadyDecided(receipt)),
        Err(Error::Refused { refusal, .. }) => Ok(Reply::Refused(refusal)),
        Err(error) => Err(error),
    }
}
