//! Parses a number format of Excel, such as `#,##0`, `yyyy-mm-dd` or `000\-0000`, to find what its numbers mean.

use std::cmp::Ordering::{self, Equal, Greater, Less};
use std::str::Chars;

use crate::spreadsheet::cell::is_digits;

/// Excel allows two sections with a condition, and a third for the other numbers.
const SECTIONS_MAX: usize = 3;
const SYMBOLS_MAX: usize = 64;
/// The memory of a section with the longest pattern.
const SECTION_BYTES: usize = 128 + SYMBOLS_MAX * size_of::<Symbol>();
const COMPARISONS: [(&str, &[Ordering]); 6] = [
    ("<=", &[Less, Equal]),
    (">=", &[Greater, Equal]),
    ("<>", &[Less, Greater]),
    ("<", &[Less]),
    (">", &[Greater]),
    ("=", &[Equal]),
];
/// The names of the format `General`, which stands for all digits of the number.
const GENERAL_NAMES: [&str; 3] = ["General", "Standard", "G/표준"];

/// The sections of a format that apply to positive numbers. Semicolons separate them.
pub struct NumberFormat(Box<[(Option<Condition>, Meaning)]>);

pub enum Meaning {
    Number,
    Date,
    Duration,
    Code(DigitPattern),
}

/// A condition such as `[<=9999999]`.
struct Condition {
    orderings: &'static [Ordering],
    limit: f64,
}

impl NumberFormat {
    pub fn parse(format: &str) -> NumberFormat {
        let mut chars = format.chars();
        let mut sections = Vec::new();
        loop {
            let mut section = Section::read(&mut chars);
            let condition = section.condition.take();
            let is_last = condition.is_none() || sections.len() + 1 == SECTIONS_MAX;
            sections.push((condition, section.into_meaning()));
            if is_last {
                return NumberFormat(sections.into());
            }
        }
    }

    pub fn meaning_of(&self, number: f64) -> &Meaning {
        let holds = |condition: &Condition| condition.orderings.contains(&number.total_cmp(&condition.limit));
        let section = self.0.iter().find(|(condition, _)| condition.as_ref().is_none_or(holds));
        section.map_or(&Meaning::Number, |(_, meaning)| meaning)
    }

