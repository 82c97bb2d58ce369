//! The dispatcher's part in an *abort*, which stops a trigger that has fired, or cancels one that has not. The
//! dispatcher knows whether the work was ever delivered, and which executor has it.

use super::Dispatcher;
use super::leases::Lease;
use super::types::{ExecutorLeaseRef, OutcomeReporterId, RowLocation, RowSource};
use crate::command::{Abort, CommandKind};
use crate::lane::{Generation, LaneId, Position};
use crate::store::StoreError;

impl Dispatcher {
    /// Proposes an abort. Its result is returned to `caller` in [`super::Action::SendVerdicts`], like that of a
    /// reported outcome with sequence number 0.
    ///
    /// `generation` is the trigger's generation as the caller last read it. If no leader has delivered that generation,
    /// the dispatcher withholds it until the log has decided, and the receipt then states that it was never delivered.
    /// If the source cannot be read, nothing is proposed.
    pub fn abort(
        &mut self,
        caller: OutcomeReporterId,
        mut command: Abort,
        generation: Generation,
        source: &dyn RowSource,
    ) -> Result<(), StoreError> {
        let located = source.locate_fired(&command.namespace, &[(&command.id, generation)])?.pop().flatten();
        let withheld = located.filter(|row| self.was_never_delivered(row));
        if let Some(row) = withheld {
            self.withhold_from_delivery(&command.id, row);
        }
        // With 0, the reply does not promise that the work never started.
        command.undelivered_generation = withheld.map_or(0, |_| generation.number());
        self.proposals.propose_single_command(
            CommandKind::Abort(command),
            withheld.and_then(|_| self.leases.get(generation)),
            Some((caller, 0)),
        );
        Ok(())
    }

    /// Returns true only if neither this leader nor an earlier one can have delivered the row.
    pub(super) fn was_never_delivered(&self, row: &RowLocation) -> bool {
        !self.term.was_deliverable_earlier(row.position.generation, row.firing_entry)
            && self.leases.get(row.position.generation).is_none()
            && self.topics.lane(row.lane).is_some_and(|lane| lane.is_first_attempt_never_taken_back(row.position))
    }

    /// Keeps a row from being dispatched, with a lease whose executor name is empty.
    pub(super) fn withhold_from_delivery(&mut self, id: &str, row: RowLocation) {
        self.exclude_row_from_dispatch(row.lane, row.position);
        self.leases.insert(Lease::without_session(row, id.into(), "".into()));
    }

    /// Notifies the executor of a row that it has lost the lease. An executor that polls, and so has no stream, finds
    /// out when it next extends the lease.
    pub(super) fn queue_lease_revocation(&mut self, lane: LaneId, position: Position) {
        let Some(held) = self.leases.get_by_position(lane, position).filter(|held| held.is_awaiting_outcome()) else {
            return;
        };
        let Some(session) = self.sessions.get(held.session).filter(|session| !session.is_poll) else { return };
        let lease = ExecutorLeaseRef {
            namespace: session.namespace.clone(),
            id: held.id.clone(),
            generation: position.generation,
            token: held.token,
            attempt: held.attempt,
            progress: None,
        };
        self.proposals.queue_revocation(held.session, lease);
    }
}
