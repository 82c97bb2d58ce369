//! Counts the situations that a sweep has covered. A sweep that covers too little proves nothing, and fails as vacuous.
//!
//! A counter marked "required" must be nonzero in every sweep. One marked "ideal" or "openraft" must be nonzero in
//! sweeps with that consensus implementation.

use std::fmt;

use checkers::links::model::Situations;

use crate::swarm::FAULTS;

macro_rules! counters {
    ($($(#[$doc:meta])+ $name:ident $(: $required:literal)?,)+) => {
        /// The number of times that each situation occurred.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct Coverage {
            $($(#[$doc])+ pub $name: u64,)+
            /// Faults by kind.
            pub by_fault: [u64; FAULTS.len()],
            /// The (index, term) of entries whose leader never learned their outcome.
            pub unknown_at: Vec<(u64, u64)>,
        }

        impl Coverage {
            /// Adds the counts of another run.
            pub fn add(&mut self, other: &Coverage) {
                $(self.$name += other.$name;)+
                for (sum, count) in self.by_fault.iter_mut().zip(other.by_fault) {
                    *sum += count;
                }
            }

            /// Returns every counter with its name.
            #[must_use]
            pub fn all(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($name), self.$name),)+]
            }

            /// Returns the counters that must be nonzero in a sweep with this consensus implementation.
            #[must_use]
            pub fn required(&self, agreement: Agreement) -> Vec<(&'static str, u64)> {
                let mut required = Vec::new();
                $($(
                    if $required == "required" || $required == agreement.name() {
                        required.push((stringify!($name), self.$name));
                    }
                )?)+
                required
            }
        }
    };
}

