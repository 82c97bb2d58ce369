//! Repairs gifts after a restore from a backup.
//!
//! The *lost cluster* is the one that was backed up. It ran on after the backup, so it may have sent, refunded or
//! redeemed a gift that looks unsent here. Such a gift is *in doubt*. Its *pre-restore* secrets are the link (the
//! recipient's secret URL) and the code that the lost cluster may have sent.
//!
//! The *gift key* encrypts and hashes links and codes. After a restore without it, the stored ones are *lost*: they no
//! longer work, and must be replaced.

use business::{Context, Refusal};
use bytes::Bytes;
use scheduler::domain::DomainError;

use super::lists::manual_review::{LINK_LOST_REASON, end_review_unless_link_lost};
use super::store::secrets;
use super::{
    Gift, GiftSecrets, State, add_history_event, change_state, request_review, require_for_update, save, start_refund,
};
use crate::base::apply_rules::ApplyRule;
use crate::base::{keys, triggers};
use crate::ledger::{self, Account};

/// Marks a gift so that executors check with the providers before they send it. `pre_restore_secrets` are a second link
/// and code that the lost cluster may have sent.
pub(crate) fn mark_possibly_sent(
    cx: &mut Context,
    id: &str,
    restored_at: u64,
    pre_restore_secrets: Option<GiftSecrets>,
) -> Result<(), DomainError> {
    let mut gift = require_for_update(cx, id)?;
    gift.restored_while_due_at = restored_at;
    if cx.has(ApplyRule::RestoreMarks) {
        let marks = gift.restore_marks.get_or_insert_default();
        if let Some(candidate) =
            pre_restore_secrets.filter(|_| gift.secrets.is_none() && marks.pre_restore_link_hash.is_empty())
            && let Some((link, code)) = candidate.link_and_code_if_valid()
            && secrets::try_add_to_indexes(cx, id, &candidate)?
        {
            // Store only the hashes. When several nodes restore the same partition, their ciphertexts differ.
            marks.pre_restore_link_hash = link.hash.clone();
            marks.pre_restore_code_hash = code.hash.clone();
        }
    }
    add_history_event(cx, &mut gift, "the cluster was restored; it may have been sent already");
    save(cx, &mut gift)
}

/// Records that no link of the gift works any more. A gift that is still to be sent is sent anew, without a search for
/// earlier messages. Any other needs manual review once it is SENT.
pub(crate) fn mark_gift_key_lost(cx: &mut Context, id: &str, restored_at: u64) -> Result<(), DomainError> {
    let mut gift = require_for_update(cx, id)?;
    let is_unsent = matches!(gift.state(), State::PendingPayment | State::Reserved | State::Sending);
    gift.restore_marks.get_or_insert_default().is_link_lost = gift.secrets.is_some();
    // The limit on resends must not delay the new link.
    gift.recent_resend_times.clear();
    if is_unsent {
        reset_for_new_link(cx, &mut gift, restored_at)?;
    }
    if gift.state().is_held_by_recipient() {
        // For a gift whose link is lost, this starts a review instead of ending one.
        end_review_unless_link_lost(cx, &mut gift)?;
    }
    add_history_event(cx, &mut gift, "the cluster was restored without the gift key");
    save(cx, &mut gift)
}

/// Gives up on the messages that the lost cluster may have sent. The gift's link and its idempotency keys are derived
/// from `restored_at` too, so it is sent with new ones.
pub(super) fn reset_for_new_link(cx: &mut Context, gift: &mut Gift, restored_at: u64) -> Result<(), DomainError> {
    gift.restore_marks.get_or_insert_default().new_link_decided_at = restored_at;
    // With 0, executors no longer search for messages of the lost cluster.
    gift.restored_while_due_at = 0;
    if let Some(send_progress) = &mut gift.send_progress {
        send_progress.attempt_in_flight = None;
        send_progress.newest_turn_nonce = 0;
    }
    unindex_pre_restore_secrets(cx, gift)
}

/// Replaces a link and a code that were lost with the gift key.
pub(super) fn replace_lost_secrets(
    cx: &mut Context,
    gift: &mut Gift,
    secrets: Option<&GiftSecrets>,
) -> Result<(), DomainError> {
    secrets::remove_from_indexes(cx, gift.secrets.as_ref().unwrap_or(&GiftSecrets::default()))?;
    unindex_pre_restore_secrets(cx, gift)?;
    // If `secrets` is `None`, the server built the command from an older version of the gift. It retries after the
    // collision error.
    if !secrets::try_add_to_indexes(cx, &gift.id, secrets.unwrap_or(&GiftSecrets::default()))? {
        return Err(Refusal::secret_collision("the code or link").into());
    }
    gift.secrets = secrets.cloned();
    after_secrets_replaced(cx, gift)
}

/// Gives the holder of a gift a new link and code in place of lost ones. The caller sends the link.
pub(super) fn renew_lost_link(
    cx: &mut Context,
    gift: &mut Gift,
    secrets: Option<&GiftSecrets>,
) -> Result<(), DomainError> {
    replace_lost_secrets(cx, gift, secrets)?;
    // A new link counts as a new holder, because the earlier messages prove nothing about its arrival.
    gift.holder_number += 1;
    gift.has_link_arrived = false;
    gift.restore_marks.get_or_insert_default().holder_number_after_renewal = gift.holder_number;
    add_history_event(cx, gift, "it got a new link and code");
    super::sending::undelivered::clear_link_undelivered_mark(cx, gift).map(drop)
}

