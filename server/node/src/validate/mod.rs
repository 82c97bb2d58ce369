//! Validates the fields of requests: names, sizes, labels and ranges. It does no I/O. Each error names the field's
//! path.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::Duration;

use business::expectation::{Bounds, Expectation, RangeUnit};
use business::text::CODE_POINTS_PER_CHAR_MAX;
use sha2::{Digest, Sha256};

use crate::error::{Error, Violation};

pub const PAYLOAD_BYTES_MAX: usize = 64 * 1024;
pub const ID_CHARS_MAX: usize = 128;
/// The limit for the name of a namespace or a topic.
pub const NAME_CHARS_MAX: usize = 64;
pub const SHARD_KEY_BYTES_MAX: usize = 128;
/// The limit on the labels of one trigger.
pub const LABELS_MAX: usize = 16;
pub const LABEL_KEY_CHARS_MAX: usize = 63;
pub const LABEL_VALUE_CHARS_MAX: usize = 255;
pub const BATCH_ITEMS_MAX: usize = 1_000;
/// An executor's error text is truncated to this length.
pub const ERROR_CHARS_MAX: usize = 1_024;
/// The limit for the name of an executor.
pub const EXECUTOR_CHARS_MAX: usize = 128;
/// The limit on the topics that one executor subscribes to.
pub const EXECUTOR_TOPICS_MAX: usize = 64;

/// The prefix of the ids, topics and executor names that are reserved for the server.
pub const INTERNAL_NAME_PREFIX: &str = "bosingak.";
/// The prefixes of the ids that the server generates for callers' work: occurrences of series, and debounced calls.
const GENERATED_ID_PREFIXES: [&str; 2] = [business::series::WORK_ID_PREFIX, "bosingak.debounce."];

/// Returns whether a trigger is a caller's work, and not that of a gift, an order or the server.
pub fn is_application_trigger(id: &str) -> bool {
    !id.starts_with(INTERNAL_NAME_PREFIX) || GENERATED_ID_PREFIXES.iter().any(|prefix| id.starts_with(prefix))
}
/// The namespace of the server's own triggers.
pub const SERVER_INTERNAL_NAMESPACE: &str = "bosingak";

/// The namespace of a request that names none.
pub const DEFAULT_NAMESPACE: &str = "default";

/// The invalid fields of a request. They are collected, so that one error reports them all.
#[derive(Debug, Default)]
pub struct Violations {
    violations: Vec<Violation>,
    prefix: String,
}

impl Violations {
    pub fn new() -> Violations {
        Violations::default()
    }

    /// Returns an empty collection whose field paths get this prefix, such as `items[3].`.
    pub fn with_prefix(prefix: impl Into<String>) -> Violations {
        Violations { violations: Vec::new(), prefix: prefix.into() }
    }

    /// Runs `checks`, and returns their value, or [`Error::Invalid`] with all invalid fields.
    pub fn run_checks<T>(checks: impl FnOnce(&mut Violations) -> T) -> Result<T, Error> {
        let mut violations = Violations::new();
        let value = checks(&mut violations);
        violations.into_result(value)
    }

    /// Records an invalid field.
    pub fn push(&mut self, field: &str, description: impl Into<String>) {
        self.push_violation(Violation::new(field, description));
    }

    /// Records an invalid field with the rule that it broke.
    pub fn push_unmet(&mut self, field: &str, expectation: Expectation, description: impl Into<String>) {
        self.push_violation(Violation { expectation: Some(expectation), ..Violation::new(field, description) });
    }

    /// Records a field whose value or size is out of bounds.
    pub fn push_out_of_bounds(&mut self, field: &str, bounds: Bounds, actual: impl Display) {
        self.push_unmet(field, Expectation::Within(bounds), format!("expected {bounds}, got {actual}"));
    }

    fn push_violation(&mut self, mut violation: Violation) {
        violation.field.insert_str(0, &self.prefix);
        self.violations.push(violation);
    }

    /// Records an invalid field unless the condition holds.
    pub fn require(&mut self, is_valid: bool, field: &str, description: impl FnOnce() -> String) {
        if !is_valid {
            self.push(field, description());
        }
    }

