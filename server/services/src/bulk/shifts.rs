//! Records shifts, and finds those that may have moved the triggers of a new preview.
//!
//! A shift is a bulk change that moves due times. Repeating one moves the triggers twice, so a preview lists the recent
//! shifts.

use business::shifts::{self, BulkShiftBusiness, Command, Shift};
use node::Node;
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::partition::Replica;
use prost::Message;
use proto::v1;

use super::plan::{BulkAction, BulkPlan};
use super::token::BulkToken;
use crate::convert::timestamp_field_from_ms;

/// Records the start or the end of a shift. A bulk change goes through the partitions in order, so the first partition
/// stores the start, and the last one stores the end.
pub(super) async fn record_start_or_end(
    replica: &Replica,
    plan: &BulkPlan,
    message: &v1::ApplyBulkRequest,
    is_finished: bool,
) -> Result<(), Error> {
    if !matches!(plan.action, BulkAction::Shift(_)) {
        return Ok(());
    }
    let preview = BulkToken::parse_for_plan("token", &message.token, plan)?;
    // The token has an entry for each partition. A shift whose preview counted no triggers in any is not recorded.
    if preview.preview_log_positions.iter().any(|position| position.trigger_count > 0) {
        // Only the parts of the token that identify the preview are stored, so that start and end match.
        let token = BulkToken {
            change_hash: preview.change_hash,
            preview_log_positions: preview.preview_log_positions,
            ..BulkToken::default()
        }
        .to_text();
        let change = message.change.as_ref().map(Message::encode_to_vec).unwrap_or_default().into();
        replica
            .commit_even_if_disk_low::<BulkShiftBusiness>(
                &plan.trigger_filter.namespace,
                Command { preview_token: token, change, is_finished },
            )
            .await?;
    }
    Ok(())
}

/// Returns the shifts that may have moved the triggers of a preview, newest first. `oldest_created_ms` is the time at
/// which the first of those triggers was created.
pub(super) async fn past_overlapping_shifts(
    node: &Node,
    last_partition: &Replica,
    plan: &BulkPlan,
    oldest_created_ms: Option<u64>,
    call: CallContext,
) -> Result<Vec<v1::BulkShift>, Error> {
    if !matches!(plan.action, BulkAction::Shift(_)) {
        return Ok(Vec::new());
    }
    let query = RecentShiftsQuery { namespace: plan.trigger_filter.namespace.clone() };
    let started = node.query_partition(node.partition(0)?, &query, call).await?;
    let ended = query.run(last_partition).await?;
    let describe = |shift: Shift| {
        let change = v1::BulkChange::decode(shift.change).ok().filter(|change| may_overlap(plan, change))?;
        // After a restore into more partitions, an older token no longer covers them all, and is ignored.
        let token = BulkToken::parse(&shift.preview_token)
            .filter(|token| token.preview_log_positions.len() == node.partitions().len())?;
        // A shift never moves triggers that were created after its preview.
        if oldest_created_ms.is_some_and(|oldest_created_ms| {
            token.preview_log_positions.iter().all(|position| position.watermark_ms < oldest_created_ms)
        }) {
            return None;
        }
        let finished = ended
            .shifts
            .iter()
            .find(|recorded| recorded.preview_token == shift.preview_token)
            .and_then(|recorded| recorded.finished_at);

        let started = timestamp_field_from_ms(shift.recorded_at);
        let finished = finished.and_then(timestamp_field_from_ms);
        Some(v1::BulkShift { change: Some(change), token: shift.preview_token, started, finished })
    };
    Ok(started.shifts.into_iter().rev().filter_map(describe).collect())
}

/// Returns whether a trigger can match both changes. Due ranges decide nothing, because a shift changes due times.
fn may_overlap(plan: &BulkPlan, other: &v1::BulkChange) -> bool {
    other.filter.as_ref().is_some_and(|other| {
        (other.topic.is_empty() || plan.trigger_filter.topic.as_ref().is_none_or(|topic| *topic == other.topic))
            && plan
                .trigger_filter
                .labels
                .iter()
                .all(|label| other.labels.get(&label.key).is_none_or(|value| *value == label.value))
    })
}

/// Asks for the shifts that a partition remembers.
#[derive(prost::Message)]
pub(super) struct RecentShiftsQuery {
    #[prost(string, tag = "1")]
    namespace: String,
}

#[derive(prost::Message)]
pub(super) struct RecentShifts {
    #[prost(message, repeated, tag = "1")]
    shifts: Vec<Shift>,
}

impl Query for RecentShiftsQuery {
    const NAME: &'static str = "bulk.shifts";
    const LEADER_ONLY: bool = true;
    type Response = RecentShifts;

    async fn run(&self, replica: &Replica) -> Result<RecentShifts, Error> {
        Ok(RecentShifts {
            shifts: replica.read_local(|rows| shifts::recent(rows, &self.namespace, replica.current_time()))?,
        })
    }
}
