//! Removes the personal data that a gift no longer needs: that of an erased person at every write, and that of a
//! recipient as soon as another replaces them. So a search needs to look only at a gift's current people.

use scheduler::domain::DomainError;
use scheduler::upgrade::LEVEL_0_4;

use crate::base::context::Context;
use crate::gift::lists::phone_index;
use crate::gift::lists::phone_index::phones_of;
use crate::gift::{Attempt, Gift, Party, Sending, State, get};
use crate::notification::{self, Current, News, Notification};
use crate::payment;

/// The stored name of an erased sender, if the recipient reads English. Executors recognize both names too.
pub const ERASED_NAME_EN: &str = "A former user";
/// The stored name of any other erased sender.
pub const ERASED_NAME_KO: &str = "탈퇴한 회원";
/// The text between an operator's name and their note, in the event of a manual refund.
const BEFORE_NOTE: &str = " gave the money back: ";

impl Gift {
    /// Returns whether the sender is erased and no longer needed. Before the gift is sent, its message needs them.
    /// While a refund is open, an operator may have to reach them.
    fn is_done_with_sender(&self) -> bool {
        self.erased && (self.state().is_held() || self.has_ended())
    }

    /// Returns whether the recipient is to be overwritten. The erasure of a sender covers the whole gift once it ends.
    fn is_done_with_recipient(&self) -> bool {
        self.recipient_erased && self.is_unusable() || self.erased && self.has_ended()
    }

    fn is_unusable(&self) -> bool {
        matches!(self.state(), State::Expired | State::Cancelled | State::Failed) || self.has_ended()
    }

    /// Overwrites the erased people whom the gift no longer needs.
    fn scrub(&mut self) {
        if self.is_done_with_sender() {
            self.erase_sender();
        }
        if self.is_done_with_recipient() {
            self.erase_recipient();
        }
        if self.former_recipient_erased && self.is_unusable() {
            self.message.clear();
        }
        if self.erased && self.has_ended() {
            // This may be the error of the payment.
            if !self.attention {
                self.trouble.clear();
            }
            // The note of a manual refund may name the sender's bank account.
            for event in &mut self.events {
                if let Some(at) = event.what.find(BEFORE_NOTE) {
                    event.what.truncate(at + BEFORE_NOTE.len() - ": ".len());
                }
            }
        }
    }

    /// Overwrites the sender's personal data and the message.
    pub(crate) fn erase_sender(&mut self) {
        let name = if self.recipient().language == "en" { ERASED_NAME_EN } else { ERASED_NAME_KO };
        self.sender = Some(Party { name: name.to_owned(), ..self.sender().erased() });
        self.message.clear();
    }

    /// Overwrites the recipient, the message, and the errors of sending.
    pub(crate) fn erase_recipient(&mut self) {
        self.recipient = Some(Party { id: String::new(), ..self.recipient().erased() });
        self.message.clear();
        self.clear_send_errors();
    }

    /// Clears the errors in which a provider may quote the recipient's address.
    fn clear_send_errors(&mut self) {
        // Every field is listed, so that a new one does not compile before it is classified.
        #[rustfmt::skip]
        let Gift {
            sending, trouble, attention,
            // Overwritten by the methods above, and by `write`.
            sender: _, recipient: _, message: _, events: _, fingerprint: _,
            // No personal data.
            id: _, product: _, send_at: _, local: _, state: _, draw: _, expires_at: _, remind_at: _, transferred: _,
            requests: _, version: _, made: _, created: _, send_trigger: _, clock_trigger: _, holder: _, shop: _,
            reminded: _, taken_back: _, unpaid: _, untold: _, erased: _, restored_at: _, recipient_erased: _,
            former_recipient_erased: _, resent_at: _, arrived: _, restored: _, redemption: _,
        } = self;
        #[rustfmt::skip]
        let Some(Sending {
            rejected,
            // Their errors are never a provider's text.
            begun: _, sent: _,
            // No personal data.
            round: _, failures: _, waiting_since: _, turns: _, nonce: _, was_resumed: _, first_nonce: _,
        }) = sending else { return };
        for Attempt { error, channel: _, at: _, provider_id: _, account: _ } in rejected {
            error.clear();
        }
        // A reason for manual review is still needed.
        if !*attention {
            trouble.clear();
        }
    }
}

