//! Asks for confirmation before sold tickets get a later start or expiry.
//!
//! A later date extends the period in which buyers can get a refund, or use their tickets. Once it has been in force
//! for an hour, the buyers keep the extension even if the date is changed back.

use prost_types::Timestamp;
use proto::sale::v1::{Item, Sale};
use proto::v1::LocalTime;

use crate::common::failure::Failure;
use crate::common::output::Format;
use crate::common::table::escape_controls;
use crate::common::{ConfirmOption, timestamp, when};

/// Asks only on a terminal. A script gets the server's warning afterwards.
pub(super) fn ask_to_confirm_postponement(
    confirm: ConfirmOption,
    format: Format,
    before: &Sale,
    after: &Sale,
) -> Result<(), Failure> {
    let postponements = describe_postponements(before, after);
    if postponements.is_empty() || !confirm.can_prompt_user(format) {
        return Ok(());
    }
    // The argument names the action that the prompt asks about.
    confirm.require_confirmation(&format!(
        "after an hour, extending the refunds or the validity of sold tickets ({})",
        postponements.join("; ")
    ))
}

fn describe_postponements(before: &Sale, after: &Sale) -> Vec<String> {
    // `show` is the id of the performance of which the item is a price class. `held` counts the units of unpaid orders.
    let is_ticket = |item: &Item| item.starts_at.is_some() || !item.seats.is_empty() || !item.show.is_empty();
    let mut postponements = Vec::new();
    for old in before.items.iter().filter(|old| is_ticket(old) && old.sold + old.held > 0) {
        let Some(new) = after.items.iter().find(|new| new.id == old.id) else { continue };
        let id = escape_controls(&old.id);
        for (event, old_time, new_time) in [
            ("starts", old.starts_at, resolve_time(new.starts_at, new.starts_at_local.as_ref())),
            ("expires", old.valid_until, resolve_time(new.valid_until, new.valid_until_local.as_ref())),
        ] {
            if new_time.map(|at| at.seconds) > old_time.map(|at| at.seconds) {
                postponements.push(format!("{id} {event} {}", timestamp::format_with_relative(new_time)));
            }
        }
        if old.valid_days != 0 && new.valid_days > old.valid_days {
            postponements.push(format!("{id} is valid for {} days", new.valid_days));
        }
    }
    postponements
}

/// Returns `None` for a local time that cannot be resolved, which the server rejects.
fn resolve_time(at: Option<Timestamp>, local: Option<&LocalTime>) -> Option<Timestamp> {
    at.or_else(|| {
        // The option name is empty, because it appears only in the error, which is discarded.
        local.and_then(|time| when::parse_as_timestamp("", &format!("{} {}", time.date_time, time.time_zone)).ok())
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_later_dates_of_sold_tickets_are_questioned() {
        let sale =
            |item: Value| -> Sale { crate::common::json::to_message(json!({ "items": [item] })).expect("a sale") };
        let before =
            |sold| sale(json!({ "id": "a", "sold": sold, "validDays": 1, "startsAt": "2027-03-31T10:00:00Z" }));
        let on = |at| json!({ "id": "a", "startsAtLocal": { "dateTime": at, "timeZone": "Asia/Seoul" } });
        for (sold, item, questions) in [
            (1, on("2028-03-31T19:00"), 1),
            (0, on("2028-03-31T19:00"), 0),
            (1, on("2027-03-31T19:00"), 0),
            (1, on("2027-03-01T19:00"), 0),
            (1, json!({ "id": "a", "validDays": 400 }), 1),
            (1, json!({ "id": "a", "validUntil": "2028-01-01T00:00:00Z" }), 1),
        ] {
            assert_eq!(
                describe_postponements(&before(sold), &sale(item.clone())).len(),
                questions,
                "{sold} sold, {item}"
            );
        }
    }
}
