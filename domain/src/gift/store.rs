//! Loads, changes and saves the row of a gift.

use scheduler::domain::DomainError;

use crate::base::context::Context;
use crate::base::keys;
use crate::base::refusal::Refusal;

use super::personal_data::scrub;
use super::record::{Event, Gift};
use super::{State, announce, prepared};

/// Returns a gift that the command may change. If it is prepared, this settles it first.
pub(super) fn load(cx: &mut Context, id: &str) -> Result<Option<Gift>, DomainError> {
    let mut found = cx.get("gift", &keys::gift(cx.namespace(), id))?;
    if let Some(gift) = &mut found {
        prepared::settle(cx, gift)?;
    }
    Ok(found)
}

/// Like [`load`], but rejects with NOT_FOUND.
pub(super) fn find(cx: &mut Context, id: &str) -> Result<Gift, DomainError> {
    Ok(load(cx, id)?.ok_or_else(|| Refusal::not_found("gift"))?)
}

/// Loads the gift of a link or a code, or rejects with NOT_FOUND for `what`.
pub(super) fn find_by(cx: &mut Context, key: &[u8], what: &str) -> Result<Gift, DomainError> {
    let id = cx.raw(key)?.ok_or_else(|| Refusal::not_found(what))?;
    let id = std::str::from_utf8(&id).map_err(|_| DomainError::Halt(format!("the {what} of a gift cannot be read")))?;
    let gift = find(cx, id)?;
    // The link and code of a prepared gift do not work before its first turn.
    if gift.draw.is_some() { Ok(gift) } else { Err(Refusal::not_found(what).into()) }
}

/// Writes the gift with a new version.
pub(super) fn save(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    gift.version = cx.generation().number();
    write(cx, gift)
}

/// Writes the gift, schedules the event for its change, and notifies watchers.
pub(super) fn write(cx: &mut Context, gift: &mut Gift) -> Result<(), DomainError> {
    if gift.has_erasure() {
        if cx.has_level_0_3() {
            // The hash has no key, so trying all phone numbers against it would reveal an erased one.
            gift.fingerprint = 0;
        }
        scrub::erased_people(cx, gift)?;
    }
    announce::changes(cx, gift)?;
    let key = keys::gift(cx.namespace(), &gift.id);
    cx.put(&key, gift)?;
    cx.changed(&watched(&gift.id));
    Ok(())
}

/// Returns the id under which watchers learn of a gift's changes. It cannot collide with a trigger id.
pub fn watched(gift: &str) -> String {
    format!("gift {gift}")
}

/// Moves the gift to the state `to` and records the event. Rejects an invalid transition.
pub(super) fn change_state(cx: &Context, gift: &mut Gift, to: State, what: &str) -> Result<(), Refusal> {
    if !gift.state().leads_to(to) {
        return Err(Refusal::wrong_state(gift.state(), to));
    }
    gift.state = to.into();
    add_event(cx, gift, what);
    Ok(())
}

/// Appends an event to the gift's history.
pub(super) fn add_event(cx: &Context, gift: &mut Gift, what: &str) {
    let (at, log_index) = (cx.now().as_millis(), cx.index());
    gift.push_event(Event { at, state: gift.state, what: what.to_owned(), log_index });
}

pub(super) fn expect_version(gift: &Gift, expected: u64) -> Result<(), Refusal> {
    if expected == 0 || expected == gift.version { Ok(()) } else { Err(Refusal::version(gift.version)) }
}
