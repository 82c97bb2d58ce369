//! Withdraws fired work that no executor has ever received, and applies a business command in its place.

use bytes::Bytes;

use super::Dispatcher;
use super::types::RowSource;
use crate::command::{CommandKind, Complete, DeliveryRef};
use crate::lane::Generation;
use crate::store::StoreError;

/// The executor name that the completion of a withdrawn trigger carries, because no real executor completed it.
const WITHDRAWAL_EXECUTOR_NAME: &str = "bosingak.withdrawn";

/// A request to withdraw a trigger. The trigger must never have been requeued, because the dispatcher knows nothing
/// about the deliveries of earlier generations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Withdrawal {
    pub namespace: String,
    pub id: String,
    pub generation: Generation,
    /// The business command to apply with the completion.
    pub business_command: Bytes,
}

impl Withdrawal {
    /// Returns whether a proposal is a withdrawal. It must not enter the log in a later term than its dispatcher's.
    pub fn is_withdrawal_command(command: &CommandKind) -> bool {
        let CommandKind::Complete(Complete { delivery: Some(report), .. }) = command else { return false };
        report.fencing_token.is_none() && report.executor == WITHDRAWAL_EXECUTOR_NAME
    }
}

impl Dispatcher {
    /// Proposes the completion of a trigger if no leader has delivered it, and withholds it until the log has decided.
    /// Returns false, and does nothing, if an executor may have received it. If the source cannot be read, nothing is
    /// proposed.
    pub fn withdraw_if_never_delivered(
        &mut self,
        withdrawal: Withdrawal,
        source: &dyn RowSource,
    ) -> Result<bool, StoreError> {
        let Withdrawal { namespace, id, generation, business_command: business } = withdrawal;
        let located = source.locate_fired(&namespace, &[(&id, generation)])?.pop().flatten();
        let Some(row) = located.filter(|row| self.was_never_delivered(row)) else { return Ok(false) };
        self.withhold_from_delivery(&id, row);
        let attempt = row.attempt;
        let executor = WITHDRAWAL_EXECUTOR_NAME.to_owned();
        let report = Some(DeliveryRef {
            namespace,
            id,
            generation: generation.number(),
            fencing_token: None,
            attempt,
            executor,
            delivered_ms: None,
        });
        let command = Complete { delivery: report, business_command: business, output: Bytes::new() };
        // `None`: no caller waits for the reply to this proposal.
        self.proposals.propose_single_command(CommandKind::Complete(command), self.leases.get(generation), None);
        Ok(true)
    }
}
