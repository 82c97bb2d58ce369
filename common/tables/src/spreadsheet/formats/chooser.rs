//! Chooses the sheet that holds the table. Of the other sheets, only the first rows are read.

use crate::message::LocalizedMessage;
use crate::spreadsheet::budget::FileReadBudget;
use crate::spreadsheet::sheet::{HEADER_SEARCH_ROWS, HeaderScorer, Sheet};

const SHEETS_MAX: usize = 1_000;
const SHEETS_SHOWN_MAX: usize = 20;
/// Excel allows 31.
const NAME_CHARS_MAX: usize = 255;

/// Receives the sheets of a file one by one, and keeps the cells of only the best one.
pub struct BestSheetChooser<'a> {
    /// The limits on the resources that reading the file may use.
    pub budget: &'a FileReadBudget,
    /// Whether the file is known to have several visible sheets before they are read.
    pub has_several_visible_sheets: bool,
    wanted_name: Option<&'a str>,
    /// Returns the number of known columns in the best header among some rows.
    score_header: HeaderScorer<'a>,
    rows_max: usize,
    sheets: Vec<SheetSummary>,
    best: Option<Sheet<'a>>,
}

struct SheetSummary {
    name: String,
    is_hidden: bool,
    is_empty: bool,
    /// Whether the user named this sheet. If the user named none: whether it is visible and has a known header.
    is_candidate: bool,
}

impl<'a> BestSheetChooser<'a> {
    pub fn new(
        wanted_name: Option<&'a str>,
        rows_max: usize,
        score_header: HeaderScorer<'a>,
        budget: &'a FileReadBudget,
    ) -> Self {
        BestSheetChooser {
            budget,
            has_several_visible_sheets: false,
            wanted_name,
            score_header,
            rows_max,
            sheets: Vec::new(),
            best: None,
        }
    }

    /// Returns the number of sheets that have been added.
    pub fn sheet_count(&self) -> usize {
        self.sheets.len()
    }

