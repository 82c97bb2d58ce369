//! Checks that the responses about a gift stay true:
//!
//! - States only move forward.
//! - If one cancellation succeeds, no other is rejected as too late.
//! - A code is redeemed once, by the shop that got the successful response, and never if the seller refunded the gift.
//! - A gift is cancelled, accepted or redeemed only on request.

use super::About;
use super::history::{Answer, Call, FinalGift, Outcome, Request, State};
use crate::promise::Violation;

pub(crate) const PROMISE: &str = "responses about gifts stay true";

/// Compares the responses about each gift with each other and with its final state.
#[must_use]
pub fn check(about: &[About<'_>]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for gift in about {
        let mut wrong = Vec::new();
        forward(gift, &mut wrong);
        once(gift, &mut wrong);
        cancels(gift, &mut wrong);
        if let Some(end) = gift.at_end {
            ends(gift, end, &mut wrong);
        }
        violations.extend(wrong.into_iter().map(|detail| gift.broken(PROMISE, detail)));
    }
    violations
}

/// Returns the successful calls with their responses.
fn done<'a>(gift: &About<'a>) -> impl Iterator<Item = (&'a Call, &'a Answer)> {
    gift.calls.clone().into_iter().filter_map(|call| match &call.outcome {
        Outcome::Done(answer) => Some((call, answer)),
        _ => None,
    })
}

/// Returns whether a call succeeded or has an unknown outcome.
pub(super) fn may_be_done(call: &Call) -> bool {
    matches!(call.outcome, Outcome::Done(_) | Outcome::Unknown { .. })
}

/// Checks that the states, in log order and including the final one, follow the allowed transitions.
fn forward(gift: &About<'_>, wrong: &mut Vec<String>) {
    // Skip responses to duplicate requests: they show the current state, but the log index of the original request.
    let told = done(gift).filter(|(_, answer)| !answer.replayed && answer.log_index > 0);
    let mut states: Vec<(u64, State)> = told.map(|(_, answer)| (answer.log_index, answer.state)).collect();
    states.sort_unstable();
    states.extend(gift.at_end.map(|end| (u64::MAX, end.state)));
    for pair in states.windows(2) {
        let [(index, before), (_, after)] = [pair[0], pair[1]];
        if !before.may_become(after) {
            wrong.push(format!("{} was returned at entry {index}, and later it is {}", before.name(), after.name()));
        }
    }
}

/// Checks that a gift is redeemed or refunded at most once, and transferred at most once. A call includes its retries.
fn once(gift: &About<'_>, wrong: &mut Vec<String>) {
    let redeemed: Vec<&str> = done(gift)
        .filter_map(|(call, _)| match &call.request {
            Request::Redeem { shop, .. } => Some(shop.as_str()),
            _ => None,
        })
        .collect();
    if redeemed.len() > 1 {
        wrong.push(format!("it was used at {}", redeemed.join(" and at ")));
    }
    let refunded = done(gift).filter(|(call, _)| call.request == Request::Refund).count();
    if refunded > 1 || refunded == 1 && !redeemed.is_empty() {
        wrong.push(format!("the seller refunded it {refunded} times, and it was used {} times", redeemed.len()));
    }
    let passed_on = done(gift).filter(|(call, _)| matches!(call.request, Request::Transfer { .. })).count();
    if passed_on > 1 {
        wrong.push(format!("it was transferred {passed_on} times"));
    }
}

/// Checks that no cancellation is too late after one has succeeded. The opposite order is possible in an upgrade,
/// because a gift whose trigger has fired can be cancelled from feature level 8 on.
fn cancels(gift: &About<'_>, wrong: &mut Vec<String>) {
    let successes = done(gift).filter(|(call, _)| call.request == Request::Cancel);
    let Some(cancelled_us) = successes.filter_map(|(call, _)| call.returned_us).min() else { return };
    let too_late = gift
        .calls
        .iter()
        .filter(|call| call.request == Request::Cancel && call.invoked_us > cancelled_us)
        .any(|call| matches!(&call.outcome, Outcome::Refused { reason, .. } if reason == "TOO_LATE"));
    if too_late {
        wrong.push("one cancellation succeeded, and a later one was too late".to_owned());
    }
}

fn ends(gift: &About<'_>, end: &FinalGift, wrong: &mut Vec<String>) {
    let asked = |what: fn(&Request) -> bool| gift.calls.iter().any(|call| may_be_done(call) && what(&call.request));
    let cause = match end.state {
        State::Cancelled => Some(("cancelled", asked(|request| matches!(request, Request::Cancel | Request::Refund)))),
        State::Accepted => Some(("accepted", asked(|request| matches!(request, Request::Accept { .. })))),
        State::Used => Some(("used", asked(|request| matches!(request, Request::Redeem { .. })))),
        _ => None,
    };
    if let Some((what, false)) = cause {
        wrong.push(format!("it was {what}, but no request for that can have succeeded"));
    }
    for (call, _) in done(gift) {
        match &call.request {
            Request::Redeem { shop, .. } if end.state == State::Used && *shop != end.shop => {
                wrong.push(format!("{shop} redeemed it, but the gift names the shop {}", end.shop));
            }
            Request::Transfer { .. } if !end.transferred => {
                wrong.push("a transfer succeeded, but the final gift shows none".to_owned());
            }
            _ => {}
        }
    }
    moment(gift, end, wrong);
}

