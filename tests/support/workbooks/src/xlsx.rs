//! Builds xlsx files.

/// The content of a workbook's parts, as XML without the root elements.
#[derive(Default)]
pub struct Xlsx<'a> {
    /// The elements of the workbook before its sheets.
    pub properties: &'a str,
    /// The sheets are named S0, S1 and so on.
    pub sheets: &'a [&'a str],
    /// The number of further sheets that name the part of the last one.
    pub aliases: usize,
    pub styles: &'a str,
    pub texts: &'a str,
}

impl Xlsx<'_> {
    pub fn build(&self) -> Vec<u8> {
        let last = self.sheets.len() - 1;
        let names: String =
            (0..=last + self.aliases).map(|at| format!(r#"<sheet name="S{at}" r:id="r{}"/>"#, at.min(last))).collect();
        let relations: String =
            (0..=last).map(|at| relation(at, "worksheet", &format!("worksheets/{at}.xml"))).collect();
        let within = |root: &str, content: &str| ["<", root, ">", content, "</", root, ">"].concat();
        let fixed = [
            ("_rels/.rels", within("Relationships", &relation(0, "officeDocument", "xl/workbook.xml"))),
            ("xl/workbook.xml", within("workbook", &format!("{}<sheets>{names}</sheets>", self.properties))),
            ("xl/_rels/workbook.xml.rels", within("Relationships", &relations)),
            ("xl/styles.xml", within("styleSheet", self.styles)),
            ("xl/sharedStrings.xml", within("sst", self.texts)),
        ];
        let sheet = |(at, content): (usize, &&str)| (format!("xl/worksheets/{at}.xml"), within("worksheet", content));
        let sheets: Vec<_> = self.sheets.iter().enumerate().map(sheet).collect();
        let fixed = fixed.iter().map(|(name, content)| (*name, content.as_bytes()));
        crate::zip(&Vec::from_iter(fixed.chain(sheets.iter().map(|(name, content)| (&**name, content.as_bytes())))))
    }
}

/// Returns a cell with a text.
pub fn cell(text: &str) -> String {
    format!(r#"<c t="str"><v>{text}</v></c>"#)
}

pub fn row(texts: &[&str]) -> String {
    format!("<row>{}</row>", String::from_iter(texts.iter().map(|text| cell(text))))
}

pub(crate) fn relation(id: usize, kind: &str, target: &str) -> String {
    let base = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    format!(r#"<Relationship Id="r{id}" Type="{base}/{kind}" Target="{target}"/>"#)
}
