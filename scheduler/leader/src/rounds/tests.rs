//! Tests of when a round begins.

use super::*;

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Returns rounds in which one with `calls` calls began at 100 ms. A partition is represented by its number of calls.
fn after_round_of(calls: usize) -> Rounds<usize> {
    let mut rounds = Rounds::new(BUSY_ROUND_CALLS_MIN);
    rounds.join(calls);
    assert_eq!(start(&mut rounds, 100), [calls], "an idle node proposes at once");
    rounds
}

fn start(rounds: &mut Rounds<usize>, now: u64) -> Vec<usize> {
    let mut admitted = Vec::new();
    rounds.start_if_due(ms(now), |calls| {
        admitted.push(calls);
        calls
    });
    admitted
}

/// Lets one more partition join, and returns when its round begins.
fn next_round(rounds: &mut Rounds<usize>, from: u64) -> Option<u64> {
    rounds.join(1);
    (from..1_000).find(|now| !start(rounds, *now).is_empty())
}

#[test]
fn partitions_that_join_during_a_round_propose_together_after_it() {
    let mut rounds = after_round_of(3);
    [1, 2].into_iter().for_each(|calls| rounds.join(calls));
    assert_eq!((start(&mut rounds, 101), rounds.no_round_before(ms(101))), (vec![], Some(ms(103))));
    rounds.record_entry_decided(ms(102), ms(100));
    assert_eq!(start(&mut rounds, 102), [1, 2]);
}

#[test]
fn a_partition_that_never_decides_holds_back_the_others_only_briefly() {
    for (calls, expected) in [(0, 100), (1, 101), (3, 103), (5_000, 110)] {
        assert_eq!(next_round(&mut after_round_of(calls), 100), Some(expected), "{calls} calls");
    }
}

#[test]
fn a_round_lingers_after_a_busy_one_for_half_as_long_as_that_took() {
    // Columns: calls in the round, when it is decided, and when the next one begins.
    for (calls, decided, expected) in [(1, 106, 106), (3, 106, 106), (4, 106, 109), (100, 106, 109), (100, 200, 210)] {
        let mut rounds = after_round_of(calls);
        rounds.record_entry_decided(ms(decided), ms(100));
        assert_eq!(next_round(&mut rounds, decided), Some(expected), "{calls} calls");
    }
}

#[test]
fn lingering_ends_when_the_callers_are_back() {
    let mut rounds = after_round_of(5);
    rounds.join(2);
    rounds.record_call_queued(ms(105));
    rounds.record_entry_decided(ms(110), ms(100));
    let due = (1..=5).map(|_| {
        rounds.record_call_queued(ms(111));
        rounds.is_due(ms(111))
    });
    assert!(due.eq([false, false, false, false, true]));
}

/// Fails if a slow entry prolongs the lingering, or if an entry of an earlier round ends the current one.
#[test]
fn only_the_first_entry_of_the_latest_round_ends_it() {
    let mut rounds = after_round_of(8);
    rounds.record_entry_decided(ms(101), ms(99));
    assert_eq!(rounds.no_round_before(ms(101)), Some(ms(108)));
    rounds.record_entry_decided(ms(104), ms(100));
    rounds.record_entry_decided(ms(105), ms(100));
    assert_eq!(rounds.no_round_before(ms(105)), Some(ms(106)));
}

/// Returns rounds in which one partition was deferred at 100 ms, and another at 120 ms.
fn with_two_deferred() -> Rounds<usize> {
    let mut rounds = Rounds::new(BUSY_ROUND_CALLS_MIN);
    rounds.join_deferred(ms(100), 1);
    rounds.join_deferred(ms(120), 2);
    rounds
}

#[test]
fn a_deferral_ends_with_a_firing_or_at_its_deadline() {
    let mut rounds = with_two_deferred();
    assert_eq!(rounds.take_deferred_partitions(), [1, 2]);
    assert_eq!(rounds.no_round_before(ms(130)), None);

    let mut rounds = with_two_deferred();
    assert_eq!(rounds.no_round_before(ms(130)), Some(ms(150)));
    assert!(start(&mut rounds, 149).is_empty());
    assert_eq!(start(&mut rounds, 150), [1, 2]);
}

#[test]
fn other_commands_never_wait_for_a_deferral() {
    let mut rounds = with_two_deferred();
    rounds.record_call_queued(ms(121));
    assert_eq!(start(&mut rounds, 121), [1, 2]);

    let mut rounds = with_two_deferred();
    rounds.join(3);
    rounds.join_deferred(ms(121), 4);
    assert!(rounds.take_deferred_partitions().is_empty());
    assert_eq!(start(&mut rounds, 121), [1, 2, 3, 4]);
}

#[test]
fn only_a_firing_in_the_near_future_is_worth_a_deferral() {
    let mut rounds = Rounds::<usize>::new(BUSY_ROUND_CALLS_MIN);
    rounds.record_next_firing_time(0, Timestamp::from_millis(1_000));
    rounds.record_next_firing_time(1, Timestamp::from_millis(9_000));
    let allows_deferral = [900, 960, 1_001].map(|now| rounds.allows_deferral(Timestamp::from_millis(now)));
    assert_eq!(allows_deferral, [false, true, false]);
}

#[test]
fn nothing_is_deferred_for_a_second_after_a_delivery_whose_report_cannot_wait() {
    let mut rounds = Rounds::<usize>::new(BUSY_ROUND_CALLS_MIN);
    rounds.record_next_firing_time(0, Timestamp::from_millis(1_510));
    rounds.suspend_deferrals(Timestamp::from_millis(500));
    assert!(!rounds.allows_deferral(Timestamp::from_millis(1_499)));
    assert!(rounds.allows_deferral(Timestamp::from_millis(1_500)));
}