counters! {
    /// Calls that ended.
    operations,
    /// Calls with a definite response, including rejections by the state machine.
    answered,
    /// Calls that failed without any effect.
    refused,
    /// Calls with an unknown outcome.
    unanswered,
    /// Retries of calls.
    tried_again: "required",
    /// Simulation events.
    events,
    /// Injected faults.
    faults: "required",
    /// Entries applied.
    entries,
    /// Commands proposed.
    commands,
    /// Entries without commands.
    bare_entries: "required",
    /// Times that an entry waited for more commands.
    lingered: "required",
    /// Successes that waited for the next entry.
    deferred: "ideal",
    /// Entries with commands that an earlier entry had left in the queue.
    waited_for_turn: "ideal",
    /// Terms of leadership.
    terms,
    /// Elections while another node still believed that it was the leader.
    two_leaders: "required",
    /// Terms that ended while executors held leases.
    leader_lost_with_leases: "required",
    /// Times that a dispatcher stopped delivering because the leader's lease was not valid.
    withheld: "required",
    /// Commands that a leader rejected because no majority had acknowledged it recently.
    refused_without_lease: "required",
    /// Entries whose leader never learned their outcome, and that were committed.
    unknown_committed: "required",
    /// Entries whose leader never learned their outcome, and that were lost.
    unknown_lost: "required",
    /// Node crashes.
    crashes: "required",
    /// Entries lost in a crash because they were not synced.
    unsynced_lost: "required",
    /// Logs that ended in the middle of a frame.
    torn_tails: "required",
    /// Checkpoints taken.
    checkpoints: "required",
    /// Snapshots installed.
    snapshots: "required",
    /// Wheel slots that were split into slots of the next finer level.
    splits: "required",
    /// Slot counts that arrived after their wheel had been replaced.
    stale_counts,
    /// Wall-clock jumps on a leader.
    leader_clock_steps: "required",
    /// Timestamps chosen while the leader's clock alarm was raised.
    clock_alarms: "required",
    /// Cancellations that were too late because their own entry fired the trigger.
    cancel_raced_fire: "required",
    /// Schedule requests that were recognized as duplicates.
    repeated_schedules: "required",
    /// Other duplicate requests that got the original response.
    repeated_requests: "required",
    /// Deliveries.
    deliveries: "required",
    /// Deliveries after a failed attempt.
    second_attempts: "required",
    /// Leases that expired and were logged as a failed attempt.
    leases_expired: "required",
    /// Deliveries of triggers that have a deadline.
    deliveries_before_deadline: "required",
    /// Triggers that a leader found to be past their deadlines.
    skipped_late: "required",
    /// Triggers that were aborted at their deadlines.
    expired: "required",
    /// Leases extended.
    extended: "required",
    /// Leases adopted by a new leader or stream.
    adopted: "required",
    /// Leases that a leader adopted from the handover of an earlier one.
    leases_handed_over: "required",
    /// Handlers that their executor aborted.
    aborted: "required",
    /// Reports about an older attempt than the newest.
    superseded: "required",
    /// Triggers that were dead-lettered.
    dead_letters: "required",
    /// Proposed runs of merged completions.
    runs: "required",
    /// Positions in such runs whose trigger had already ended in another way.
    rejected_in_runs,
    /// Proposed releases of rate-limited lanes.
    releases: "required",
    /// Random changes of topic settings while work was in flight.
    settings_changed: "required",
    /// Changes to the marks or settings of lanes.
    lanes_changed: "required",
    /// Streams that broke.
    streams_broken: "required",
    /// Executor crashes.
    workers_killed: "required",
    /// Executors that drained after a request to stop.
    graceful_stops: "required",
    /// Deliveries that such an executor never started, on a stream that was undisturbed.
    unstarted_at_stop: "required",
    /// Handlers that took about two thirds of their lease.
    slow_handlers: "required",
    /// Releases of work that the server accepted.
    work_released: "required",
    /// Hellos after which work that had not arrived was taken back.
    taken_back_at_hello: "required",
    /// Snoozes applied, on all replicas.
    snoozes: "required",
    /// Snoozes applied as retries, because the upgrade was unfinished.
    snoozes_as_retries: "required",
    /// Extensions with `not_started`.
    extended_before_start: "required",
    /// Attempts that the server ended at their maximum run time.
    overran: "required",
    /// Deliveries that had to run alone, in response to a report of occupancy.
    runs_alone: "required",
    /// Such deliveries to an executor that reports no occupancy.
    runs_alone_without_report: "required",
    /// Deliveries of topics with a rate.
    limited_deliveries: "required",
    /// Aborts with the receipt "never delivered".
    aborts_undelivered: "required",
    /// Payments that a leader withdrew at the end of a hold, because it had never delivered them.
    payments_withdrawn: "required",
    /// Aborts with the receipt "may have run".
    aborts_may_have_run: "required",
    /// Notices to an executor that its work was aborted.
    revoked: "required",
    /// Successful calls of retry-now.
    retried_now: "required",
    /// Ids for which the linearizability search finished.
    searched: "required",
    /// Ids for which the search reached a limit.
    undecided,
    /// Nodes that were upgraded to a newer build.
    builds_exchanged: "required",
    /// Entries that a leader wrote below its build's feature level, because other nodes were older.
    levels_held_back: "required",
    /// Replicas that switched to a higher feature level.
    levels_raised: "required",
    /// Replicas that went from the level of the previous release to a higher level.
    levels_raised_from_previous: "required",
    /// Outputs of dependencies in deliveries.
    outputs_delivered: "required",
    /// Failed dependencies in deliveries.
    failures_delivered: "required",
    /// Triggers that were cancelled because of a dependency.
    cancellations_spread: "required",
    /// Deliveries of parents with several children.
    parents_delivered: "required",
    /// Children that a closed parent accepted.
    children_after_close: "required",
    /// Triggers that got a slot after they had waited for it.
    slots_passed_on: "required",
    /// Dead letters that were requeued with their slot.
    strict_requeues: "required",
    /// Checks that found a dead letter for which other triggers waited.
    blocking_dead_letters: "required",
    /// Ids of the workload of links that a new trigger took over.
    ids_reused: "required",
    /// Times that all machines were suspended until a gift was due.
    midnights: "required",
    /// Gifts that callers tried to reserve.
    gifts: "required",
    /// Gift messages that providers accepted.
    gifts_sent: "required",
    /// First turns that prepared gifts got.
    turns_prepared: "required",
    /// Prepared gifts that a leader proposed to settle.
    gifts_settled: "required",
    /// Gift cancellations that succeeded.
    gifts_cancelled: "required",
    /// Gift cancellations that were too late.
    gifts_too_late: "required",
    /// Links that were sent again.
    gifts_resent: "required",
    /// Gifts that the seller refunded after they were sent.
    gifts_refunded_by_seller: "required",
    /// Gifts that were transferred.
    gifts_passed_on: "required",
    /// Codes that shops redeemed.
    gifts_used: "required",
    /// Gifts that expired.
    gifts_expired: "required",
    /// Gifts that were refunded.
    gifts_refunded: "required",
    /// Reservations that were withdrawn or never arrived.
    gifts_withdrawn: "required",
    /// Gifts that needed manual review at the end.
    gifts_unknown: "required",
    /// Events of gifts that executors handled.
    gift_events: "required",
    /// Users who were admitted from a line (waiting room).
    line_entered: "required",
    /// Orders that were paid.
    orders_paid: "required",
    /// Orders that were paid from a wallet.
    orders_from_wallets: "required",
    /// Steps that another partition answered.
    steps_across: "required",
    /// Such steps that were debits which the wallet rejected.
    debits_refused_across: "required",
    /// Such steps that were refunds.
    refunds_across: "required",
    /// Such steps that the other partition had already applied.
    steps_repeated: "ideal",
    /// Attempts to run a step that timed out.
    steps_timed_out: "ideal",
    /// Attempts to run a step whose leader lost its term.
    steps_interrupted: "ideal",
    /// Orders that failed.
    orders_failed: "required",
    /// Orders with a refund.
    orders_refunded: "required",
    /// Orders that got vouchers after an approval.
    orders_approved: "required",
    /// Orders that an executor rejected.
    orders_rejected: "required",
    /// Orders whose hold ended before a decision.
    orders_undecided: "required",
    /// Orders that an executor approved after their hold had ended.
    orders_approved_too_late: "ideal",
    /// Orders that were rejected for a seat that the other price class of its show had.
    seats_taken_in_other_class: "required",
    /// Vouchers that were revoked after a use.
    used_units_cancelled: "required",
    /// Gift cards that were checked.
    cards: "required",
    /// Uses of gift cards.
    card_uses: "required",
    /// Repeats of such uses.
    card_uses_repeated: "required",
    /// Uses that were rejected because they had been returned.
    card_uses_after_return: "required",
    /// Returns of uses.
    card_returns: "required",
    /// Returns that arrived before their use.
    card_returns_before_use: "required",
    /// Refunds of a chosen amount of a gift card.
    card_refunds_by_operators: "required",
    /// Cancellations of gift cards that ignored their terms.
    cards_refunded_in_full: "required",
    /// Gift cards that lost a part of their balance, because they were cancelled after their expiry.
    cards_with_forfeit: "ideal",
    /// Send attempts that resumed an earlier, unfinished one.
    turns_resumed: "required",
    /// Turns that passed over a channel without a provider.
    channels_passed_over: "required",
    /// Turns that an executor resumed on a channel for which only another executor has a provider.
    turns_without_provider,
    /// Requests to a provider that hung.
    providers_hung: "required",
    /// Requests that exceeded a provider's rate limit.
    providers_throttled: "required",
    /// Requests that could not connect to their provider.
    providers_not_reached: "required",
    /// Requests to which a provider gave no response.
    providers_silent: "required",
    /// Internal triggers that a node ran itself.
    internal_runs: "required",
    /// Polls of tasks.
    polls,
    /// Proposals for which openraft reported no definite outcome.
    outcomes_unknown: "openraft",
    /// Pre-vote requests.
    pre_votes: "openraft",
    /// Vote requests that a replica rejected because it had just started.
    votes_too_early: "openraft",
    /// Entries that were truncated because they conflicted with another leader's.
    truncated: "openraft",
    /// Log purges after a checkpoint.
    purges: "openraft",
    /// Replicas that started with rows beyond the end of their log.
    rows_ahead_of_log,
    /// Snapshots offered to a replica that already had their entries.
    needless_snapshots,
    /// Snapshots that did not arrive.
    transfers_broken: "openraft",
    /// Read barriers that began under the lease, and passed.
    barriers_leased: "openraft",
    /// Read barriers that did not pass.
    barriers_failed: "openraft",
    /// Read barriers that began without a lease, and passed after a round trip.
    barriers_confirmed: "openraft",
    /// Vote requests that a replica rejected because a message from its leader had arrived recently.
    votes_during_lease: "openraft",
    /// Pauses of a process that it did not count as its leader's silence.
    stalls_excused: "openraft",
    /// Ticks at which a leader needed no heartbeat.
    heartbeats_skipped: "openraft",
    /// Heartbeats that were answered by the reply to an earlier one.
    late_replies: "openraft",
    /// Leaders that a node learned from their messages before its core reported them.
    leaders_known_before_core: "openraft",
    /// Times that a leader paused its appends because it had no majority.
    pauses_without_majority: "openraft",
    /// Times that the leader on an unfit node paused its appends.
    pauses_while_unfit: "openraft",
    /// Leadership transfers by a node that was unfit, or had recently been.
    transfers_for_fitness: "openraft",
    /// Nodes that found themselves unfit because of their disk.
    unfit_disks: "openraft",
    /// Nodes that found themselves unfit because of several links.
    unfit_networks: "openraft",
    /// Nodes that stood aside because of one link.
    unfit_links: "openraft",
    /// Nodes that became willing to lead again.
    recoveries: "openraft",
    /// Voters that lost power as they voted.
    voters_cut: "openraft",
    /// Followers that restarted while the other follower was starting an election.
    leases_forgotten: "openraft",
    /// Leadership transfers that were requested.
    handed_over: "openraft",
    /// Connections between replicas that broke.
    lines_broken: "openraft",
}

