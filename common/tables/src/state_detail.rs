//! The states that people distinguish, and that a trigger's `state` does not.

use proto::v1::Trigger;

/// A more exact state than `TriggerState`, which cannot gain values without breaking released programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StateDetail {
    /// Scheduled, and waiting for a dependency, for children or for a concurrency key.
    Blocked,
    /// Fired, and held by an executor.
    Running,
    /// Fired, and waiting for its next attempt.
    Retrying,
    /// A dead letter that other triggers wait for.
    BlocksOthers,
    /// A former dead letter, which cannot be requeued.
    Dropped,
}

impl StateDetail {
    /// Returns `None` if the trigger's `state` is exact.
    pub fn of(trigger: &Trigger) -> Option<StateDetail> {
        match trigger.blocked {
            Some(_) => Some(StateDetail::Blocked),
            None if trigger.dropped => Some(StateDetail::Dropped),
            None if trigger.blocks_others => Some(StateDetail::BlocksOthers),
            None if trigger.delivered => Some(StateDetail::Running),
            None => trigger.retry_at.map(|_| StateDetail::Retrying),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_gives_its_detail_and_a_running_retry_is_running() {
        let plain = Trigger::default;
        let retry_at = Some(Default::default());
        for (trigger, expected) in [
            (plain(), None),
            (Trigger { blocked: Some(Default::default()), ..plain() }, Some(StateDetail::Blocked)),
            (Trigger { retry_at, ..plain() }, Some(StateDetail::Retrying)),
            (Trigger { retry_at, delivered: true, ..plain() }, Some(StateDetail::Running)),
            (Trigger { blocks_others: true, ..plain() }, Some(StateDetail::BlocksOthers)),
            (Trigger { dropped: true, ..plain() }, Some(StateDetail::Dropped)),
        ] {
            assert_eq!(StateDetail::of(&trigger), expected);
        }
    }
}
