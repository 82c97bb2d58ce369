//! Checks that the deliveries of one (id, generation) carry increasing tokens, so that a former leader is fenced off,
//! and that a higher token of an id never carries older work. Also checks that a leader dispatches each attempt only
//! once, unless the delivery was [`Returned`].

use std::collections::BTreeMap;

use crate::history::{Delivery, History, Key, ReportVerdict, ReturnReason, Returned, State, Token};
use crate::promise::{Options, Violation};

pub(crate) const PROMISE: &str = "fencing";

/// Reports deliveries that arrived after one with a higher token, older work with a higher token, tokens that were used
/// twice, and attempts that one leader dispatched twice.
#[must_use]
pub fn check(history: &History, options: &Options) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut report = |trigger: &Key, detail: String| {
        violations.push(Violation { promise: PROMISE, trigger: trigger.clone(), detail });
    };
    let mut in_order: Vec<&Delivery> = history.deliveries.iter().collect();
    in_order.sort_by_key(|delivery| delivery.received_us);
    let mut arrived: BTreeMap<(&Key, u64), Vec<&Delivery>> = BTreeMap::new();
    let mut used: BTreeMap<(u32, Token), &Delivery> = BTreeMap::new();
    let mut made: BTreeMap<(&Key, u64, u32, u64, u64), Token> = BTreeMap::new();
    let mut returns: BTreeMap<(&Key, u64), Vec<&Returned>> = BTreeMap::new();
    for returned in &history.returns {
        returns.entry((&returned.trigger, returned.generation)).or_default().push(returned);
    }
    for delivery in in_order {
        let trigger = &delivery.trigger;
        let earlier = arrived.entry((trigger, delivery.generation)).or_default();
        if let Some(before) = wrongly_ahead(earlier, delivery, options.held_back_us) {
            let (generation, late, early) = (delivery.generation, describe(delivery), describe(before));
            report(trigger, format!("generation {generation}: {late} came after {early}"));
        }
        earlier.push(delivery);
        let Token { epoch, term, .. } = delivery.token;
        let attempt = (trigger, delivery.generation, delivery.attempt, epoch, term);
        if let Some(before) = made.insert(attempt, delivery.token)
            && before != delivery.token
            && !returns.get_mut(&(trigger, delivery.generation)).is_some_and(|returns| take_return(returns, before))
        {
            let (generation, attempt) = (delivery.generation, delivery.attempt);
            report(
                trigger,
                format!(
                    "generation {generation}: attempt {attempt} was made twice, with {before:?} and {:?}",
                    delivery.token
                ),
            );
        }
        if let Some(other) = used.insert((delivery.partition, delivery.token), delivery)
            && (&other.trigger, other.generation) != (trigger, delivery.generation)
        {
            report(
                trigger,
                format!("{:?} of partition {} was used for {} too", delivery.token, delivery.partition, other.trigger),
            );
        }
    }
    for (newer, older) in older_work_with_higher_token(history) {
        let of = |delivery: &Delivery| format!("generation {}, {}", delivery.generation, describe(delivery));
        report(&older.trigger, format!("{} has a higher token than {}", of(older), of(newer)));
    }
    // A retry or failure report counts only with the newest token; a success counts with any token. If a report is
    // superseded although no newer token exists, it was wrongly rejected, and its trigger is stuck until the lease
    // expires.
    for completion in &history.completions {
        if completion.verdict != ReportVerdict::Superseded {
            continue;
        }
        let overtaken = history.deliveries.iter().any(|delivery| {
            delivery.trigger == completion.trigger
                && (delivery.generation, delivery.token) > (completion.generation, completion.token)
        });
        let moved = history.final_reads.get(&completion.trigger).is_none_or(|read| {
            read.generation > completion.generation
                || read.attempt >= completion.attempt
                || read.state == State::Aborted
        });
        if !overtaken && !moved {
            report(&completion.trigger, format!("report with {:?} was superseded by nothing", completion.token));
        }
    }
    violations
}

