//! A separate wall clock for each node. A preloaded library adds an offset, which it reads from a file, to the real
//! time. The same library can turn syncs into no-ops.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::environment::os;

/// The C source that shifts the wall clock.
const CLOCK: &str = include_str!("../../shim/clock.c");
/// The C source that disables syncs.
const LIE: &str = include_str!("../../shim/lie.c");

/// The preloaded library, compiled for this run.
#[derive(Clone, Debug)]
pub struct Shim(PathBuf);

impl Shim {
    /// Compiles the library into `directory`. With `lies`, syncs do nothing. Fails if there is no C compiler.
    pub fn compile(directory: &Path, lies: bool) -> io::Result<Shim> {
        let source = if lies { [CLOCK, LIE].concat() } else { CLOCK.to_owned() };
        os::compile_library(directory, &source).map(Shim)
    }
}

/// The wall clock of one node.
#[derive(Clone, Debug)]
pub struct NodeClock {
    shim: Shim,
    file: PathBuf,
}

impl NodeClock {
    /// Creates a clock with an offset of zero.
    pub fn new(shim: &Shim, directory: &Path, node: u8) -> io::Result<NodeClock> {
        let clock = NodeClock { shim: shim.clone(), file: directory.join(format!("clock-{node}")) };
        File::create(&clock.file)?;
        clock.set(0)?;
        Ok(clock)
    }

    /// Sets the offset from the real time. A negative value puts the clock behind.
    pub fn set(&self, seconds: i64) -> io::Result<()> {
        // A reader sees eight bytes within one page either completely or not at all.
        File::options().write(true).open(&self.file)?.write_all_at(&(seconds * 1_000_000_000).to_ne_bytes(), 0)
    }

    /// Returns the environment variables that make a process use this clock. Its monotonic clock is not affected.
    #[must_use]
    pub fn environment(&self) -> Vec<(String, String)> {
        let text = |path: &Path| path.to_string_lossy().into_owned();
        vec![("LD_PRELOAD".into(), text(&self.shim.0)), ("BOSINGAK_CHAOS_CLOCK".into(), text(&self.file))]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if a process does not see the offset, or applies it twice.
    #[test]
    fn a_process_reads_its_own_clock() {
        let directory = tempfile::tempdir().unwrap();
        let shim = Shim::compile(directory.path(), false).unwrap();
        let clock = NodeClock::new(&shim, directory.path(), 1).unwrap();
        let seconds = || -> i64 {
            let mut date = std::process::Command::new("date");
            let output = date.arg("+%s").envs(clock.environment()).output().unwrap();
            String::from_utf8(output.stdout).unwrap().trim().parse().unwrap()
        };
        let real = || harness::clock::now_ms() / 1_000;
        for step in [0, 3_600, -86_400, 0] {
            clock.set(step).unwrap();
            let (before, seen, after) = (real(), seconds(), real());
            assert!((before + step..=after + step).contains(&seen), "{step}: {before} {seen} {after}");
        }
    }
}
