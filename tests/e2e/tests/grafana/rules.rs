//! Checks the rules with `promtool` and `amtool`, and adds checks that they lack.

use std::process::Command;

use crate::tools;

/// A rule of grafana/rules/alerts.yml.
pub struct Alert {
    pub name: String,
    /// The YAML text of the rule.
    text: String,
}

impl Alert {
    /// Returns the rest of the line after `key:`.
    fn value(&self, key: &str) -> &str {
        let key = format!(" {key}: ");
        let line = self.text.lines().find(|line| line.contains(&key));
        let line = line.unwrap_or_else(|| panic!("{} has no {key}", self.name));
        line.split_once(&key).map_or("", |(_, value)| value)
    }
}

/// Returns all alerts in file order. A name may occur twice, with different severities.
pub fn alerts() -> Vec<Alert> {
    let text = tools::text("grafana/rules/alerts.yml");
    let parts = text.split("- alert: ").skip(1);
    parts.map(|part| Alert { name: part.lines().next().unwrap_or("").to_owned(), text: part.to_owned() }).collect()
}

fn promtool(arguments: &[&str], files: &[String]) {
    let tool = tools::find("promtool");
    let files = files.iter().map(|file| tools::file(file));
    // promtool works on one thread and keeps little memory, so Go's default garbage collection only costs time.
    let runtime = [("GOGC", "800"), ("GOMAXPROCS", "1")];
    let printed = tools::succeed(Command::new(tool).envs(runtime).args(arguments).args(files));
    assert!(printed.contains("SUCCESS"), "{printed}");
}

fn all_in(directory: &str) -> Vec<String> {
    tools::names(directory, ".yml").into_iter().map(|name| format!("{directory}/{name}.yml")).collect()
}

/// Fails if a rule does not parse, or if `rule_files` matches no file.
#[test]
fn promtool_accepts_configuration_and_rules() {
    promtool(&["check", "config"], &["grafana/prometheus.yml".into()]);
    promtool(&["check", "rules"], &all_in("grafana/rules"));
    assert!(tools::text("grafana/prometheus.yml").contains("rules/*.yml"));
}

#[test]
fn amtool_accepts_the_configuration_and_only_critical_alerts_page() {
    let file = tools::file("grafana/alertmanager.yml");
    let amtool = || Command::new(tools::find("amtool"));
    tools::succeed(amtool().arg("check-config").arg(&file));
    for (label, receiver) in [("severity=critical", "on-call"), ("severity=warning", "same-day")] {
        let printed = tools::succeed(amtool().args(["config", "routes", "test", label, "--config.file"]).arg(&file));
        assert_eq!(printed.trim(), receiver);
    }
}

/// Alertmanager accepts a misspelled name, which then matches nothing.
#[test]
fn inhibitions_name_existing_alerts() {
    let alerts = alerts();
    for matcher in tools::text("grafana/alertmanager.yml").split("\"Bosingak").skip(1) {
        let (names, _) = matcher.split_once('"').unwrap();
        for name in names.trim_matches(['(', ')']).split('|') {
            assert!(alerts.iter().any(|alert| alert.name == format!("Bosingak{name}")), "{name}");
        }
    }
}

/// An abandoned topic or an unused channel may have a silenced alert for weeks, and that still inhibits.
#[test]
fn a_topic_or_a_channel_does_not_inhibit_the_whole_cluster() {
    for rule in tools::text("grafana/alertmanager.yml").split("- source_matchers:").skip(1) {
        let (source, rest) = rule.split_once('\n').unwrap();
        if ["Executor", "OldestOverdue", "WorkFails"].iter().any(|name| source.contains(name)) {
            assert!(rest.contains("equal: [cluster, namespace"), "{rule}");
        }
        if source.contains("ChannelRefuses") {
            assert!(source.contains("'channel ="), "{rule}");
        }
    }
}

/// Fails if a threshold, a `for` duration or the text of an annotation changes without its unit test.
#[test]
fn promtool_passes_the_unit_tests_of_alerts() {
    for file in all_in("grafana/rules/tests") {
        let (copy, cases) = (tempfile::tempdir().unwrap(), tools::text(&file));
        std::fs::create_dir(copy.path().join("tests")).unwrap();
        let write = |name: &str, text: &str| {
            let path = copy.path().join(name);
            std::fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        write("recording.yml", &tools::text("grafana/rules/recording.yml"));
        write("alerts.yml", &alerts_for(&cases));
        promtool(&["test", "rules"], &[write(file.trim_start_matches("grafana/rules/"), &cases)]);
    }
}

/// Returns alerts.yml without the alerts that a file of unit tests cannot observe. promtool would evaluate every alert
/// at every step of every case.
fn alerts_for(cases: &str) -> String {
    let mut is_kept = true;
    let keep = |line: &&str| {
        if let Some(name) = line.trim().strip_prefix("- alert: ") {
            is_kept = cases.contains(name) || cases.contains("ALERTS");
        }
        is_kept |= line.trim().starts_with("- name: ");
        is_kept
    };
    tools::text("grafana/rules/alerts.yml").split_inclusive('\n').filter(keep).collect()
}

#[test]
fn every_alert_has_a_test_that_fires_and_one_that_does_not() {
    let tests: String = all_in("grafana/rules/tests").iter().map(|file| tools::text(file)).collect();
    let cases: Vec<&str> = tests.split("alertname: ").skip(1).collect();
    for alert in alerts() {
        let severity = alert.value("severity");
        let own = || cases.iter().filter(|case| case.lines().next() == Some(&alert.name));
        let silent = own().any(|case| case.lines().nth(1).is_some_and(|line| line.trim() == "exp_alerts: []"));
        let fires = own().any(|case| case.contains(&format!("severity: '{severity}'")));
        assert!(fires, "{} ({severity}) fires in no test", alert.name);
        assert!(silent, "{} is silent in no test", alert.name);
    }
}

/// Every alert has a severity, a summary, a description, and a `runbook_url` that names its own page.
#[test]
fn every_alert_is_described() {
    let alerts = alerts();
    assert!(alerts.len() >= 20, "{}", alerts.len());
    for alert in alerts {
        assert!(alert.name.starts_with("Bosingak"), "{}", alert.name);
        assert!(matches!(alert.value("severity"), "critical" | "warning"), "{}", alert.name);
        assert!(!alert.value("summary").is_empty(), "{}", alert.name);
        assert!(!alert.value("description").is_empty(), "{}", alert.name);
        assert_eq!(alert.value("runbook_url"), format!("docs/runbooks/{}.md", alert.name));
    }
}

/// The paths that the compose file mounts exist, and Grafana looks for dashboards where they are mounted.
///
/// Fails if a directory is renamed in only one place.
#[test]
fn compose_mounts_existing_files() {
    let compose = tools::text("grafana/compose.yml");
    let mounts: Vec<&str> = compose.lines().filter_map(|line| line.trim().strip_prefix("- ./")).collect();
    assert_eq!(mounts.len(), 5, "{mounts:?}");
    for mount in mounts {
        let here = mount.split(':').next().unwrap_or("");
        assert!(tools::file(&format!("grafana/{here}")).exists(), "{here} is mounted and not there");
    }
    let provider = tools::text("grafana/provisioning/dashboards/bosingak.yml");
    let path = provider.lines().find_map(|line| line.trim().strip_prefix("path: ")).expect("a path");
    assert!(compose.contains(&format!("./dashboards:{path}:ro")), "dashboards are not mounted at {path}");
}
