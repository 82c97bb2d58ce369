//! Bugs that can be injected, to check that the test suites detect them.
//!
//! A checker is trustworthy only once it has found a bug. So builds with the feature `planted-bugs` can enable typical
//! bugs of such systems at run time, one at a time. Without the feature, [`is_enabled`] is constant `false`, and the
//! compiler removes the code. The injection sites are in this crate, in the leader, in the business domains and in the
//! simulation.

use std::cell::Cell;

use crate::time::Timestamp;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Bug {
    /// The log treats data as durable before it is synced.
    AcknowledgesBeforeSync,
    /// A leader commits, applies and acknowledges entries that no other node has.
    CommitsAlone,
    /// A snapshot omits the id rows, which detect duplicate requests.
    SnapshotForgetsIds,
    /// Due times are truncated to whole seconds, so triggers fire up to a second early.
    RoundsToSeconds,
    /// A trigger fires after its due time instead of at it, so the last one of a quiet partition never fires.
    FiresAfterDue,
    /// Splitting a coarse slot of the wheel loses its counts.
    WheelDropsSplits,
    /// A new leader takes the timestamps of entries from its own clock, ignoring those of earlier entries.
    TimeStepsBack,
    /// A cancellation is accepted though the trigger has fired by the time it is applied.
    CancelsFired,
    /// A duplicate report about an attempt is counted again.
    AcceptsOldAttempts,
    /// An executor reports success before it has done anything.
    ReportsBeforeEffect,
    /// A retried call carries a new request id.
    RetriesWithNewRequest,
    /// Apply reads the node's own clock.
    AppliesLocalTime,
    /// The writes of an entry depend on an order that differs from node to node.
    UnstableOrder,
    /// A leader serves reads without confirming its leadership.
    ReadsWithoutBarrier,
    /// A leader dispatches work without confirming its leadership.
    DeliversWithoutLease,
    /// A lane's floor is raised past rows that have not ended.
    RaisesFloorTooFar,
    /// A new leader ignores a retry lane until a new retry arrives there.
    ForgetsRetryLane,
    /// A rate-limited lane waits forever for the first move of its released mark to finish.
    ForgetsRelease,
    /// The token bucket of a rate limit is always refilled completely, so the limit does not hold over time.
    IgnoresRate,
    /// Apply depends on the build's feature level instead of the level in force.
    GatesOnBuild,
    /// A leader writes at its own build's feature level, ignoring the other members.
    WritesOwnLevel,
    /// The log reports entries to Raft as durable before they are synced.
    FlushReportedEarly,
    /// The log reports a vote to Raft as durable before it is synced.
    VoteNotSynced,
    /// A leader still trusts its leadership lease while it transfers leadership.
    TrustsAfterHandOver,
    /// A leader counts its leadership lease from the arrival of a response, not from the sending of its request.
    LeaseFromReply,
    /// A leader trusts its own leadership lease, although its followers have shorter timeouts.
    IgnoresGrantedLease,
    /// Every attempt to send a gift generates a new code and secret URL.
    DrawsEveryTurn,
    /// A prepared gift gets a send attempt that the log does not record.
    GrantsUnloggedTurn,
    /// A cancelled gift is deleted if its payment never reached the provider, so a retry reserves it again.
    WithdrawsCancelledGift,
    /// A transferred gift keeps the code that its previous holder has seen.
    KeepsOldCode,
    /// Units of unpaid orders count as free.
    SellsHeldUnits,
    /// A seat's hold expires while its payment is in flight.
    FreesSeatBeingPaid,
    /// A sale's waiting line admits users without counting the offers to buy that it has already made.
    ForgetsOffers,
    /// When a user with priority joins a sale's waiting line, a user without priority loses an offer to buy.
    PriorityPushesBack,
    /// A wallet does not detect a duplicate debit.
    MovesMoneyEveryTime,
    /// A leader responds to a step from another partition before its entry is committed.
    AnswersStepEarly,
    /// Only the first timer of a sale's waiting line is scheduled.
    OffersNeverEnd,
    /// An executor reports a provider as not reached, although it was reached and did not respond.
    TakesSilenceForAbsence,
    /// An executor resends a message that may already have been sent, without checking first.
    SendsAgainUnseen,
    /// A gift gets a send attempt on a channel without a provider, and an executor that resumes this attempt only
    /// retries it.
    RetriesMissingChannel,
    /// A call that times out and is then redirected to another leader is reported as not executed.
    ForgetsTimeOut,
    /// The counts from a wheel slot's split that began before a snapshot are applied to the wheel built after it.
    CountsForNextWheel,
    /// The server counts a lease that an executor returns as a failed attempt.
    ReleaseUsesAttempt,
    /// A snooze, in which a handler postpones its trigger, counts as a failed attempt.
    SnoozeUsesAttempt,
    /// A delivery that the leader took back from an executor is dispatched again as a first delivery.
    ForgetsTakeBack,
    /// An abort, which stops a fired trigger, reports "never delivered" whenever no attempt has failed.
    ClaimsNeverDelivered,
    /// The dispatcher keeps a row that it has read ahead, although the row was aborted.
    DispatchesAborted,
    /// A rate limits firing, but not deliveries.
    IgnoresDeliveryRate,
    /// A dependent goes on as soon as any one of its dependencies has ended.
    WaitsForOneDependency,
    /// A parent fires once it is closed to new children, although children are pending.
    FinishesParentEarly,
    /// A trigger gives up the slot of its concurrency key when an attempt fails.
    FreesSlotOnRetry,
    /// A trigger that has not fired keeps its concurrency slot when an earlier trigger arrives.
    KeepsLaterHolder,
    /// The concurrency slot of a cancelled trigger is not passed on.
    ForgetsSuccessor,
    /// A lease that an earlier leader has handed over uses an attempt, although its delivery never arrived.
    HandoverUsesAttempt,
    /// The dispatcher checks a deadline only before the first attempt.
    RetriesIgnoreDeadline,
}

