//! Converts the numbers of a workbook to text.
//!
//! Excel stores dates, times and many codes as plain numbers. Only the number format of the cell's style shows the
//! meaning: 7 is a date under `yyyy-mm-dd`, and the code 007 under `000`.

use std::collections::BTreeMap;

use jiff::Span;
use jiff::civil::date;

use crate::message::LocalizedMessage;
use crate::spreadsheet::budget::FileReadBudget;
use crate::spreadsheet::cell::is_digits;

const PATTERN_CHARS_MAX: usize = 64;
/// The memory of a format with the longest pattern.
const FORMAT_BYTES: usize = 128 + PATTERN_CHARS_MAX * size_of::<char>();
/// The day after 9999-12-31. A larger number is a code in a cell that has a date format by mistake.
const DAYS_END: f64 = 2_958_466.0;
const DAY_MILLIS: i64 = 86_400_000;

/// The number format of each style of a workbook.
#[derive(Default)]
pub struct Styles {
    /// Whether dates count their days from 1904 instead of 1900.
    pub uses_1904_epoch: bool,
    /// The formats that the workbook defines, by their id.
    formats: BTreeMap<u32, NumberFormat>,
    /// The id of each style's format.
    format_id_by_style: Vec<u32>,
    /// The number of formats and styles that were added.
    format_and_style_count: usize,
}

enum NumberFormat {
    Number,
    Date,
    Duration,
    Code(DigitPattern),
}

impl Styles {
    pub fn add_number_format(
        &mut self,
        id: u32,
        format: &str,
        budget: &FileReadBudget,
    ) -> Result<(), LocalizedMessage> {
        self.charge_entry(FORMAT_BYTES, budget)?;
        self.formats.insert(id, NumberFormat::parse(format));
        Ok(())
    }

    pub fn add_style(&mut self, format_id: u32, budget: &FileReadBudget) -> Result<(), LocalizedMessage> {
        self.charge_entry(2 * size_of::<u32>(), budget)?;
        self.format_id_by_style.push(format_id);
        Ok(())
    }

    /// Returns the text of a number, which may be a date or a time.
    pub fn format_number_or_date(&self, number: f64, style: u32) -> String {
        let time_text = || format_hh_mm_ss((number * 86_400.0).round() as i64);
        match self.number_format_of(style) {
            NumberFormat::Duration => time_text(),
            NumberFormat::Date if number <= 1.0 => time_text(),
            NumberFormat::Date => self.date_text(number).unwrap_or_else(|| number_text(number)),
            NumberFormat::Number | NumberFormat::Code(_) => number_text(number),
        }
    }

    /// Returns the displayed text of a number whose format is a pattern of digits.
    pub fn format_with_digit_pattern(&self, number: f64, style: u32) -> Option<String> {
        let NumberFormat::Code(pattern) = self.number_format_of(style) else { return None };
        pattern.apply(&number_text(number))
    }

    fn charge_entry(&mut self, bytes: usize, budget: &FileReadBudget) -> Result<(), LocalizedMessage> {
        self.format_and_style_count += 1;
        budget.check_style_count(self.format_and_style_count)?;
        budget.charge_memory(bytes)
    }

    fn number_format_of(&self, style: u32) -> &NumberFormat {
        let Some(id) = self.format_id_by_style.get(style as usize) else { return &NumberFormat::Number };
        // Ids that the workbook does not define are Excel's built-in formats. Those from 27 to 36 and from 50 are East
        // Asian.
        self.formats.get(id).unwrap_or(match id {
            14..=22 | 27..=36 | 45 | 47 | 50..=58 => &NumberFormat::Date,
            46 => &NumberFormat::Duration,
            _ => &NumberFormat::Number,
        })
    }

    fn date_text(&self, days: f64) -> Option<String> {
        let epoch = match self.uses_1904_epoch {
            true => date(1904, 1, 1),
            // Excel wrongly treats 1900 as a leap year, so the days before its 29 February (day 60) have another epoch.
            false if days < 60.0 => date(1899, 12, 31),
            false => date(1899, 12, 30),
        };
        let millis = (days < DAYS_END).then(|| (days.fract() * DAY_MILLIS as f64).round() as i64)?;
        let day = epoch.checked_add(Span::new().try_days(days as i64 + millis / DAY_MILLIS).ok()?).ok()?;
        let time_text = || format_hh_mm_ss(millis / 1_000);
        Some(match (millis % DAY_MILLIS, millis % 1_000) {
            (0, _) => day.to_string(),
            (_, 0) => format!("{day} {}", time_text()),
            (_, milli) => format!("{day} {}.{milli:03}", time_text()),
        })
    }
}

