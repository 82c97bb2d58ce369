//! A file in which jobs of any process and language record their runs, as lines of `start ID` and `end ID`.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The journal of one topic.
#[derive(Clone, Debug)]
pub struct Journal(PathBuf);

impl Journal {
    /// Uses the file at this path. The first job creates it.
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Journal(path.into())
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Records the start of a job, sleeps for `duration`, and records its end. Panics if the file cannot be written.
    pub async fn run_job(&self, id: &str, duration: Duration) {
        self.append(&format!("start {id}\n"));
        tokio::time::sleep(duration).await;
        self.append(&format!("end {id}\n"));
    }

    /// Returns the job id of each line with this event, `start` or `end`.
    #[must_use]
    pub fn ids(&self, event: &str) -> Vec<String> {
        let text = std::fs::read_to_string(&self.0).unwrap_or_default();
        text.lines().filter_map(|line| Some(line.strip_prefix(event)?.trim().to_owned())).collect()
    }

    fn append(&self, line: &str) {
        let written = File::options().create(true).append(true).open(&self.0);
        written.and_then(|mut file| file.write_all(line.as_bytes())).expect("the journal is writable");
    }
}
