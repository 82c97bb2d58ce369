//! Writes CSV that Excel displays without changing its values.

/// The byte order mark. Without it, Korean Excel reads UTF-8 as the legacy encoding CP949.
pub const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Encodes rows as lines of CSV that end with CRLF.
pub fn encode_rows<const N: usize>(rows: impl IntoIterator<Item = [String; N]>) -> std::io::Result<Vec<u8>> {
    let mut writer = csv::WriterBuilder::new().terminator(csv::Terminator::CRLF).from_writer(Vec::new());
    rows.into_iter().try_for_each(|row| writer.write_record(row))?;
    writer.into_inner().map_err(csv::IntoInnerError::into_error)
}

/// Protects a text cell by writing it as `="…"`. Otherwise Excel runs anything that looks like a formula, drops the
/// zero of `010…`, and turns `1-3-12` into a date.
pub fn escape_for_excel(text: &str) -> String {
    let is_safe = text.chars().next().is_none_or(char::is_alphabetic);
    if is_safe { text.to_owned() } else { format!("=\"{}\"", text.replace('"', "\"\"")) }
}
