//! The files of payload keys and of gift keys. Each line has one key, and a rotation appends a line.
//!
//! An error names its line but never quotes it, because the line is secret.

use hex::FromHex;

use crate::text::fold_lookalikes_and_trim;
use crate::time::parse_timestamp;

/// A line of the gift key's file.
pub struct GiftKeyLine {
    pub key: [u8; 32],
    /// The Unix time from which the key is used. It is 0 for the first key.
    pub start_ms: u64,
}

/// Returns the keys of a namespace, oldest first. There is at least one.
pub fn parse_payload_keys(text: &str) -> Result<Vec<[u8; 32]>, String> {
    parse_lines(text, |line, _| parse_key(line))
}

/// Returns the gift keys, oldest first. There is at least one. Each later key is followed by its start time.
pub fn parse_gift_keys(text: &str) -> Result<Vec<GiftKeyLine>, String> {
    parse_lines(text, |line, previous: Option<&GiftKeyLine>| {
        let Some(previous) = previous else { return Ok(GiftKeyLine { key: parse_key(line)?, start_ms: 0 }) };
        let (key, start) = line.split_once(' ').unwrap_or((line, ""));
        let key = parse_key(key)?;
        let start = parse_timestamp(start).ok_or("a start time after the key, such as 2027-02-13T15:00:00Z")?;
        let start_ms = u64::try_from(start.as_millisecond()).ok().filter(|start_ms| *start_ms >= previous.start_ms);
        Ok(GiftKeyLine { key, start_ms: start_ms.ok_or("a start time that is not before that of the previous key")? })
    })
}

/// Parses the lines that are not blank. `parse_line` also gets the previous key, and its error is what it expected.
fn parse_lines<T>(
    text: &str,
    parse_line: impl Fn(&str, Option<&T>) -> Result<T, &'static str>,
) -> Result<Vec<T>, String> {
    let mut keys = Vec::new();
    for (index, line) in text.lines().map(fold_lookalikes_and_trim).enumerate().filter(|(_, line)| !line.is_empty()) {
        let key = parse_line(&line, keys.last());
        keys.push(key.map_err(|expected| format!("line {}: expected {expected}", index + 1))?);
    }
    if keys.is_empty() { Err("expected 64 hexadecimal digits, but the file is empty".into()) } else { Ok(keys) }
}

fn parse_key(text: &str) -> Result<[u8; 32], &'static str> {
    <[u8; 32]>::from_hex(text).map_err(|_| "64 hexadecimal digits")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replaces `A` and `B` with keys.
    fn file(pattern: &str) -> String {
        pattern.replace('A', &"a".repeat(64)).replace('B', &"B".repeat(64))
    }

    #[test]
    fn keys_keep_their_order_whatever_an_editor_adds() {
        assert_eq!(parse_payload_keys(&file("\u{feff}\r\n A \r\n\r\nB")), Ok(vec![[0xaa; 32], [0xbb; 32]]));
        let lines = parse_gift_keys(&file("A\nB\t 1970-01-01T09:00:01+09:00\nA 1970-01-01T00:00:01Z\n")).unwrap();
        let found: Vec<_> = lines.iter().map(|line| (line.key[0], line.start_ms)).collect();
        assert_eq!(found, [(0xaa, 0), (0xbb, 1_000), (0xaa, 1_000)]);
    }

    #[test]
    fn an_error_names_the_line_and_no_key() {
        let payload = |pattern: &str| parse_payload_keys(&file(pattern)).map(drop);
        let gift = |pattern: &str| parse_gift_keys(&file(pattern)).map(drop);
        for (result, expected) in [
            (payload(" \n"), "the file is empty"),
            (payload("AA"), "line 1: expected 64"),
            (payload("A\n\nA 2027-02-13T15:00:00Z"), "line 3: expected 64"),
            (gift("A 2027-02-13T15:00:00Z"), "line 1: expected 64"),
            (gift("A\nA0 2027-02-13T15:00:00Z"), "line 2: expected 64"),
            (gift("A\nA"), "line 2: expected a start time after"),
            (gift("A\nA 2027-02-13T15:00:00"), "line 2: expected a start time after"),
            (gift("A\nA 1969-02-13T15:00:00Z"), "line 2: expected a start time that"),
            (gift("A\nA 2027-02-13T15:00:01Z\nA 2027-02-13T15:00:00Z"), "line 3: expected a start time that"),
        ] {
            let error = result.expect_err(expected);
            assert!(error.contains(expected) && !error.contains("aaaa"), "{error}");
        }
    }
}
