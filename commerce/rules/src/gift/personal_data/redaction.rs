//! Removes the personal data that a gift no longer needs: that of an erased person at every write, and that of a
//! recipient as soon as another replaces them. So the search for a person to erase needs to look only at a gift's
//! current people.
//!
//! `sender_erased` and `recipient_erased` mean that the erasure was requested. The data is *overwritten* only when the
//! gift no longer needs it. A gift has *ended* when its state is final; a failed gift that was paid must be refunded
//! first.

use business::Context;
use scheduler::domain::DomainError;

use crate::base::apply_rules::ApplyRule;
use crate::gift::lists::phone_index;
use crate::gift::lists::phone_index::phones_of;
use crate::gift::{Gift, Party, SendAttempt, SendProgress, State, get};
use crate::notification::{self, CurrentPersonalData, Notification, NotificationKind};
use crate::payment;

/// The stored name of an erased sender, if the recipient reads English. Executors recognize both names too.
pub const ERASED_NAME_EN: &str = "A former user";
/// The stored name of any other erased sender.
pub const ERASED_NAME_KO: &str = "탈퇴한 회원";

impl Gift {
    /// Returns whether the sender is erased and no longer needed. Before the gift is sent, its message needs them.
    /// While a refund is open, an operator may have to reach them.
    fn can_overwrite_sender(&self) -> bool {
        // A gift counts as held by its recipient only while it is neither used nor expired.
        self.sender_erased && (self.state().is_held_by_recipient() || self.has_ended())
    }

    /// Returns whether the recipient is to be overwritten. The erasure of a sender covers the whole gift once it ends.
    fn can_overwrite_recipient(&self) -> bool {
        self.recipient_erased && self.is_unusable() || self.sender_erased && self.has_ended()
    }

    fn is_unusable(&self) -> bool {
        matches!(self.state(), State::Expired | State::Cancelled | State::Failed) || self.has_ended()
    }

    /// Overwrites the erased people whom the gift no longer needs.
    fn overwrite_erased_people(&mut self) {
        if self.can_overwrite_sender() {
            self.erase_sender();
        }
        if self.can_overwrite_recipient() {
            self.erase_recipient();
        }
        // The message was written to that former recipient.
        if self.former_recipient_erased && self.is_unusable() {
            self.message.clear();
        }
        if self.sender_erased && self.has_ended() {
            // `trouble`, the reason for a failure or a manual review, may be the error of the sender's payment.
            if !self.needs_review {
                self.trouble.clear();
            }
            // The note of a manual refund may name the sender's bank account.
            for event in &mut self.events {
                if let Some(at) = event.description.find(payment::MANUAL_REFUND_EVENT_TEXT) {
                    event.description.truncate(at + payment::MANUAL_REFUND_EVENT_TEXT.len() - ": ".len());
                }
            }
        }
    }

    /// Overwrites the sender's personal data and the message.
    pub(crate) fn erase_sender(&mut self) {
        let name = if self.recipient().language == "en" { ERASED_NAME_EN } else { ERASED_NAME_KO };
        self.sender = Some(Party { name: name.to_owned(), ..self.sender().without_name_and_addresses() });
        self.message.clear();
    }

    /// Overwrites the recipient, the message, and the errors of sending.
    pub(crate) fn erase_recipient(&mut self) {
        self.recipient = Some(Party { id: String::new(), ..self.recipient().without_name_and_addresses() });
        self.message.clear();
        self.clear_send_errors();
    }

    /// Clears the errors in which a provider may quote the recipient's address.
    fn clear_send_errors(&mut self) {
        // Every field is listed, so that a new one does not compile before it is classified.
        #[rustfmt::skip]
        let Gift {
            send_progress: sending, trouble, needs_review: attention,
            // Overwritten by the methods above, and when the gift is saved.
            sender: _, recipient: _, message: _, events: _, reservation_fingerprint: _, transferred_by: _,
            // No personal data.
            id: _, product: _, send_at: _, send_at_local: _, state: _, secrets: _, expires_at: _, remind_at: _, transferred: _,
            recent_requests: _, version: _, created_generation: _, created_at: _, send_trigger_id: _, reminder_or_expiry_trigger_id: _, holder_number: _,
            shop: _, next_reminder_index: _, is_cancel_requested: _, has_failed_without_capture: _, is_link_undelivered: _, sender_erased: _,
            restored_while_due_at: _, recipient_erased: _, former_recipient_erased: _, recent_resend_times: _, has_link_arrived: _, restore_marks: _,
            redemption: _,
        } = self;
        #[rustfmt::skip]
        let Some(SendProgress {
            rejected_attempts: rejected,
            // Their errors are never a provider's text.
            attempt_in_flight: _, attempt_accepted_by_provider: _,
            // No personal data.
            retry_round: _, failed_rounds: _, outage_since: _, turn_count: _, newest_turn_nonce: _, was_newest_turn_resumed: _, resumed_attempt_nonce: _,
        }) = sending else { return };
        for SendAttempt { error, channel: _, at: _, provider_id: _, is_account_error: _ } in rejected {
            error.clear();
        }
        // A reason for manual review is still needed.
        if !*attention {
            trouble.clear();
        }
    }
}

/// Overwrites the erased people whom a gift no longer needs, in `gift` and in its other rows. The caller writes it.
pub(crate) fn remove_erased_people(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if !cx.has(ApplyRule::RedactOnEveryWrite) {
        return remove_erased_people_before_level_4(cx, gift);
    }
    let before = gift.clone();
    phone_index::change_parties_and_reindex(cx, gift, Gift::overwrite_erased_people)?;
    let has_changed = *gift != before;
    if has_changed {
        gift.version = cx.generation().number();
    }
    if redact_related_rows(cx, gift)? || has_changed { cx.request_scrub() } else { Ok(()) }
}

