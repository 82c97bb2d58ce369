//! Keeps the recent errors that executors have reported about providers, for alarms and metrics.
//!
//! A node's health report takes them from its memory. They are also stored, and each leader copies those of its
//! partitions into its memory.

use commerce_rules::provider_errors::{self, ProviderErrorBusiness, RecordError, ReportedError};
use node::Node;
use node::error::Error;
use node::health::report::{self, ProviderError, Survey};
use node::metrics::gauges::MetricsPage;
use node::partition::Replica;
use proto::admin::v1::{Alarm, AlarmKind};
use scheduler::read;
use scheduler::reply::TriggerStatus;
use scheduler::time::{Delay, Timestamp};

/// It spans the five minutes between two delivery checks, or two sends over the quota.
const RECENT_FOR: Delay = Delay::from_secs(360);
/// A template that was rejected last night may be rejected again tonight.
const TEMPLATE_ERROR_RECENT_FOR: Delay = Delay::from_secs(24 * 3_600);
/// The most errors in a node's health report, which must stay small.
const ERRORS_MAX: usize = 64;

/// Replaces the error of this namespace, provider and kind. `replica` leads the partition of its trigger.
pub async fn record(node: &Node, replica: &Replica, error: ReportedError) -> Result<(), Error> {
    let (new, recent_until) = with_recent_until(error.clone(), node.current_time());
    {
        let errors = &mut node.cluster().warning_reports.lock().provider_errors;
        errors.retain(|(old, _)| !is_same_alarm(old, &new));
        errors.insert(0, (new, recent_until));
        errors.truncate(ERRORS_MAX);
    }
    let namespace = error.namespace.clone();
    let command = RecordError { kept_trigger_id: longest_waiting_trigger(node, replica, &error), error };
    replica.commit_even_if_disk_low::<ProviderErrorBusiness>(&namespace, command).await?;
    Ok(())
}

/// Returns the other trigger of this alarm that is retried last. The alarm must last until then, even if the trigger of
/// the `new` error ends at once.
fn longest_waiting_trigger(node: &Node, replica: &Replica, new: &ReportedError) -> Option<String> {
    let stored = replica.read_local(provider_errors::list).unwrap_or_default();
    let others = stored.into_iter().filter(|old| old.is_same_alarm(new) && old.trigger_id != new.trigger_id);
    let retries = others
        .map(from_stored)
        .filter_map(|(old, recent_until)| Some((pending_retry_at(node, &old, recent_until)?, old.trigger_id)));
    retries.max().map(|(_, trigger_id)| trigger_id)
}

/// Forgets the errors that have ended, and adds the stored ones that last.
pub(super) fn refresh(node: &Node, led_replicas: &[Replica]) {
    let reports = &node.cluster().warning_reports;
    // The lock must not be held while the disk is read.
    let mut ended = reports.lock().provider_errors.clone();
    ended.retain(|(error, recent_until)| !is_lasting(node, error, *recent_until));
    let lasting: Vec<_> = led_replicas
        .iter()
        .flat_map(|replica| replica.read_local(provider_errors::list).unwrap_or_default())
        .map(from_stored)
        .filter(|(error, recent_until)| is_lasting(node, error, *recent_until))
        .collect();

    let errors = &mut reports.lock().provider_errors;
    errors.retain(|entry| !ended.contains(entry));
    for stored in lasting {
        if !errors.iter().any(|(known, _)| is_same_alarm(known, &stored.0)) {
            errors.push(stored);
        }
    }
    errors.truncate(ERRORS_MAX);
}

fn from_stored(stored: ReportedError) -> (ProviderError, Timestamp) {
    let reported_at = Timestamp::from_millis(stored.reported_at_ms);
    with_recent_until(stored, reported_at)
}

fn with_recent_until(error: ReportedError, reported_at: Timestamp) -> (ProviderError, Timestamp) {
    let ReportedError { namespace, trigger_id, provider, code, is_about_template, .. } = error;
    let recent_for = if is_about_template { TEMPLATE_ERROR_RECENT_FOR } else { RECENT_FOR };
    (ProviderError { namespace, trigger_id, provider, code, is_about_template }, reported_at.after(recent_for))
}

fn is_same_alarm(one: &ProviderError, other: &ProviderError) -> bool {
    one.namespace == other.namespace
        && one.provider == other.provider
        && one.is_about_template == other.is_about_template
}

/// Returns whether an error is recent, or its trigger still waits for the next attempt, which can be an hour away.
fn is_lasting(node: &Node, error: &ProviderError, recent_until: Timestamp) -> bool {
    node.current_time() <= recent_until || pending_retry_at(node, error, recent_until).is_some()
}

/// Returns the time of the retry for which the error's trigger waits. A trigger that has been postponed again without a
/// new report waits for something else.
fn pending_retry_at(node: &Node, error: &ProviderError, recent_until: Timestamp) -> Option<Timestamp> {
    let ProviderError { namespace, trigger_id, .. } = error;
    let replica = node.partition_of(namespace, trigger_id).local_replica()?;
    let trigger = replica.read_local(|rows| read::get_trigger(rows, namespace, trigger_id)).ok()??;
    trigger.retry_at.filter(|_| trigger.state == TriggerStatus::Retrying && trigger.receipt.decided_at <= recent_until)
}

pub(super) fn alarms(survey: &Survey) -> impl Iterator<Item = Alarm> {
    report::provider_errors(survey).map(|error| Alarm {
        namespace: error.namespace.clone(),
        subject: error.provider.clone(),
        detail: error.code.clone(),
        ..Alarm::new(AlarmKind::ProviderFails)
    })
}

pub fn write_gauge(page: &mut MetricsPage, node: &Node) {
    let help = "1 while a provider rejects the account or holds up gifts. Labels: namespace, provider.";
    page.begin_gauge("bosingak_provider_failing", help);
    for error in node.cluster().warning_reports.provider_errors().into_iter().filter(|error| !error.is_about_template) {
        page.add_sample(&[("namespace", error.namespace), ("provider", error.provider)], 1.0);
    }
}
