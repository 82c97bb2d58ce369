//! The rules for the value of one cell.

use std::borrow::Cow;

use input::date_formats::{self, DateOrder, Error};
use input::text::fold_lookalikes_and_trim;
use jiff::SignedDuration;
use jiff::civil::Date;

use crate::message::LocalizedMessage;

/// The placeholder for a formula that was saved without its result.
pub(super) const UNCALCULATED_FORMULA_TEXT: &str = "#NOT-CALCULATED";
/// The number of digits that a spreadsheet keeps of a number.
pub(super) const SPREADSHEET_PRECISION_DIGITS: usize = 15;
/// The error values that spreadsheets show in a cell.
#[rustfmt::skip]
const ERRORS: &[&str] = &[
    "#N/A", "#REF!", "#VALUE!", "#NAME?", "#DIV/0!", "#NUM!", "#NULL!", "#SPILL!", "#CALC!", "#DATA!", "#GETTING_DATA",
    "#BLOCKED!", "#UNKNOWN!", "#FIELD!", "#CONNECT!", "#BUSY!", "#PYTHON!", "#ERROR!",
];

/// Returns whether a cell has no visible character. The first two tests avoid normalizing most cells.
pub(super) fn is_blank(cell: &str) -> bool {
    !cell.bytes().any(|byte| byte.is_ascii_graphic())
        && !cell.contains(|c| ('가'..='힣').contains(&c))
        && fold_lookalikes_and_trim(cell).is_empty()
}

pub(super) fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the reason if a cell holds something else than the value that its author meant.
pub fn corrupted_value_error(text: &str) -> Option<LocalizedMessage> {
    // `#####` is a value that was too wide for its column, and `Err:5NN` is an error of LibreOffice.
    let is_error = ERRORS.contains(&text)
        || text.len() >= 5 && text.bytes().all(|byte| byte == b'#')
        || text.strip_prefix("Err:5").is_some_and(|code| code.len() == 2 && is_digits(code));
    if text == UNCALCULATED_FORMULA_TEXT {
        Some(message!(
            "the formula has no result: open the file in Excel and save it as xlsx",
            "수식의 계산 결과가 저장되어 있지 않습니다. 파일을 Excel에서 열어 xlsx로 다시 저장하세요.",
        ))
    } else if is_error {
        Some(message!(
            "expected a value, got the spreadsheet's error {text}",
            "값 대신 스프레드시트 오류({text})가 들어 있습니다.",
        ))
    } else if text.contains('\u{fffd}') {
        Some(message!(
            "an earlier conversion replaced characters with \u{fffd}: retype them",
            "깨진 글자(\u{fffd})가 있습니다. 그 글자를 다시 입력하세요.",
        ))
    } else {
        None
    }
}

/// Returns the "expected …" part of the error for a number that [`is_lossy_scientific_notation`].
pub(crate) fn lost_digits_expectation() -> LocalizedMessage {
    message!(
        "all digits (the spreadsheet rounded them: format the column as text)",
        "스프레드시트가 숫자를 반올림해 뒷자리가 사라졌습니다. 열 서식을 텍스트로 바꾸고 다시 입력하세요.",
    )
}

/// Splits a number such as `4.500E+03` into its digits, and the number of digits before the decimal point.
fn parse_scientific(text: &str) -> Option<(String, usize)> {
    let (mantissa, exponent) = text.split_once(['E', 'e'])?;
    let (whole, fraction) = mantissa.split_once(['.', ',']).unwrap_or((mantissa, ""));
    // Without a sign or a point, as in 12E345, it is more likely a code. No spreadsheet writes 1.5e10 either.
    let may_lack_sign = !fraction.is_empty() && text.contains('E');
    let exponent = exponent.strip_prefix('+').or(may_lack_sign.then_some(exponent))?;
    let digits = format!("{whole}{fraction}");
    let integer_digits = whole.len() + usize::from(exponent.parse::<u16>().ok()?);
    (is_digits(&digits) && is_digits(exponent)).then_some((digits, integer_digits))
}

/// Returns whether a number in scientific notation lacks digits, as `8.80123E+15` does.
pub fn is_lossy_scientific_notation(text: &str) -> bool {
    parse_scientific(text.trim_start_matches('-'))
        .is_some_and(|(digits, integer_digits)| integer_digits > digits.len().min(SPREADSHEET_PRECISION_DIGITS))
}

