//! Decides whether a request that failed may be sent again, and when.

use std::time::Duration;

use tonic::Code;

use super::status::{Reason, reason_of};
use crate::error::{Error, ExceededQuota};

/// How long a caller is prepared to retry. Each variant includes the errors of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RetryHorizon {
    /// Until the partition has a reachable leader.
    UntilNewLeader,
    /// For some seconds, while a person waits.
    ForSeconds,
    /// For as long as it takes, which may be until an operator acts.
    Indefinitely,
}

impl Error {
    /// Returns whether the same request, with the same ids, may succeed if it is retried for that long.
    pub fn may_retry(&self, horizon: RetryHorizon) -> bool {
        self.retry_horizon_and_delay().is_some_and(|(needed, _)| needed <= horizon)
    }

    /// Returns how long retries may be needed, and the delay before the first one.
    pub(super) fn retry_horizon_and_delay(&self) -> Option<(RetryHorizon, Duration)> {
        let ms = Duration::from_millis;
        Some(match self {
            Error::NotLeader { .. } | Error::LeaderUnreachable { .. } => (RetryHorizon::UntilNewLeader, ms(50)),
            Error::NoQuorum { .. } => (RetryHorizon::UntilNewLeader, ms(200)),
            Error::NotMember | Error::OutcomeUnknown { .. } | Error::ShuttingDown => (RetryHorizon::ForSeconds, ms(50)),
            Error::Overloaded { retry_after, .. } => (RetryHorizon::ForSeconds, *retry_after),
            Error::TooManyWrongPasswords { retry_after }
            | Error::QuotaExceeded { exceeded: ExceededQuota::Rate { retry_after, .. }, .. } => {
                (RetryHorizon::Indefinitely, *retry_after)
            }
            Error::PaymentProviderNotReached { .. } | Error::UpgradeUnfinished { .. } => {
                (RetryHorizon::Indefinitely, ms(1_000))
            }
            // `ClockHeld`: the leader's clock has jumped, and no majority confirms it.
            Error::ClockHeld { .. } | Error::MembershipBusy { .. } => (RetryHorizon::Indefinitely, ms(1_000)),
            Error::DiskLow { .. } | Error::DiskShareUsed { .. } => (RetryHorizon::Indefinitely, ms(5_000)),
            Error::BusinessRefused { refusal, .. } => match refusal.reason() {
                // The command's triggers did not fit into its log entry or the partition.
                business::Reason::NoRoomForTriggers => (RetryHorizon::ForSeconds, ms(50)),
                business::Reason::TerminalLocked => (RetryHorizon::Indefinitely, ms(refusal.lock_remaining_ms)),
                _ => return None,
            },
            // The status has its own delay, and reaches the client unchanged.
            Error::Remote(status) => (remote_retry_horizon(status)?, Duration::ZERO),
            Error::Translated(error) => return error.retry_horizon_and_delay(),
            Error::Invalid(_) | Error::Refused { .. } | Error::WrongState { .. } => return None,
            Error::Unauthenticated { .. }
            | Error::RoleDenied { .. }
            | Error::ResourceDenied { .. }
            | Error::TopicDenied { .. }
            | Error::RightDenied { .. } => return None,
            Error::NotConfigured { .. } | Error::NoPayloadKey { .. } | Error::QuotaExceeded { .. } => return None,
            Error::NoSuchTrigger { .. } | Error::NoSuchTopic { .. } | Error::NoSuchCall { .. } => return None,
            Error::NotPaused { .. } | Error::StaleCursor | Error::ClockNotVirtual => return None,
            Error::UnknownNode { .. } | Error::Internal(_) => return None,
        })
    }
}

fn remote_retry_horizon(status: &tonic::Status) -> Option<RetryHorizon> {
    let remote_reason = reason_of(status).unwrap_or_default();
    let is_one_of = |reasons: &[Reason]| reasons.iter().any(|reason| reason.api_name() == remote_reason);
    if is_one_of(&[Reason::NotLeader, Reason::NoQuorum, Reason::ShuttingDown]) {
        Some(RetryHorizon::UntilNewLeader)
    } else if is_one_of(&[Reason::OutcomeUnknown, Reason::Overloaded]) {
        Some(RetryHorizon::ForSeconds)
    } else {
        (status.code() == Code::Unavailable).then_some(RetryHorizon::Indefinitely)
    }
}
