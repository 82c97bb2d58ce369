//! The list of injected ("planted") bugs, and the search for a seed that detects each one.

use checkers::{graceful, links, sales};
use scheduler::injected_bugs::Bug;

use crate::coverage::Agreement;
use crate::delivery_rate;
use crate::world::deadlines;
use crate::world::workloads::gifts::stranded;
use crate::world::workloads::sales::wallets::ONCE;
use crate::world::workloads::topics::{PACE, STANDING};

/// An injected bug, and the checkers that should detect it.
#[derive(Clone, Copy, Debug)]
pub struct InjectedBug {
    pub bug: Bug,
    /// The consensus implementation to run with.
    pub agreement: Agreement,
    /// The name on the command line and in reports.
    pub name: &'static str,
    /// The promises of which at least one must be reported as broken.
    pub killers: &'static [&'static str],
    /// The first seed of a short search. It detects the bug as long as the simulation generates its random numbers in
    /// the same order.
    pub near: u64,
}

const LOST: &str = "no acknowledged write lost";
const EARLY: &str = "never fired early";
const EITHER: &str = "exactly one of fired and cancelled";
const FENCING: &str = "fencing";
const FIRST: &str = "a first delivery is the first";
const ABORTED: &str = "an abort is final and its receipt is true";
const ATTEMPTS: &str = "attempts are counted once";
const ACCOUNTED: &str = "everything due is accounted for";
const REPLICAS: &str = "replicas are identical";
const DONE: &str = "completed means done";
const SEARCH: &str = "linearizable by search";
const ISSUED: &str = checkers::gifts::PROMISES[2];
const SENT: &str = checkers::gifts::PROMISES[3];
const MONEY: &str = checkers::gifts::PROMISES[4];
const CORE: &str = "core";

/// Every injected bug. Some are listed twice, once for each consensus implementation.
pub const INJECTED: [InjectedBug; 58] = [
    ideal(Bug::AcknowledgesBeforeSync, "acknowledges-before-sync", &[LOST, REPLICAS], 515),
    ideal(Bug::CommitsAlone, "commits-alone", &[LOST, REPLICAS], 5),
    ideal(Bug::SnapshotForgetsIds, "snapshot-forgets-ids", &[REPLICAS], 31),
    ideal(Bug::RoundsToSeconds, "rounds-to-seconds", &[EARLY], 1),
    ideal(Bug::FiresAfterDue, "fires-after-due", &[ACCOUNTED], 86),
    ideal(Bug::WheelDropsSplits, "wheel-drops-splits", &[ACCOUNTED], 7),
    ideal(Bug::TimeStepsBack, "time-steps-back", &[CORE], 4),
    ideal(Bug::CancelsFired, "cancels-fired", &[EITHER], 1),
    ideal(Bug::AcceptsOldAttempts, "accepts-old-attempts", &[ATTEMPTS], 401),
    ideal(Bug::ReportsBeforeEffect, "reports-before-effect", &[DONE], 1),
    ideal(Bug::RetriesWithNewRequest, "retries-with-new-request", &[SEARCH], 23),
    ideal(Bug::AppliesLocalTime, "applies-local-time", &[REPLICAS], 2),
    ideal(Bug::UnstableOrder, "unstable-order", &[REPLICAS], 1),
    ideal(Bug::ReadsWithoutBarrier, "reads-without-barrier", &[SEARCH], 205),
    ideal(Bug::DeliversWithoutLease, "delivers-without-lease", &[FENCING], 71),
    ideal(Bug::RaisesFloorTooFar, "raises-floor-too-far", &[LOST, ACCOUNTED], 2),
    ideal(Bug::ForgetsRetryLane, "forgets-retry-lane", &[ACCOUNTED], 1),
    ideal(Bug::ForgetsRelease, "forgets-release", &[STANDING], 6),
    ideal(Bug::IgnoresRate, "ignores-rate", &[PACE], 134),
    ideal(Bug::GatesOnBuild, "gates-on-build", &[REPLICAS], 1),
    ideal(Bug::WritesOwnLevel, "writes-own-level", &[CORE], 9),
    ideal(Bug::DrawsEveryTurn, "draws-every-turn", &[ISSUED], 80),
    ideal(Bug::GrantsUnloggedTurn, "grants-unlogged-turn", &[SENT, MONEY], 8),
    ideal(Bug::WithdrawsCancelledGift, "withdraws-cancelled-gift", &[SENT], 312),
    ideal(Bug::KeepsOldCode, "keeps-old-code", &[ISSUED], 56),
    ideal(Bug::TakesSilenceForAbsence, "takes-silence-for-absence", &[MONEY], 8),
    ideal(Bug::SendsAgainUnseen, "sends-again-unseen", &[SENT], 16),
    ideal(Bug::RetriesMissingChannel, "retries-missing-channel", &[stranded::PROMISE], 264),
    ideal(Bug::ForgetsTimeOut, "forgets-time-out", &[SEARCH], 26),
    ideal(Bug::CountsForNextWheel, "counts-for-next-wheel", &[CORE], 33),
    ideal(Bug::SellsHeldUnits, "sells-held-units", &[sales::STOCK], 15),
    ideal(Bug::FreesSeatBeingPaid, "frees-seat-being-paid", &[sales::SEAT], 159),
    ideal(Bug::ForgetsOffers, "forgets-offers", &[sales::ADMITTED], 15),
    ideal(Bug::PriorityPushesBack, "priority-pushes-back", &[sales::POSITION], 47),
    ideal(Bug::MovesMoneyEveryTime, "moves-money-every-time", &[sales::MONEY, sales::LEDGER], 31),
    ideal(Bug::OffersNeverEnd, "offers-never-end", &[sales::SETTLED], 15),
    ideal(Bug::ReleaseUsesAttempt, "release-uses-attempt", &[graceful::PROMISE], 11),
    ideal(Bug::SnoozeUsesAttempt, "snooze-uses-attempt", &[ATTEMPTS], 1),
    ideal(Bug::ForgetsTakeBack, "forgets-take-back", &[FIRST], 1),
    ideal(Bug::ClaimsNeverDelivered, "claims-never-delivered", &[ABORTED], 2),
    ideal(Bug::DispatchesAborted, "dispatches-aborted", &[ABORTED], 137),
    ideal(Bug::IgnoresDeliveryRate, "ignores-delivery-rate", &[delivery_rate::PROMISE], 6),
    ideal(Bug::AnswersStepEarly, "answers-step-early", &[ONCE], 47),
    ideal(Bug::WaitsForOneDependency, "waits-for-one-dependency", &[links::WAITS], 28),
    ideal(Bug::FinishesParentEarly, "finishes-parent-early", &[links::WAITS], 28),
    ideal(Bug::FreesSlotOnRetry, "frees-slot-on-retry", &[links::LIMIT], 28),
    ideal(Bug::KeepsLaterHolder, "keeps-later-holder", &[links::LIMIT], 28),
    ideal(Bug::ForgetsSuccessor, "forgets-successor", &[links::GOES_ON], 174),
    ideal(Bug::HandoverUsesAttempt, "handover-uses-attempt", &[CORE], 104),
    ideal(Bug::RetriesIgnoreDeadline, "retries-ignore-deadline", &[deadlines::PROMISE], 6),
    openraft(Bug::FlushReportedEarly, "flush-reported-early", &[CORE], 2),
    openraft(Bug::VoteNotSynced, "vote-not-synced", &[CORE], 9),
    openraft(Bug::TrustsAfterHandOver, "trusts-after-hand-over", &[CORE, FENCING], 4),
    openraft(Bug::LeaseFromReply, "lease-from-reply", &[CORE, FENCING], 13),
    openraft(Bug::IgnoresGrantedLease, "ignores-granted-lease", &[CORE, FENCING], 31),
    openraft(Bug::ReadsWithoutBarrier, "reads-without-barrier", &[SEARCH], 167),
    openraft(Bug::SnapshotForgetsIds, "snapshot-forgets-ids", &[REPLICAS], 11),
    openraft(Bug::DeliversWithoutLease, "delivers-without-lease", &[FENCING], 56),
];