    pub fn memory_bytes_max(&self) -> usize {
        self.0.len() * SECTION_BYTES
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Symbol {
    /// `0`: a digit, or else a zero.
    Digit,
    /// `#`: a digit, or else nothing.
    OptionalDigit,
    Literal(char),
    DecimalPoint,
    ThousandsSeparator,
    /// A percent sign, an exponent or the like, with which other digits are shown than those of the number.
    Scale,
}

impl Symbol {
    fn is_placeholder(self) -> bool {
        matches!(self, Symbol::Digit | Symbol::OptionalDigit)
    }
}

/// The content of one section.
#[derive(Default)]
struct Section {
    condition: Option<Condition>,
    /// At most one more than [`SYMBOLS_MAX`].
    symbols: Vec<Symbol>,
    has_placeholder: bool,
    /// Whether it has a letter that means a part of a date, unless it belongs to a unit such as `USD`.
    has_date_letter: bool,
    has_elapsed_time: bool,
}

impl Section {
    /// Consumes a section and its semicolon.
    fn read(chars: &mut Chars<'_>) -> Section {
        let mut section = Section::default();
        // After `ss` or `h:`, a zero is a part of the time, as in `ss.000`.
        let mut are_zeros_time = false;
        loop {
            let text = chars.as_str();
            let starts_with = |word: &str| text.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
            if let Some(name) = GENERAL_NAMES.into_iter().find(|name| starts_with(name)) {
                *chars = text[name.len()..].chars();
                section.push(Symbol::OptionalDigit);
                continue;
            }
            let Some(next) = chars.next().filter(|next| *next != ';') else { return section };
            let rest = chars.as_str();
            match next.to_ascii_lowercase() {
                '0' if are_zeros_time => {}
                '0' => section.push(Symbol::Digit),
                '#' | '?' => section.push(Symbol::OptionalDigit),
                '.' => section.push(Symbol::DecimalPoint),
                ',' if rest.starts_with(['0', '#']) => section.push(Symbol::ThousandsSeparator),
                ',' | '%' | '/' => section.push(Symbol::Scale),
                'e' if rest.starts_with(['+', '-']) => section.push(Symbol::Scale),
                '\\' => chars.by_ref().take(1).for_each(|c| section.push(Symbol::Literal(c))),
                '"' => chars.by_ref().take_while(|c| *c != '"').for_each(|c| section.push(Symbol::Literal(c))),
                // The next character only aligns the number.
                '_' | '*' => _ = chars.next(),
                '[' => {
                    let (inner, after) = rest.split_once(']').unwrap_or_default();
                    section.read_brackets(inner);
                    *chars = after.chars();
                }
                // A weekday, or the short form of AM/PM.
                'a' if starts_with("aaa") || starts_with("a/p") => section.has_date_letter = true,
                'y' | 'm' | 'd' | 'h' | 's' => {
                    section.has_date_letter = true;
                    are_zeros_time |= rest.starts_with([next, ':']);
                    section.push(Symbol::Literal(next));
                }
                _ => section.push(Symbol::Literal(next)),
            }
        }
    }

    /// Reads a condition, or elapsed time as in `[hh]`. Ignores a colour or a locale.
    fn read_brackets(&mut self, inner: &str) {
        let repeats = |unit: char| inner.chars().all(|c| c.eq_ignore_ascii_case(&unit));
        self.has_elapsed_time |= !inner.is_empty() && ['h', 'm', 's'].into_iter().any(repeats);
        for (operator, orderings) in COMPARISONS {
            if let Some(limit) = inner.strip_prefix(operator).and_then(|limit| limit.trim().parse().ok()) {
                self.condition = Some(Condition { orderings, limit });
            }
        }
    }

    fn push(&mut self, symbol: Symbol) {
        self.has_placeholder |= symbol.is_placeholder();
        if self.symbols.len() <= SYMBOLS_MAX {
            self.symbols.push(symbol);
        }
    }

    fn into_meaning(self) -> Meaning {
        if self.has_elapsed_time {
            Meaning::Duration
        } else if self.has_date_letter && !self.has_placeholder {
            Meaning::Date
        } else {
            DigitPattern::new(self.symbols).map_or(Meaning::Number, Meaning::Code)
        }
    }
}

/// A section that can show a leading zero, such as `00000`, `0##\-####`, `"CP"0000` or `"0"#`.
pub struct DigitPattern(Box<[Symbol]>);

impl DigitPattern {
    fn new(symbols: Vec<Symbol>) -> Option<DigitPattern> {
        if symbols.len() > SYMBOLS_MAX || symbols.contains(&Symbol::Scale) {
            return None;
        }
        let (whole, _) = split_at_decimal_point(&symbols);
        let first_placeholder = whole.iter().position(|symbol| symbol.is_placeholder())?;
        let first_literal_digit = whole[..first_placeholder].iter().find(|s| matches!(s, Symbol::Literal('0'..='9')));
        let has_leading_zero = padded_width(whole) > 1 || first_literal_digit == Some(&Symbol::Literal('0'));
        has_leading_zero.then(|| DigitPattern(symbols.into()))
    }

    /// Returns the displayed text of a number, or `None` if its plain text should be used. No digit is rounded away.
    pub fn apply(&self, number: &str) -> Option<String> {
        if self.0.contains(&Symbol::DecimalPoint) || self.0.contains(&Symbol::ThousandsSeparator) {
            return self.pad_amount(number);
        }
        if !is_digits(number) {
            return None;
        }
        // The digits fill the placeholders from the right. The first placeholder also takes those that do not fit.
        let first_placeholder = self.0.iter().position(|symbol| symbol.is_placeholder())?;
        let mut digits = number.chars().rev();
        let mut reversed = Vec::new();
        for (index, symbol) in self.0.iter().enumerate().rev() {
            match symbol {
                Symbol::Literal(c) => reversed.push(*c),
                Symbol::Digit => reversed.push(digits.next().unwrap_or('0')),
                _ => reversed.extend(digits.next()),
            }
            if index == first_placeholder {
                reversed.extend(digits.by_ref());
            }
        }
        Some(reversed.into_iter().rev().collect())
    }

    /// Adds the zeros of a pattern such as `000.00`, if the number is short enough to get a leading one.
    fn pad_amount(&self, number: &str) -> Option<String> {
        let (whole_symbols, fraction_symbols) = split_at_decimal_point(&self.0);
        let whole_width = padded_width(whole_symbols);
        let fraction_width = fraction_symbols.iter().filter(|symbol| **symbol == Symbol::Digit).count();
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let padded = format!("{whole:0>whole_width$}.{fraction:0<fraction_width$}");
        (is_digits(whole) && whole.len() < whole_width).then(|| padded.trim_end_matches('.').to_owned())
    }
}

fn split_at_decimal_point(symbols: &[Symbol]) -> (&[Symbol], &[Symbol]) {
    symbols.split_at(symbols.iter().position(|symbol| *symbol == Symbol::DecimalPoint).unwrap_or(symbols.len()))
}

/// Returns the number of placeholders from the first `0` on.
fn padded_width(symbols: &[Symbol]) -> usize {
    symbols.iter().skip_while(|symbol| **symbol != Symbol::Digit).filter(|symbol| symbol.is_placeholder()).count()
}
