//! Keeps the recent errors that executors have reported about providers, for alarms and metrics.

use std::collections::BTreeMap;

use proto::notification::v1::ReportProviderErrorRequest;
use scheduler::read;
use scheduler::reply::TriggerStatus;
use scheduler::time::Delay;

use super::report::Survey;
use crate::metrics::gauges::MetricsPage;
use crate::node::Node;

/// It spans the five minutes between two delivery checks, or two sends over the quota.
const RECENT_FOR: Delay = Delay::from_secs(360);
/// The most errors in a node's health report, which must stay small.
const ERRORS_MAX: usize = 64;

/// Replaces the error of this namespace and provider.
pub fn record(node: &Node, error: ReportProviderErrorRequest) {
    let recent_until = node.current_time().after(RECENT_FOR);
    let errors = &mut node.cluster().warning_reports.lock().provider_errors;
    errors.retain(|(old, _)| old.namespace != error.namespace || old.provider != error.provider);
    errors.insert(0, (error, recent_until));
    errors.truncate(ERRORS_MAX);
}

/// Forgets old errors. One whose trigger is being retried stays, because the next attempt can be an hour away.
pub(super) fn forget_ended(node: &Node) {
    let reports = &node.cluster().warning_reports;
    // The lock must not be held while the disk is read.
    let mut ended = reports.lock().provider_errors.clone();
    ended.retain(|(error, recent_until)| node.current_time() > *recent_until && !is_retrying(node, error));
    reports.lock().provider_errors.retain(|entry| !ended.contains(entry));
}

fn is_retrying(
    node: &Node,
    ReportProviderErrorRequest { namespace, trigger_id, .. }: &ReportProviderErrorRequest,
) -> bool {
    let Some(replica) = node.partition_of(namespace, trigger_id).local_replica() else { return false };
    let trigger = replica.read_local(|rows| read::get_trigger(rows, namespace, trigger_id));
    matches!(trigger, Ok(Some(trigger)) if trigger.state == TriggerStatus::Retrying)
}

/// Returns one error for each namespace and provider, however many nodes have one.
pub fn in_cluster(survey: &Survey) -> impl Iterator<Item = &ReportProviderErrorRequest> {
    let errors = survey.values().flatten().flat_map(|report| &report.provider_errors);
    BTreeMap::from_iter(errors.map(|error| ((&error.namespace, &error.provider), error))).into_values()
}

pub(super) fn alarms(survey: &Survey) -> impl Iterator<Item = String> {
    in_cluster(survey).map(|ReportProviderErrorRequest { namespace, provider, code, .. }| {
        format!(
            "provider {provider} fails for namespace {namespace}: {code}; check the account's balance, limits \
             and settings (runbook BosingakProviderFails)"
        )
    })
}

pub fn write_gauge(page: &mut MetricsPage, node: &Node) {
    let help = "1 while a provider rejects the account or holds up gifts. Labels: namespace, provider.";
    page.begin_gauge("bosingak_provider_failing", help);
    for error in node.cluster().warning_reports.provider_errors() {
        page.add_sample(&[("namespace", error.namespace), ("provider", error.provider)], 1.0);
    }
}
