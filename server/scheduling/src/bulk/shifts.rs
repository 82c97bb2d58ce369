//! Records shifts, and finds those that may have moved the triggers of a new preview.

use domain::shifts::{self, Command, Shift, Shifts};
use node::call::Call;
use node::cluster::at::Query;
use node::error::Error;
use node::partition::Replica;
use node::{Node, wire};
use prost::Message;
use proto::v1;
use scheduler::time::Timestamp;

use super::plan::{Action, Plan};
use super::token::Token;

/// Records the start of a shift in the first partition, or its end in the last one.
pub(super) async fn record(
    partition: &Replica,
    plan: &Plan,
    message: &v1::ApplyBulkRequest,
    is_finished: bool,
) -> Result<(), Error> {
    if !matches!(plan.action, Action::Shift(_)) {
        return Ok(());
    }
    let preview = Token::read("token", &message.token, plan)?;
    if preview.marks.iter().any(|mark| mark.counted != Some(0)) {
        let token = Token { digest: preview.digest, marks: preview.marks, ..Token::default() }.text();
        let change = message.change.as_ref().map(Message::encode_to_vec).unwrap_or_default().into();
        partition.commit_despite_disk::<Shifts>(&plan.query.namespace, Command { token, change, is_finished }).await?;
    }
    Ok(())
}

/// Returns the shifts that may have moved the triggers of a preview, newest first. `last` is the last partition,
/// and `oldest` the time at which the first of those triggers was created.
pub(super) async fn earlier(
    node: &Node,
    last: &Replica,
    plan: &Plan,
    oldest: Option<u64>,
    call: Call,
) -> Result<Vec<v1::BulkShift>, Error> {
    if !matches!(plan.action, Action::Shift(_)) {
        return Ok(Vec::new());
    }
    let query = RecentQuery { namespace: plan.query.namespace.clone() };
    let (started, ended) = (node.at(node.partition(0)?, &query, call).await?, query.run(last).await?);
    let describe = |shift: Shift| {
        let change = v1::BulkChange::decode(shift.change).ok().filter(|change| may_overlap(plan, change))?;
        // A restore into more partitions makes a token useless.
        let token = Token::parse(&shift.token).filter(|token| token.marks.len() == node.partitions().len())?;
        // A shift never moves triggers that were created after its preview.
        if oldest.is_some_and(|oldest| token.marks.iter().all(|mark| mark.time < oldest)) {
            return None;
        }
        let finished = ended.shifts.iter().find(|it| it.token == shift.token).and_then(|it| it.finished);
        let moment = |millis| wire::moment(Timestamp::from_millis(millis));
        let (started, finished) = (Some(moment(shift.recorded)), finished.map(moment));
        Some(v1::BulkShift { change: Some(change), token: shift.token, started, finished })
    };
    Ok(started.shifts.into_iter().rev().filter_map(describe).collect())
}

/// Returns whether a trigger can match both changes. Due ranges decide nothing, because a shift changes due times.
fn may_overlap(plan: &Plan, other: &v1::BulkChange) -> bool {
    other.filter.as_ref().is_some_and(|other| {
        (other.topic.is_empty() || plan.query.topic.as_ref().is_none_or(|topic| *topic == other.topic))
            && plan.query.labels.iter().all(|own| other.labels.get(&own.key).is_none_or(|value| *value == own.value))
    })
}

/// Asks for the shifts that a partition remembers.
#[derive(prost::Message)]
pub(super) struct RecentQuery {
    #[prost(string, tag = "1")]
    namespace: String,
}

#[derive(prost::Message)]
pub(super) struct Recent {
    #[prost(message, repeated, tag = "1")]
    shifts: Vec<Shift>,
}

impl Query for RecentQuery {
    const NAME: &'static str = "bulk.shifts";
    const LEADER_ONLY: bool = true;
    type Response = Recent;

    async fn run(&self, replica: &Replica) -> Result<Recent, Error> {
        Ok(Recent { shifts: replica.read_local(|rows| shifts::recent(rows, &self.namespace, replica.present()))? })
    }
}