fn remove_erased_people_before_level_4(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if !gift.has_ended() {
        return Ok(());
    }
    if gift.sender_erased {
        phone_index::change_parties_and_reindex(cx, gift, Gift::erase_sender)?;
    }
    if cx.has(ApplyRule::EraseIdentifiers) {
        phone_index::change_parties_and_reindex(cx, gift, Gift::erase_recipient)?;
    } else {
        gift.recipient = Some(gift.recipient().without_name_and_addresses());
    }
    notification::erase_addressees_before_level_4(cx, &gift.id)
}

/// Removes the name of the holder who transferred a gift, once the gift can no longer be used. An erased recipient's
/// name goes at the same point, so an erasure need not search for this one. The caller writes the gift.
pub(crate) fn remove_former_holder_if_unusable(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if !gift.transferred_by.is_empty() && gift.is_unusable() {
        gift.transferred_by.clear();
        redact_related_rows(cx, gift)?;
    }
    Ok(())
}

/// Gives a gift another recipient, and removes the former one.
pub(crate) fn replace_and_erase_former_recipient(
    cx: &mut Context,
    gift: &mut Gift,
    new_recipient: Party,
) -> Result<(), DomainError> {
    let is_replaced = *gift.recipient() != new_recipient;
    let may_be_same = may_be_same_person(gift.recipient(), &new_recipient);
    phone_index::change_parties_and_reindex(cx, gift, |gift| gift.recipient = Some(new_recipient))?;
    if !is_replaced || !cx.has(ApplyRule::EraseReplacedRecipient) {
        return Ok(());
    }
    gift.clear_send_errors();
    redact_related_rows(cx, gift)?;
    if !gift.recipient_erased {
        return Ok(());
    }
    if !may_be_same {
        gift.recipient_erased = false;
        gift.former_recipient_erased = true;
    }
    cx.request_scrub()
}

/// Returns whether an erasure that found `old` may be meant for `new` too.
fn may_be_same_person(old: &Party, new: &Party) -> bool {
    let is_shared = |old: &str, new: &str| !old.is_empty() && old.eq_ignore_ascii_case(new);
    is_shared(&old.id, &new.id)
        || is_shared(&old.email, &new.email)
        || is_shared(&old.kakao, &new.kakao)
        || phones_of(old).any(|phone| phones_of(new).any(|other| other == phone))
}

/// Applies the rules of feature level 4 to a gift that was written before. Returns whether the caller must save it.
pub(crate) fn upgrade_to_level_4(cx: &mut Context, gift: &mut Gift) -> Result<bool, DomainError> {
    let before = gift.clone();
    // Recipients are numbered from 1, so the errors may be about an earlier one.
    if gift.holder_number > 1 {
        gift.clear_send_errors();
    }
    phone_index::change_parties_and_reindex(cx, gift, Gift::overwrite_erased_people)?;
    let has_changed = *gift != before;
    if redact_related_rows(cx, gift)? || has_changed {
        cx.request_scrub()?;
    }
    Ok(has_changed)
}

/// Redacts a new dead letter of a gift, whose payload or error may name a person who was erased or replaced.
pub(crate) fn redact_new_dead_letter(cx: &mut Context, id: &str) -> Result<(), DomainError> {
    if cx.has(ApplyRule::RedactTriggers)
        && let Some(gift) = get(cx, cx.namespace(), id)?
        && redact_related_rows(cx, &gift)?
        && gift.has_erased_party()
    {
        cx.request_scrub()?;
    }
    Ok(())
}

/// Removes the notifications of a gift whose unpaid reservation is about to be deleted. No later erasure could find
/// them.
pub(crate) fn remove_notifications_of_reservation(cx: &mut Context, id: &str) -> Result<(), DomainError> {
    if cx.has(ApplyRule::RedactTriggers) {
        notification::delete_all(cx, id)?;
    }
    cx.request_scrub()
}

/// Removes the personal data that the gift no longer has from its notifications, its send trigger and its payment.
/// Returns whether anything changed.
fn redact_related_rows(cx: &mut Context, gift: &Gift) -> Result<bool, DomainError> {
    let must_still_be_sent = |notification: &Notification| match notification.news() {
        // The sender gets the gift's URL to forward it, which is the only way for it to reach the recipient.
        NotificationKind::PassOn => gift.state() == State::Sent && notification.holder_number == gift.holder_number,
        // An earlier recipient must learn that their URL no longer works.
        NotificationKind::Withdrawn => notification.holder_number != gift.holder_number && !gift.recipient_erased,
        _ => false,
    };
    let names_former_holder = gift.transferred && cx.has(ApplyRule::NameFormerHolder);
    let current = CurrentPersonalData {
        gift_id: &gift.id,
        sender: gift.sender(),
        recipient: gift.recipient(),
        transferred_by: names_former_holder.then_some(gift.transferred_by.as_str()),
        failure_reason: &gift.trouble,
    };
    let mut has_changed = notification::redact(cx, &current, must_still_be_sent)?;
    if (gift.holder_number > 1 || gift.can_overwrite_recipient())
        && let Some(payload) = cx.trigger_payload(&gift.send_trigger_id)?
    {
        // The payload stays the same. This only clears the trigger's last error, which may quote an address.
        has_changed |= cx.redact_trigger_payload(&gift.send_trigger_id, payload)?;
    }
    if gift.sender_erased
        && gift.has_ended()
        && let Some(mut payment) =
            payment::get(cx, cx.namespace(), &gift.id)?.filter(|payment| !payment.error.is_empty())
    {
        payment.error.clear();
        payment::save(cx, &payment)?;
        has_changed = true;
    }
    Ok(has_changed)
}
