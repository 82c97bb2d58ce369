//! Erases a sender or a recipient from gifts. The gifts are paid for, so they are still delivered and can be used. An
//! erasure therefore only marks them. Each time that a marked gift is saved, the personal data that it no longer needs
//! is overwritten ([`redaction`](super::redaction)).

use business::{Context, Refusal};
use scheduler::domain::DomainError;

use crate::base::apply_rules::ApplyRule;
use crate::gift::lists::phone_index;
use crate::gift::lists::read::{get, list_by_sender};
use crate::gift::{Gift, require_for_update, save};

/// The most gifts that one command overwrites.
pub const ERASE_GIFTS_MAX: usize = 100;

/// Erases one person from gifts: from all of them, or from none if one has changed since the leader read it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Erase {
    /// True if the person is the recipient of these gifts, false if the sender.
    #[prost(bool, tag = "1")]
    pub as_recipient: bool,
    /// At most [`ERASE_GIFTS_MAX`] gifts.
    #[prost(message, repeated, tag = "2")]
    pub gifts: Vec<GiftVersion>,
}

/// A gift as the leader read it. Another version may have another recipient.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GiftVersion {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(uint64, tag = "2")]
    pub version: u64,
}

/// Marks the listed gifts as erased. Returns false, and changes nothing, if one of them has another version.
pub(crate) fn erase(cx: &mut Context, command: &Erase) -> Result<bool, DomainError> {
    if command.gifts.len() > ERASE_GIFTS_MAX {
        return Err(Refusal::invalid("gifts", format!("at most {ERASE_GIFTS_MAX}")).into());
    }
    for expected in &command.gifts {
        // `get` only reads. `require_for_update`, below, loads the gift for a change.
        if get(cx, cx.namespace(), &expected.id)?.is_none_or(|gift| gift.version != expected.version) {
            return Ok(false);
        }
    }
    for expected in &command.gifts {
        let mut gift = require_for_update(cx, &expected.id)?;
        if command.as_recipient {
            gift.recipient_erased = true;
        } else {
            mark_sender_erased(cx, &mut gift)?;
        }
        save(cx, &mut gift)?;
    }
    // Even without a gift, the files may contain the person: as a former recipient, or in a rejected command.
    cx.request_scrub()?;
    Ok(true)
}

/// Marks up to [`ERASE_GIFTS_MAX`] of an erased user's gifts, newest first. Unless `before` is 0, they were created
/// before the command with that generation. Returns the `before` of the next call, or 0 if no gifts are left.
pub(crate) fn erase_sender_from_gifts(cx: &mut Context, sender: &str, before: u64) -> Result<u64, DomainError> {
    let gifts = list_by_sender(cx, cx.namespace(), sender, before, ERASE_GIFTS_MAX)?;
    let continue_before = gifts.last().map_or(0, |last| last.created_generation);
    for listed_gift in gifts.iter().filter(|gift| !gift.sender_erased) {
        let mut gift = require_for_update(cx, &listed_gift.id)?;
        mark_sender_erased(cx, &mut gift)?;
        save(cx, &mut gift)?;
        cx.request_scrub()?;
    }
    Ok(continue_before)
}

fn mark_sender_erased(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    gift.sender_erased = true;
    if gift.state().is_held_by_recipient() && !cx.has(ApplyRule::RedactOnEveryWrite) {
        phone_index::change_parties_and_reindex(cx, gift, Gift::erase_sender)?;
    }
    Ok(())
}
