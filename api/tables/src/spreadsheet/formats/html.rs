//! Reads the tables of a web page, which many admin sites export under the name `.xls`. Each table is a sheet.

use super::chooser::BestSheetChooser;
use super::unsupported_format_error;
use super::xml::unescaped;
use crate::message::LocalizedMessage;
use crate::spreadsheet::sheet::{COLUMNS_MAX, Sheet};

/// The named entities that exports use, besides those of XML. Others stay as they are written.
#[rustfmt::skip]
const ENTITIES: [(&str, &str); 12] = [
    ("&nbsp;", "\u{a0}"), ("&middot;", "·"), ("&hellip;", "…"), ("&lsquo;", "‘"), ("&rsquo;", "’"), ("&ldquo;", "“"),
    ("&rdquo;", "”"), ("&ndash;", "–"), ("&mdash;", "—"), ("&times;", "×"), ("&copy;", "©"), ("&reg;", "®"),
];

pub fn read(page: &str, chooser: &mut BestSheetChooser<'_>) -> Result<(), LocalizedMessage> {
    // The same text at the same offsets, for matching names.
    let lowercase_page = page.to_ascii_lowercase();
    let mut offset = 0;
    let mut open_table = None::<(Sheet<'_>, OpenTable)>;
    while let Some((start, end)) = next_tag(&lowercase_page, offset) {
        if let Some(cell) = open_table.as_mut().and_then(|(_, table)| table.cell.as_mut()) {
            push_text(&mut cell.text, &page[offset..start]);
        }
        let tag = &lowercase_page[start + 1..end];
        let name = tag.split(|c: char| c.is_whitespace() || c == '>').next().unwrap_or_default().trim_end_matches('/');
        offset = end;
        match (name, &mut open_table) {
            // LibreOffice writes the comment of a cell into it.
            ("script" | "style" | "comment", _) => {
                offset =
                    lowercase_page[offset..].find(&format!("</{name}")).map_or(page.len(), |distance| offset + distance)
            }
            ("/script" | "/style" | "/comment", _) => {}
            ("frameset", _) => {
                let name =
                    message!("a web page whose sheets are in other files", "시트가 다른 파일에 들어 있는 웹 페이지");
                return Err(unsupported_format_error(name));
            }
            ("table", Some(_)) => {
                return Err(unsupported_format_error(message!(
                    "a web page with nested tables",
                    "표 안에 표가 있는 웹 페이지"
                )));
            }
            ("table", None) => {
                let name = format!("table {}", chooser.sheet_count() + 1);
                // `false`: the sheet is not hidden.
                open_table = Some((chooser.start_sheet(&name, false), OpenTable::default()));
            }
            ("/table", _) => {
                if let Some((mut sheet, mut table)) = open_table.take() {
                    sheet.error = sheet.error.take().or_else(|| table.end_cell(&mut sheet).err());
                    chooser.finish_sheet(sheet)?;
                }
            }
            (_, Some((sheet, table))) if sheet.error.is_none() => {
                sheet.error = table.handle_tag(name, tag, sheet).err()
            }
            _ => {}
        }
    }
    let truncated = message!(
        "the web page ends inside a table: download it again",
        "파일이 표 중간에서 끊겼습니다. 다시 내려받으세요."
    );
    open_table.map_or(Ok(()), |_| Err(truncated))
}

/// Returns the offsets of the start and the end of the next tag or comment. A `<` that starts none is text.
fn next_tag(page: &str, from: usize) -> Option<(usize, usize)> {
    let is_tag =
        |offset: &usize| page[offset + 1..].starts_with(|c: char| c.is_ascii_alphabetic() || "/!?".contains(c));
    let start = page[from..].match_indices('<').map(|(offset, _)| from + offset).find(is_tag)?;
    let rest = &page[start..];
    if rest.starts_with("<!--") {
        return Some((start, start + rest.find("-->")? + 3));
    }
    let mut quote = None;
    let mut previous = ' ';
    let is_end = |c: char| {
        match quote {
            None if previous == '=' && matches!(c, '"' | '\'') => quote = Some(c),
            Some(open) if open == c => quote = None,
            _ => {}
        }
        previous = c;
        c == '>' && quote.is_none()
    };
    Some((start, start + rest.find(is_end)? + 1))
}

/// Appends text as a browser shows it: with entities resolved, and one space for each run of white space.
fn push_text(cell: &mut String, source: &str) {
    for (number, word) in source.split(|c: char| c.is_ascii_whitespace()).enumerate() {
        if number > 0 && !cell.ends_with([' ', '\n']) {
            cell.push(' ');
        }
        for piece in word.split_inclusive(';') {
            let (before, entity) = piece.split_at(piece.rfind('&').unwrap_or(piece.len()));
            cell.push_str(before);
            match ENTITIES.iter().find(|(name, _)| *name == entity) {
                Some((_, text)) => cell.push_str(text),
                None => cell.push_str(&unescaped(entity)),
            }
        }
    }
}

#[derive(Default)]
struct OpenTable {
    /// The number of rows that have started.
    rows: u32,
    column: u32,
    cell: Option<OpenCell>,
    /// For each column, the first row that no cell from above covers.
    first_free_rows: Vec<u32>,
}

struct OpenCell {
    /// The row and the column, from 0.
    position: (u32, u32),
    text: String,
}

impl OpenTable {
    fn handle_tag(&mut self, name: &str, tag: &str, sheet: &mut Sheet<'_>) -> Result<(), LocalizedMessage> {
        // End tags are optional.
        if matches!(name, "tr" | "td" | "th" | "/tr" | "/td" | "/th") {
            self.end_cell(sheet)?;
        }
        match (name, &mut self.cell) {
            ("tr", _) => {
                self.rows += 1;
                self.column = 0;
                sheet.are_new_rows_hidden = tag.replace(' ', "").contains("display:none");
            }
            ("td" | "th", _) => self.start_cell(tag, sheet)?,
            ("br" | "/p" | "/div" | "/li", Some(cell)) => cell.text.push('\n'),
            // Exports often forget to escape text such as <VIP>. A browser would hide it.
            (_, Some(cell)) if !is_formatting(name) => {
                let row = cell.position.0 + 1;
                let name = input::text::truncate_to_code_points(name, 20);
                return Err(message!(
                    "row {row}: a cell has the unknown tag <{name}>: write its < as &lt;",
                    "{row}행: 셀에 알 수 없는 태그(<{name}>)가 있습니다. < 기호를 &lt;로 바꾸세요.",
                ));
            }
            _ => {}
        }
        Ok(())
    }

    fn start_cell(&mut self, tag: &str, sheet: &mut Sheet<'_>) -> Result<(), LocalizedMessage> {
        self.rows = self.rows.max(1);
        let row = self.rows - 1;
        while self.first_free_rows.get(self.column as usize).is_some_and(|first_free_row| *first_free_row > row) {
            self.column += 1;
        }
        let position = (row, self.column);
        let end = self.column.saturating_add(span_attribute(tag, "colspan"));
        if let rows @ 2.. = span_attribute(tag, "rowspan") {
            self.first_free_rows.resize(COLUMNS_MAX as usize, 0);
            let covered = self.first_free_rows.iter_mut().take(end as usize).skip(self.column as usize);
            covered.for_each(|first_free_row| *first_free_row = row + rows);
            sheet.record_vertical_merge(position, row + rows - 1)?;
        }
        self.cell = Some(OpenCell { position, text: String::new() });
        self.column = end;
        Ok(())
    }

    fn end_cell(&mut self, sheet: &mut Sheet<'_>) -> Result<(), LocalizedMessage> {
        let Some(OpenCell { position: (row, column), text }) = self.cell.take() else { return Ok(()) };
        sheet.put_cell(row, column, &text)
    }
}

/// Returns whether a tag inside a cell holds no text of its own.
fn is_formatting(name: &str) -> bool {
    const NAMES: &str = "a b big br button center code col colgroup div em font h1 h2 h3 h4 i img input label li nobr \
                         o:p ol p pre s small span strong sub sup tbody tfoot thead u ul wbr";
    name.starts_with('!') || NAMES.split(' ').any(|known| known == name.trim_start_matches('/'))
}

/// Returns the `colspan` or `rowspan` of a tag. The default is 1.
fn span_attribute(tag: &str, name: &str) -> u32 {
    let value = tag.split_once(name).map_or("", |(_, rest)| rest.trim_start_matches([' ', '=', '"', '\'']));
    let digits = value.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
    digits.parse::<u16>().map_or(1, u32::from).max(1)
}