/// Returns pairs of deliveries of one id, in which the second has the higher token, but the earlier generation or
/// attempt. A receiver that compares tokens would accept the stale work and reject the current one.
///
/// Only the log raises a generation or an attempt, and every leader starts from all committed entries. A snooze, a
/// release or a failover repeats an attempt, and a requeue or a restart counts from 1 in a higher generation. So no
/// fault excuses such a pair, and the order of arrival does not matter. A restore does go back, in a new epoch.
fn older_work_with_higher_token(history: &History) -> Vec<(&Delivery, &Delivery)> {
    let work = |delivery: &Delivery| (delivery.generation, delivery.attempt);
    let mut by_token: Vec<&Delivery> = history.deliveries.iter().collect();
    by_token.sort_by_key(|delivery| (delivery.token, work(delivery)));
    let mut newest: BTreeMap<(&Key, u32, u64), &Delivery> = BTreeMap::new();
    let mut pairs = Vec::new();
    for delivery in by_token {
        let newest = newest.entry((&delivery.trigger, delivery.partition, delivery.token.epoch)).or_insert(delivery);
        if work(delivery) < work(newest) {
            pairs.push((*newest, delivery));
        } else {
            *newest = delivery;
        }
    }
    pairs
}

/// Uses up the return that allows the attempt of the delivery with this token to be made again, if there is one.
///
/// The snooze of an older delivery counts too: the log may decide it after the work was dispatched again.
fn take_return(returns: &mut Vec<&Returned>, token: Token) -> bool {
    let own = returns.iter().find(|returned| returned.token == token);
    let older = || returns.iter().find(|returned| returned.token < token && returned.reason == ReturnReason::Snoozed);
    let Some(used) = own.or_else(older).map(|returned| returned.token) else { return false };
    returns.retain(|returned| returned.token != used);
    true
}

/// Returns one of the `earlier` arrivals that `delivery` must not follow.
///
/// A lower token may arrive up to `within_us` late in two cases. An older leader can be paused between checking its
/// leadership and sending. One leader's connections to two executors can have different delays, so that the next
/// attempt arrives first. A receiver that has seen the higher token can reject the late delivery.
fn wrongly_ahead<'a>(earlier: &[&'a Delivery], delivery: &Delivery, within_us: i64) -> Option<&'a Delivery> {
    let leader = |delivery: &Delivery| (delivery.token.epoch, delivery.token.term);
    let is_in_time = |before: &Delivery| delivery.received_us - before.received_us <= within_us;
    let is_next_attempt_elsewhere = |before: &Delivery| {
        delivery.token < before.token && delivery.attempt < before.attempt && delivery.executor != before.executor
    };
    let may_overtake = |before: &Delivery| leader(delivery) < leader(before) || is_next_attempt_elsewhere(before);
    let mut ahead = earlier.iter().copied().filter(|before| before.token >= delivery.token);
    ahead.find(|before| !(may_overtake(before) && is_in_time(before)))
}

