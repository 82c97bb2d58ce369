//! The line that is printed for each fault, and the final table.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use super::judge::{Figures, Violation};
use crate::sickness::Kind;

/// The results of a run, by kind of fault.
#[derive(Debug, Default)]
pub struct Report(BTreeMap<Kind, Row>);

#[derive(Debug, Default)]
struct Row {
    injections: usize,
    violations: usize,
    worst: Figures,
}

impl Report {
    pub(super) fn add(&mut self, kind: Kind, figures: Figures, violations: usize) {
        let row = self.0.entry(kind).or_default();
        row.injections += 1;
        row.violations += violations;
        row.worst = Figures {
            write_pause: row.worst.write_pause.max(figures.write_pause),
            streaming_lateness: row.worst.streaming_lateness.max(figures.streaming_lateness),
            polling_lateness: row.worst.polling_lateness.max(figures.polling_lateness),
            named_after: row.worst.named_after.max(figures.named_after),
        };
    }

    /// Returns whether the property held during every fault.
    #[must_use]
    pub fn is_proven(&self) -> bool {
        self.0.values().all(|row| row.violations == 0)
    }
}

fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

impl Figures {
    fn cells(&self) -> [String; 4] {
        let named_after = self.named_after.map_or_else(|| "-".to_owned(), seconds);
        [seconds(self.write_pause), seconds(self.streaming_lateness), seconds(self.polling_lateness), named_after]
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "| fault | runs | write pause | streaming lateness | polling lateness | named after | violations |"
        )?;
        writeln!(f, "|---|---|---|---|---|---|---|")?;
        for (kind, row) in &self.0 {
            writeln!(f, "| {kind} | {} | {} | {} |", row.injections, row.worst.cells().join(" | "), row.violations)?;
        }
        writeln!(f, "\n{}", if self.is_proven() { "PROVEN" } else { "BROKEN" })
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [pause, streaming, polling, named] = self.cells();
        write!(f, "write pause {pause}, streaming {streaming}, polling {polling}, named {named}")
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Violation::WritePause { partition } => write!(f, "a write to partition {partition} took too long"),
            Violation::LateJob { worker, partition } => {
                write!(f, "a job of partition {partition} did not reach the {} worker in time", worker.name())
            }
            Violation::NotNamed { observer, subject } => write!(f, "node {observer} did not name {subject}"),
            Violation::WronglyNamed { observer, after, alarm } => {
                write!(f, "after {}, node {observer} wrongly reported {alarm:?}", seconds(*after))
            }
            Violation::NoStatus { observer } => write!(f, "the healthy node {observer} gave no status"),
            Violation::LeadersChanged { partitions } => write!(f, "partitions {partitions:?} had an election"),
            Violation::Exited(description) | Violation::NotRecovered(description) => f.write_str(description),
        }
    }
}