impl Bug {
    pub const ALL: [Bug; 55] = [
        Bug::AcknowledgesBeforeSync,
        Bug::CommitsAlone,
        Bug::SnapshotForgetsIds,
        Bug::RoundsToSeconds,
        Bug::FiresAfterDue,
        Bug::WheelDropsSplits,
        Bug::TimeStepsBack,
        Bug::CancelsFired,
        Bug::AcceptsOldAttempts,
        Bug::ReportsBeforeEffect,
        Bug::RetriesWithNewRequest,
        Bug::AppliesLocalTime,
        Bug::UnstableOrder,
        Bug::ReadsWithoutBarrier,
        Bug::DeliversWithoutLease,
        Bug::RaisesFloorTooFar,
        Bug::ForgetsRetryLane,
        Bug::ForgetsRelease,
        Bug::IgnoresRate,
        Bug::GatesOnBuild,
        Bug::WritesOwnLevel,
        Bug::FlushReportedEarly,
        Bug::VoteNotSynced,
        Bug::TrustsAfterHandOver,
        Bug::LeaseFromReply,
        Bug::IgnoresGrantedLease,
        Bug::DrawsEveryTurn,
        Bug::GrantsUnloggedTurn,
        Bug::WithdrawsCancelledGift,
        Bug::KeepsOldCode,
        Bug::SellsHeldUnits,
        Bug::FreesSeatBeingPaid,
        Bug::ForgetsOffers,
        Bug::PriorityPushesBack,
        Bug::MovesMoneyEveryTime,
        Bug::AnswersStepEarly,
        Bug::OffersNeverEnd,
        Bug::TakesSilenceForAbsence,
        Bug::SendsAgainUnseen,
        Bug::RetriesMissingChannel,
        Bug::ForgetsTimeOut,
        Bug::CountsForNextWheel,
        Bug::ReleaseUsesAttempt,
        Bug::SnoozeUsesAttempt,
        Bug::ForgetsTakeBack,
        Bug::ClaimsNeverDelivered,
        Bug::DispatchesAborted,
        Bug::IgnoresDeliveryRate,
        Bug::WaitsForOneDependency,
        Bug::FinishesParentEarly,
        Bug::FreesSlotOnRetry,
        Bug::KeepsLaterHolder,
        Bug::ForgetsSuccessor,
        Bug::HandoverUsesAttempt,
        Bug::RetriesIgnoreDeadline,
    ];
}

/// Whether this build can inject bugs.
pub const ARE_COMPILED_IN: bool = cfg!(feature = "planted-bugs");

thread_local! {
    static ENABLED_BUG: Cell<Option<Bug>> = const { Cell::new(None) };
    static NODE_CLOCK_AND_NUMBER: Cell<(Timestamp, u64)> = const { Cell::new((Timestamp::MIN, 0)) };
}

/// Enables a bug on this thread. `None` disables it. It has an effect only if [`ARE_COMPILED_IN`] is true.
pub fn set_enabled(bug: Option<Bug>) {
    ENABLED_BUG.set(bug);
}

/// Returns whether this bug is enabled.
#[inline(always)]
pub fn is_enabled(bug: Bug) -> bool {
    ARE_COMPILED_IN && ENABLED_BUG.get() == Some(bug)
}

/// Returns whether any bug is enabled.
pub fn is_any_enabled() -> bool {
    ARE_COMPILED_IN && ENABLED_BUG.get().is_some()
}

/// Sets the current node's clock and number, for bugs that depend on the node.
#[inline(always)]
pub fn set_current_node(clock: Timestamp, number: u64) {
    if ARE_COMPILED_IN {
        NODE_CLOCK_AND_NUMBER.set((clock, number));
    }
}

/// Returns the entry's time unchanged, unless a bug is enabled.
#[inline(always)]
pub(crate) fn maybe_use_node_clock(entry: Timestamp) -> Timestamp {
    if is_enabled(Bug::AppliesLocalTime) { entry.max(NODE_CLOCK_AND_NUMBER.get().0) } else { entry }
}

/// Reorders items differently on each node, as a hash map might.
#[inline(always)]
pub(crate) fn maybe_shuffle<T>(items: &mut [T]) {
    if is_enabled(Bug::UnstableOrder) && !items.is_empty() {
        items.rotate_left(NODE_CLOCK_AND_NUMBER.get().1 as usize % items.len());
    }
}

/// Returns the time up to which triggers count as due: the watermark, unless a bug is enabled.
#[inline(always)]
pub(crate) fn watermark_unless_bug_enabled(watermark: Timestamp) -> Timestamp {
    match is_enabled(Bug::FiresAfterDue) {
        true => Timestamp::from_millis(watermark.as_millis().saturating_sub(1)),
        false => watermark,
    }
}

/// Returns the due time unchanged, unless a bug is enabled.
#[inline(always)]
pub(crate) fn maybe_truncate_to_seconds(due: Timestamp) -> Timestamp {
    match is_enabled(Bug::RoundsToSeconds) {
        true => Timestamp::from_millis(due.as_millis() / 1_000 * 1_000),
        false => due,
    }
}
