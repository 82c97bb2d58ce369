//! PreviewBulk: counts the triggers that a change would affect.

use node::call::CallContext;
use node::error::Error;
use node::validate::is_application_trigger;
use node::wire;
use proto::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::read::{self, ListQuery, TriggerView};
use scheduler::reply::TriggerStatus;

use super::consequences::{count_dependents, count_running};
use super::plan::{BulkAction, BulkEffect, BulkPlan};
use super::token::{BulkToken, PreviewLogPosition, encode_cursor};
use super::{BulkHandler, shifts};

/// The number of sample triggers in a preview.
const SAMPLES_MAX: usize = 20;

impl AnyNodeHandler<v1::PreviewBulkRequest> for BulkHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        mut message: v1::PreviewBulkRequest,
        call: CallContext,
    ) -> Result<v1::PreviewBulkResponse, Error> {
        let plan = BulkPlan::new(self.node.extension(), namespace, message.change.as_ref())?;
        let mut sum = v1::PreviewBulkResponse::default();
        // Stop after half of the call's time. The caller continues with the page token.
        let time_reserve = call.time_left() / 2;
        loop {
            let page = self.preview_page(&plan, &message, call).await?;
            page.topics.into_iter().for_each(|(topic, count)| *sum.topics.entry(topic).or_default() += count);
            // `kept` counts the matching triggers that are protected from the change, such as those of debounce and
            // series. `left_pending` counts those that will still run because of their state. `first` has the samples.
            sum.kept += page.kept;
            sum.kept_debounced += page.kept_debounced;
            sum.kept_series += page.kept_series;
            sum.left_pending += page.left_pending;
            sum.past_deadline += page.past_deadline;
            sum.running += page.running;
            sum.dependents += page.dependents;
            sum.has_more_dependents |= page.has_more_dependents;
            sum.left_dead_letters += page.left_dead_letters;
            sum.parents_leaving_children += page.parents_leaving_children;
            sum.first.extend(page.first);
            sum.first.sort_by_key(|sample| sample.due.map(|due| (due.seconds, due.nanos)));
            sum.first.truncate(SAMPLES_MAX);
            if page.next_page_token.is_empty() || call.forwarded || call.time_left() < time_reserve {
                let next_page_token = page.next_page_token;
                // Only the last page has these two: the token that ApplyBulk requires, and the past bulk shifts of due
                // times that may have moved the same triggers.
                let apply_token = page.token;
                let past_overlapping_shifts = page.earlier_shifts;
                return Ok(v1::PreviewBulkResponse {
                    next_page_token,
                    token: apply_token,
                    earlier_shifts: past_overlapping_shifts,
                    ..sum
                });
            }
            message.page_token = page.next_page_token;
        }
    }
}

impl BulkHandler {
    async fn preview_page(
        &self,
        plan: &BulkPlan,
        message: &v1::PreviewBulkRequest,
        call: CallContext,
    ) -> Result<v1::PreviewBulkResponse, Error> {
        let mut progress = BulkToken::parse_for_plan("page_token", &message.page_token, plan)?;
        let partition = self.node.partition(progress.partition)?;
        if let Some(response) = self.node.forward_unless_leader(partition, message, call).await? {
            return Ok(response);
        }
        let partition = &partition.require_local_replica()?;
        let _permit = self.try_acquire_page_permit(plan, call)?;
        let query = ListQuery { states: plan.previewed_states(), only_unfinished: true, ..plan.trigger_filter.clone() };
        let (meta, page) = partition
            .read_linearizable(|rows| Ok((read::meta(rows)?, read::list(rows, &query, progress.cursor())?)))
            .await?;
        // The first page of a partition records its log position.
        if progress.preview_log_positions.len() == progress.partition as usize {
            progress.preview_log_positions.push(PreviewLogPosition {
                applied_index: meta.applied_index,
                watermark_ms: meta.watermark_ms,
                trigger_count: 0,
            });
        }
        let mut response = v1::PreviewBulkResponse::default();
        let mut counted_views = Vec::new();
        let preview_position = &progress.preview_log_positions[progress.partition as usize];
        for view in page.items {
            match plan.effect_on(&view, preview_position) {
                BulkEffect::Change | BulkEffect::FiredAfterPreview
                    if may_be_counted_already(&view, preview_position) => {}
                BulkEffect::Change if plan.is_too_late_for(&view, partition) => response.past_deadline += 1,
                // A trigger that fired during the preview is counted, because the change will count it as fired.
                BulkEffect::Change | BulkEffect::FiredAfterPreview => {
                    plan.require_paused_if_dead_lettering(partition, &view)?;
                    progress.oldest_created_ms =
                        Some(progress.oldest_created_ms.unwrap_or(u64::MAX).min(view.first_scheduled_at.as_millis()));
                    *response.topics.entry(view.topic.clone()).or_default() += 1;
                    response.first.push(v1::BulkSample {
                        id: view.id.clone(),
                        topic: view.topic.clone(),
                        due: Some(wire::timestamp_to_proto(view.due)),
                    });
                    counted_views.push(view);
                }
                BulkEffect::ExemptFromBulkChange => {
                    response.kept += 1;
                    if matches!(plan.action, BulkAction::Cancel | BulkAction::Abort | BulkAction::Shift(_)) {
                        response.kept_debounced +=
                            u64::from(view.id.starts_with(business::debounce::TRIGGER_ID_PREFIX));
                        response.kept_series += u64::from(view.topic == business::series::TIMER_TOPIC);
                    }
                }
                BulkEffect::WillStillRun => response.left_pending += 1,
                BulkEffect::Ignore if plan.ends_triggers() && view.state == TriggerStatus::DeadLettered => {
                    response.left_dead_letters += u64::from(is_application_trigger(&view.id));
                }
                BulkEffect::Ignore => {}
            }
        }
        if plan.ends_triggers() {
            let dependents =
                partition.read_local(|rows| count_dependents(rows, plan, preview_position, &counted_views))?;
            response.dependents = dependents.count;
            response.has_more_dependents = dependents.is_incomplete;
            response.parents_leaving_children =
                counted_views.iter().filter(|view| view.children_left.is_some()).count() as u64;
        }
        if plan.action == BulkAction::Abort {
            response.running = count_running(partition, &counted_views).await;
        }
        let counted = &mut progress.preview_log_positions[progress.partition as usize].trigger_count;
        *counted = counted.saturating_add(counted_views.len() as u64);
        response.next_page_token =
            progress.next_page_token(page.next_cursor.map(encode_cursor), self.node.config().partition_count);
        if response.next_page_token.is_empty() {
            response.token = BulkToken {
                change_hash: progress.change_hash,
                preview_log_positions: progress.preview_log_positions,
                ..BulkToken::default()
            }
            .to_text();
            response.earlier_shifts =
                shifts::past_overlapping_shifts(&self.node, partition, plan, progress.oldest_created_ms, call).await?;
        }
        Ok(response)
    }
}

/// Returns whether an earlier page may have counted this trigger while it was still blocked. A list reads the blocked
/// lane first, so a trigger that is unblocked during the preview can appear twice.
fn may_be_counted_already(view: &TriggerView, preview_position: &PreviewLogPosition) -> bool {
    // A trigger that had to wait is due one millisecond after it was unblocked.
    let has_waited = view.content.as_ref().is_some_and(|content| content.blocked_ms > 0);
    has_waited
        && view.due.as_millis().saturating_sub(1) > preview_position.watermark_ms
        && preview_position.trigger_count > 0
}
