//! Converts the lunar dates of a file.

use input::lunar_formats::{self, Error};
use input::text::fold_lookalikes_and_trim;

use super::columns::{Field, Table, advice_to_treat_as_data};
use super::row_cells::RowCells;
use crate::message::LocalizedMessage;
use crate::spreadsheet::LunarColumns;

/// Finds the columns that mark the dates in `field` as lunar. `user_mapped_indexes` has the columns that the user named
/// with `--column lunar=HEADER`.
pub fn find_marker_columns(
    table: &Table,
    field: Field,
    user_mapped_indexes: &[usize],
) -> Result<LunarColumns, LocalizedMessage> {
    LunarColumns::find(table, field, user_mapped_indexes).map_err(|error| {
        let header = &error.header;
let advice = advice_to_treat_as_data(&error.header);
let cause = error.message();
        if error.is_usable_if_user_confirms {
            message!(
                cli: "the column {header:?} marks lunar dates: pass --column \"lunar={header}\" to apply it, or \
                      --column \"other={header}\" if it does not concern the due date",
                "the column {header:?} marks lunar dates: enter lunar={header} in ‘Map columns’ to apply it, or \
                 other={header} if it does not concern the due date",
                "{header:?} 열의 음력 표시가 발송일에 대한 것인지 분명하지 않습니다. ‘열 지정’ 칸에 발송일에 적용하려면 \
                 lunar={header}, 관계없는 열이라면 other={header} 형식으로 입력하세요.",
            )
        } else {
            message!([cause, advice] "{cause}. Correct the file, or {advice}", "{cause} 파일을 고치세요. {advice}")
        }
    })
}

/// Returns the text of a date cell, with a lunar date replaced by its solar date. A date can be marked as lunar in its
/// own cell, in the header of its column, or in a separate marker column. Records an error and returns `None` if the
/// lunar date is invalid.
pub fn read_as_solar_text(cells: &mut RowCells<'_>, lunar_columns: &LunarColumns, field: Field) -> Option<String> {
    let date_text = cells.read_field_or_import_default(field);
    // The prefix marks the date as lunar for the parser, or is empty.
    let (prefix, text) = match cells
        .columns
        .for_field(field)
        .map(|column| (column, lunar_columns.prefix_and_date_in_cell(cells.row, column)))
    {
        Some((_, Err(error))) => {
            cells.record_error(&error.header, &error.text);
            return None;
        }
        Some((_, Ok((prefix, text)))) if !text.is_empty() => (prefix, text),
        // An empty cell gets the import's default due date (`--at`), and a lunar header applies to that too.
        Some((column, _)) if lunar_formats::is_lunar_header(&column.header) => ("lunar ", date_text),
        _ => ("", date_text),
    };
    let text = format!("{prefix}{}", fold_lookalikes_and_trim(text));
    let expected = match lunar_formats::to_solar_if_marked_lunar(&text) {
        Ok(solar) => return Some(solar.unwrap_or(text)),
        Err(Error::Unreadable(_)) => message!(
            "a lunar date with its year, such as 음력 2027-08-15",
            "음력 2027-08-15처럼 연도를 포함한 음력 날짜를 입력하세요.",
        ),
        Err(Error::NoSuchDate(reason)) => message!(
            "a valid lunar date ({reason})",
            "달력에 없는 음력 날짜입니다. 그해에 그 윤달이 있는지, 그달이 29일로 끝나지는 않는지 확인하세요.",
        ),
    };
    cells.record_unexpected_value(field, expected);
    None
}