    /// Checks a number, or the size of a field, such as its number of bytes or items.
    pub fn check_count(&mut self, field: &str, count: usize, range: RangeInclusive<usize>, unit: RangeUnit) {
        if !range.contains(&count) {
            self.push_out_of_bounds(field, unit.within(range), count);
        }
    }

    /// Records the invalid fields that another check found, and returns its value if it found none. Any other error is
    /// returned.
    pub fn collect_violations_from<T>(&mut self, checked: Result<T, Error>) -> Result<Option<T>, Error> {
        match checked {
            Err(Error::Invalid(violations)) => {
                violations.into_iter().for_each(|violation| self.push_violation(violation));
                Ok(None)
            }
            checked => checked.map(Some),
        }
    }

    /// Returns `value`, or [`Error::Invalid`] with all invalid fields.
    pub fn into_result<T>(self, value: T) -> Result<T, Error> {
        if self.violations.is_empty() { Ok(value) } else { Err(Error::Invalid(self.violations)) }
    }

    /// Checks and returns a namespace. Empty means [`DEFAULT_NAMESPACE`].
    pub fn check_namespace_or_default(&mut self, field: &str, namespace: String) -> String {
        if namespace.is_empty() {
            return DEFAULT_NAMESPACE.into();
        }
        let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if namespace.len() > NAME_CHARS_MAX || !namespace.bytes().all(allowed) {
            self.push_out_of_bounds(
                field,
                RangeUnit::NamespaceChars.within(1..=NAME_CHARS_MAX),
                quote_value(&namespace),
            );
        }
        namespace
    }

    /// Checks the id of a trigger.
    pub fn check_trigger_id(&mut self, field: &str, id: &str) {
        let fits = (1..=ID_CHARS_MAX).contains(&id.len());
        if !fits || !id.bytes().all(|byte| byte.is_ascii_graphic()) {
            self.push_out_of_bounds(field, RangeUnit::AsciiChars.within(1..=ID_CHARS_MAX), quote_value(id));
        }
    }

    /// Checks the name of a topic.
    pub fn check_topic(&mut self, field: &str, topic: &str) {
        let fits = (1..=NAME_CHARS_MAX).contains(&topic.len());
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
        if !fits || !topic.bytes().all(allowed) {
            self.push_out_of_bounds(field, RangeUnit::TopicChars.within(1..=NAME_CHARS_MAX), quote_value(topic));
        }
    }

    /// Rejects the server's own namespace. Triggers in it would be missing from the counts that users see.
    pub fn reject_reserved_namespace(&mut self, field: &str, namespace: &str) {
        if namespace == SERVER_INTERNAL_NAMESPACE {
            let description = format!("expected a namespace other than {SERVER_INTERNAL_NAMESPACE}, which is reserved");
            self.push_unmet(field, Expectation::NotReserved, description);
        }
    }

    /// Rejects a name that is reserved for the server.
    pub fn reject_reserved_name(&mut self, field: &str, name: &str) {
        if name.starts_with(INTERNAL_NAME_PREFIX) {
            let description = format!(
                "expected a name that does not begin with {INTERNAL_NAME_PREFIX}, which is reserved, got {}",
                quote_value(name)
            );
            self.push_unmet(field, Expectation::NotReserved, description);
        }
    }

    /// Checks the id of an existing trigger like [`reject_reserved_name`](Self::reject_reserved_name), but allows the
    /// ids that the server generates for callers' work.
    pub fn reject_internal_id(&mut self, field: &str, id: &str) {
        if !is_application_trigger(id) {
            self.reject_reserved_name(field, id);
        }
    }

    /// Checks a shard key. An empty one is valid, and means that the id is used.
    pub fn check_shard_key(&mut self, field: &str, key: &str) {
        self.check_count(field, key.len(), 0..=SHARD_KEY_BYTES_MAX, RangeUnit::Bytes);
    }

    /// Checks the length of a single-line text, such as a name, and returns the normalized form that is stored. Returns
    /// an empty string if it is invalid.
    pub fn check_and_normalize_single_line(
        &mut self,
        field: &str,
        given: &str,
        chars: RangeInclusive<usize>,
    ) -> String {
        self.check_and_normalize(field, given, chars, input::text::normalize_single_line)
    }

