//! Finds the project's binaries in the directory of the running one, where Cargo puts them.

use std::path::{Path, PathBuf};

use crate::{Error, Result};

/// The environment variable that names a directory to search first, for binaries that were built elsewhere.
pub const BINARIES: &str = "BOSINGAK_BIN_DIR";
/// The environment variable that names the programs of a release. `./dev upgrade-test` sets it.
pub const RELEASED: &str = "BOSINGAK_RELEASED";

/// Returns the path of the binary `name`. If it is missing, the error explains how to build it.
pub fn find(name: &str) -> Result<PathBuf> {
    let places = places()?;
    for place in &places {
        let path = place.join(name);
        if path.is_file() {
            return Ok(path);
        }
    }
    let looked: Vec<String> = places.iter().map(|place| place.display().to_string()).collect();
    let release = if directory()?.ends_with("release") { " --release" } else { "" };
    Err(Error(format!("{name} is not in {}; build it with `./dev build {name}{release}`", looked.join(" nor "))))
}

/// Returns the release's binary if there is a release to upgrade from, and otherwise today's.
pub fn released(name: &str) -> Result<PathBuf> {
    match std::env::var_os(RELEASED) {
        Some(folder) => Ok(std::path::absolute(folder)?.join(name)),
        None => find(name),
    }
}

/// Returns the directory of the running binary, or its parent for a test binary in `deps`.
pub fn directory() -> Result<PathBuf> {
    let running = std::env::current_exe()?;
    let parent = running.parent().unwrap_or(Path::new("."));
    Ok(match parent.file_name() {
        Some(name) if name == "deps" => parent.parent().unwrap_or(parent).to_path_buf(),
        _ => parent.to_path_buf(),
    })
}

fn places() -> Result<Vec<PathBuf>> {
    let mut places = Vec::new();
    if let Some(place) = std::env::var_os(BINARIES) {
        places.push(place.into());
    }
    places.push(directory()?);
    Ok(places)
}
