//! Limits on the fields and times of a gift. The server checks them first, with better messages, but apply does not
//! rely on that.

use business::{Context, Refusal, text};
use scheduler::command::LocalTime;
use scheduler::time::{Delay, Timestamp};

use super::{Party, Reserve};
use crate::product;

/// The shortest time between reserving and sending a gift.
pub const SEND_AHEAD_MIN: Delay = Delay::from_secs(600);
/// The longest time between reserving and sending: a leap year.
pub const SEND_AHEAD_MAX: Delay = Delay::from_days(366);
/// A gift can be changed until this long before it is sent.
pub const EDIT_CUTOFF_BEFORE_SEND: Delay = Delay::from_secs(3_600);
/// The maximum length of a message, in characters.
pub const MESSAGE_CHARS_MAX: usize = 500;
/// The maximum length of a person's name, in characters.
pub const NAME_CHARS_MAX: usize = 60;

fn require(is_valid: bool, field: &str, expected: &str) -> Result<(), Refusal> {
    if is_valid { Ok(()) } else { Err(Refusal::invalid(field, expected)) }
}

/// Validates a reservation.
pub(super) fn check_reservation(command: &Reserve, now: Timestamp) -> Result<(), Refusal> {
    check_id("gift_id", &command.gift_id)?;
    let sender = command.sender.as_ref().ok_or_else(|| Refusal::invalid("sender", "present"))?;
    require(
        (1..=64).contains(&sender.id.len()) && sender.id.bytes().all(|byte| byte.is_ascii_graphic()),
        "sender.id",
        "1..64 printable ASCII characters",
    )?;
    check_party("sender", sender)?;
    let recipient = command.recipient.as_ref().ok_or_else(|| Refusal::invalid("recipient", "present"))?;
    check_party("recipient", recipient)?;
    check_recipient_or_sender_reachable(recipient, sender)?;
    check_message(&command.message)?;
    check_local_time(command.send_at_local.as_ref())?;
    check_send_time(command.send_at, now)
}

/// Requires that the gift's secret URL can reach the recipient, or the sender who then forwards it.
pub(super) fn check_recipient_or_sender_reachable(recipient: &Party, sender: &Party) -> Result<(), Refusal> {
    require(
        !recipient.gift_delivery_channels().is_empty() || !sender.notification_channels().is_empty(),
        "recipient",
        "a phone number, Kakao id or e-mail address, or a sender with one who can pass the link on",
    )
}

pub(super) fn check_id(field: &str, id: &str) -> Result<(), Refusal> {
    let has_valid_chars = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    require(has_valid_chars && (1..=64).contains(&id.len()), field, "1..64 characters of [A-Za-z0-9_-]")
}

pub(super) fn check_message(message: &str) -> Result<(), Refusal> {
    require(text::fits_code_point_limit(message, MESSAGE_CHARS_MAX), "message", "at most 500 characters")
}

pub(super) fn check_send_time(send_at: u64, now: Timestamp) -> Result<(), Refusal> {
    let at = Timestamp::from_millis(send_at);
    let is_in_range = at >= now.after(SEND_AHEAD_MIN) && at <= now.after(SEND_AHEAD_MAX);
    require(is_in_range, "send_at", "10 minutes to 366 days ahead of the cluster's time")
}

/// Requires that the local time fits in a trigger. The trigger is scheduled after the payment, when it is too late to
/// reject.
pub(super) fn check_local_time(local: Option<&LocalTime>) -> Result<(), Refusal> {
    let fits =
        |local: &LocalTime| local.date_time.len() <= 64 && local.zone.len() <= 64 && local.tzdb_version.len() <= 64;
    require(local.is_none_or(fits), "local", "at most 64 bytes in each field")
}

/// Validates a sender or recipient. `field` is its name in the request.
pub fn check_party(field: &str, party: &Party) -> Result<(), Refusal> {
    let require = |is_valid: bool, name: &str, expected: &str| require(is_valid, &format!("{field}.{name}"), expected);
    require(party.id.len() <= 64, "id", "at most 64 bytes")?;
    require(text::fits_code_point_limit(&party.name, NAME_CHARS_MAX), "name", "at most 60 characters")?;
    require(party.phone.is_empty() || is_e164(&party.phone), "phone", "E.164, such as +821012345678, or none")?;
    require(party.kakao.len() <= 64, "kakao", "at most 64 bytes")?;
    require(party.email.len() <= 254, "email", "at most 254 bytes")?;
    require(party.push_token.len() <= 512, "push_token", "at most 512 bytes")?;
    require(party.time_zone.len() <= 64, "zone", "an IANA name of at most 64 bytes")?;
    require(party.language.len() <= 16, "language", "ko or en")
}

fn is_e164(phone: &str) -> bool {
    let Some(digits) = phone.strip_prefix('+') else { return false };
    (8..=15).contains(&digits.len()) && !digits.starts_with('0') && digits.bytes().all(|byte| byte.is_ascii_digit())
}

/// The longest validity of a gift's code, including the rest of the day of sending in any time zone.
const VALIDITY_MAX: Delay = Delay::from_days(product::VALID_DAYS_MAX as u64 + 2);

/// Validates the expiry and the reminders of a gift that is sent now.
pub(crate) fn check_expiry_and_reminders(cx: &Context, expires_at: u64, remind_at: &[u64]) -> Result<(), Refusal> {
    let at = Timestamp::from_millis(expires_at);
    let is_in_range = at > cx.now() && at <= cx.now().after(VALIDITY_MAX);
    let are_reminders_in_order = remind_at.is_sorted() && remind_at.iter().all(|at| *at < expires_at);
    if !is_in_range || !are_reminders_in_order || remind_at.len() > 8 {
        return Err(Refusal::invalid(
            "expires_at",
            "after now, at most 3,652 days, and after each of at most 8 reminders",
        ));
    }
    Ok(())
}