impl NumberFormat {
    fn parse(format: &str) -> NumberFormat {
        if let Some(pattern) = DigitPattern::parse(format) {
            return NumberFormat::Code(pattern);
        }
        let lower = format.to_ascii_lowercase();
        let mut chars = lower.chars();
        // Only the first section applies to positive numbers.
        while let Some(next) = chars.next().filter(|next| *next != ';') {
            let rest = chars.as_str();
            match next {
                '\\' | '_' | '*' => _ = chars.next(),
                '"' => _ = chars.find(|c| *c == '"'),
                // Brackets hold a colour, a locale, a condition, or elapsed time as in [hh].
                '[' => {
                    let Some((inner, after)) = rest.split_once(']') else { break };
                    if !inner.is_empty() && ['h', 'm', 's'].iter().any(|unit| inner.chars().all(|c| c == *unit)) {
                        return NumberFormat::Duration;
                    }
                    chars = after.chars();
                }
                // The format `General` and an exponent, as in `0.0E+0`, have letters that would otherwise mean a date.
                'g' if rest.starts_with("eneral") => chars = rest["eneral".len()..].chars(),
                'e' if rest.starts_with(['+', '-']) => {}
                // A weekday (`aaa`), or the short form of AM/PM (`A/P`).
                'a' if rest.starts_with("aa") || rest.starts_with("/p") => return NumberFormat::Date,
                // The last three are years and names of eras.
                'y' | 'm' | 'd' | 'h' | 's' | 'b' | 'e' | 'g' => return NumberFormat::Date,
                _ => {}
            }
        }
        NumberFormat::Number
    }
}

/// A number format that shows a code, such as `00000`, `000\-0000\-0000` or `"CP"0000`. `None` is a placeholder for a
/// digit, and `Some` is a literal character.
struct DigitPattern(Box<[Option<char>]>);

impl DigitPattern {
    fn parse(format: &str) -> Option<DigitPattern> {
        let mut symbols = Vec::new();
        let mut chars = format.chars();
        while let Some(next) = chars.next() {
            match next {
                '0' => symbols.push(None),
                '-' | ' ' | ':' => symbols.push(Some(next)),
                '\\' => symbols.push(Some(chars.next()?)),
                '"' => symbols.extend(chars.by_ref().take_while(|c| *c != '"').take(PATTERN_CHARS_MAX + 1).map(Some)),
                // The width of a character as space, for alignment.
                '_' => _ = chars.next(),
                // Only the first section applies to positive numbers.
                ';' => break,
                _ => return None,
            }
            if symbols.len() > PATTERN_CHARS_MAX {
                return None;
            }
        }
        (symbols.iter().filter(|symbol| symbol.is_none()).count() > 1).then(|| DigitPattern(symbols.into()))
    }

    fn apply(&self, digits: &str) -> Option<String> {
        let width = self.0.iter().filter(|symbol| symbol.is_none()).count();
        let padded = is_digits(digits).then(|| format!("{digits:0>width$}"))?;
        // The first placeholder also takes the digits that do not fit.
        let (mut surplus, rest) = padded.split_at(padded.len() - width);
        let mut rest = rest.chars();
        let mut text = String::new();
        for symbol in &self.0 {
            if symbol.is_none() {
                text.push_str(std::mem::take(&mut surplus));
            }
            text.extend(symbol.or_else(|| rest.next()));
        }
        Some(text)
    }
}

pub fn number_text(number: f64) -> String {
    if number.abs() >= 1e15 {
        // A spreadsheet keeps only 15 digits. Scientific notation lets later checks detect the loss.
        format!("{number:E}").replace('E', "E+")
    } else if number.fract() == 0.0 {
        number.to_string()
    } else {
        // Digits after the 15th are floating-point noise.
        format!("{number:.14e}").parse().unwrap_or(number).to_string()
    }
}

pub fn format_hh_mm_ss(seconds: i64) -> String {
    format!("{:02}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(format: &str, number: f64, counts_from_1904: bool) -> String {
        let mut styles = Styles { uses_1904_epoch: counts_from_1904, ..Styles::default() };
        let budget = FileReadBudget::with_memory_mib(1);
        styles.add_number_format(164, format, &budget).and_then(|()| styles.add_style(164, &budget)).expect("a style");
        styles.format_number_or_date(number, 0)
    }

    #[test]
    fn the_format_decides_whether_a_number_is_a_date() {
        for format in [r#"yyyy"년" m"월" d"일""#, r"[$-412]AM/PM\ h:mm;@", "[Red]DD.MM.", "(aaa)", "[$-F800]dddd"] {
            assert_eq!(text(format, 46_432.75, false), "2027-02-14 18:00:00", "{format}");
        }
        for format in ["General", "0.00E+00", r#"#,##0" days""#, r"0\m_s*h", "[Red][>5]0", "0;d", "[$€-de-DE]0", "@"]
        {
            assert_eq!(text(format, 46_432.75, false), "46432.75", "{format}");
        }
        assert_eq!(text("[hh]:mm", 1.5, false), "36:00:00");
    }

    #[test]
    fn dates_are_rounded_to_milliseconds() {
        for (number, expected) in [
            (0.375, "09:00:00"),
            (59.0, "1900-02-28"),
            (61.0, "1900-03-01"),
            (46_432.395_833_333_33, "2027-02-14 09:30:00"),
            (46_432.000_001_5, "2027-02-14 00:00:00.130"),
            (46_432.999_999_999, "2027-02-15"),
            (2_958_465.0, "9999-12-31"),
            (20_270_214.0, "20270214"),
        ] {
            assert_eq!(text("yy", number, false), expected);
        }
        assert_eq!(text("yy", 44_970.0, true), "2027-02-14");
    }
}
