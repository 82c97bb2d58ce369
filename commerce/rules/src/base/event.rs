//! Events for the seller, the company that offers the gifts and sales. An event is a trigger whose JSON payload reports
//! a change of a gift or an order, in a topic that the seller has chosen.

use business::{Context, Refusal};
use scheduler::command::Label;
use scheduler::domain::DomainError;
use scheduler::lane::Class;

use crate::base::apply_rules::ApplyRule;
use crate::base::triggers::{self, Purpose, TriggerPlan};

/// An event to be scheduled.
pub(crate) struct SellerEvent<'a> {
    /// The value of the label `event`, such as `gift.sent`.
    pub name: &'a str,
    /// The gift, order or sale that the event is about, as a [subject](crate::subject).
    pub subject: &'a str,
    /// Distinguishes the event's trigger from the other triggers of its subject.
    pub purpose: Purpose,
    pub topic: &'a str,
    pub payload: Vec<u8>,
}

/// Schedules an event that is due at once. Its trigger has the label `event`.
pub(crate) fn schedule(cx: &mut Context, event: SellerEvent<'_>) -> Result<(), DomainError> {
    let SellerEvent { name, subject, purpose, topic, payload } = event;
    // 36 attempts, with delays that grow from a second to an hour, cover a day in which the seller's handler fails.
    let retry = triggers::retry_policy(36, 1_000, 3_600_000);
    let plan =
        TriggerPlan { subject, purpose, topic, due: cx.now(), local_time: None, payload, class: Class::Normal, retry };
    let mut trigger = triggers::to_schedule_command(cx, plan);
    if cx.has(ApplyRule::NamedEvents) {
        // Labels are sorted by key, and this one precedes those of the subject.
        trigger.labels.insert(0, Label { key: "event".to_owned(), value: name.to_owned() });
    }
    cx.schedule(trigger)
}

/// Validates a topic that the seller has chosen. It may be empty.
pub(crate) fn check_optional_topic(field: &str, topic: &str) -> Result<(), Refusal> {
    if topic.len() > 64 || !topic.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte)) {
        return Err(Refusal::invalid(field, "1 to 64 characters of [A-Za-z0-9_.-]"));
    }
    if ["bosingak.", "payment.", "gift.", "notify."].iter().any(|reserved_prefix| topic.starts_with(reserved_prefix)) {
        return Err(Refusal::invalid(field, "one that does not begin with bosingak., payment., gift. or notify."));
    }
    Ok(())
}

/// Encodes a payload. Fields are written in the order of their declaration, so all replicas write the same bytes.
pub(crate) fn encode_json(payload: &impl serde::Serialize) -> Result<Vec<u8>, DomainError> {
    serde_json::to_vec(payload).map_err(|error| DomainError::Halt(format!("an event cannot be encoded: {error}")))
}

/// Formats a timestamp as the HTTP API does.
pub(crate) fn format_rfc3339(ms: u64) -> String {
    // The casts lose nothing, because timestamps end in the year 10000.
    prost_types::Timestamp { seconds: (ms / 1_000) as i64, nanos: (ms % 1_000) as i32 * 1_000_000 }.to_string()
}

#[cfg(test)]
mod tests {
    #[test]
    fn timestamps_have_milliseconds_only_if_needed() {
        for (ms, expected) in
            [(1_803_870_000_000, "2027-03-01T03:00:00Z"), (1_803_870_000_042, "2027-03-01T03:00:00.042Z")]
        {
            assert_eq!(super::format_rfc3339(ms), expected);
        }
    }
}