/// The consensus implementation of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Agreement {
    /// The simplified Raft in [`crate::world::log`].
    #[default]
    Ideal,
    /// The real library, in [`mod@crate::world::openraft`].
    Openraft,
}

impl Agreement {
    fn name(self) -> &'static str {
        match self {
            Agreement::Ideal => "ideal",
            Agreement::Openraft => "openraft",
        }
    }
}

impl Coverage {
    /// Records an entry whose leader's term ended before it learned the outcome.
    pub fn unknown(&mut self, index: u64, term: u64) {
        self.unknown_at.push((index, term));
    }

    /// Adds the situations that the model of links has seen.
    pub fn add_links(&mut self, seen: Situations) {
        self.outputs_delivered += seen.outputs_delivered;
        self.failures_delivered += seen.failures_delivered;
        self.cancellations_spread += seen.cancellations_spread;
        self.parents_delivered += seen.parents_delivered;
        self.children_after_close += seen.children_after_close;
        self.slots_passed_on += seen.slots_passed_on;
        self.strict_requeues += seen.strict_requeues;
        self.blocking_dead_letters += seen.blocking_dead_letters;
        self.ids_reused += seen.ids_reused;
    }

    /// Returns the reasons why a sweep covered too little. The list is empty if it covered enough.
    #[must_use]
    pub fn vacuous(&self, agreement: Agreement) -> Vec<String> {
        let mut why: Vec<String> = self
            .required(agreement)
            .into_iter()
            .filter(|(_, count)| *count == 0)
            .map(|(name, _)| format!("never met: {name}"))
            .collect();
        if self.answered * 2 < self.operations || self.operations == 0 {
            why.push(format!("{} of {} calls were answered", self.answered, self.operations));
        }
        why
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all: Vec<String> = self.all().into_iter().map(|(name, count)| format!("{name} {count}")).collect();
        for line in all.chunks(6) {
            writeln!(f, "  {}", line.join(" · "))?;
        }
        let faults = FAULTS.iter().zip(self.by_fault).map(|(kind, count)| format!("{kind:?} {count}"));
        write!(f, "  faults: {}", faults.collect::<Vec<_>>().join(" · "))
    }
}
