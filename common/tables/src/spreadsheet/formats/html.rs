//! Reads the tables of a web page, which many admin sites export under the name `.xls`. Each table is a sheet.

use std::borrow::Cow;

use html5gum::emitters::callback::{CallbackEmitter, CallbackEvent};
use html5gum::{Error as SyntaxError, Span, Tokenizer};

use super::chooser::BestSheetChooser;
use super::unsupported_format_error;
use crate::message::LocalizedMessage;
use crate::spreadsheet::budget::check_buffered_item_size;
use crate::spreadsheet::sheet::{COLUMNS_MAX, Sheet};

/// The bytes that are kept of the name of a tag or an attribute. Every known name is shorter.
const NAME_BYTES_MAX: usize = 20;
/// HTML requires a page to declare its charset within this many bytes.
const DECLARATION_BYTES_MAX: usize = 1_024;

/// Decodes a page that declares its charset in a `meta` tag or an XML declaration. Returns `None` for any other file,
/// and if the bytes do not fit the charset.
pub fn decode_with_declared_charset(bytes: &[u8]) -> Option<Cow<'_, str>> {
    let start = String::from_utf8_lossy(&bytes[..bytes.len().min(DECLARATION_BYTES_MAX)]).to_ascii_lowercase();
    let markup = start.trim_start().strip_prefix('<')?;
    let (_, value) = markup.split_once("charset=").or_else(|| markup.split_once("encoding="))?;
    let charset = value.trim_start_matches(['"', '\'']).split(['"', '\'', ' ', ';', '/', '>']).next()?;
    input::file::decode_with_charset(bytes, charset)
}

pub fn read(page: &str, chooser: &mut BestSheetChooser<'_>) -> Result<(), LocalizedMessage> {
    let mut reader = PageReader { chooser, start_tag: None, skipped_element: None, open_table: None };
    // This emitter buffers one text or attribute at a time. The default one would collect all attributes of a tag.
    let mut emitter = CallbackEmitter::new(|event: CallbackEvent<'_>, span: Span<usize>| {
        reader.visit(event, page.as_bytes().get(span.start..).unwrap_or_default()).err()
    });
    // The content of a script or a style is then text, even if it looks like tags.
    emitter.naively_switch_states(true);
    let first_error = Tokenizer::new_with_emitter(page, emitter).next();
    if let Some(Ok(error)) = first_error {
        return Err(error);
    }
    let truncated = message!(
        "the web page ends inside a table: download it again",
        "파일이 표 중간에서 끊겼습니다. 다시 내려받으세요."
    );
    reader.open_table.map_or(Ok(()), |_| Err(truncated))
}

struct PageReader<'a, 'b> {
    chooser: &'b mut BestSheetChooser<'a>,
    /// The tag whose attributes are being read.
    start_tag: Option<Tag>,
    /// The name of the open element whose content is not shown.
    skipped_element: Option<String>,
    open_table: Option<(Sheet<'a>, OpenTable)>,
}

/// A tag, with the attributes that matter to a table.
struct Tag {
    /// In lower case. The name of an end tag starts with a slash.
    name: String,
    last_attribute: String,
    column_span: u32,
    row_span: u32,
    is_hidden: bool,
}

impl Tag {
    fn new(name: String) -> Tag {
        Tag { name, last_attribute: String::new(), column_span: 1, row_span: 1, is_hidden: false }
    }

    fn set_last_attribute(&mut self, value: &str) {
        match self.last_attribute.as_str() {
            "colspan" => self.column_span = parse_span(value),
            "rowspan" => self.row_span = parse_span(value),
            "style" => self.is_hidden = value.to_ascii_lowercase().replace(' ', "").contains("display:none"),
            _ => {}
        }
    }
}

impl PageReader<'_, '_> {
    /// `source` is the page from the start of the event on.
    fn visit(&mut self, event: CallbackEvent<'_>, source: &[u8]) -> Result<(), LocalizedMessage> {
        let name_text = |name: &[u8]| String::from_utf8_lossy(&name[..name.len().min(NAME_BYTES_MAX)]).into_owned();
        if let Some(skipped) = &self.skipped_element {
            if matches!(event, CallbackEvent::EndTag { name } if name == skipped.as_bytes()) {
                self.skipped_element = None;
            }
            return Ok(());
        }
        match (event, &mut self.start_tag) {
            (CallbackEvent::OpenStartTag { name }, _) => self.start_tag = Some(Tag::new(name_text(name))),
            (CallbackEvent::AttributeName { name }, Some(tag)) => tag.last_attribute = name_text(name),
            (CallbackEvent::AttributeValue { value }, Some(tag)) => {
                check_buffered_item_size(value.len(), "a text or tag")?;
                tag.set_last_attribute(&String::from_utf8_lossy(value));
            }
            (CallbackEvent::CloseStartTag { .. }, _) => {
                return self.start_tag.take().map_or(Ok(()), |tag| self.handle_tag(tag));
            }
            (CallbackEvent::EndTag { name }, _) => return self.handle_tag(Tag::new(format!("/{}", name_text(name)))),
            (CallbackEvent::String { value }, _) => self.update_table(|table, _| table.push_text(value)),
            // Text such as </3 would vanish as a comment, so it counts as an unknown tag.
            (CallbackEvent::Comment { .. } | CallbackEvent::ProcessingInstruction { .. }, _) => {
                if let [b'<', name @ ..] = source
                    && !name.starts_with(b"!")
                {
                    return self.handle_tag(Tag::new(name_text(&name[..name.len().min(2)])));
                }
            }
            (CallbackEvent::Error(SyntaxError::MissingSemicolonAfterCharacterReference), None) => {
                self.update_table(|table, _| table.reject_unfinished_entity());
            }
            _ => {}
        }
        Ok(())
    }

