//! Reads costly and large files within a small budget, and measures the memory that they really take.

use fuzz::allocations::{self, Counted};
use workbooks::{Costly, costly, large};

use super::budget::{BUFFERED_ITEM_BYTES_MAX, FileReadBudget};
use super::{Field, ReadOptions, Table};

#[global_allocator]
static COUNTED: Counted = Counted;

/// The programs have 256.
const MIB: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Id;

impl Field for Id {
    const HEADERS: &'static [(Id, &'static [&'static str])] = &[(Id, &["id"])];
}

fn check(files: &[Costly], formats: &[&str]) {
    let mut chosen = files.iter().filter(|file| formats.contains(&file.name.split(' ').next().expect("a format")));
    let read = |Costly { name, build, error }: &Costly| {
        let (bytes, budget) = (build(MIB), FileReadBudget::with_memory_mib(MIB));
        let (table, peak) = allocations::peak_during(|| {
            Table::<Id>::from_bytes_with_budget(&bytes, &ReadOptions::for_sheet(None), &budget)
        });
        match (table.map_err(String::from), error) {
            (Ok(table), None) => assert!(table.require_columns(&[Id]).is_ok() && !table.rows.is_empty(), "{name}"),
            (Err(found), Some(expected)) => assert!(found.contains(expected), "{name}: {found}"),
            (table, _) => panic!("{name}: {:?}", table.err()),
        }
        // A text file is decoded first. The buffer of one piece doubles when it grows.
        let piece = if error.is_some_and(|error| error.contains("8 MiB in")) { 2 * BUFFERED_ITEM_BYTES_MAX } else { 0 };
        let allowed = ((MIB + 2) << 20) + 2 * bytes.len() + piece;
        assert!(peak <= allowed, "{name}: {peak} bytes, and {allowed} are allowed");
    };
    read(chosen.next().expect("a file"));
    chosen.for_each(read);
}

#[test]
fn costly_xlsx_files_stay_within_the_budget() {
    check(costly::FILES, &["xlsx"]);
}

#[test]
fn costly_archives_and_ods_files_stay_within_the_budget() {
    check(costly::FILES, &["zip", "ods"]);
}

#[test]
fn costly_binary_workbooks_stay_within_the_budget() {
    check(costly::FILES, &["xlsb", "xls"]);
}

#[test]
fn costly_text_files_stay_within_the_budget() {
    check(costly::FILES, &["csv", "html"]);
}

#[test]
fn large_files_are_read_within_the_budget() {
    check(large::FILES, &["xlsx", "xlsb", "xls", "ods", "csv", "html"]);
}

#[test]
fn a_dropped_sheet_returns_its_memory() {
    use workbooks::ods;

    // The first sheet could be the only one, so it is read until it exceeds the budget.
    let (other, table) = (ods::repeated("x", 100_000, 200), ods::row(&["id"]) + &ods::repeated("a", 300, 200));
    let table = Table::<Id>::from_bytes_with_budget(
        &ods::build(&[&other, &table]),
        &ReadOptions::for_sheet(None),
        &FileReadBudget::with_memory_mib(1),
    );
    assert_eq!(table.map(|table| table.rows.len()), Ok(300));
}
