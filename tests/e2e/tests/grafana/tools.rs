//! Finds the programs and files these tests need.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// The variable that names a directory with `prometheus`, `promtool` and `amtool`.
const WHERE: &str = "BOSINGAK_PROMETHEUS";

/// Returns the full path of a file in this repository.
pub fn file(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// Reads a file in this repository.
pub fn text(path: &str) -> String {
    let path = file(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the sorted names of the files in a directory of this repository that end with `ending`, without that ending.
pub fn names(directory: &str, ending: &str) -> Vec<String> {
    let entries = std::fs::read_dir(file(directory)).unwrap_or_else(|error| panic!("{directory}: {error}"));
    let mut names: Vec<String> = entries
        .filter_map(|entry| entry.unwrap().file_name().to_str()?.strip_suffix(ending).map(str::to_owned))
        .collect();
    names.sort();
    names
}

/// Finds `prometheus`, `promtool` or `amtool`, and panics if it is missing.
pub fn find(name: &str) -> PathBuf {
    let mut places = Vec::from_iter(std::env::var_os(WHERE).map(PathBuf::from));
    // ./dev installs them next to the target directory.
    if let Ok(binaries) = harness::binary::directory() {
        places.push(binaries.join("../../prometheus/usr/bin"));
    }
    places.extend(std::env::var_os("PATH").iter().flat_map(std::env::split_paths));
    let found = places.iter().map(|place| place.join(name)).find(|path| path.is_file());
    found.unwrap_or_else(|| panic!("{name} is missing: run `./dev test --slow`, or set {WHERE} to its directory"))
}

/// Runs a command to completion.
pub fn run(command: &mut Command) -> Output {
    command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"))
}

/// Runs a command that must succeed, and returns its standard output.
pub fn succeed(command: &mut Command) -> String {
    let output = run(command);
    let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{command:?}: {}\n{out}{err}", output.status);
    out.into_owned()
}
