//! Checks that every gift which a provider of the shop can deliver is sent.
//!
//! The other checkers accept a refund or a manual review instead, because they do not know the shop's providers.

use commerce_rules::gift::{Gift, SendAttempt, State};
use commerce_rules::notification::Channel;

use super::provider::{self, Class, Provider};

pub const PROMISE: &str = "a gift that can be sent is sent";

/// Describes the violation if sending this gift began, and ended without a message for no good reason.
#[must_use]
pub fn check(gift: &Gift, provider: &Provider) -> Option<String> {
    let (sending, shop) = (gift.send_progress.as_ref()?, &provider.shop);
    if sending.attempt_accepted_by_provider.is_some() {
        return None;
    }
    let takes = |channel: &Channel| !shop.missing.contains(channel) && !provider::rejects(*channel, &gift.id);
    let channel = gift.recipient().gift_delivery_channels().into_iter().find(takes)?;
    // A turn can stay in doubt only if some executor could send on its channel, and some cannot search it.
    let is_unknowable = |begun: Channel| match shop.missing.contains(&begun) {
        true => shop.is_mixed,
        false => provider.class(begun) == Class::Blind,
    };
    let begun = sending.attempt_in_flight.as_ref().map(SendAttempt::channel);
    let was_unknown = gift.events.iter().any(|event| event.state() == State::SendUnknown);
    if was_unknown && begun.is_some_and(is_unknowable) {
        return None;
    }
    let (state, channel, trouble) = (gift.state().name(), channel.name(), &gift.trouble);
    Some(format!("{}: it is {state}, although {channel} takes it; its last turn: {begun:?}, {trouble}", gift.id))
}
