//! Builds ods files.

/// Returns a file with the rows of each sheet. The sheets are named S0, S1 and so on.
pub fn build(sheets: &[&str]) -> Vec<u8> {
    let tables: String = (0..).zip(sheets).map(|(at, rows)| format!(r#"<table name="S{at}">{rows}</table>"#)).collect();
    crate::zip(&[("content.xml", format!("<document>{tables}</document>").as_bytes())])
}

pub fn row(texts: &[&str]) -> String {
    let cells: String = texts.iter().map(|text| format!("<table-cell><p>{text}</p></table-cell>")).collect();
    format!("<table-row>{cells}</table-row>")
}

/// Returns a text that fills rows and columns.
pub fn repeated(text: &str, rows: u32, columns: u32) -> String {
    let cell = format!(r#"<table-cell number-columns-repeated="{columns}"><p>{text}</p></table-cell>"#);
    format!(r#"<table-row number-rows-repeated="{rows}">{cell}</table-row>"#)
}
