//! The result of a run: as a table, as JSON, and as a verdict.

use std::collections::BTreeMap;
use std::path::Path;

pub use input::number::format_with_commas;
use serde::Serialize;
use serde_json::Value;

use crate::measure::histogram::Percentiles;
use crate::oracle::Tally;

/// The report of a scenario, as it is written to JSON.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    pub scenario: String,
    pub nodes: u64,
    pub partitions: u32,
    /// The number of triggers or requests that were attempted.
    pub count: u64,
    /// Those that ended correctly: acknowledged, and also completed or cancelled if the scenario lets them fire.
    pub ok: u64,
    /// Calls that failed for good, by reason.
    pub errors: BTreeMap<String, u64>,
    /// Triggers that were acknowledged, but are missing or not completed at the end.
    pub lost: u64,
    /// Triggers that were completed twice.
    pub duplicates: u64,
    /// Triggers that fired or were delivered before their due time.
    pub early: u64,
    /// Triggers whose fate contradicts the response to a cancel.
    pub contradicted: u64,
    /// The scenario's main rate.
    pub throughput_per_s: f64,
    /// The time from the planned start of a call to its response.
    pub latency_ms: Percentiles,
    /// The time from a trigger's due time until an executor received it.
    pub lateness_ms: Percentiles,
    /// The time from the due time of a burst to its last durable completion.
    pub drain_s: f64,
    /// Deliveries beyond the first of each trigger. These are allowed.
    pub redelivered: u64,
    /// Bytes the disk wrote during the run, per trigger and node.
    pub bytes_written_per_trigger: f64,
    /// The largest resident set of any node.
    pub rss_bytes_max: u64,
    /// The total CPU time of all nodes.
    pub cpu_s: f64,
    /// Further measurements of the scenario, and a description of its environment.
    #[serde(flatten)]
    pub more: BTreeMap<String, Value>,
    /// Further reasons for a bad verdict.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<String>,
    /// The required number of successes per 1,000 attempts.
    #[serde(skip)]
    pub success_per_mille: u64,
    /// Whether nodes were killed. Failed calls are then allowed.
    #[serde(skip)]
    pub faults: bool,
}

impl Report {
    /// Creates an empty report.
    #[must_use]
    pub fn new(scenario: &str, nodes: u64, partitions: u32) -> Self {
        Self { scenario: scenario.to_owned(), nodes, partitions, success_per_mille: 990, ..Self::default() }
    }

    /// Copies the oracle's counts.
    pub fn take(&mut self, tally: &Tally) {
        self.count = tally.count;
        self.ok = tally.ended.saturating_sub(tally.failed_changes);
        self.lost = tally.lost;
        self.duplicates = tally.duplicates;
        self.early = tally.early;
        self.contradicted = tally.contradicted;
        self.redelivered = tally.redelivered;
    }

    /// Adds a value that is specific to this scenario.
    pub fn add(&mut self, name: &str, value: impl Into<Value>) {
        self.more.insert(name.to_owned(), value.into());
    }