const fn ideal(bug: Bug, name: &'static str, killers: &'static [&'static str], near: u64) -> InjectedBug {
    InjectedBug { bug, agreement: Agreement::Ideal, name, killers, near }
}

const fn openraft(bug: Bug, name: &'static str, killers: &'static [&'static str], near: u64) -> InjectedBug {
    InjectedBug { bug, agreement: Agreement::Openraft, name, killers, near }
}

/// The detection of an injected bug.
#[derive(Clone, Debug)]
pub struct Kill {
    /// The number of seeds that were run.
    pub seeds: u64,
    /// The seed that detected the bug.
    pub seed: u64,
    /// The broken promise and the detail.
    pub violation: (String, String),
}

/// Injects the bug and runs seeds from `first` on, until one of its checkers detects it or `more` returns false. `more`
/// gets the number of seeds run so far.
#[must_use]
pub fn hunt(injected: &InjectedBug, first: u64, mut more: impl FnMut(u64) -> bool) -> Option<Kill> {
    use scheduler::injected_bugs::set_enabled;

    set_enabled(Some(injected.bug));
    let mut seeds = 0;
    let mut kill = None;
    while kill.is_none() && more(seeds) {
        let seed = first + seeds;
        seeds += 1;
        let found = crate::run::run_as(injected.agreement, seed).violations;
        let killer = found.into_iter().find(|(promise, _)| injected.killers.contains(&promise.as_str()));
        kill = killer.map(|violation| Kill { seeds, seed, violation });
    }
    set_enabled(None);
    kill
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Fails if a new bug is missing from `INJECTED`.
    #[test]
    fn every_injected_bug_has_a_checker() {
        let listed: BTreeSet<Bug> = INJECTED.iter().map(|injected| injected.bug).collect();
        assert_eq!(listed, BTreeSet::from(Bug::ALL));
    }
}
