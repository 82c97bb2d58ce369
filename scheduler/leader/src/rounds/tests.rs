//! Tests of when a round begins.

use super::*;

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Returns rounds in which one with `calls` calls began at 100 ms. A partition is represented by its number of calls.
fn after_round_of(calls: usize) -> Rounds<usize> {
    let mut rounds = Rounds::new(BUSY_CALLS);
    rounds.join(calls);
    assert_eq!(start(&mut rounds, 100), [calls], "an idle node proposes at once");
    rounds
}

fn start(rounds: &mut Rounds<usize>, now: u64) -> Vec<usize> {
    let mut admitted = Vec::new();
    rounds.start(ms(now), |calls| {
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
    assert_eq!((start(&mut rounds, 101), rounds.closed_until(ms(101))), (vec![], Some(ms(103))));
    rounds.decided(ms(102), ms(100));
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
        rounds.decided(ms(decided), ms(100));
        assert_eq!(next_round(&mut rounds, decided), Some(expected), "{calls} calls");
    }
}

#[test]
fn lingering_ends_when_the_callers_are_back() {
    let mut rounds = after_round_of(5);
    rounds.join(2);
    rounds.arrived(ms(105));
    rounds.decided(ms(110), ms(100));
    let due = (1..=5).map(|_| {
        rounds.arrived(ms(111));
        rounds.is_due(ms(111))
    });
    assert!(due.eq([false, false, false, false, true]));
}

/// Fails if a slow entry prolongs the lingering, or if an entry of an earlier round ends the current one.
#[test]
fn only_the_first_entry_of_the_latest_round_ends_it() {
    let mut rounds = after_round_of(8);
    rounds.decided(ms(101), ms(99));
    assert_eq!(rounds.closed_until(ms(101)), Some(ms(108)));
    rounds.decided(ms(104), ms(100));
    rounds.decided(ms(105), ms(100));
    assert_eq!(rounds.closed_until(ms(105)), Some(ms(106)));
}