/// Overwrites the erased people whom a gift no longer needs, in `gift` and in its other rows. The caller writes it.
pub(crate) fn erased_people(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if cx.level() < LEVEL_0_4 {
        return erased_people_before_level_4(cx, gift);
    }
    let before = gift.clone();
    phone_index::change_parties(cx, gift, Gift::scrub)?;
    let has_changed = *gift != before;
    if has_changed {
        gift.version = cx.generation().number();
    }
    if other_rows(cx, gift)? || has_changed { cx.erased() } else { Ok(()) }
}

fn erased_people_before_level_4(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if !gift.has_ended() {
        return Ok(());
    }
    if gift.erased {
        phone_index::change_parties(cx, gift, Gift::erase_sender)?;
    }
    if cx.has_level_0_3() {
        phone_index::change_parties(cx, gift, Gift::erase_recipient)?;
    } else {
        gift.recipient = Some(gift.recipient().erased());
    }
    notification::erase_addressees(cx, &gift.id)
}

/// Gives a gift another recipient. From feature level 4 on, nothing of the former one stays.
pub(crate) fn replace_recipient(cx: &mut Context, gift: &mut Gift, to: Party) -> Result<(), DomainError> {
    let (is_replaced, is_same) = (*gift.recipient() != to, may_be_same_person(gift.recipient(), &to));
    phone_index::change_parties(cx, gift, |gift| gift.recipient = Some(to))?;
    if !is_replaced || cx.level() < LEVEL_0_4 {
        return Ok(());
    }
    gift.clear_send_errors();
    other_rows(cx, gift)?;
    if !gift.recipient_erased {
        return Ok(());
    }
    if !is_same {
        (gift.recipient_erased, gift.former_recipient_erased) = (false, true);
    }
    cx.erased()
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
pub(crate) fn catch_up(cx: &mut Context, gift: &mut Gift) -> Result<bool, DomainError> {
    let before = gift.clone();
    if gift.holder > 1 {
        gift.clear_send_errors();
    }
    phone_index::change_parties(cx, gift, Gift::scrub)?;
    let has_changed = *gift != before;
    if other_rows(cx, gift)? || has_changed {
        cx.erased()?;
    }
    Ok(has_changed)
}

/// Keeps a new dead letter of a gift from preserving a person whom the gift no longer has.
pub(crate) fn after_dead_letter(cx: &mut Context, id: &str) -> Result<(), DomainError> {
    if cx.level() >= LEVEL_0_4
        && let Some(gift) = get(cx, cx.namespace(), id)?
        && other_rows(cx, &gift)?
        && gift.has_erasure()
    {
        cx.erased()?;
    }
    Ok(())
}

/// Removes the notifications of a gift that is about to be withdrawn. No later erasure can find it.
pub(crate) fn before_withdrawal(cx: &mut Context, id: &str) -> Result<(), DomainError> {
    if cx.level() >= LEVEL_0_4 {
        notification::delete_all(cx, id)?;
    }
    cx.erased()
}

/// Removes what the gift no longer has from its notifications, its send trigger and its payment. Returns whether
/// anything changed.
fn other_rows(cx: &mut Context, gift: &Gift) -> Result<bool, DomainError> {
    let is_owed = |one: &Notification| match one.news() {
        // Only the sender can deliver this gift.
        News::PassOn => gift.state() == State::Sent && one.holder == gift.holder,
        News::Withdrawn => one.holder != gift.holder && !gift.recipient_erased,
        _ => false,
    };
    let current =
        Current { gift: &gift.id, sender: gift.sender(), recipient: gift.recipient(), trouble: &gift.trouble };
    let mut has_changed = notification::redact(cx, &current, is_owed)?;
    if (gift.holder > 1 || gift.is_done_with_recipient())
        && let Some(payload) = cx.payload(&gift.send_trigger)?
    {
        has_changed |= cx.redact(&gift.send_trigger, payload)?;
    }
    if gift.erased
        && gift.has_ended()
        && let Some(mut payment) = payment::get(cx, cx.namespace(), &gift.id)?.filter(|found| !found.error.is_empty())
    {
        payment.error.clear();
        payment::save(cx, &payment)?;
        has_changed = true;
    }
    Ok(has_changed)
}
