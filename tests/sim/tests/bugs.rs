//! Tests that each injected bug is detected by its intended checker within a bounded number of seeds.

use scheduler::injected_bugs::Bug;
use sim::bugs::{INJECTED, hunt};
use sim::coverage::Agreement;

/// The length of a search, which takes a few minutes if the bug is not found.
const SEEDS_MAX: u64 = 500;

fn is_found(agreement: Agreement, bug: Bug) {
    let listed = INJECTED.iter().find(|injected| (injected.agreement, injected.bug) == (agreement, bug));
    let injected = listed.expect("every bug is listed");
    let kill = hunt(injected, injected.near, |seeds| seeds < SEEDS_MAX);
    assert!(kill.is_some(), "{} survived {SEEDS_MAX} seeds", injected.name);
}

macro_rules! found {
    ($($name:ident $agreement:ident $bug:ident)+) => {
        $(
            #[test]
            fn $name() {
                is_found(Agreement::$agreement, Bug::$bug);
            }
        )+

        /// Fails if a new bug has no test.
        #[test]
        fn every_injected_bug_has_a_test() {
            let tested = [$((Agreement::$agreement, Bug::$bug)),+];
            assert_eq!(INJECTED.map(|injected| (injected.agreement, injected.bug)), tested);
        }
    };
}

found! {
    acknowledges_before_sync Ideal AcknowledgesBeforeSync
    commits_alone Ideal CommitsAlone
    snapshot_forgets_ids Ideal SnapshotForgetsIds
    rounds_to_seconds Ideal RoundsToSeconds
    fires_after_due Ideal FiresAfterDue
    wheel_drops_splits Ideal WheelDropsSplits
    time_steps_back Ideal TimeStepsBack
    cancels_fired Ideal CancelsFired
    accepts_old_attempts Ideal AcceptsOldAttempts
    reports_before_effect Ideal ReportsBeforeEffect
    retries_with_new_request Ideal RetriesWithNewRequest
    applies_local_time Ideal AppliesLocalTime
    unstable_order Ideal UnstableOrder
    reads_without_barrier Ideal ReadsWithoutBarrier
    delivers_without_lease Ideal DeliversWithoutLease
    raises_floor_too_far Ideal RaisesFloorTooFar
    forgets_retry_lane Ideal ForgetsRetryLane
    forgets_release Ideal ForgetsRelease
    ignores_rate Ideal IgnoresRate
    gates_on_build Ideal GatesOnBuild
    writes_own_level Ideal WritesOwnLevel
    draws_every_turn Ideal DrawsEveryTurn
    grants_unlogged_turn Ideal GrantsUnloggedTurn
    withdraws_cancelled_gift Ideal WithdrawsCancelledGift
    keeps_old_code Ideal KeepsOldCode
    takes_silence_for_absence Ideal TakesSilenceForAbsence
    sends_again_unseen Ideal SendsAgainUnseen
    retries_missing_channel Ideal RetriesMissingChannel
    forgets_time_out Ideal ForgetsTimeOut
    counts_for_next_wheel Ideal CountsForNextWheel
    sells_held_units Ideal SellsHeldUnits
    frees_seat_being_paid Ideal FreesSeatBeingPaid
    forgets_offers Ideal ForgetsOffers
    priority_pushes_back Ideal PriorityPushesBack
    moves_money_every_time Ideal MovesMoneyEveryTime
    offers_never_end Ideal OffersNeverEnd
    release_uses_attempt Ideal ReleaseUsesAttempt
    snooze_uses_attempt Ideal SnoozeUsesAttempt
    forgets_take_back Ideal ForgetsTakeBack
    claims_never_delivered Ideal ClaimsNeverDelivered
    dispatches_aborted Ideal DispatchesAborted
    ignores_delivery_rate Ideal IgnoresDeliveryRate
    answers_step_early Ideal AnswersStepEarly
    waits_for_one_dependency Ideal WaitsForOneDependency
    finishes_parent_early Ideal FinishesParentEarly
    frees_slot_on_retry Ideal FreesSlotOnRetry
    keeps_later_holder Ideal KeepsLaterHolder
    forgets_successor Ideal ForgetsSuccessor
    handover_uses_attempt Ideal HandoverUsesAttempt
    retries_ignore_deadline Ideal RetriesIgnoreDeadline
    flush_reported_early Openraft FlushReportedEarly
    vote_not_synced Openraft VoteNotSynced
    trusts_after_hand_over Openraft TrustsAfterHandOver
    lease_from_reply Openraft LeaseFromReply
    ignores_granted_lease Openraft IgnoresGrantedLease
    openraft_reads_without_barrier Openraft ReadsWithoutBarrier
    openraft_snapshot_forgets_ids Openraft SnapshotForgetsIds
    openraft_delivers_without_lease Openraft DeliversWithoutLease
}
