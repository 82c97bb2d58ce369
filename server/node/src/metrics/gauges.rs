//! Writes the metrics that are read at scrape time, in the text format of Prometheus.

use std::fmt::Write;

/// A metrics page under construction.
pub struct MetricsPage {
    text: String,
    /// The labels that every sample has.
    common_labels: String,
    current_metric: &'static str,
}

impl MetricsPage {
    pub fn new(labels: &[(&str, String)]) -> MetricsPage {
        MetricsPage { text: String::new(), common_labels: format_labels(labels), current_metric: "" }
    }

    pub fn into_text(self) -> String {
        self.text
    }

    /// Starts a gauge. `help` ends with its labels, if it has any: "Labels: partition, cause."
    pub fn begin_gauge(&mut self, name: &'static str, help: &str) {
        self.begin(name, help, "gauge");
    }

    /// Starts a counter, like [`Self::begin_gauge`].
    pub fn begin_counter(&mut self, name: &'static str, help: &str) {
        self.begin(name, help, "counter");
    }

    fn begin(&mut self, name: &'static str, help: &str, kind: &str) {
        self.current_metric = name;
        // Writing to a string does not fail.
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    /// Adds a sample to the metric that was started last.
    pub fn add_sample(&mut self, labels: &[(&str, String)], value: f64) {
        let name = self.current_metric;
        let common_labels = &self.common_labels;
        let sample_labels = format_labels(labels);
        let comma = if sample_labels.is_empty() { "" } else { "," };
        let _ = writeln!(self.text, "{name}{{{common_labels}{comma}{sample_labels}}} {value}");
    }
}

fn format_labels(labels: &[(&str, String)]) -> String {
    let escaped = |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    let labels = labels.iter().map(|(key, value)| format!("{key}=\"{}\"", escaped(value)));
    labels.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if quotes in label values are not escaped.
    #[test]
    fn a_page_has_the_text_format_of_prometheus() {
        let mut page = MetricsPage::new(&[("cluster", "the \"old\\new\" one".into())]);
        page.begin_gauge("bosingak_things", "How many");
        page.add_sample(&[("partition", "3".into())], 1.5);
        page.add_sample(&[], 0.0);
        let labels = r#"cluster="the \"old\\new\" one""#;
        let expected = format!(
            "# HELP bosingak_things How many\n# TYPE bosingak_things gauge\n\
             bosingak_things{{{labels},partition=\"3\"}} 1.5\nbosingak_things{{{labels}}} 0\n"
        );
        assert_eq!(page.text, expected);
    }
}
