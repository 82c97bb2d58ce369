//! Mutations of the numbers, words and lines of a text. The result is valid UTF-8.

use super::number;
use crate::Random;

/// Tokens that parsers treat specially, and characters that they often mishandle.
const WORDS: [&str; 28] = [
    "-",
    "+",
    ".",
    ":",
    "/",
    "=",
    ",",
    " ",
    "\t",
    "\n",
    "\r\n",
    "\"",
    "'",
    "[",
    "]",
    "{",
    "}",
    "#",
    "T",
    "Z",
    "0",
    "é",
    "보신각",
    "\u{1f514}",
    "\0",
    "\u{feff}",
    "٣",
    "１",
];

/// Returns the text with one mutation, or `None` if the input is not UTF-8 or the chosen mutation does not apply.
pub(super) fn change(random: &mut Random, input: &[u8], other: &[u8]) -> Option<Vec<u8>> {
    let text = std::str::from_utf8(input).ok()?;
    let made = match random.below(6) {
        0 | 1 => numbers(random, text)?,
        2 => {
            let at = border(random, text);
            format!("{}{}{}", &text[..at], random.pick(&WORDS), &text[at..])
        }
        3 => {
            let (a, b) = (border(random, text), border(random, text));
            format!("{}{}", &text[..a.min(b)], &text[a.max(b)..])
        }
        4 => {
            let lines: Vec<&str> = text.split_inclusive('\n').collect();
            let others: Vec<&str> = std::str::from_utf8(other).ok()?.split_inclusive('\n').collect();
            let mut lines = if lines.is_empty() { vec![text] } else { lines };
            let at = random.below(lines.len());
            match others.is_empty() || random.below(2) == 0 {
                true => lines.insert(at, lines[random.below(lines.len())]),
                false => lines[at] = others[random.below(others.len())],
            }
            lines.concat()
        }
        _ => {
            let other = std::str::from_utf8(other).ok()?;
            format!("{}{}", &text[..border(random, text)], &other[border(random, other)..])
        }
    };
    Some(made.into_bytes())
}

/// Returns a random character boundary.
fn border(random: &mut Random, text: &str) -> usize {
    let mut at = random.below(text.len() + 1);
    while !text.is_char_boundary(at) {
        at -= 1;
    }
    at
}

/// Replaces one number in the text. Returns `None` if the text has no digits.
fn numbers(random: &mut Random, text: &str) -> Option<String> {
    let digits = |c: char| c.is_ascii_digit();
    let starts: Vec<usize> =
        text.char_indices().filter(|&(at, c)| digits(c) && !text[..at].ends_with(digits)).map(|(at, _)| at).collect();
    if starts.is_empty() {
        return None;
    }
    let start = starts[random.below(starts.len())];
    let length = text[start..].find(|c| !digits(c)).unwrap_or(text.len() - start);
    let now = text[start..start + length].parse().unwrap_or(u64::MAX);
    let new = match random.below(4) {
        0 => format!("{:0length$}", now.wrapping_add(1)),
        1 => "9".repeat(1 + random.below(40)),
        _ => number(random, now).to_string(),
    };
    Some(format!("{}{new}{}", &text[..start], &text[start + length..]))
}