    /// Returns the reasons for a bad verdict. The list is empty if the verdict is good.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if self.lost > 0 {
            problems.push(format!("{} acknowledged triggers were lost", self.lost));
        }
        if self.duplicates > 0 {
            problems.push(format!("{} triggers were completed twice, or never asked for", self.duplicates));
        }
        if self.early > 0 {
            problems.push(format!("{} triggers fired early", self.early));
        }
        if self.contradicted > 0 {
            problems.push(format!("{} answers to cancels contradict what happened", self.contradicted));
        }
        if self.count == 0 {
            problems.push("nothing was tried".into());
        }
        if !self.faults && self.ok * 1_000 < self.count * self.success_per_mille {
            let (percent, tenth) = (self.success_per_mille / 10, self.success_per_mille % 10);
            let least = if tenth == 0 { format!("{percent} %") } else { format!("{percent}.{tenth} %") };
            problems.push(format!("{} of {} succeeded, less than {least}", self.ok, self.count));
        }
        problems.extend(self.findings.iter().cloned());
        problems
    }

    /// Writes the report as JSON.
    pub fn write(&self, file: &Path) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(self)?;
        std::fs::write(file, text + "\n").map_err(|error| anyhow::anyhow!("cannot write {}: {error}", file.display()))
    }

    /// Formats the report as a table, followed by the verdict.
    #[must_use]
    pub fn table(&self) -> String {
        let mut rows: Vec<(String, String)> = vec![
            ("scenario".into(), self.scenario.clone()),
            ("nodes / partitions".into(), format!("{} / {}", self.nodes, self.partitions)),
            ("attempted".into(), format_with_commas(self.count)),
            ("succeeded".into(), format_with_commas(self.ok)),
        ];
        for (reason, count) in &self.errors {
            rows.push((format!("failed: {reason}"), format_with_commas(*count)));
        }
        rows.push(("lost".into(), format_with_commas(self.lost)));
        rows.push(("completed twice".into(), format_with_commas(self.duplicates)));
        rows.push(("fired early".into(), format_with_commas(self.early)));
        if self.contradicted > 0 {
            rows.push(("cancelled and fired".into(), format_with_commas(self.contradicted)));
        }
        rows.push(("redelivered (allowed)".into(), format_with_commas(self.redelivered)));
        if self.throughput_per_s > 0.0 {
            rows.push(("throughput per second".into(), format!("{:.0}", self.throughput_per_s)));
        }
        if self.latency_ms != Percentiles::default() {
            rows.push(("call latency".into(), self.latency_ms.to_string()));
        }
        if self.lateness_ms != Percentiles::default() {
            rows.push(("lateness (due to delivered)".into(), self.lateness_ms.to_string()));
        }
        if self.drain_s > 0.0 {
            rows.push(("burst completed in".into(), format!("{:.3} s", self.drain_s)));
        }
        if self.rss_bytes_max > 0 {
            rows.push(("disk writes per trigger, node".into(), format!("{:.0} bytes", self.bytes_written_per_trigger)));
            rows.push(("peak memory of a node".into(), format!("{} MiB", self.rss_bytes_max >> 20)));
            rows.push(("CPU time of all nodes".into(), format!("{:.1} s", self.cpu_s)));
        }
        for (name, value) in &self.more {
            rows.push((label(name), shown(value)));
        }
        let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        let mut text = String::new();
        for (name, value) in rows {
            text.push_str(&format!("  {name:<width$}  {value}\n"));
        }
        let problems = self.problems();
        if problems.is_empty() {
            text.push_str("verdict: good\n");
        }
        for problem in problems {
            text.push_str(&format!("verdict: BAD: {problem}\n"));
        }
        text
    }
}

/// Returns the table's label for a JSON field of [`Report::more`].
fn label(field: &str) -> String {
    let label = match field {
        "cancels_too_late" => "cancels after firing",
        "factor" => "multiple of a normal day's load",
        "failover_s" => "failover time (s)",
        "fill_s" => "time to fill the cluster (s)",
        "gifts_due_of_the_whole_midnight" => "gifts due at a full-size midnight",
        "gifts_sent_within_the_seconds" => "gifts sent during the run",
        "limit" => "likely bottleneck",
        "limit_reserving" => "likely bottleneck while reserving",
        "limit_sending" => "likely bottleneck while sending",
        "most_active_or_offered" => "peak of active and offered places",
        "news_of_sending_told_after_s" => "time until all senders were notified (s)",
        "news_reserved" => "senders notified of the reservation",
        "news_sent" => "senders notified of the sending",
        "news_told_twice" => "duplicate notifications",
        "processors_until_senders_are_told" => "cores used until all senders were notified",
        "read_at_the_end" => "triggers read back at the end",
        "reservations_per_s_meant" => "planned reservations per second",
        "seconds" => "duration (s)",
        "seconds_after_it" => "seconds after the last unit",
        "settle_s" => "time until the nodes were idle (s)",
        "sync_delay_ms" => "added sync delay (ms)",
        "sync_p50_ms" => "median disk sync (ms)",
        "whole_midnight_would_take_s" => "estimated time of a full-size midnight (s)",
        "won_that_differ" => "ledger mismatch (KRW)",
        _ => return label_from_words(field),
    };
    label.into()
}

