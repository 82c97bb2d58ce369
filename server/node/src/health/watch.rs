//! Logs the start and the end of each alarm, a health problem that a node detects. An alarm that lasts also raises an
//! *alert*: a message to the operators, sent as a trigger of the topic `operator.alert`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use proto::admin::v1::Alarm;

use super::episodes::EpisodeTracker;
use super::sentences::sentence;
use super::{alarms, overload, placement, report, warnings};
use crate::node::Node;
use crate::time::clock::sleep_until_process_wide_tick;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The interval after a check without alarms. Each check asks all nodes about all partitions.
const QUIET_CHECK_EVERY: Duration = Duration::from_secs(4);
/// An alarm must last this long to be logged. A node's startup or an election causes shorter ones.
const LOG_AFTER: Duration = Duration::from_secs(5);
/// An alarm must last this long to raise an alert. A node's restart causes shorter ones.
const ALERT_AFTER: Duration = Duration::from_secs(30);

/// Watches the alarms and the warnings about the cluster until dropped.
pub async fn run(node: Node, further_alarms: fn(&report::Survey) -> Vec<Alarm>) {
    // The arguments are how long a problem must be present to count as started, and absent to count as ended.
    let mut logged_alarms = EpisodeTracker::new(LOG_AFTER, LOG_AFTER);
    let mut logged_warnings = EpisodeTracker::new(LOG_AFTER, LOG_AFTER);
    let mut alerted_alarms = EpisodeTracker::new(ALERT_AFTER, LOG_AFTER);
    let mut period = CHECK_EVERY;
    loop {
        sleep_until_process_wide_tick(period).await;
        let mut health_reports_by_node = report::survey_all_nodes(&node, report::LONG_SURVEY_TIMEOUT).await;
        if node.lifecycle().is_shutting_down() {
            continue;
        }
        // The other nodes log their own alarms.
        let others = health_reports_by_node.values_mut().flatten().filter(|report| report.node != node.raft().id());
        others.for_each(|report| report.alarms.clear());
        let alarms = [
            alarms::from_survey(&node, &health_reports_by_node),
            overload::alarms(&health_reports_by_node),
            further_alarms(&health_reports_by_node),
        ]
        .concat();
        period = if alarms.is_empty() { QUIET_CHECK_EVERY } else { CHECK_EVERY };
        let now = Instant::now();
        let changes = logged_alarms.update(&alarms, now);
        changes.started.iter().for_each(|alarm| tracing::warn!("alarm: {}", sentence(alarm)));
        changes.ended.iter().for_each(|alarm| tracing::info!("an alarm has ended: {}", sentence(alarm)));

        let layout_warnings =
            if node.is_cluster_member() { placement::warnings(&node, &health_reports_by_node) } else { Vec::new() };
        warnings::log_changes(
            logged_warnings.update(&[layout_warnings, warnings::about_differences_between_nodes(&node)].concat(), now),
        );

        // A node that has not yet joined the cluster cannot send alerts.
        let is_alerting = node.config().alerts_namespace.is_some() && !node.raft().members().is_empty();
        let lasting = alerted_alarms.update(if is_alerting { &alarms } else { &[] }, now).started;
        let by_kind: BTreeMap<_, _> = lasting.iter().map(|alarm| (alert_kind(alarm), alarm)).collect();
        by_kind.iter().for_each(|(kind, alarm)| crate::alerts::raise(kind, &sentence(alarm)));
    }
}

/// Returns the key by which alerts are rate-limited. Alarms that differ only in nodes, partitions and figures share it.
fn alert_kind(alarm: &Alarm) -> String {
    format!("{} {} {}", alarm.kind().as_str_name(), alarm.namespace, alarm.subject)
}
