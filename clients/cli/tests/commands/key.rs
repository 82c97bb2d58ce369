//! `bosingak key add`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Output;

use input::key_file::{parse_gift_keys, parse_payload_keys};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::{error, run, text, utf16};

fn add(path: &Path, options: &str) -> Output {
    let mut words = vec!["key", "add", path.to_str().unwrap()];
    words.extend(options.split_whitespace());
    run(&words)
}

#[test]
fn a_payload_key_is_appended_and_not_printed() {
    let file = tempfile::NamedTempFile::new().unwrap();
    // The file has no final line break, as the manual's command writes it.
    fs::write(&file, "a".repeat(64)).unwrap();
    fs::set_permissions(&file, PermissionsExt::from_mode(0o640)).unwrap();
    for count in [2, 3] {
        let output = add(file.path(), "--payload");
        assert!(text(&output.stdout).starts_with(&format!("added key {count} ")), "{output:?}");
        assert!(fs::read_to_string(&file).unwrap().lines().all(|key| !format!("{output:?}").contains(key)));
    }
    let keys = parse_payload_keys(&fs::read_to_string(&file).unwrap()).unwrap();
    assert!(keys.len() == 3 && keys[0] == [0xaa; 32] && keys[1] != keys[2]);
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o640);
}

#[test]
fn a_gift_key_starts_after_its_delay() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!("\u{feff}{}\r\n", "a".repeat(64))).unwrap();
    for (options, minutes) in [("--gift -o json", 15), ("--gift --in 2h -o jsonl", 120)] {
        let expected_second = || (Timestamp::now() + SignedDuration::from_mins(minutes)).as_second();
        let earliest = expected_second();
        let printed: Value = serde_json::from_slice(&add(file.path(), options).stdout).expect(options);
        let start: Timestamp = printed["startTime"].as_str().unwrap().parse().unwrap();
        assert!((earliest..=expected_second()).contains(&start.as_second()), "{start}");
        let keys = parse_gift_keys(&fs::read_to_string(&file).unwrap()).unwrap();
        assert_eq!(printed["keys"], keys.len());
        assert_eq!(keys.last().unwrap().start_ms, start.as_millisecond() as u64);
    }
}

#[test]
fn the_name_of_the_other_kind_of_file_causes_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    for (name, right_option) in [("one-node-gift.key", "--gift"), ("shop.key", "--payload")] {
        for option in ["--gift", "--payload"] {
            let path = dir.path().join(name);
            fs::write(&path, "a".repeat(64)).unwrap();
            assert_eq!(error(&add(&path, option)).contains("other kind"), option != right_option, "{name} {option}");
        }
    }
}

#[test]
fn a_mistake_leaves_the_file_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("shop.key");
    assert!(error(&add(&path, "--payload")).contains("shop.key") && !path.exists());
    let key = "a".repeat(64);
    let gift_keys = format!("{key}\n{key} 2999-01-01T00:00:00Z\n");
    let cases: [(&[u8], &str, &str); 10] = [
        (key.as_bytes(), "", "--payload"),
        (key.as_bytes(), "--payload --gift", "cannot be used with"),
        (key.as_bytes(), "--payload --in 1h", "cannot be used with"),
        (key.as_bytes(), "--gift --in 299s", "expected 5m to 365d"),
        (key.as_bytes(), "--gift --in 366d", "expected 5m to 365d"),
        (b"", "--payload", "the file is empty"),
        (&utf16(&key), "--payload", "UTF-8"),
        (&format!("{key}\n{key}").into_bytes(), "--gift", "line 2: expected a start time"),
        (gift_keys.as_bytes(), "--payload", "line 2: expected 64"),
        (gift_keys.as_bytes(), "--gift", "starts later; remove that line"),
    ];
    for (content, options, expected) in cases {
        fs::write(&path, content).unwrap();
        let output = add(&path, options);
        assert!(!output.status.success() && error(&output).contains(expected), "{options}: {output:?}");
        assert_eq!(fs::read(&path).unwrap(), content, "{options}");
    }
}