    /// Returns the next sheet to fill. If it need not be read, its `error` is already set, so the reader skips it.
    pub fn start_sheet(&mut self, name: &str, is_hidden: bool) -> Sheet<'a> {
        let name = truncate_name(name);
        let has_candidate = self.sheets.iter().any(|sheet| sheet.is_candidate);
        let may_be_only_visible = !self.has_several_visible_sheets && self.sheets.iter().all(|sheet| sheet.is_hidden);
        if !is_hidden && !has_candidate {
            // A sheet without a header is chosen only if no other one is visible.
            self.best = None;
        }
        // The sheet calls this scorer with its first rows. A score of 0 means "no header" and stops the reader there,
        // and 1 lets it read the whole sheet.
        let score_header: HeaderScorer<'a> = match self.is_wanted(name) {
            _ if has_candidate => &|_| 0,
            Some(_) => &|_| 1,
            None if is_hidden => &|_| 0,
            None if may_be_only_visible => &|_| 1,
            None => self.score_header,
        };
        let mut sheet = Sheet::new(name, self.rows_max, score_header, self.budget);
        sheet.is_hidden = is_hidden;
        sheet.error = (self.is_wanted(name) == Some(false))
            .then(|| message!("another sheet is wanted", "다른 시트를 선택했습니다."));
        sheet
    }

    /// Takes a sheet that has been read, and keeps it if it is the best so far.
    pub fn finish_sheet(&mut self, sheet: Sheet<'a>) -> Result<(), LocalizedMessage> {
        check_sheet_count(self.sheets.len() + 1)?;
        // Comparing a text with the known headers takes longer than storing it, so it costs more of the budget than its
        // length in bytes.
        let head = sheet.rows.iter().take(HEADER_SEARCH_ROWS).flat_map(|row| row.filled_cells());
        self.budget.charge_cpu_work(head.map(|text| 16 + 4 * text.len().min(1_000)).sum())?;
        self.budget.check_unpack_and_cpu_limits()?;
        let is_hidden = sheet.is_hidden;
        let is_empty = sheet.rows.is_empty() && sheet.error.is_none();
        let is_candidate =
            self.is_wanted(&sheet.name).unwrap_or_else(|| !is_hidden && (self.score_header)(&sheet.rows) > 0);
        self.sheets.push(SheetSummary { name: sheet.name.clone(), is_hidden, is_empty, is_candidate });
        // A sheet without a header is kept for the error message.
        if is_candidate || self.best.is_none() && !is_hidden {
            self.best = Some(sheet);
        }
        Ok(())
    }

    /// Returns the sheet with the table. Fails if the user has to choose among several.
    pub fn choose(self) -> Result<Sheet<'a>, LocalizedMessage> {
        let names = |keep: &dyn Fn(&SheetSummary) -> bool| -> Vec<&str> {
            self.sheets.iter().filter(|sheet| keep(sheet)).map(|sheet| sheet.name.as_str()).collect()
        };
        let selectable = names(&|sheet| self.wanted_name.is_some() || !sheet.is_hidden);
        let candidate_count = names(&|sheet| sheet.is_candidate).len();
        let is_unambiguous = candidate_count == 1 || self.wanted_name.is_none() && selectable.len() == 1;
        let Some(mut sheet) = self.best.filter(|_| is_unambiguous) else {
            return Err(if selectable.is_empty() {
                message!(cli: "it has no visible table", "the file has no visible table", "파일에 보이는 표가 없습니다.")
            } else {
                let names = list_names(&selectable);
                // `[names]` marks a variable that is itself a message. The texts are for the CLI, and for the console
                // in English and Korean.
                message!(
                    [names] cli: "choose one of the sheets {names} with --sheet",
                    "enter one of the sheets {names} in the field ‘Sheet’",
                    "가져올 시트의 이름을 ‘시트’ 칸에 입력하세요. 이 파일의 시트는 {names}입니다.",
                )
            });
        };
        if let Some(error) = sheet.error.take() {
            return Err(error);
        }
        sheet.fill_merged_cells()?;
        let others = names(&|other| !other.is_empty && other.name != sheet.name);
        if self.wanted_name.is_none() && !others.is_empty() {
            let name = &sheet.name;
            let others = list_names(&others);
            sheet.warnings.push(message!(
                [others] "only the sheet {name:?} is read, not {others}",
                "{name:?} 시트만 읽었습니다. 읽지 않은 시트는 {others}입니다.",
            ));
        }
        Ok(sheet)
    }

    /// Returns whether the user named this sheet, or `None` if the user named none.
    fn is_wanted(&self, name: &str) -> Option<bool> {
        let normalize = |name: &str| input::text::normalize_single_line(truncate_name(name)).to_lowercase();
        self.wanted_name.map(|wanted_name| normalize(wanted_name) == normalize(name))
    }
}

/// Fails if a file has too many sheets.
pub fn check_sheet_count(sheets: usize) -> Result<(), LocalizedMessage> {
    if sheets > SHEETS_MAX {
        return Err(message!(
            "expected at most {SHEETS_MAX} sheets: copy the table to a new file",
            "시트가 {SHEETS_MAX}개를 넘습니다. 표만 새 파일에 복사하세요.",
        ));
    }
    Ok(())
}

pub fn truncate_name(name: &str) -> &str {
    name.char_indices().nth(NAME_CHARS_MAX).map_or(name, |(end, _)| &name[..end])
}

fn list_names(names: &[&str]) -> LocalizedMessage {
    let first = &names[..names.len().min(SHEETS_SHOWN_MAX)];
    let omitted = names.len().saturating_sub(SHEETS_SHOWN_MAX);
    match omitted {
        0 => LocalizedMessage::untranslated(format!("{first:?}")),
        _ => message!("{first:?} and {omitted} more", "{first:?} 외 {omitted}개"),
    }
}
