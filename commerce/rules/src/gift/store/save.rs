//! Changes and saves the row of a gift.

use business::{Context, Refusal};
use scheduler::domain::DomainError;

use super::seller_events;
use crate::base::apply_rules::ApplyRule;
use crate::base::keys;
use crate::gift::personal_data::redaction;
use crate::gift::{Event, Gift, State};

/// Writes the gift with a new version.
pub(crate) fn save(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    gift.version = cx.generation().number();
    save_keeping_version(cx, gift)
}

/// Writes the gift and notifies watchers. If its state or holder has changed, also schedules the event trigger that
/// informs the seller.
pub(crate) fn save_keeping_version(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if gift.has_erased_party() {
        if cx.has(ApplyRule::EraseIdentifiers) {
            // The fingerprint is an unkeyed hash of the request that reserved the gift. Hashing that request with every
            // possible phone number would reveal the erased one.
            gift.reservation_fingerprint = 0;
        }
        redaction::remove_erased_people(cx, gift)?;
    }
    redaction::remove_former_holder_if_unusable(cx, gift)?;
    seller_events::schedule_change_event(cx, gift)?;
    let key = keys::gift(cx.namespace(), &gift.id);
    cx.put(&key, gift)?;
    cx.notify_watchers(&watch_id(&gift.id));
    Ok(())
}

/// Returns the id under which watchers learn of a gift's changes. It cannot collide with a trigger id.
pub fn watch_id(gift_id: &str) -> String {
    format!("gift {gift_id}")
}

/// Moves the gift to the state `to` and records the event. Rejects an invalid transition.
pub(crate) fn change_state(cx: &Context, gift: &mut Gift, to: State, description: &str) -> Result<(), Refusal> {
    if !gift.state().can_transition_to(to) {
        return Err(Refusal::wrong_state(gift.state(), to));
    }
    gift.state = to.into();
    add_history_event(cx, gift, description);
    Ok(())
}

/// Appends an event to the gift's history.
pub(crate) fn add_history_event(cx: &Context, gift: &mut Gift, description: &str) {
    gift.push_event(Event {
        at: cx.now().as_millis(),
        state: gift.state,
        description: description.to_owned(),
        log_index: cx.log_index(),
    });
}

/// Rejects a command that expects another version of the gift. 0 matches any.
pub(crate) fn check_expected_version(gift: &Gift, expected: u64) -> Result<(), Refusal> {
    if expected == 0 || expected == gift.version { Ok(()) } else { Err(Refusal::version_mismatch(gift.version)) }
}
