//! The permissions of the files that hold personal data.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::bosingak;

fn create_readable_file(path: &Path) -> File {
    let file = File::create(path).expect("created");
    file.set_permissions(Permissions::from_mode(0o644)).expect("changed");
    file
}

fn mode_of(path: &Path) -> u32 {
    fs::metadata(path).expect("it exists").permissions().mode() & 0o777
}

#[test]
fn only_the_owner_can_read_the_result_of_an_import() {
    let dir = tempfile::tempdir().expect("a directory");
    create_readable_file(&dir.path().join("old.csv"));
    for name in ["old.csv", "new.csv"] {
        let path = dir.path().join(name);
        let mut import = bosingak(&["import", "../../docs/samples/campaign.csv", "--topic", "t", "--dry-run"]);
        let output = import.arg("--result").arg(&path).output().expect("it starts");
        assert_eq!(mode_of(&path), 0o600, "{output:?}");
    }
}

#[test]
fn only_the_owner_can_read_an_export_of_orders() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("orders.csv");
    let mut export = bosingak(&["order", "export", "noon", "--reason", "settlement"]);
    let output = export.stdout(create_readable_file(&path)).output().expect("it starts");
    assert_eq!(mode_of(&path), 0o600, "{output:?}");
}
