//! Decides whether a gift's link (its secret URL) has reached the *holder*, who is its current recipient. A link that
//! has arrived once stays arrived, whatever becomes of later messages.
//!
//! The arrival is proven when the holder accepts the gift, or a provider reports the delivery. A visit to the gift's
//! page is not recorded, because scanners and previews fetch links too. Instead, the holder is assumed to be able to
//! open every message that has not failed.

use business::Context;
use scheduler::domain::DomainError;

use crate::base::apply_rules::ApplyRule;
use crate::gift::{Event, Gift, State};
use crate::notification::{self, Channel, NotificationStatus};

pub(crate) const ACCEPTED_EVENT: &str = "accepted by the recipient";
pub(crate) const UNCONFIRMED_EVENT: &str = "the provider has not confirmed the delivery of its message";
// The events that give a gift a new holder.
pub(crate) const TRANSFERRED_EVENT: &str = "passed on to somebody else";
pub(crate) const REDIRECTED_EVENT: &str = "its link reached nobody, it goes to another address";
pub(crate) const CORRECTED_EVENT: &str = "the recipient's number was corrected by the seller";

/// Records that the current holder has the link.
pub(crate) fn mark_link_arrived(cx: &Context, gift: &mut Gift) {
    gift.has_link_arrived = cx.has(ApplyRule::TrackLinkArrival);
}

/// Returns whether the current holder is known to have the link. Always false below feature level 4.
pub(crate) fn holder_provably_has_link(cx: &Context, gift: &Gift) -> bool {
    // Earlier releases recorded only the state `Accepted`. A holder after the first (number 1) inherits that state
    // without accepting.
    let has_accepted = || {
        gift.state() == State::Accepted
            && (gift.holder_number == 1
                || events_of_current_holder(gift).any(|event| event.description == ACCEPTED_EVENT))
    };
    cx.has(ApplyRule::TrackLinkArrival) && (gift.has_link_arrived || has_accepted())
}

/// Returns whether the link has arrived, or is in a message that has neither failed nor stayed unconfirmed for a day.
/// Always false below feature level 4.
pub(crate) fn holder_likely_has_link(cx: &Context, gift: &Gift) -> Result<bool, DomainError> {
    let unconfirmed_count =
        events_of_current_holder(gift).filter(|event| event.description == UNCONFIRMED_EVENT).count();
    Ok(holder_provably_has_link(cx, gift) || count_unfailed_messages(cx, gift)? > unconfirmed_count)
}

/// Returns whether the link has arrived, or may still arrive. Always false below feature level 4.
pub(crate) fn link_may_reach_holder(cx: &Context, gift: &Gift) -> Result<bool, DomainError> {
    Ok(holder_provably_has_link(cx, gift) || count_unfailed_messages(cx, gift)? > 0)
}

/// Counts the messages with the current link that a provider accepted and has not reported as failed.
fn count_unfailed_messages(cx: &Context, gift: &Gift) -> Result<usize, DomainError> {
    if !cx.has(ApplyRule::TrackLinkArrival) {
        return Ok(0);
    }
    let original = gift.accepted_attempt_with_current_link();
    // The gift's own message, as opposed to the later notifications. The channel `Unspecified` means that there was
    // none, because the sender forwards the link.
    let has_original =
        original.is_some_and(|original| original.channel() != Channel::Unspecified && original.error.is_empty());
    let notifications = notification::list(cx, cx.namespace(), &gift.id)?.into_iter().filter(|notification| {
        let has_link = notification.holder_number == gift.holder_number && notification.news().contains_gift_link();
        has_link && notification.status() == NotificationStatus::Sent && !notification.is_reported_undelivered
    });
    Ok(usize::from(has_original) + notifications.count())
}

/// Returns the events since the gift got its current holder, newest first.
fn events_of_current_holder(gift: &Gift) -> impl Iterator<Item = &Event> {
    let holder_changes = [TRANSFERRED_EVENT, REDIRECTED_EVENT, CORRECTED_EVENT];
    gift.events.iter().rev().take_while(move |event| !holder_changes.contains(&event.description.as_str()))
}
