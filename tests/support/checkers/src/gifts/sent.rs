//! Checks that a gift is never sent twice, never sent early, and never both sent and refunded (unless it expired,
//! or the seller refunded it). Also checks that a gift whose state is SENT or later was really sent.

use super::answers::may_be_done;
use super::history::{Kind, Message, Outcome, Request, State};
use super::{About, Options};
use crate::promise::Violation;

pub(crate) const PROMISE: &str = "sent at most once, and never early";

/// Compares the messages that providers accepted with the final state of each gift.
#[must_use]
pub fn check(about: &[About<'_>], options: &Options) -> Vec<Violation> {
    let mut violations = Vec::new();
    for gift in about {
        let mut wrong = Vec::new();
        one(gift, options, &mut wrong);
        violations.extend(wrong.into_iter().map(|detail| gift.broken(PROMISE, detail)));
    }
    violations
}

fn one(gift: &About<'_>, options: &Options, wrong: &mut Vec<String>) {
    let arrived: Vec<&Message> =
        gift.messages.iter().copied().filter(|message| message.kind == Kind::Gift && message.delivered).collect();
    if arrived.len() > 1 {
        let keys: Vec<&str> = arrived.iter().map(|message| message.key.as_str()).collect();
        wrong.push(format!("it was sent {} times: {}", arrived.len(), keys.join(", ")));
    }
    let in_time =
        gift.calls.iter().any(|call| call.request == Request::Cancel && matches!(call.outcome, Outcome::Done(_)));
    if in_time && !gift.messages.iter().all(|message| message.kind == Kind::News) {
        wrong.push("it was cancelled in time, but it was sent".to_owned());
    }
    let Some(end) = gift.at_end else { return };
    for message in &arrived {
        let early_us = end.send_at_ms * 1_000 - options.clock_error_us - message.at_us;
        if early_us > 0 {
            wrong.push(format!("it was sent {} ms before its send time", early_us / 1_000));
        }
    }
    let has_arrived = !arrived.is_empty();
    if end.state.is_delivered() && !has_arrived && !end.by_sender {
        wrong.push(format!("it is {}, and no provider has accepted it", end.state.name()));
    }
    // An expired gift is both sent and refunded.
    let given_back = end.state == State::Refunded && !end.expired;
    let not_sent =
        given_back || matches!(end.state, State::Absent | State::Reserved | State::Cancelled | State::Failed);
    let by_seller = matches!(end.state, State::Cancelled | State::Refunded)
        && gift.calls.iter().any(|call| call.request == Request::Refund && may_be_done(call));
    if not_sent && has_arrived && !end.attention && !by_seller {
        wrong.push(format!("it is {}, and it was sent", end.state.name()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gifts::fixture::{self, LINK, SEND_AT_MS, message, options};
    use crate::gifts::history::Gifts;

    fn found(gifts: &Gifts) -> usize {
        check(&About::all(gifts), &options()).len()
    }

    /// Fails if two messages with the same link count as one.
    #[test]
    fn rejects_a_gift_sent_twice() {
        let mut gifts = fixture::used();
        gifts.messages.push(message("g", Kind::Gift, LINK, SEND_AT_MS + 9));
        assert_eq!(found(&gifts), 1);
        // If a channel accepts the message but cannot deliver it, the next channel may send it.
        gifts.messages[0].delivered = false;
        assert_eq!(found(&gifts), 0);
    }

    /// Fails if messages are not compared with the response to the cancellation.
    #[test]
    fn rejects_a_gift_that_was_cancelled_and_sent() {
        let mut gifts = fixture::cancelled();
        gifts.messages.push(message("c", Kind::Gift, LINK, SEND_AT_MS + 9));
        assert_eq!(found(&gifts), 2, "sent although cancelled, and sent although refunded");
        gifts.messages[0].delivered = false;
        assert_eq!(found(&gifts), 1);
    }

    #[test]
    fn rejects_an_early_message() {
        let mut gifts = fixture::used();
        gifts.messages[0].at_us = SEND_AT_MS * 1_000 - 1;
        assert_eq!(found(&gifts), 1);
        let clock_error_us = 1;
        assert!(check(&About::all(&gifts), &Options { clock_error_us, ..options() }).is_empty());
    }

    /// Fails if the checker trusts the gift's state.
    #[test]
    fn rejects_a_state_that_contradicts_the_messages() {
        let mut gifts = fixture::used();
        gifts.messages.clear();
        assert_eq!(found(&gifts), 1);
        gifts.at_end[0].by_sender = true;
        assert_eq!(found(&gifts), 0);
        let mut gifts = fixture::used();
        gifts.at_end[0].state = State::Failed;
        assert_eq!(found(&gifts), 1);
    }

    /// Fails if a gift that the recipient still holds may be refunded.
    #[test]
    fn rejects_a_gift_refunded_and_sent_unless_it_expired() {
        let mut gifts = fixture::used();
        gifts.at_end[0].state = State::Refunded;
        assert_eq!(found(&gifts), 1);
        gifts.at_end[0].expired = true;
        assert_eq!(found(&gifts), 0);
    }

    /// Fails if a rejected request excuses the refund of a gift that was sent.
    #[test]
    fn accepts_a_refund_by_the_seller() {
        for (outcome, expected) in [(fixture::done(State::Cancelled, 30), 0), (fixture::too_late(), 1)] {
            let mut gifts = fixture::used();
            gifts.at_end[0].state = State::Refunded;
            gifts.calls[2] = fixture::call("g", SEND_AT_MS + 20, Request::Refund, outcome);
            assert_eq!(found(&gifts), expected);
        }
    }
}
