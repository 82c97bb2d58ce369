//! Reports the result of each row, in the result file and on the screen.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};
use tables::import::entry::{RowOutcome, RowReportEntry, to_csv};

use crate::common::failure::Failure;
use crate::common::output::Output;
use crate::common::private_file;
use crate::common::table::escape_controls;

/// The maximum number of problem rows that are printed.
const PROBLEM_ROWS_SHOWN_MAX: usize = 20;

pub fn write_result_file(path: &Path, entries: &[RowReportEntry]) -> Result<(), Failure> {
    private_file::write(path, &to_csv(entries)?).map_err(|error| {
        let hint = "close it if a spreadsheet has it open, or name another with --result FILE";
        Failure::error(format!("cannot write {}: {error}", path.display())).with_hint_if_missing(hint)
    })
}

/// Prints the results. `kind` names the imported items, and `file` is the result file, if one was written.
pub fn print(out: &mut Output, kind: &str, entries: &[RowReportEntry], file: Option<&Path>) -> Result<(), Failure> {
    let mut counts = BTreeMap::<RowOutcome, usize>::new();
    entries.iter().for_each(|entry| *counts.entry(entry.outcome).or_default() += 1);
    if out.is_json() {
        let counts: BTreeMap<_, _> = counts.iter().map(|(outcome, count)| (outcome.as_str(), count)).collect();
        let row = |entry: &RowReportEntry| {
            let result = entry.outcome.as_str();
            let due = entry.due.as_ref().map(|due| due.timestamp().to_string());
            json!({ "row": entry.row_number, "id": entry.id, "result": result, "due": due, "detail": entry.detail })
        };
        let rows = entries.iter().map(row).collect::<Value>();
        let file = file.map(|file| file.display().to_string());
        return out.write_json(&json!({ "kind": kind, "counts": counts, "rows": rows, "resultFile": file }));
    }
    let problem_rows: Vec<_> =
        entries.iter().filter(|entry| !entry.outcome.is_ready_or_imported() && !entry.detail.is_empty()).collect();
    for entry in problem_rows.iter().take(PROBLEM_ROWS_SHOWN_MAX) {
        out.write_line(&format!(
            "row {}, {}: {}",
            entry.row_number,
            entry.outcome.as_str(),
            escape_controls(&entry.detail)
        ))?;
    }
    if problem_rows.len() > PROBLEM_ROWS_SHOWN_MAX {
        let full_list = if file.is_some() { "the result file" } else { "--result FILE" };
        out.write_line(&format!("and {} more; {full_list} lists them", problem_rows.len() - PROBLEM_ROWS_SHOWN_MAX))?;
    }
    let counts: Vec<String> = counts.iter().map(|(outcome, count)| format!("{count} {}", outcome.as_str())).collect();
    out.write_line(&format!("{kind}: {}", counts.join(", ")))?;
    let due_times =
        || entries.iter().filter(|entry| entry.outcome.is_ready_or_imported()).filter_map(|entry| entry.due.as_ref());
    if let (Some(first), Some(last)) =
        (due_times().min_by_key(|due| due.timestamp()), due_times().max_by_key(|due| due.timestamp()))
    {
        let is_single_time = first.timestamp() == last.timestamp();
        out.write_line(&if is_single_time { format!("due {first}") } else { format!("due from {first} to {last}") })?;
    }
    file.map_or(Ok(()), |file| out.write_line(&format!("results are in {}", file.display())))
}