    fn handle_tag(&mut self, tag: Tag) -> Result<(), LocalizedMessage> {
        match tag.name.as_str() {
            // LibreOffice writes the comment of a cell into it.
            "script" | "style" | "comment" => self.skipped_element = Some(tag.name),
            "frameset" => {
                let name =
                    message!("a web page whose sheets are in other files", "시트가 다른 파일에 들어 있는 웹 페이지");
                return Err(unsupported_format_error(name));
            }
            "table" if self.open_table.is_some() => {
                let name = message!("a web page with nested tables", "표 안에 표가 있는 웹 페이지");
                return Err(unsupported_format_error(name));
            }
            "table" => {
                let name = format!("table {}", self.chooser.sheet_count() + 1);
                // `false`: the sheet is not hidden.
                self.open_table = Some((self.chooser.start_sheet(&name, false), OpenTable::default()));
            }
            "/table" => {
                self.update_table(OpenTable::end_cell);
                if let Some((sheet, _)) = self.open_table.take() {
                    self.chooser.finish_sheet(sheet)?;
                }
            }
            _ => self.update_table(|table, sheet| table.handle_tag(&tag, sheet)),
        }
        Ok(())
    }

    /// Changes the open table, unless it has an error. An error stays with its sheet, because another may be chosen.
    fn update_table(&mut self, change: impl FnOnce(&mut OpenTable, &mut Sheet<'_>) -> Result<(), LocalizedMessage>) {
        if let Some((sheet, table)) = &mut self.open_table
            && sheet.error.is_none()
        {
            sheet.error = change(table, sheet).err();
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
    /// Appends text to the open cell as a browser shows it: with one space for each run of white space.
    fn push_text(&mut self, text: &[u8]) -> Result<(), LocalizedMessage> {
        let Some(cell) = &mut self.cell else { return Ok(()) };
        check_buffered_item_size(cell.text.len() + text.len(), "a text")?;
        for (number, word) in String::from_utf8_lossy(text).split(|c: char| c.is_ascii_whitespace()).enumerate() {
            if number > 0 && !cell.text.ends_with([' ', '\n']) {
                cell.text.push(' ');
            }
            cell.text.push_str(word);
        }
        Ok(())
    }

    /// Fails inside a cell. HTML allows some entities without a semicolon, so `&currency=KRW` in a link that was not
    /// escaped would become `¤cy=KRW`.
    fn reject_unfinished_entity(&self) -> Result<(), LocalizedMessage> {
        let Some(cell) = &self.cell else { return Ok(()) };
        let row = cell.position.0 + 1;
        Err(message!(
            "row {row}: a cell has an entity without its semicolon: add it, or write the & as &amp;",
            "{row}행: 셀에 세미콜론이 없는 HTML 엔티티가 있습니다. 세미콜론을 붙이거나 & 기호를 &amp;로 바꾸세요.",
        ))
    }

    fn handle_tag(&mut self, tag: &Tag, sheet: &mut Sheet<'_>) -> Result<(), LocalizedMessage> {
        let name = tag.name.as_str();
        // End tags are optional.
        if matches!(name, "tr" | "td" | "th" | "/tr" | "/td" | "/th") {
            self.end_cell(sheet)?;
        }
        match (name, &mut self.cell) {
            ("tr", _) => {
                self.rows += 1;
                self.column = 0;
                sheet.are_new_rows_hidden = tag.is_hidden;
            }
            ("td" | "th", _) => self.start_cell(tag, sheet)?,
            ("br" | "/p" | "/div" | "/li", Some(cell)) => cell.text.push('\n'),
            // Exports often forget to escape text such as <VIP>. A browser would hide it.
            (_, Some(cell)) if !is_formatting(name) => {
                let row = cell.position.0 + 1;
                return Err(message!(
                    "row {row}: a cell has the unknown tag <{name}>: write its < as &lt;",
                    "{row}행: 셀에 알 수 없는 태그(<{name}>)가 있습니다. < 기호를 &lt;로 바꾸세요.",
                ));
            }
            _ => {}
        }
        Ok(())
    }

    fn start_cell(&mut self, tag: &Tag, sheet: &mut Sheet<'_>) -> Result<(), LocalizedMessage> {
        self.rows = self.rows.max(1);
        let row = self.rows - 1;
        while self.first_free_rows.get(self.column as usize).is_some_and(|first_free_row| *first_free_row > row) {
            self.column += 1;
        }
        let position = (row, self.column);
        let end = self.column.saturating_add(tag.column_span);
        if let rows @ 2.. = tag.row_span {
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
    NAMES.split(' ').any(|known| known == name.trim_start_matches('/'))
}

/// Parses a `colspan` or a `rowspan`. The default is 1.
fn parse_span(value: &str) -> u32 {
    let digits = value.trim_start().split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
    digits.parse::<u16>().map_or(1, u32::from).max(1)
}