/// Converts a whole number in scientific notation that has all its digits: `4.500E+03` becomes `4500`. Returns any
/// other text unchanged.
pub fn expand_scientific_notation(text: &str) -> Cow<'_, str> {
    match parse_scientific(text).filter(|_| !is_lossy_scientific_notation(text)) {
        Some((digits, integer_digits)) if digits.bytes().skip(integer_digits).all(|byte| byte == b'0') => {
            digits[..integer_digits].to_owned().into()
        }
        _ => text.into(),
    }
}

/// Parses a date with an optional time of day. Accepts the forms of [`date_formats::parse_date_and_time`], and those
/// that programs export: `20270301090000`, `20270301 0900` and `20270301T0900`.
pub fn parse_date_and_time(given: &str, order: Option<DateOrder>) -> Result<(Date, Option<SignedDuration>), Error> {
    let text = fold_lookalikes_and_trim(given);
    let text = expand_scientific_notation(&text);
    let split_after_date = || text.split_at_checked(8).filter(|(day, _)| is_digits(day));
    let compact = text.rsplit_once([' ', 'T', '_']).or_else(split_after_date);
    match (
        date_formats::parse_date_and_time(&text, order),
        compact.and_then(|(day, time)| Some((day, with_colons(time)?))),
    ) {
        (Err(Error::Unreadable), Some((day, time))) => {
            date_formats::parse_date_and_time(&format!("{day} {time}"), order)
        }
        // The first error quotes the time as it was written.
        (Err(error @ Error::UnreadableTime(_)), Some((day, time))) => {
            date_formats::parse_date_and_time(&format!("{day} {time}"), order).or(Err(error))
        }
        (result, _) => result,
    }
}

/// Parses a time of day. Accepts the forms of [`date_formats::parse_time_of_day`], and `0930` and `093000`.
pub fn parse_time_of_day(given: &str) -> Option<SignedDuration> {
    let text = fold_lookalikes_and_trim(given);
    date_formats::parse_time_of_day(&with_colons(&text).unwrap_or(text))
}

/// Converts `0930` to `09:30`, and `093000` to `09:30:00`.
fn with_colons(time: &str) -> Option<String> {
    match time.len() {
        4 if is_digits(time) => Some(format!("{}:{}", &time[..2], &time[2..])),
        6 if is_digits(time) => Some(format!("{}:{}:{}", &time[..2], &time[2..4], &time[4..])),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scientific_notation_is_expanded_only_with_all_digits() {
        for (text, rounded, digits) in [
            ("4.500E+03", false, "4500"),
            ("2,00e+01", false, "20"),
            ("1.012345678E9", false, "1012345678"),
            ("4.5005E+03", false, "4.5005E+03"),
            ("12E345", false, "12E345"),
            ("1.5e10", false, "1.5e10"),
            ("SALE+10", false, "SALE+10"),
            ("4.5E+03", true, "4.5E+03"),
            ("1E+15", true, "1E+15"),
            ("-8.80123E15", true, "-8.80123E15"),
            ("8.801234567890123E+15", true, "8.801234567890123E+15"),
        ] {
            assert_eq!(
                (is_lossy_scientific_notation(text), &*expand_scientific_notation(text)),
                (rounded, digits),
                "{text}"
            );
        }
    }

    #[test]
    fn compact_dates_and_times_are_read() {
        let expected = Ok((jiff::civil::date(2027, 3, 1), Some(SignedDuration::from_mins(570))));
        for text in ["20270301093000", "202703010930", "20270301 0930", "20270301T093000", "2027-03-01 0930"] {
            assert_eq!(parse_date_and_time(text, None), expected, "{text}");
        }
        for text in ["2027030109", "20270301250000", "2.02703E+13", "1803859200000", "1 Mar 0930 0930 0930"] {
            assert!(
                matches!(parse_date_and_time(text, None), Err(Error::Unreadable | Error::UnreadableTime(_))),
                "{text}"
            );
        }
        let unknown_zone = parse_date_and_time("Mon Mar 01 09:30:00 PST 2027", None);
        assert_eq!(unknown_zone, Err(Error::UnreadableTime("09:30:00 pst".into())));
        let minutes = ["0930", "093000", "930", "0960"].map(|text| parse_time_of_day(text).map(|time| time.as_mins()));
        assert_eq!(minutes, [Some(570), Some(570), None, None]);
    }
}
