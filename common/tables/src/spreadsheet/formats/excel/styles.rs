//! Converts the numbers of a workbook to text.
//!
//! Excel stores dates, times and many codes as plain numbers. Only the number format of the cell's style shows the
//! meaning: 7 is a date under `yyyy-mm-dd`, and the code 007 under `000`.

use std::collections::BTreeMap;

use jiff::Span;
use jiff::civil::date;

use super::number_format::{Meaning, NumberFormat};
use crate::message::LocalizedMessage;
use crate::spreadsheet::budget::FileReadBudget;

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

impl Styles {
    pub fn add_number_format(
        &mut self,
        id: u32,
        format: &str,
        budget: &FileReadBudget,
    ) -> Result<(), LocalizedMessage> {
        let format = NumberFormat::parse(format);
        self.charge_entry(format.memory_bytes_max(), budget)?;
        self.formats.insert(id, format);
        Ok(())
    }

    pub fn add_style(&mut self, format_id: u32, budget: &FileReadBudget) -> Result<(), LocalizedMessage> {
        self.charge_entry(2 * size_of::<u32>(), budget)?;
        self.format_id_by_style.push(format_id);
        Ok(())
    }

    /// Returns the text of a number, which may be a date, a time or a code.
    pub fn format_number_or_date(&self, number: f64, style: u32) -> String {
        let time_text = || format_hh_mm_ss((number * 86_400.0).round() as i64);
        match self.meaning_of(number, style) {
            Meaning::Duration => time_text(),
            Meaning::Date if number <= 1.0 => time_text(),
            Meaning::Date => self.date_text(number).unwrap_or_else(|| number_text(number)),
            Meaning::Number | Meaning::Code(_) => {
                self.format_with_digit_pattern(number, style).unwrap_or_else(|| number_text(number))
            }
        }
    }

    /// Returns the displayed text of a number whose format is a pattern of digits.
    pub fn format_with_digit_pattern(&self, number: f64, style: u32) -> Option<String> {
        let Meaning::Code(pattern) = self.meaning_of(number, style) else { return None };
        pattern.apply(&number_text(number))
    }

    fn charge_entry(&mut self, bytes: usize, budget: &FileReadBudget) -> Result<(), LocalizedMessage> {
        self.format_and_style_count += 1;
        budget.check_style_count(self.format_and_style_count)?;
        budget.charge_memory(bytes)
    }

    fn meaning_of(&self, number: f64, style: u32) -> &Meaning {
        let Some(id) = self.format_id_by_style.get(style as usize) else { return &Meaning::Number };
        if let Some(format) = self.formats.get(id) {
            return format.meaning_of(number);
        }
        // Ids that the workbook does not define are Excel's built-in formats. Those from 27 to 36 and from 50 are East
        // Asian.
        match id {
            14..=22 | 27..=36 | 45 | 47 | 50..=58 => &Meaning::Date,
            46 => &Meaning::Duration,
            _ => &Meaning::Number,
        }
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
    fn letters_beside_an_amount_do_not_make_it_a_date() {
        for format in ["#,##0 USD", "EUR 0.00", "Rs.0", "0.0 mm", "MMK #,##0", "G/표준", "Standard", "General days"] {
            assert_eq!(text(format, 45_000.0, false), "45000", "{format}");
        }
        for format in ["yyyy-mm-dd hh:mm:ss.000", r"h:m:s\.0", "yyyy-mm-dd hh:00", "m/d", r#"ggge"年"m"月""#] {
            assert_eq!(text(format, 46_432.75, false), "2027-02-14 18:00:00", "{format}");
        }
    }

    #[test]
    fn leading_zeros_are_kept() {
        let phone = r"[<=9999999]###\-####;\(0##\)\ ###\-####";
        for (format, number, expected) in [
            (phone, 21_234_567.0, "(02) 123-4567"),
            (phone, 311_234_567.0, "(031) 123-4567"),
            (phone, 1_234_567.0, "1234567"),
            ("0##-####-####", 1_012_345_678.0, "010-1234-5678"),
            ("\"010-\"####-####", 12_345_678.0, "010-1234-5678"),
            (r#""0"General"#, 6_236.0, "06236"),
            (r"\00", 6_236.0, "06236"),
            ("[Blue][$-412]00000", 6_236.0, "06236"),
            ("(000)", 0.0, "(000)"),
            ("00:00", 930.0, "09:30"),
            ("000.00", 7.5, "007.50"),
            ("000.00", 7.125, "007.125"),
            ("0,000", 5.0, "0005"),
            (r#"0,000"원""#, 4_500.0, "4500"),
            (r#"#,##0"원""#, 5.0, "5"),
            ("0.00", 7.0, "7"),
            ("00%", 1.0, "1"),
            ("00,", 5.0, "5"),
        ] {
            assert_eq!(text(format, number, false), expected, "{format}");
        }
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
