//! Runs the tutorial as a reader does: all its `sh` blocks in one shell, which starts three nodes of its own.
//!
//! A `text` block lists lines that the `sh` block before it must print, in any order. `…` matches any text.

use std::collections::HashMap;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};

use harness::ports::Ports;

use crate::manual::{CodeBlock, code_blocks, path_with_programs};

const ENGLISH: &str = "docs/getting-started/tutorial.md";
const KOREAN: &str = "docs/getting-started/tutorial.ko.md";

/// The ports on the page. It computes a node's second and third port from the first, so they must stay consecutive.
const PORTS: [&str; 9] = ["7410", "7411", "7412", "7420", "7421", "7422", "7430", "7431", "7432"];

/// The line that the script prints after each step.
const SEPARATOR: &str = "--- end of step ---";

struct Step {
    commands: String,
    expected: String,
}

#[test]
fn the_tutorial_works_as_written() {
    let mut ports = Ports::reserve().unwrap();
    let free: HashMap<_, _> = PORTS.into_iter().map(|port| (port, ports.take().unwrap().port().to_string())).collect();
    let mut steps = Vec::new();
    for CodeBlock { language, text } in code_blocks(ENGLISH) {
        let text = replace_numbers(&text, &free);
        match language.as_str() {
            "sh" => steps.push(Step { commands: text, expected: String::new() }),
            "text" => steps.last_mut().unwrap().expected = text,
            _ => {}
        }
    }
    assert!(steps.len() >= 10, "the page has only {} steps", steps.len());

    // The examples of other pages must reach the default address again.
    steps.push(Step { commands: "echo ${BOSINGAK_ADDRESS-unset}\n".to_owned(), expected: "unset".to_owned() });

    let directory = tempfile::tempdir().unwrap();
    let transcript = run(&steps, directory.path());
    let outputs: Vec<&str> = transcript.split(SEPARATOR).collect();
    for (index, step) in steps.iter().enumerate() {
        assert!(index + 1 < outputs.len(), "this step did not finish:\n{}\n{transcript}", step.commands);
        for line in step.expected.lines() {
            let is_printed = outputs[index].lines().any(|printed| is_match(line, printed));
            assert!(is_printed, "{}\ndid not print\n{line}\nbut\n{}", step.commands, outputs[index]);
        }
    }
    assert!(!directory.path().join("bosingak-tutorial").exists(), "the last step leaves files behind");
}

#[test]
fn the_korean_pages_have_the_same_code() {
    assert_eq!(code_blocks(KOREAN), code_blocks(ENGLISH));
    // The Korean README translates the comments in its code.
    let without_comments = |page| -> Vec<String> {
        let text: String = code_blocks(page).into_iter().map(|block| block.text).collect();
        text.lines().map(|line| line.split_once(" # ").map_or(line, |(code, _)| code).to_owned()).collect()
    };
    assert_eq!(without_comments("README.ko.md"), without_comments("README.md"));
}

/// Runs the steps in a directory, and returns their standard output and standard error as one text.
fn run(steps: &[Step], directory: &Path) -> String {
    let mut script = "trap 'kill -9 $(jobs -p) 2>/dev/null' EXIT\n".to_owned();
    for step in steps {
        script.extend([&step.commands, "echo '", SEPARATOR, "'\n"]);
    }
    let path = directory.join("transcript");
    let transcript = File::create(&path).unwrap();
    // If a step hangs, `timeout` kills its whole process group, which includes the nodes.
    Command::new("timeout")
        .args(["--signal=KILL", "120", "bash", "-c", &script])
        .current_dir(directory)
        .env_clear()
        .env("PATH", path_with_programs())
        .stdin(Stdio::null())
        .stdout(transcript.try_clone().unwrap())
        .stderr(transcript)
        .status()
        .unwrap();
    fs::read_to_string(path).unwrap()
}

/// Replaces whole numbers in a single pass, because a new port may contain the digits of an old one.
fn replace_numbers(text: &str, replacements: &HashMap<&str, String>) -> String {
    let mut result = String::new();
    for piece in text.split_inclusive(|character: char| !character.is_ascii_digit()) {
        let number = piece.trim_end_matches(|character: char| !character.is_ascii_digit());
        result.extend([replacements.get(number).map_or(number, String::as_str), &piece[number.len()..]]);
    }
    result
}

/// Compares a whole line with a pattern, and ignores the widths of columns.
fn is_match(pattern: &str, line: &str) -> bool {
    let [pattern, line] =
        [pattern, line].map(|text| format!("^{}$", Vec::from_iter(text.split_whitespace()).join(" ")));
    let mut parts = pattern.split('…');
    let rest = line.strip_prefix(parts.next().unwrap_or_default());
    rest.and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))) == Some("")
}
