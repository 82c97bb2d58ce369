//! Checks that no gift is lost: every acknowledged reservation still exists at the end of the run, and has been sent,
//! refunded or flagged for manual review, unless it is not due yet or failed without a payment.

use super::history::{Outcome, State};
use super::{About, Options};
use crate::promise::Violation;

pub(crate) const PROMISE: &str = "no gift lost";

/// Checks the final state of each gift.
#[must_use]
pub fn check(about: &[About<'_>], options: &Options) -> Vec<Violation> {
    about.iter().filter_map(|gift| Some(gift.broken(PROMISE, wrong(gift, options)?))).collect()
}

fn wrong(gift: &About<'_>, options: &Options) -> Option<String> {
    let seen = gift.calls.iter().filter_map(|call| match &call.outcome {
        Outcome::Done(answer) => Some(answer.state),
        _ => None,
    });
    let Some(end) = gift.at_end else {
        return seen.max().map(|state| format!("{} was returned, but it was never read at the end", state.name()));
    };
    let waits = end.send_at_ms > options.end_ms;
    match end.state {
        // A reservation whose payment never started disappears, whether or not it was cancelled.
        State::Absent => seen
            .filter(|state| *state != State::PendingPayment)
            .map(|state| format!("{} was returned, but it is absent at the end", state.name()))
            .next(),
        _ if end.attention => None,
        State::Sent | State::Accepted | State::Used | State::Refunded => None,
        State::Reserved if waits => None,
        State::Failed if end.captured_won == 0 => None,
        state => Some(format!("it is {} at the end, and is not flagged for manual review", state.name())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gifts::fixture::{self, options};
    use crate::gifts::history::Gifts;

    fn found(gifts: &Gifts) -> usize {
        check(&About::all(gifts), &options()).len()
    }

    /// Fails if a missing gift is always treated as an unpaid reservation.
    #[test]
    fn rejects_a_gift_that_is_gone() {
        let mut gifts = fixture::used();
        gifts.at_end[0].state = State::Absent;
        assert_eq!(found(&gifts), 1);
        gifts.at_end.clear();
        assert_eq!(found(&gifts), 1);
    }

    #[test]
    fn rejects_a_gift_that_is_stuck() {
        for state in [State::PendingPayment, State::Sending, State::SendUnknown, State::Cancelled, State::Expired] {
            let mut gifts = fixture::used();
            gifts.calls.truncate(1);
            gifts.at_end[0].state = state;
            assert_eq!(found(&gifts), 1, "{state:?}");
            gifts.at_end[0].attention = true;
            assert_eq!(found(&gifts), 0, "{state:?} is flagged for manual review");
        }
    }

    /// Fails if a gift may stay RESERVED after its send time.
    #[test]
    fn rejects_a_gift_that_was_forgotten() {
        let mut gifts = fixture::used();
        gifts.calls.truncate(1);
        gifts.at_end[0].state = State::Reserved;
        assert_eq!(found(&gifts), 1);
        gifts.at_end[0].send_at_ms = options().end_ms + 1;
        assert_eq!(found(&gifts), 0);
    }

    /// Fails if a failed gift that was paid may stay without a refund.
    #[test]
    fn rejects_a_failed_gift_that_was_paid() {
        let mut gifts = fixture::used();
        gifts.calls.truncate(1);
        gifts.at_end[0].state = State::Failed;
        assert_eq!(found(&gifts), 1);
        gifts.at_end[0].captured_won = 0;
        assert_eq!(found(&gifts), 0);
    }
}
