//! Keeps the recent errors that executors have reported about providers, for alarms and metrics.

use node::Node;
use node::health::report::{self, ProviderError, Survey};
use node::metrics::gauges::MetricsPage;
use scheduler::read;
use scheduler::reply::TriggerStatus;
use scheduler::time::Delay;

/// It spans the five minutes between two delivery checks, or two sends over the quota.
const RECENT_FOR: Delay = Delay::from_secs(360);
/// The most errors in a node's health report, which must stay small.
const ERRORS_MAX: usize = 64;

/// Replaces the error of this namespace and provider.
pub fn record(node: &Node, error: ProviderError) {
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

fn is_retrying(node: &Node, ProviderError { namespace, trigger_id, .. }: &ProviderError) -> bool {
    let Some(replica) = node.partition_of(namespace, trigger_id).local_replica() else { return false };
    let trigger = replica.read_local(|rows| read::get_trigger(rows, namespace, trigger_id));
    matches!(trigger, Ok(Some(trigger)) if trigger.state == TriggerStatus::Retrying)
}

pub(super) fn alarms(survey: &Survey) -> impl Iterator<Item = String> {
    report::provider_errors(survey).map(|ProviderError { namespace, provider, code, .. }| {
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
