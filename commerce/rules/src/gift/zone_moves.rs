//! Moves a gift when new time zone data gives its local time another timestamp.

use business::{Business, CommandOutcome, Context, stored};
use scheduler::command::{LocalTime, Reschedule, When};
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};
use scheduler::upgrade::LEVEL_0_2;

use super::lists::time_index;
use super::{Gift, State, add_history_event, require_for_update, save, validate};
use crate::base::keys;

/// The [`Business`] that applies [`TimeZoneMove`]. It answers whether the gift has moved.
#[derive(Clone, Copy, Debug)]
pub struct TimeZoneMoveBusiness;

/// Moves an unsent gift to another timestamp. Does nothing if its time has changed or arrived in the meantime.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TimeZoneMove {
    #[prost(string, tag = "1")]
    pub gift_id: String,
    /// The current timestamp, in milliseconds.
    #[prost(uint64, tag = "2")]
    pub old_send_at: u64,
    /// The new timestamp. If it has passed, the gift is sent at once.
    #[prost(uint64, tag = "3")]
    pub new_send_at: u64,
    /// The gift's local time, with the new version of the zone data.
    #[prost(message, optional, tag = "4")]
    pub send_at_local: Option<LocalTime>,
}

impl Business for TimeZoneMoveBusiness {
    const ID_IN_LOG: u32 = 8;
    const FEATURE_LEVEL: u32 = LEVEL_0_2;
    type Command = TimeZoneMove;
    type Answer = bool;

    fn apply(cx: &mut Context, command: TimeZoneMove) -> Result<CommandOutcome<bool>, DomainError> {
        validate::check_local_time(command.send_at_local.as_ref())?;
        let mut gift = require_for_update(cx, &command.gift_id)?;
        let local_times = gift.send_at_local.as_ref().zip(command.send_at_local.as_ref());
        let is_same_local_time = local_times
            .is_some_and(|(old, new)| *old == LocalTime { tzdb_version: old.tzdb_version.clone(), ..new.clone() });
        if !is_unsent(&gift) || gift.send_at != command.old_send_at || !is_same_local_time {
            return Ok(CommandOutcome::applied(false));
        }
        // `Reserved` means paid and waiting for its send time. An unpaid gift has no send trigger yet.
        if gift.state() == State::Reserved {
            let reschedule = Reschedule {
                namespace: cx.namespace().to_owned(),
                id: gift.send_trigger_id.clone(),
                when: Some(When::At(command.new_send_at)),
                local_time: command.send_at_local.clone(),
                ..Reschedule::default()
            };
            // The inner error means that it is too late to move the trigger.
            if cx.reschedule_trigger(reschedule)?.is_err() {
                return Ok(CommandOutcome::applied(false));
            }
        }
        time_index::set_send_time_and_reindex(cx, &mut gift, command.new_send_at)?;
        gift.send_at_local = command.send_at_local;
        add_history_event(cx, &mut gift, "moved, because the rules of its time zone have changed");
        save(cx, &mut gift)?;
        Ok(CommandOutcome::applied(true))
    }
}

/// An unsent gift that has a local time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalTimeGift {
    pub namespace: String,
    pub id: String,
    /// The timestamp that the local time was resolved to, in milliseconds.
    pub send_at: u64,
    pub send_at_local: LocalTime,
}

/// Scans the next `rows_max` gifts of all namespaces. Returns the unsent ones that have a local time, and the key to
/// continue at if there may be more.
pub fn scan_local_time_gifts(
    rows: &dyn Read,
    from: Option<&[u8]>,
    rows_max: usize,
) -> Result<(Vec<LocalTimeGift>, Option<Vec<u8>>), StoreError> {
    let (gifts, next) = stored::scan_table_page::<Gift>(rows, "gift", keys::GIFT, from, rows_max)?;
    let unsent = gifts.into_iter().filter(|(_, gift)| is_unsent(gift));
    let to_local_gift = |(namespace, gift): (String, Gift)| {
        Some(LocalTimeGift { namespace, id: gift.id, send_at: gift.send_at, send_at_local: gift.send_at_local? })
    };
    Ok((unsent.filter_map(to_local_gift).collect(), next))
}

fn is_unsent(gift: &Gift) -> bool {
    matches!(gift.state(), State::PendingPayment | State::Reserved)
}