fn describe(delivery: &Delivery) -> String {
    let Delivery { attempt, token, executor, received_us, .. } = delivery;
    format!("attempt {attempt} with {token:?} to {executor} at {received_us} µs")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{self, DUE_MS, GENERATION, ID};
    use crate::history::{Event, Report};

    fn redelivered(term: u64, counter: u64, later_us: i64) -> Delivery {
        let mut delivery = fixture::delivery(ID, GENERATION, DUE_MS);
        delivery.token = Token { epoch: 1, term, counter };
        delivery.received_us += later_us;
        delivery
    }

    #[test]
    fn accepts_growing_tokens() {
        let mut history = fixture::life();
        history.push(Event::Delivery(Delivery { attempt: 2, ..redelivered(1, 2, 10) }));
        history.push(Event::Delivery(Delivery { attempt: 2, ..redelivered(2, 1, 20) }));
        assert!(check(&history, &Options::default()).is_empty());
    }

    /// Fails if attempts are not distinguished by their number, or leaders by their term.
    #[test]
    fn rejects_one_attempt_made_twice_by_one_leader() {
        let mut history = fixture::life();
        history.push(Event::Delivery(redelivered(1, 2, 10)));
        assert_eq!(check(&history, &Options::default()).len(), 1);
    }

    #[test]
    fn each_return_allows_one_repeat_of_the_attempt() {
        use ReturnReason::{Released, Snoozed, Unlisted};
        let violations = |returns: &[(u64, ReturnReason)]| {
            let mut history = fixture::life();
            history.push(Event::Delivery(redelivered(1, 2, 10)));
            history.push(Event::Delivery(redelivered(1, 3, 20)));
            returns.iter().for_each(|&(counter, reason)| history.push(fixture::returned(counter, reason)));
            check(&history, &Options::default()).len()
        };
        assert_eq!(violations(&[(1, Released), (2, Snoozed)]), 0);
        assert_eq!(violations(&[(0, Snoozed), (2, Unlisted)]), 0);
        assert_eq!(violations(&[(1, Snoozed), (1, Snoozed)]), 1);
        assert_eq!(violations(&[(0, Released), (3, Snoozed)]), 2);
    }

    /// Fails if the tolerance for a paused process also applies within one term, or has no time limit.
    #[test]
    fn an_older_leader_may_deliver_late_within_the_tolerance() {
        let mut history = fixture::life();
        history.push(Event::Delivery(Delivery { attempt: 2, ..redelivered(2, 1, 10) }));
        history.push(Event::Delivery(Delivery { attempt: 2, ..redelivered(1, 9, 500) }));
        let granted = |held_back_us| check(&history, &Options { held_back_us, ..Options::default() }).len();
        assert_eq!((granted(0), granted(489), granted(490)), (1, 1, 0));
        let mut history = fixture::life();
        history.push(Event::Delivery(Delivery { attempt: 2, ..redelivered(2, 9, 10) }));
        history.push(Event::Delivery(Delivery { attempt: 3, ..redelivered(2, 8, 20) }));
        // Both the order of arrival and the order of the attempts are wrong.
        assert_eq!(check(&history, &Options { held_back_us: 1_000, ..Options::default() }).len(), 2);
    }

    #[test]
    fn only_an_earlier_attempt_to_another_executor_may_arrive_late_within_a_term() {
        let violations = |attempt, executor: &str, held_back_us| {
            let mut history = fixture::life();
            history.push(Event::Delivery(Delivery { attempt: 3, executor: "a".into(), ..redelivered(2, 9, 10) }));
            history.push(Event::Delivery(Delivery { attempt, executor: executor.into(), ..redelivered(2, 8, 20) }));
            check(&history, &Options { held_back_us, ..Options::default() }).len()
        };
        assert_eq!(violations(2, "b", 10), 0);
        assert_eq!([violations(2, "b", 9), violations(2, "a", 10)], [1; 2]);
        // These are also reported as an attempt made twice, and as older work with a higher token.
        assert_eq!([violations(3, "b", 10), violations(4, "b", 10)], [2; 2]);
    }

    /// Fails if a late delivery is compared only with the highest token.
    #[test]
    fn a_late_delivery_must_fit_every_delivery_that_overtook_it() {
        let violations = |deliveries: [(u32, u64, &str); 3]| {
            let mut history = fixture::life();
            for (later_us, (attempt, counter, executor)) in (10..).zip(deliveries) {
                let delivery = Delivery { attempt, executor: executor.into(), ..redelivered(2, counter, later_us) };
                history.push(Event::Delivery(delivery));
            }
            check(&history, &Options { held_back_us: 1_000, ..Options::default() }).len()
        };
        assert_eq!(violations([(2, 70, "a"), (3, 79, "b"), (1, 66, "c")]), 0);
        assert_eq!(violations([(2, 70, "a"), (3, 79, "b"), (1, 66, "a")]), 1, "reversed on one connection");
        assert_eq!(violations([(1, 70, "a"), (3, 79, "b"), (2, 66, "c")]), 2, "a later attempt has a lower token");
        assert_eq!(violations([(2, 70, "a"), (3, 79, "b"), (1, 70, "c")]), 1, "a token is used twice");
    }

    /// A delivery, as `(generation, attempt)` and `(epoch, term, counter)`.
    type Sent = ((u64, u32), (u64, u64, u64));

    /// Counts the violations among deliveries that arrive 10 µs apart, each at its own executor.
    fn violations_among(deliveries: &[Sent], held_back_us: i64) -> usize {
        let mut history = History::default();
        for (number, &((generation, attempt), (epoch, term, counter))) in (0..).zip(deliveries) {
            let (token, executor) = (Token { epoch, term, counter }, format!("e{number}"));
            let delivery = Delivery { generation, attempt, token, executor, ..redelivered(0, 0, 10 * number) };
            history.push(Event::Delivery(delivery));
        }
        check(&history, &Options { held_back_us, ..Options::default() }).len()
    }

    #[test]
    fn rejects_older_work_with_a_higher_token_whatever_the_tolerance() {
        let histories = [
            ("one leader", [((7, 2), (1, 1, 5)), ((7, 1), (1, 1, 6))]),
            ("a new leader forgot a failure", [((7, 2), (1, 1, 5)), ((7, 1), (1, 2, 1))]),
            ("an earlier generation", [((8, 1), (1, 1, 5)), ((7, 2), (1, 1, 6))]),
            ("an earlier generation that arrives first", [((7, 1), (1, 2, 1)), ((8, 1), (1, 1, 5))]),
        ];
        for (name, deliveries) in histories {
            assert_eq!([violations_among(&deliveries, 0), violations_among(&deliveries, 1_000)], [1; 2], "{name}");
        }
        let late = [((7, 1), (1, 2, 1)), ((7, 2), (1, 1, 5))];
        assert_eq!(violations_among(&late, 1_000), 1, "an old leader's later attempt arrives late");
        let twice = [((7, 3), (1, 1, 5)), ((7, 1), (1, 1, 6)), ((7, 2), (1, 1, 7))];
        assert_eq!(violations_among(&twice, 0), 2, "each is compared with the newest work");
    }

    #[test]
    fn accepts_the_ways_in_which_an_attempt_number_repeats_or_falls() {
        let histories = [
            ("a failover", [((7, 2), (1, 1, 5)), ((7, 2), (1, 2, 1))]),
            ("a delivery that was lost", [((7, 1), (1, 1, 5)), ((7, 3), (1, 1, 9))]),
            ("a requeue or a restart", [((7, 3), (1, 1, 5)), ((8, 1), (1, 1, 6))]),
            ("an earlier generation that arrives late", [((8, 1), (1, 1, 6)), ((7, 3), (1, 1, 5))]),
            ("a restore", [((7, 3), (1, 1, 5)), ((7, 1), (2, 2, 1))]),
        ];
        for (name, deliveries) in histories {
            assert_eq!(violations_among(&deliveries, 0), 0, "{name}");
        }
    }

    /// Fails if a newer leader's delivery hides what is wrong among those of an older leader.
    #[test]
    fn a_late_delivery_of_an_older_leader_must_fit_every_delivery_that_overtook_it() {
        let repeated = [((7, 1), (1, 1, 5)), ((7, 1), (1, 2, 1)), ((7, 1), (1, 1, 5))];
        assert_eq!(violations_among(&repeated, 1_000), 1, "a token is used twice");
        let late = [((7, 1), (1, 2, 1)), ((7, 1), (1, 3, 1)), ((7, 1), (1, 1, 5))];
        assert_eq!([violations_among(&late, 19), violations_among(&late, 20)], [1, 0]);
    }

    /// Fails if terms are not compared before counters.
    #[test]
    fn rejects_a_delivery_of_an_old_leader() {
        let mut history = fixture::life();
        history.push(Event::Delivery(Delivery { attempt: 2, ..redelivered(2, 1, 10) }));
        history.push(Event::Delivery(Delivery { attempt: 2, ..redelivered(1, 9, 20) }));
        assert_eq!(check(&history, &Options::default()).len(), 1);
    }

    /// Fails if a token counter that restarts goes unnoticed.
    #[test]
    fn rejects_a_token_used_for_two_triggers() {
        let mut history = fixture::life();
        history.push(Event::Delivery(fixture::delivery("gift-2", 11 << 12, DUE_MS)));
        assert_eq!(check(&history, &Options::default()).len(), 1);
    }

    /// Fails if a report may be superseded although there is no newer delivery.
    #[test]
    fn rejects_superseded_by_nothing() {
        let mut history = fixture::life();
        let mut refused = fixture::completion(ID, GENERATION, DUE_MS);
        refused.report = Report::Retry;
        refused.verdict = ReportVerdict::Superseded;
        history.push(Event::Completion(refused));
        assert_eq!(check(&history, &Options::default()).len(), 1);
    }
}