/// Turns the words of a JSON field into a label, and spells out its units.
fn label_from_words(field: &str) -> String {
    let mut label = format!(" {} ", field.replace('_', " "));
    for (words, plain) in [
        (" per s ", " per second "),
        (" s ", " seconds "),
        (" us ", " microseconds "),
        (" latency ms ", " latency "),
        (" lateness ms ", " lateness "),
        (" processors ", " cores used "),
        (" won ", " KRW "),
    ] {
        label = label.replace(words, plain);
    }
    label.trim().into()
}

/// Formats a value for the table.
fn shown(value: &Value) -> String {
    match value {
        Value::Number(number) => match (number.as_u64(), number.as_f64()) {
            (Some(whole), _) => format_with_commas(whole),
            (None, Some(float)) => format!("{float:.3}"),
            _ => number.to_string(),
        },
        Value::String(text) => text.clone(),
        Value::Object(fields) if fields.contains_key("p999") => {
            let at = |name: &str| fields.get(name).and_then(Value::as_f64).unwrap_or(0.0);
            let percentiles =
                Percentiles { p50: at("p50"), p95: at("p95"), p99: at("p99"), p999: at("p999"), max: at("max") };
            percentiles.to_string()
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if a field of the report is renamed. Programs read these fields.
    #[test]
    fn the_report_has_its_fields() {
        let mut report = Report::new("growth", 3, 4);
        report.add("schedule_ratio", 0.97);
        let json = serde_json::to_value(&report).unwrap();
        for field in [
            "scenario",
            "nodes",
            "partitions",
            "count",
            "ok",
            "errors",
            "lost",
            "duplicates",
            "early",
            "contradicted",
            "throughput_per_s",
            "latency_ms",
            "lateness_ms",
            "drain_s",
            "redelivered",
            "bytes_written_per_trigger",
            "rss_bytes_max",
            "cpu_s",
            "schedule_ratio",
        ] {
            assert!(json.get(field).is_some(), "{field}");
        }
        for field in ["p50", "p95", "p99", "p999", "max"] {
            assert!(json["latency_ms"].get(field).is_some(), "{field}");
        }
    }

    /// Fails if too many failed calls are tolerated although no node was killed.
    #[test]
    fn less_than_99_in_100_is_bad() {
        let mut report = Report::new("schedule", 3, 4);
        assert!(!report.problems().is_empty());
        (report.count, report.ok) = (1_000, 990);
        assert!(report.problems().is_empty());
        report.ok = 989;
        assert!(!report.problems().is_empty());
        report.success_per_mille = 999;
        report.ok = 998;
        assert_eq!(report.problems(), ["998 of 1000 succeeded, less than 99.9 %"]);
        report.faults = true;
        assert!(report.problems().is_empty());
        report.findings.push("the books differ".into());
        assert_eq!(report.problems(), ["the books differ"]);
    }

    #[test]
    fn labels_spell_out_whole_words_only() {
        assert_eq!(label("schedule_per_s_empty"), "schedule per second empty");
        assert_eq!(label("lateness_ms_of_the_burst"), "lateness of the burst");
        assert_eq!(label("orders_per_sale"), "orders per sale");
    }

    #[test]
    fn thousands_are_grouped() {
        assert_eq!(format_with_commas(0), "0");
        assert_eq!(format_with_commas(999), "999");
        assert_eq!(format_with_commas(1_234_567), "1,234,567");
    }
}