/// Checks that the final send time comes from the newest acknowledged change, or from a change with an unknown outcome.
fn moment(gift: &About<'_>, end: &FinalGift, wrong: &mut Vec<String>) {
    let asked = |call: &Call| match call.request {
        Request::Reserve { send_at_ms, .. } => Some(send_at_ms),
        Request::Edit { send_at_ms } => send_at_ms,
        _ => None,
    };
    // The response to a duplicate request has the log index of the original request.
    let newest =
        done(gift).filter_map(|(call, answer)| Some((answer.log_index, asked(call)?))).max_by_key(|(index, _)| *index);
    let Some((_, newest)) = newest.filter(|_| end.state != State::Absent) else { return };
    let unknown = gift.calls.iter().filter(|call| matches!(call.outcome, Outcome::Unknown { .. }));
    let may_be = unknown.filter_map(|call| asked(call)).any(|send_at_ms| send_at_ms == end.send_at_ms);
    if newest != end.send_at_ms && !may_be {
        wrong.push(format!("it was to be sent at {newest}, and at the end at {}", end.send_at_ms));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gifts::fixture::{self, CODE, SEND_AT_MS, call, done, too_late, unknown};
    use crate::gifts::history::Gifts;

    fn found(gifts: &Gifts) -> usize {
        check(&About::all(gifts)).len()
    }

    /// Fails if responses are not compared with the final state.
    #[test]
    fn rejects_a_return_to_an_earlier_state() {
        let mut gifts = fixture::used();
        gifts.at_end[0].state = State::Accepted;
        assert_eq!(found(&gifts), 1);
        let mut gifts = fixture::cancelled();
        gifts.at_end[0].state = State::Sent;
        assert_eq!(found(&gifts), 1);
    }

    /// Fails if two shops may both redeem the code.
    #[test]
    fn rejects_a_gift_that_is_used_twice() {
        let mut gifts = fixture::used();
        let redeem = Request::Redeem { code: CODE, shop: "s-2".into() };
        gifts.calls.push(call("g", SEND_AT_MS + 20, redeem.clone(), done(State::Used, 31)));
        assert_eq!(found(&gifts), 2, "twice, and not by the one at the end");
        // With an unknown outcome, the second call may have been rejected.
        gifts.calls[3] = call("g", SEND_AT_MS + 20, redeem, unknown());
        assert_eq!(found(&gifts), 0);
    }

    /// Fails if a refund and a redemption may both succeed.
    #[test]
    fn rejects_a_gift_that_is_refunded_and_used() {
        let mut gifts = fixture::used();
        gifts.calls.push(call("g", SEND_AT_MS + 20, Request::Refund, done(State::Cancelled, 29)));
        assert_eq!(found(&gifts), 2, "both succeeded, and CANCELLED cannot become USED");
        gifts.calls[3].outcome = unknown();
        assert_eq!(found(&gifts), 0);
    }

    /// Fails if a gift may be used although its only redeem request was rejected.
    #[test]
    fn rejects_a_change_without_a_request() {
        let mut gifts = fixture::used();
        gifts.calls[2].outcome = Outcome::Refused { reason: "WRONG_STATE".into(), state: Some(State::Used) };
        assert_eq!(found(&gifts), 1);
        gifts.calls[2].outcome = unknown();
        assert_eq!(found(&gifts), 0);
    }

    /// Fails if one trigger may be both cancelled and fired.
    #[test]
    fn rejects_in_time_and_too_late() {
        let mut gifts = fixture::cancelled();
        gifts.calls.push(call("c", 210, Request::Cancel, too_late()));
        assert_eq!(found(&gifts), 1);
    }

    /// Fails if a change of the send time may be lost.
    #[test]
    fn rejects_a_send_time_other_than_the_newest_acknowledged() {
        let mut gifts = fixture::used();
        let edit = Request::Edit { send_at_ms: Some(SEND_AT_MS / 2) };
        gifts.calls.insert(1, call("g", 150, edit.clone(), done(State::Reserved, 12)));
        assert_eq!(found(&gifts), 1);
        gifts.at_end[0].send_at_ms = SEND_AT_MS / 2;
        assert_eq!(found(&gifts), 0);
        gifts.calls[1] = call("g", 150, edit, unknown());
        assert_eq!(found(&gifts), 0, "it may have been changed");
        gifts.at_end[0].send_at_ms = SEND_AT_MS;
        assert_eq!(found(&gifts), 0, "or not");
    }

    #[test]
    fn rejects_a_transfer_undone_or_done_twice() {
        let mut gifts = fixture::passed_on();
        gifts.at_end[0].transferred = false;
        assert_eq!(found(&gifts), 1);
        let mut gifts = fixture::passed_on();
        let again = gifts.calls[2].clone();
        gifts.calls.push(again);
        assert_eq!(found(&gifts), 1);
    }
}