    /// Like [`Self::check_and_normalize_single_line`], for a text that may have several lines.
    pub fn check_and_normalize_multiline(&mut self, field: &str, given: &str, chars_max: usize) -> String {
        self.check_and_normalize(field, given, 0..=chars_max, input::text::normalize_multiline)
    }

    fn check_and_normalize(
        &mut self,
        field: &str,
        given: &str,
        chars: RangeInclusive<usize>,
        normalize: fn(&str) -> String,
    ) -> String {
        let (min, max) = chars.into_inner();
        if given.len() > PAYLOAD_BYTES_MAX {
            self.push_out_of_bounds(field, RangeUnit::Chars.within(min..=max), format!("{} bytes", given.len()));
            return String::new();
        }
        let text = normalize(given);
        // `count` is in visible characters, each of which may consist of many code points.
        let count = input::text::grapheme_count(&text);
        let code_points = text.chars().count();
        let code_points_max = max * CODE_POINTS_PER_CHAR_MAX;
        if !(min..=max).contains(&count) {
            self.push_out_of_bounds(field, RangeUnit::Chars.within(min..=max), count);
        } else if code_points > code_points_max {
            self.push(
                field,
                format!(
                    "expected fewer combined emoji or accents: at most {code_points_max} code points, got {code_points}"
                ),
            );
        } else {
            return text;
        }
        String::new()
    }

    pub fn check_payload(&mut self, field: &str, payload: &[u8]) {
        self.check_count(field, payload.len(), 0..=PAYLOAD_BYTES_MAX, RangeUnit::Bytes);
        self.reject_encryption_marker(field, payload);
    }

    /// Rejects a payload that would be mistaken for an encrypted ("sealed") one.
    pub fn reject_encryption_marker(&mut self, field: &str, payload: &[u8]) {
        self.require(!scheduler::command::encrypted_payload::is_encrypted(payload), field, || {
            "expected a plain payload, got one that begins with the marker of sealed payloads".into()
        });
    }

    pub fn check_labels(&mut self, field: &str, labels: &BTreeMap<String, String>) {
        self.check_count(field, labels.len(), 0..=LABELS_MAX, RangeUnit::Labels);
        for (key, value) in labels.iter().take(LABELS_MAX) {
            if !(1..=LABEL_KEY_CHARS_MAX).contains(&key.chars().count()) {
                let bounds = RangeUnit::Chars.within(1..=LABEL_KEY_CHARS_MAX);
                let description = format!("expected keys of {bounds}, got {}", quote_value(key));
                self.push_unmet(field, Expectation::Within(bounds), description);
            }
            self.check_count(
                &format!("{field}[{}]", quote_value(key)),
                value.chars().count(),
                0..=LABEL_VALUE_CHARS_MAX,
                RangeUnit::Chars,
            );
        }
    }

    /// Checks the name of an executor.
    pub fn check_executor_name(&mut self, field: &str, executor: &str) {
        let fits = (1..=EXECUTOR_CHARS_MAX).contains(&executor.chars().count());
        if !fits || executor.chars().any(char::is_control) {
            self.push_out_of_bounds(field, RangeUnit::Chars.within(1..=EXECUTOR_CHARS_MAX), quote_value(executor));
        }
        self.reject_reserved_name(field, executor);
    }

    /// Checks the topics that an executor subscribes to.
    pub fn check_executor_topics(&mut self, field: &str, topics: &[String]) {
        self.require((1..=EXECUTOR_TOPICS_MAX).contains(&topics.len()), field, || {
            format!("expected 1 to {EXECUTOR_TOPICS_MAX} topics, got {}", topics.len())
        });
        for (i, topic) in topics.iter().enumerate().take(EXECUTOR_TOPICS_MAX) {
            self.check_topic(&format!("{field}[{i}]"), topic);
            self.reject_reserved_name(&format!("{field}[{i}]"), topic);
        }
    }

    /// Checks the number of items in a batch.
    pub fn check_batch_size(&mut self, field: &str, items: usize) {
        self.check_count(field, items, 1..=BATCH_ITEMS_MAX, RangeUnit::Items);
    }

