//! Reports how much `trigger list` has searched, so that an empty list is not mistaken for proof that nothing matches.

use std::io::{IsTerminal, Write};

use proto::v1::{HistoryGap, ListCoverage, ListRequest, ListResponse};

use crate::common::{plural, timestamp};

/// After an upgrade, each of hundreds of topics may have a gap in its history.
const GAPS_SHOWN_MAX: usize = 5;

/// The progress of a search on standard error. Dropping it erases the line.
pub struct ProgressLine;

impl ProgressLine {
    /// Shows the line, if standard error is a terminal.
    pub fn show(coverage: &ListCoverage, pages: u64, found: usize) -> Option<Self> {
        std::io::stderr().is_terminal().then(|| {
            let reached = coverage.reached.map(|time| format!(", at {}", timestamp::format(Some(time))));
            // A failed write to stderr cannot be reported anywhere.
            let _ = write!(logging::Stderr, "searching: page {pages}, {found} found{}", reached.unwrap_or_default());
            ProgressLine
        })
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        let _ = write!(logging::Stderr, "\r\x1b[K");
    }
}

/// Returns the reasons why a list that stops with `last_page` may lack matching triggers, apart from its limit.
pub fn hints(request: &ListRequest, last_page: &ListResponse) -> Vec<String> {
    let Some(coverage) = &last_page.coverage else { return Vec::new() };
    let mut hints: Vec<String> = coverage.gaps.iter().take(GAPS_SHOWN_MAX).map(describe_gap).collect();
    if coverage.gaps.len() > GAPS_SHOWN_MAX {
        let others = plural(coverage.gaps.len() - GAPS_SHOWN_MAX, "more topic");
        hints.push(format!("labels are also missing in {others}; use --topic to check one"));
    }
    if request.filter.as_ref().is_some_and(|filter| filter.dead_letters.is_some()) {
        hints.push("only dead letters were searched, because the filter is on their errors or times".to_owned());
    }
    if coverage.new_leader {
        hints.push("a new leader may not know all running triggers yet; repeat the command".to_owned());
    }
    hints
}

fn describe_gap(HistoryGap { topic, ended_before }: &HistoryGap) -> String {
    let topic = if topic.is_empty() { "all topics" } else { topic };
    let period = ended_before.map(|time| format!(" before {}", timestamp::format(Some(time)))).unwrap_or_default();
    format!("triggers of {topic} that ended{period} were not searched: their labels were not kept")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_gaps_are_counted() {
        let coverage = ListCoverage { gaps: vec![HistoryGap::default(); 200], ..Default::default() };
        let lines = hints(&ListRequest::default(), &ListResponse { coverage: Some(coverage), ..Default::default() });
        assert_eq!(lines[GAPS_SHOWN_MAX..], ["labels are also missing in 195 more topics; use --topic to check one"]);
    }
}
