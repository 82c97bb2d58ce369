//! Runs the scripts in `tests/browser`, which drive the system's Chromium.

use std::path::{Path, PathBuf};
use std::process::Command;

/// The variable that names the directory with the `node_modules` of `tests/browser`.
const WHERE: &str = "BOSINGAK_BROWSER";

/// The locations of Chromium and of the Node modules that drive it.
pub struct Tools {
    modules: PathBuf,
    chromium: PathBuf,
}

impl Tools {
    /// Finds the tools, and panics if one is missing.
    pub fn find() -> Self {
        let said = std::env::var_os(WHERE);
        // ./dev installs them in `browser` next to the target directory. This test is target/debug/deps/browser-….
        let beside = || std::env::current_exe().ok()?.ancestors().nth(4).map(|target| target.join("browser"));
        let modules = said.map(PathBuf::from).or_else(beside).filter(|dir| dir.join("node_modules/axe-core").is_dir());
        let missing = |what: &str| -> ! { panic!("{what} is missing: `./dev test --slow` installs it") };
        for program in ["node", "zbarimg"] {
            if on_path(program).is_none() {
                missing(program);
            }
        }
        let programs = ["chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"];
        let chromium = programs.into_iter().find_map(on_path);
        Self {
            modules: modules.unwrap_or_else(|| missing("tests/browser/package.json")),
            chromium: chromium.unwrap_or_else(|| missing("chromium")),
        }
    }

    /// Runs a script of `tests/browser`. Panics with the script's output if a check fails.
    pub fn run(&self, script: &str, arguments: &[String]) {
        // Two crates at different depths include this file.
        let mut folders = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().map(|folder| folder.join("tests/browser"));
        let script = folders.find(|folder| folder.is_dir()).expect("tests/browser").join(script);
        let output = Command::new("node")
            .arg(script)
            .args(arguments)
            .env("BROWSER_MODULES", &self.modules)
            .env("CHROMIUM", &self.chromium)
            .output()
            .unwrap();
        let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(output.status.success(), "{}\n{out}\n{err}", output.status);
        // A script that exits early must not count as a pass.
        assert!(out.trim_end().ends_with("every page, every check"), "{out}\n{err}");
    }
}

fn on_path(program: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?).map(|dir| dir.join(program)).find(|path| path.is_file())
}