    /// Checks and returns a page size. 0 means 100.
    pub fn check_page_size(&mut self, field: &str, size: u32) -> usize {
        self.require(size <= 1_000, field, || format!("expected 1 to 1000, or 0 for 100, got {size}"));
        if size == 0 { 100 } else { size as usize }
    }

    /// Converts a request id into 16 bytes. A UUID is used as it is, any other text is hashed into a UUID, and an empty
    /// id stays empty.
    pub fn parse_request_id(&mut self, field: &str, text: &str) -> bytes::Bytes {
        if text.is_empty() {
            return bytes::Bytes::new();
        }
        if text.len() > ID_CHARS_MAX || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            let expected = format!("a UUID or 1 to {ID_CHARS_MAX} printable ASCII characters without spaces");
            self.push(field, format!("expected {expected}, got {}", quote_value(text)));
            return bytes::Bytes::new();
        }
        let id = uuid::Uuid::try_parse(text).unwrap_or_else(|_| {
            let digest = Sha256::digest(text);
            let mut half = [0; 16];
            half.copy_from_slice(&digest[..16]);
            uuid::Builder::from_custom_bytes(half).into_uuid()
        });
        bytes::Bytes::copy_from_slice(id.as_bytes())
    }
}

/// Truncates an error text to [`ERROR_CHARS_MAX`] characters.
pub fn truncate_error(mut error: String) -> String {
    if let Some((end, _)) = error.char_indices().nth(ERROR_CHARS_MAX) {
        error.truncate(end);
    }
    error
}

/// Quotes a value for an error message: shortened, and with unprintable characters escaped.
pub fn quote_value(text: &str) -> String {
    let start: String = text.chars().take(40).collect();
    let more = if start.len() < text.len() { "…" } else { "" };
    format!("{start:?}{more} ({} bytes)", text.len())
}

/// Formats milliseconds for an error message, in the units that callers type.
pub fn format_millis(ms: u64) -> String {
    input::duration::format(Duration::from_millis(ms))
}

/// Formats the inclusive bounds of a duration. `u64::MAX` is no upper bound.
pub fn format_duration_range(min_ms: u64, max_ms: u64) -> String {
    let min = format_millis(min_ms);
    if max_ms == u64::MAX { format!("at least {min}") } else { format!("{min} to {}", format_millis(max_ms)) }
}

