//! The layout of the businesses' keys, and the keys of this crate's rows.
//!
//! A key is a table tag, the namespace, a zero byte, and fields whose bytes sort in the order of their meaning. A
//! released tag keeps its meaning forever. `0x80` is reserved for upgrade tests. The businesses of `commerce/rules`
//! take their tags from the same range, and a test there checks that none is used twice.
//!
//! Each tag is documented as "(fields of the key) → value".

/// (time, number), for all namespaces → entry of the audit log.
pub const AUDIT: u8 = 0xa1;
/// (namespace, series) → series.
pub const SERIES: u8 = 0xa8;
/// (namespace, reason) → counter of occurrences that did not run.
pub const SERIES_NOT_RUN_COUNTER: u8 = 0xa9;
/// (namespace, debounce id) → the state of the newest calls that were merged into one trigger.
pub const DEBOUNCE: u8 = 0xab;
/// (namespace, series) → series id: series that keep skipping occurrences because their work does not end.
pub const SERIES_THAT_KEEPS_SKIPPING: u8 = 0xac;
/// (namespace, calendar) → calendar. Partition 0 owns it, and the others have copies.
pub const CALENDAR: u8 = 0xc0;
/// (namespace) → the number of changes of its calendars in this partition.
pub const CALENDAR_CHANGE_COUNT: u8 = 0xc1;
/// (namespace) → its recent bulk shifts of due times. In the first and the last partition, from feature level 4 on.
pub const BULK_SHIFTS: u8 = 0xd0;
/// (expiry, hash of a nonce), for all namespaces → nothing: sign-ins to the console that a sign-out has ended.
pub const REVOKED_SIGN_IN: u8 = 0xd1;
/// (id of an API key), for all namespaces → the time of its last change or removal, in seconds.
pub const LAST_KEY_CHANGE: u8 = 0xd2;

#[inline]
pub fn table_prefix(tag: u8, namespace: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(64);
    key.push(tag);
    push_text(&mut key, namespace);
    key
}

/// Appends a text and a terminating zero byte. The bytes 0 and 1 are escaped, so that no text ends early. Valid names
/// contain neither.
#[inline]
pub fn push_text(key: &mut Vec<u8>, text: &str) {
    for byte in text.bytes() {
        match byte {
            0 | 1 => key.extend_from_slice(&[1, byte + 1]),
            byte => key.push(byte),
        }
    }
    key.push(0);
}

#[inline]
pub fn one_field_key(tag: u8, namespace: &str, name: &[u8]) -> Vec<u8> {
    let mut key = table_prefix(tag, namespace);
    key.extend_from_slice(name);
    key
}

/// Returns the half-open range of all keys that begin with `from`, which must end with a zero byte.
#[inline]
pub fn prefix_range(from: Vec<u8>) -> (Vec<u8>, Vec<u8>) {
    let mut to = from.clone();
    if let Some(last) = to.last_mut() {
        *last = 1;
    }
    (from, to)
}

/// Returns the half-open range of a namespace's keys in a table.
pub fn namespace_range(tag: u8, namespace: &str) -> (Vec<u8>, Vec<u8>) {
    prefix_range(table_prefix(tag, namespace))
}

/// Returns the namespace of a key in any table.
pub fn namespace_of(key: &[u8]) -> String {
    let namespace = key.get(1..).unwrap_or_default().split(|byte| *byte == 0).next().unwrap_or_default();
    String::from_utf8_lossy(namespace).into_owned()
}

/// Returns the first two texts after the namespace in a key. A missing text is empty.
pub fn two_texts_after_namespace(key: &[u8]) -> (String, String) {
    let mut parts = key.get(1..).unwrap_or_default().split(|byte| *byte == 0).skip(1);
    // Neither text contains an escaped byte.
    let mut next_field = || String::from_utf8_lossy(parts.next().unwrap_or_default()).into_owned();
    (next_field(), next_field())
}

pub fn series(namespace: &str, id: &str) -> Vec<u8> {
    one_field_key(SERIES, namespace, id.as_bytes())
}

/// Returns the key that marks a series that keeps skipping occurrences.
pub fn series_that_keeps_skipping(namespace: &str, id: &str) -> Vec<u8> {
    one_field_key(SERIES_THAT_KEEPS_SKIPPING, namespace, id.as_bytes())
}

/// Returns the key of the counter of occurrences that did not run for this reason.
pub fn series_not_run_counter(namespace: &str, reason: &str) -> Vec<u8> {
    one_field_key(SERIES_NOT_RUN_COUNTER, namespace, reason.as_bytes())
}

pub fn calendar(namespace: &str, id: &str) -> Vec<u8> {
    one_field_key(CALENDAR, namespace, id.as_bytes())
}

/// Returns the key of the number of changes of a namespace's calendars.
pub fn calendar_change_count(namespace: &str) -> Vec<u8> {
    table_prefix(CALENDAR_CHANGE_COUNT, namespace)
}

pub fn audit(time: u64, number: u64) -> Vec<u8> {
    [&[AUDIT][..], &time.to_be_bytes(), &number.to_be_bytes()].concat()
}

pub fn revoked_sign_in(expiry_s: u64, nonce_hash: &str) -> Vec<u8> {
    [&[REVOKED_SIGN_IN][..], &expiry_s.to_be_bytes(), nonce_hash.as_bytes()].concat()
}

pub fn last_key_change(key_id: &str) -> Vec<u8> {
    [&[LAST_KEY_CHANGE][..], key_id.as_bytes()].concat()
}

/// Returns the key of a debounce id's row.
pub fn debounce(namespace: &str, id: &str) -> Vec<u8> {
    one_field_key(DEBOUNCE, namespace, id.as_bytes())
}

/// Returns the key of a namespace's recent bulk shifts.
pub fn bulk_shifts(namespace: &str) -> Vec<u8> {
    table_prefix(BULK_SHIFTS, namespace)
}
