//! Tells the commands that need room on the disk from those that a full disk must accept.

use super::{CommandKind, TransactChange};

impl CommandKind {
    /// Returns whether the command writes a trigger's row, with its payload. Moving a trigger writes a second copy.
    ///
    /// The other commands end or remove triggers, or change settings. Only its business can tell what a business
    /// command does, so it counts as adding data.
    pub fn adds_data(&self) -> bool {
        match self {
            Self::Schedule(_)
            | Self::Reschedule(_)
            | Self::RunNow(_)
            | Self::Retry(_)
            | Self::RetryNow(_)
            | Self::PostponeRetry(_)
            | Self::Fail(_)
            | Self::Skip(_)
            | Self::SkipLate(_)
            | Self::Requeue(_)
            | Self::Business(_) => true,
            Self::Transact(command) => {
                !command.operations.iter().all(|operation| matches!(operation.change, Some(TransactChange::Cancel(_))))
            }
            Self::Cancel(_)
            | Self::Abort(_)
            | Self::Drop(_)
            | Self::Complete(_)
            | Self::CompleteRun(_)
            | Self::CloseChildren(_)
            | Self::Release(_)
            | Self::RaiseFloor(_)
            | Self::ClearCompleted(_)
            | Self::SetTopic(_)
            | Self::DeleteTopic(_)
            | Self::SetNamespace(_)
            | Self::SetPause(_)
            | Self::SetShare(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Cancel, Operation, Schedule, Transact};
    use super::*;

    #[test]
    fn a_transaction_adds_data_unless_it_only_cancels() {
        let adds_data = |changes: Vec<TransactChange>| {
            let operations = changes.into_iter().map(|change| Operation { change: Some(change) }).collect();
            CommandKind::Transact(Transact { operations, ..Transact::default() }).adds_data()
        };
        let cancel = || TransactChange::Cancel(Cancel::default());
        assert!(!adds_data(vec![cancel(), cancel()]));
        assert!(adds_data(vec![cancel(), TransactChange::Schedule(Schedule::default())]));
    }
}