/// Formats a duration of a request, which may be negative or malformed.
pub fn format_duration(given: &prost_types::Duration) -> String {
    match (u64::try_from(given.seconds), u32::try_from(given.nanos)) {
        (Ok(seconds), Ok(nanos @ ..1_000_000_000)) => input::duration::format(Duration::new(seconds, nanos)),
        _ => format!("{} s {} ns", given.seconds, given.nanos),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn fields(check: impl FnOnce(&mut Violations)) -> Vec<String> {
        let mut violations = Violations::with_prefix("items[3].");
        check(&mut violations);
        match violations.into_result(()) {
            Ok(()) => Vec::new(),
            Err(Error::Invalid(found)) => found.into_iter().map(|one| one.field).collect(),
            Err(other) => panic!("{other}"),
        }
    }

    #[test]
    fn names_have_their_alphabets_and_bounds() {
        for id in ["a", "seat-{concert-7}-A12", &"x".repeat(128)] {
            assert!(fields(|v| v.check_trigger_id("id", id)).is_empty(), "{id}");
        }
        for id in ["", "with space", "탁구", "tab\t", &"x".repeat(129)] {
            assert_eq!(fields(|v| v.check_trigger_id("id", id)), ["items[3].id"], "{id}");
        }
        for topic in ["", "a/b", "한글", &"x".repeat(65)] {
            assert_eq!(fields(|v| v.check_topic("topic", topic)), ["items[3].topic"], "{topic}");
        }
        for namespace in ["Upper", "a_b", &"x".repeat(65)] {
            assert_eq!(
                fields(|v| drop(v.check_namespace_or_default("namespace", namespace.into()))),
                ["items[3].namespace"]
            );
        }
        assert_eq!(Violations::new().check_namespace_or_default("namespace", String::new()), "default");
    }

    /// Fails if `reject_reserved_name` compares the whole name with the prefix.
    #[test]
    fn the_servers_own_names_are_refused() {
        let canary = "bosingak.canary";
        assert_eq!(fields(|v| v.reject_reserved_name("topic", canary)), ["items[3].topic"]);
        assert_eq!(fields(|v| v.reject_reserved_namespace("namespace", "bosingak")), ["items[3].namespace"]);
        assert!(fields(|v| v.reject_reserved_namespace("namespace", "bosingak-shop")).is_empty());
        assert_eq!(fields(|v| v.check_executor_name("executor", canary)), ["items[3].executor"]);
        let topics = ["mine".to_owned(), canary.to_owned()];
        assert_eq!(fields(|v| v.check_executor_topics("topics", &topics)), ["items[3].topics[1]"]);
        for name in ["bosingak", "bosingak-mine", "my.bosingak.canary"] {
            assert!(fields(|v| v.reject_reserved_name("topic", name)).is_empty(), "{name}");
        }
    }

    #[test]
    fn sizes_are_bounded_to_the_byte() {
        assert!(fields(|v| v.check_payload("payload", &vec![0; PAYLOAD_BYTES_MAX])).is_empty());
        assert_eq!(fields(|v| v.check_payload("payload", &vec![0; PAYLOAD_BYTES_MAX + 1])), ["items[3].payload"]);
        let labels = |n: usize, value: usize| (0..n).map(|i| (format!("k{i}"), "v".repeat(value))).collect();
        assert!(fields(|v| v.check_labels("labels", &labels(16, 255))).is_empty());
        assert_eq!(fields(|v| v.check_labels("labels", &labels(17, 1))), ["items[3].labels"]);
        assert_eq!(fields(|v| v.check_labels("labels", &labels(2, 256))).len(), 2);
        assert_eq!(fields(|v| v.check_labels("labels", &[(String::new(), String::new())].into())), ["items[3].labels"]);
    }

    #[test]
    fn durations_are_shown_in_the_units_that_callers_type() {
        let given = |seconds, nanos| format_duration(&prost_types::Duration { seconds, nanos });
        assert_eq!([given(401 * 86_400, 0), given(0, 5_000_000), given(-1, 0)], ["401d", "5ms", "-1 s 0 ns"]);
        assert_eq!(
            [format_duration_range(1_000, 43_200_000), format_duration_range(1, u64::MAX)],
            ["1s to 12h", "at least 1ms"]
        );
    }

    #[test]
    fn a_request_id_is_a_uuid_or_any_short_text() {
        let taken = |text: &str| {
            let mut violations = Violations::new();
            let id = violations.parse_request_id("request_id", text);
            violations.into_result(id).expect(text)
        };
        assert!(taken("").is_empty());
        for text in ["019a9d3c-5b4e-7c3a-9d2f-0a1b2c3d4e5f", "550e8400-e29b-41d4-a716-446655440000"] {
            assert_eq!(taken(text), uuid::Uuid::try_parse(text).expect("a UUID").as_bytes()[..]);
        }
        let one = taken("order-1/cancel");
        let other = taken("order-2/cancel");
        assert_eq!((one.len(), one.clone()), (16, taken("order-1/cancel")));
        assert_ne!(one, other);
        assert_eq!(one[6] >> 4, 8, "it says no time");
        for text in ["two words", "주문", &"x".repeat(129)] {
            assert_eq!(fields(|v| drop(v.parse_request_id("request_id", text))), ["items[3].request_id"]);
        }
    }

    proptest! {
        #[test]
        fn no_text_makes_it_panic(text in ".*") {
            fields(|v| {
                v.check_trigger_id("id", &text);
                v.check_topic("topic", &text);
                v.check_executor_name("executor", &text);
                v.check_shard_key("shard_key", &text);
                drop(v.parse_request_id("request_id", &text));
                drop(v.check_namespace_or_default("namespace", text.clone()));
                v.check_labels("labels", &[(text.clone(), text.clone())].into());
            });
            prop_assert!(truncate_error(text).chars().count() <= ERROR_CHARS_MAX);
        }
    }
}
