//! Reads the relationships (`.rels`) of an xlsx or xlsb file. Such a file is a zip archive, whose files are called
//! parts. The relationships name the parts that hold the workbook and each of its sheets.

use std::collections::BTreeMap;

use super::Workbook;
use crate::message::LocalizedMessage;
use crate::spreadsheet::formats::archive::Archive;
use crate::spreadsheet::formats::damaged_file_error;
use crate::spreadsheet::formats::xml::{self, XmlEvent, attributes};

/// The bytes that the memory budget is charged for one map entry, without its id.
const RELATION_BYTES: usize = 128;

/// The targets of a workbook's relationships, by their id.
pub struct Relations(BTreeMap<String, Target>);

enum Target {
    /// The index of the sheet's part in the archive, or `None` if the part is missing.
    Worksheet(Option<usize>),
    Other,
}

impl Relations {
    /// Reads the relationships of the part `workbook` in `folder`. The folder is empty or ends with a slash. The error
    /// is a localized text for the user.
    pub fn read(archive: &mut Archive<'_>, folder: &str, workbook: &str) -> Result<Relations, LocalizedMessage> {
        let part = archive.require_part_index(&format!("{folder}_rels/{workbook}.rels"))?;
        let budget = archive.budget;
        let mut paths = BTreeMap::new();
        xml::walk(archive, part, |event| {
            let XmlEvent::Start("Relationship", element) = event else { return Ok(()) };
            let [id, kind, target] = attributes(element, ["Id", "Type", "Target"]).map(Option::unwrap_or_default);
            let path = (kind.ends_with("/worksheet") || target.starts_with("worksheets/"))
                .then(|| target.strip_prefix('/').map_or_else(|| format!("{folder}{target}"), str::to_owned));
            budget.charge_memory(2 * RELATION_BYTES + id.len() + path.as_ref().map_or(0, String::capacity))?;
            paths.insert(id.into_owned(), path);
            Ok(())
        })?;
        let target =
            |path: Option<String>| path.map_or(Target::Other, |path| Target::Worksheet(archive.find_part_index(&path)));
        Ok(Relations(paths.into_iter().map(|(id, path)| (id, target(path))).collect()))
    }

    /// Adds a sheet to the workbook, unless it is a chart, a dialog or a macro.
    pub fn add_sheet(
        &self,
        workbook: &mut Workbook,
        relationship_id: &str,
        name: &str,
        is_hidden: bool,
    ) -> Result<(), LocalizedMessage> {
        match self.0.get(relationship_id) {
            Some(Target::Worksheet(part)) => workbook.add_sheet(name, is_hidden, *part),
            Some(Target::Other) => Ok(()),
            None => Err(damaged_file_error("a workbook", "a sheet has no part")),
        }
    }
}

/// Returns the path of the workbook's part.
pub fn workbook_path(archive: &mut Archive<'_>) -> Result<String, LocalizedMessage> {
    let part = archive.require_part_index("_rels/.rels")?;
    let mut path = None;
    xml::walk(archive, part, |event| {
        if let XmlEvent::Start("Relationship", element) = event
            && let [Some(kind), Some(target)] = attributes(element, ["Type", "Target"])
            && kind.ends_with("/relationships/officeDocument")
        {
            path = Some(target.trim_start_matches('/').to_owned());
        }
        Ok(())
    })?;
    path.ok_or_else(|| damaged_file_error("xlsx", "it has no workbook"))
}
