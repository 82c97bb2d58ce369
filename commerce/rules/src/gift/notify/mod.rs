//! Builds the notifications about a gift and chooses their addressees.

pub(super) mod message_key;

use business::Context;
use scheduler::domain::DomainError;

use super::record::Gift;
use crate::base::apply_rules::ApplyRule;
use crate::notification::{self, Channel, Notice, NotificationKind, Party};
use message_key::Occasion;

/// Schedules the notification of a step in the gift's life, for now. Returns false if none will be sent, for example
/// because no channel reaches the addressee.
pub(super) fn schedule(cx: &mut Context, gift: &Gift, kind: NotificationKind) -> Result<bool, DomainError> {
    schedule_excluding_channels(cx, gift, kind, Occasion::Step, &[])
}

/// Works like [`schedule`], for a link that a caller has asked to be sent.
pub(super) fn schedule_on_request(cx: &mut Context, gift: &Gift, kind: NotificationKind) -> Result<bool, DomainError> {
    schedule_excluding_channels(cx, gift, kind, Occasion::Request, &[])
}

/// Works like [`schedule`] for any occasion, but skips the channels in `excluded`.
pub(super) fn schedule_excluding_channels(
    cx: &mut Context,
    gift: &Gift,
    kind: NotificationKind,
    occasion: Occasion,
    excluded: &[Channel],
) -> Result<bool, DomainError> {
    let exclude = |channels: &mut Vec<Channel>| channels.retain(|channel| !excluded.contains(channel));
    schedule_with_adjusted_channels(cx, gift, kind, occasion, exclude)
}

/// Works like [`schedule`] for any occasion, after `adjust_channels` has changed the channels or their order.
pub(super) fn schedule_with_adjusted_channels(
    cx: &mut Context,
    gift: &Gift,
    kind: NotificationKind,
    occasion: Occasion,
    adjust_channels: impl FnOnce(&mut Vec<Channel>),
) -> Result<bool, DomainError> {
    // Saving an ended gift removes the personal data of an erased person. The notification must not keep a copy of it.
    if gift.sender_erased && gift.has_ended() && kind != NotificationKind::Attention {
        return Ok(false);
    }
    let erased_copy = (gift.recipient_erased && gift.has_ended()).then(|| {
        let mut copy = Box::new(gift.clone());
        copy.erase_recipient();
        copy
    });
    let mut notice = build_notice(erased_copy.as_deref().unwrap_or(gift), kind, adjust_channels);
    message_key::add_to(cx, &mut notice, gift, occasion)?;
    if kind.is_for_recipient() && cx.has(ApplyRule::NameFormerHolder) {
        gift.giver_name().clone_into(&mut notice.sender_name);
    }
    // The sender has not chosen the new holder, and does not learn who that is.
    let is_for_sender = notice.to.is_some() && !kind.is_for_recipient();
    if is_for_sender && gift.transferred && cx.has(ApplyRule::HideNewHolderFromSender) {
        notice.recipient_name.clear();
    }
    notification::schedule(cx, &notice)
}

pub(super) fn build_notice(
    gift: &Gift,
    kind: NotificationKind,
    adjust_channels: impl FnOnce(&mut Vec<Channel>),
) -> Notice {
    // `None` means that the notification goes to the operators.
    let addressee = match kind {
        // `Arrived` announces a gift that was transferred or sent again, and `Withdrawn` that the recipient's URL no
        // longer works.
        NotificationKind::Arrived | NotificationKind::ExpiresSoon | NotificationKind::Withdrawn => {
            Some(gift.recipient().clone())
        }
        NotificationKind::Attention | NotificationKind::TerminalLocked | NotificationKind::Unspecified => None,
        _ => Some(gift.sender().clone()),
    };
    let mut channels = addressee.as_ref().map_or(vec![Channel::Operator], Party::notification_channels);
    adjust_channels(&mut channels);
    let product = gift.product();
    Notice {
        gift: gift.id.clone(),
        news: kind.into(),
        to: addressee,
        channels: channels.into_iter().map(i32::from).collect(),
        product: product.name.clone(),
        brand: product.brand.clone(),
        price_won: product.price_won,
        sender_name: gift.sender().name.clone(),
        recipient_name: gift.recipient().name.clone(),
        send_at: gift.send_at,
        expires_at: gift.expires_at,
        reason: gift.trouble.clone(),
        // A gift's successive recipients are numbered from 1. Only a notification about one recipient's secret URL has
        // that number.
        holder: if kind.contains_gift_link() || kind == NotificationKind::Withdrawn { gift.holder_number } else { 0 },
        ..Notice::default()
    }
}
