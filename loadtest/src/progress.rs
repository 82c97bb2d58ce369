//! Progress output on standard error: bars and a live status line on a terminal, and plain lines otherwise.

use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use tokio::task::JoinHandle;

use crate::executors::SharedOracle;
use crate::report::format_with_commas;

/// The progress display of a run.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    bars: MultiProgress,
}

impl Progress {
    /// Prints a line, above the bars if there are any.
    pub fn say(&self, text: &str) {
        if self.bars.is_hidden() {
            eprintln!("{text}");
        } else {
            drop(self.bars.println(text));
        }
    }

    /// Adds a progress bar.
    #[must_use]
    pub fn bar(&self, name: &'static str, length: u64) -> ProgressBar {
        let style = ProgressStyle::with_template("  {prefix:12} {bar:40} {human_pos}/{human_len} {per_sec}")
            .unwrap_or_else(|_| ProgressStyle::default_bar());
        self.bars.add(ProgressBar::new(length).with_style(style).with_prefix(name))
    }

    /// Shows the oracle's counts four times a second, until the result is dropped.
    #[must_use]
    pub fn live(&self, oracle: &SharedOracle) -> Live {
        let style = ProgressStyle::with_template("  {spinner} {msg}").unwrap_or_else(|_| ProgressStyle::default_bar());
        let line = self.bars.add(ProgressBar::no_length().with_style(style));
        let task = tokio::spawn({
            let (line, oracle, hidden) = (line.clone(), oracle.clone(), self.bars.is_hidden());
            async move {
                let mut printed = Instant::now();
                loop {
                    tokio::time::sleep(Duration::from_millis(250)).await;
                    let text = describe(&oracle);
                    line.set_message(text.clone());
                    line.tick();
                    // In a file, a line every five seconds is enough to show progress.
                    if hidden && printed.elapsed() > Duration::from_secs(5) {
                        eprintln!("  {text}");
                        printed = Instant::now();
                    }
                }
            }
        });
        Live { line, task }
    }
}

fn describe(oracle: &SharedOracle) -> String {
    let oracle = oracle.lock();
    let (acknowledged, fired, completed) = oracle.progress();
    let (single, burst) = oracle.lateness();
    let mut lateness = single.clone();
    lateness.merge(burst);
    let lateness = lateness.percentiles();
    format!(
        "pending {}  fired {}  completed {}  lateness p50 {:.1} p99 {:.1} max {:.1} ms",
        format_with_commas(acknowledged.saturating_sub(fired + oracle.cancels().0)),
        format_with_commas(fired),
        format_with_commas(completed),
        lateness.p50,
        lateness.p99,
        lateness.max
    )
}

/// The live status line. Dropping it removes the line.
#[derive(Debug)]
pub struct Live {
    line: ProgressBar,
    task: JoinHandle<()>,
}

impl Drop for Live {
    fn drop(&mut self) {
        self.task.abort();
        self.line.finish_and_clear();
    }
}
