//! Writes CSV that Excel displays without changing its values.

/// The byte order mark. Without it, Korean Excel reads UTF-8 as the legacy encoding CP949.
pub const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
/// Excel's limit on one quoted text in a formula, in UTF-16 code units.
const LITERAL_UNITS_MAX: usize = 255;

/// Encodes rows as lines of CSV that end with CRLF.
pub fn encode_rows<const N: usize>(rows: impl IntoIterator<Item = [String; N]>) -> std::io::Result<Vec<u8>> {
    let mut writer = csv::WriterBuilder::new().terminator(csv::Terminator::CRLF).from_writer(Vec::new());
    rows.into_iter().try_for_each(|row| writer.write_record(row))?;
    writer.into_inner().map_err(csv::IntoInnerError::into_error)
}

/// Protects a text cell by writing it as the formula `="…"`. Otherwise Excel runs anything that looks like a formula,
/// drops the zero of `010…`, and turns `mar-1` into a date. What else it converts depends on its language, so every
/// text is protected. A long one becomes `="…"&"…"`.
pub fn escape_for_excel(text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    let mut formula = String::from("=\"");
    let mut literal_units = 0;
    for c in text.chars() {
        if literal_units + c.len_utf16() > LITERAL_UNITS_MAX {
            formula.push_str("\"&\"");
            literal_units = 0;
        }
        literal_units += c.len_utf16();
        if c == '"' {
            formula.push('"');
        }
        formula.push(c);
    }
    formula + "\""
}