/// Invalidates the pre-restore code of a gift that has got a new link and code, and ends its review for a lost link.
pub(super) fn after_secrets_replaced(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    let Some(marks) = &mut gift.restore_marks else { return Ok(()) };
    unindex_and_clear_hash(cx, &mut marks.pre_restore_code_hash, keys::gift_code_index)?;
    if std::mem::take(&mut marks.is_link_lost) && gift.trouble == LINK_LOST_REASON {
        gift.trouble.clear();
        end_review_unless_link_lost(cx, gift)?;
    }
    Ok(())
}

/// Removes the pre-restore link and code from the indexes.
pub(super) fn unindex_pre_restore_secrets(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    let Some(marks) = &mut gift.restore_marks else { return Ok(()) };
    unindex_and_clear_hash(cx, &mut marks.pre_restore_link_hash, keys::gift_link_index)?;
    unindex_and_clear_hash(cx, &mut marks.pre_restore_code_hash, keys::gift_code_index)
}

fn unindex_and_clear_hash(
    cx: &mut Context,
    hash: &mut Bytes,
    index_key: fn(&str, &[u8]) -> Vec<u8>,
) -> Result<(), DomainError> {
    if hash.is_empty() { Ok(()) } else { cx.delete(&index_key(cx.namespace(), &std::mem::take(hash))) }
}

/// Returns whether a restore found the gift due, and it is paid but still not known to be sent.
pub(super) fn may_have_been_sent(cx: &Context, gift: &Gift) -> bool {
    let is_unsent = matches!(gift.state(), State::Reserved | State::Sending | State::SendUnknown);
    cx.has(ApplyRule::RestoreMarks) && is_unsent && (gift.restored_while_due_at != 0 || gift.restore_marks.is_some())
}

/// Cancels a gift that is in doubt, although its send trigger may have fired. The lost cluster may have refunded it,
/// and this one must not send it unpaid.
pub(super) fn cancel_possibly_sent(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    // The refund comes from the ledger account that has the money: `Held` before sending begins, and then `InTransit`.
    let (new_state, account) = match gift.state() {
        State::Reserved => (State::Cancelled, Account::Held),
        _ => (State::Failed, Account::InTransit),
    };
    change_state(cx, gift, new_state, "cancelled after a restore")?;
    stop_sending(cx, gift)?;
    secrets::remove_from_indexes(cx, gift.secrets.as_ref().unwrap_or(&GiftSecrets::default()))?;
    unindex_pre_restore_secrets(cx, gift)?;
    end_review_unless_link_lost(cx, gift)?;
    start_refund(cx, gift, account, "the gift was cancelled").map(drop)
}

/// Records a redemption that the restore has lost. Its code may be unknown to this cluster, and the gift may have
/// expired since, or look unsent.
pub(crate) fn record_redemption_lost_in_restore(
    cx: &mut Context,
    id: &str,
    shop: String,
    operator: String,
) -> Result<(), DomainError> {
    let mut gift = require_for_update(cx, id)?;
    if gift.state() == State::Used {
        return Ok(());
    }
    if may_have_been_sent(cx, &gift) {
        stop_sending(cx, &gift)?;
        if gift.state() == State::Reserved {
            change_state(cx, &mut gift, State::Sending, "the lost cluster began to send it")?;
            ledger::post_movement(cx, id, Account::Held, Account::InTransit, gift.price_won())?;
        }
        change_state(cx, &mut gift, State::Sent, "the lost cluster sent it")?;
        ledger::post_movement(cx, id, Account::InTransit, Account::Delivered, gift.price_won())?;
    }
    if gift.state() == State::Sent {
        change_state(cx, &mut gift, State::Accepted, "it was accepted before the restore")?;
    }
    let description = format!("{} says that it was used before the restore", cx.truncate_text(operator, 64));
    change_state(cx, &mut gift, State::Used, &description)?;
    gift.shop = cx.truncate_text(shop, 64);
    triggers::cancel_and_clear_id(cx, &mut gift.reminder_or_expiry_trigger_id)?;
    end_review_unless_link_lost(cx, &mut gift)?;
    save(cx, &mut gift)
}

/// Ends a send trigger that may have fired, or become a dead letter.
pub(super) fn stop_sending(cx: &mut Context, gift: &Gift) -> Result<(), DomainError> {
    cx.drop_dead_letter(&gift.send_trigger_id)?;
    cx.abort_trigger(&gift.send_trigger_id)
}

/// Puts a gift whose send trigger has become a dead letter up for manual review, if the lost cluster may have sent it.
/// Returns whether it did. A refund would invalidate a link that its recipient may have.
pub(super) fn request_review_if_possibly_sent(cx: &mut Context, gift: &Gift) -> Result<bool, DomainError> {
    const REVIEW_REASON: &str = "it may have been sent before a restore: requeue its dead letter, or cancel it";
    let needs_review =
        gift.restored_while_due_at != 0 && gift.state() != State::SendUnknown && may_have_been_sent(cx, gift);
    if needs_review {
        request_review(cx, &gift.id, REVIEW_REASON)?;
    }
    Ok(needs_review)
}
