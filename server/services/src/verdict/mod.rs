//! GetVerdict: judges whether the work of the next 24 hours will be dispatched within its targets.
//!
//! An operator wants to know in the evening whether the night's work will be on time. The cluster knows the due times
//! and the limits, but only estimates the speed of the executors. So each topic is calculated twice, as a queue in the
//! best case and in the worst case, and compared with its *target*, the lateness that it allows:
//!
//! ```text
//! best case   worst case   finding   verdict
//! on time     on time      none      ready
//! on time     late         doubt     uncertain
//! late        late         problem   not ready
//! ```
//!
//! For example, 60,000 triggers are due at midnight, with a target of one minute. At a rate limit of 100 a second they
//! take ten minutes even in the best case, which is a problem. Without a limit, but with executors whose speed has not
//! been measured, it is a doubt. Pauses, missing executors, failures and blocked triggers are findings too.
//!
//! A *cell* counts the triggers that are due in one span of time. A *peak* is a sequence of unusually busy minutes.
//!
//! # Modules, in the order of the calculation
//!
//! - `evidence`: one partition's work, settings and executors. It includes the work that the extension will
//!   create. `blocking_runs` adds the runs that hold up their series, and `failing` the triggers that keep failing.
//! - `load`: adds up the evidence by namespace and topic, with the occurrences of series.
//! - `model`: turns loads into findings and peaks, with the arithmetic of `queue`. Both are pure.
//! - `missing_options`: the work for which a node lacks an option.
//! - `demand`: the number of handlers that each load needs, by the same arithmetic.
//! - `text`, `metrics`: the English sentences, and the gauges.
//! - `nights`: tests that check the verdict against random nights.

mod blocking_runs;
mod demand;
mod evidence;
mod failing;
mod load;
mod metrics;
mod missing_options;
mod model;
#[cfg(test)]
mod nights;
mod queue;
mod text;

use std::time::Duration;

use node::Node;
use node::call::CallContext;
use node::concurrent::join_all;
use node::error::Error;
use node::health::report::{ProviderError, provider_errors, survey_all_nodes, template_errors};
use proto::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::record::is_built_in_topic;
use scheduler::store::Read;

pub(crate) use metrics::{metrics_refresh_task, write_metrics};

use crate::topics::{TopicHandler, activity};
use evidence::{EvidenceQuery, PartitionEvidence};
use load::ClusterEvidence;
use missing_options::MissingOptions;

/// How far ahead the verdict looks.
const LOOKAHEAD_MS: u64 = 86_400_000;
/// Work counts for a topic's demand from this long before its due time.
const LEAD_TIME_MS: u64 = 15 * 60_000;
/// The time that a partition has to respond. After it, the partition's work counts as unknown.
const PARTITION_TIMEOUT: Duration = Duration::from_secs(2);

/// Lets the other nodes send the queries of this module.
pub(crate) fn register_queries(node: &Node) {
    node.queries().register::<EvidenceQuery>();
    missing_options::register_query(node);
}

impl AnyNodeHandler<v1::GetVerdictRequest> for TopicHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        _: v1::GetVerdictRequest,
        call: CallContext,
    ) -> Result<v1::GetVerdictResponse, Error> {
        // Failing providers have their own alert, so the verdict's metrics leave them out.
        let (verdict, providers) = tokio::join!(
            calculate_verdict(&self.node, namespace, call),
            provider_findings(&self.node, namespace, call)
        );
        let mut verdict = verdict?;
        if !providers.problems.is_empty() {
            verdict.set_readiness(v1::Readiness::NotReady);
        } else if !providers.doubts.is_empty() && verdict.readiness() == v1::Readiness::Ready {
            verdict.set_readiness(v1::Readiness::Uncertain);
        }
        disregard_measured_speeds(&mut verdict, &providers.problems);
        verdict.problems.splice(..0, providers.problems);
        verdict.doubts.extend(providers.doubts);
        Ok(verdict)
    }
}

/// Removes the finish times and the findings of slow executors for work that may need a failing provider. Both rest on
/// a speed that counts rejected attempts.
fn disregard_measured_speeds(verdict: &mut v1::GetVerdictResponse, failing_providers: &[v1::Finding]) {
    let is_affected = |namespace: &str, topic: &str| {
        is_built_in_topic(topic) && failing_providers.iter().any(|provider| provider.namespace == namespace)
    };
    for peak in verdict.peaks.iter_mut().filter(|peak| is_affected(&peak.namespace, &peak.topic)) {
        peak.finish = None;
        peak.not_before = None;
        peak.set_bound(v1::FindingKind::FailingProvider);
    }
    for findings in [&mut verdict.problems, &mut verdict.doubts] {
        findings.retain(|finding| {
            finding.kind() != v1::FindingKind::SlowExecutors || !is_affected(&finding.namespace, &finding.topic)
        });
    }
}

struct ProviderFindings {
    /// The providers that have an alarm.
    problems: Vec<v1::Finding>,
    /// The providers that have rejected a template.
    doubts: Vec<v1::Finding>,
}

async fn provider_findings(node: &Node, namespace: &str, call: CallContext) -> ProviderFindings {
    let survey = survey_all_nodes(node, PARTITION_TIMEOUT.min(call.time_left() / 2)).await;
    let is_wanted = |error: &&ProviderError| namespace == "*" || error.namespace == namespace;
    let to_finding = |error: &ProviderError| {
        let finding = v1::Finding {
            kind: v1::FindingKind::FailingProvider.into(),
            namespace: error.namespace.clone(),
            error: format!("{}: {}", error.provider, error.code),
            ..Default::default()
        };
        v1::Finding { text: text::describe_finding(&finding, !error.is_about_template), ..finding }
    };
    ProviderFindings {
        problems: provider_errors(&survey).filter(is_wanted).map(to_finding).collect(),
        doubts: template_errors(&survey).filter(is_wanted).map(to_finding).collect(),
    }
}

/// Returns the verdict on one namespace, or on all if `namespace` is `*`.
async fn calculate_verdict(node: &Node, namespace: &str, call: CallContext) -> Result<v1::GetVerdictResponse, Error> {
    let call = CallContext::with_timeout(PARTITION_TIMEOUT.min(call.time_left() / 2));
    let query = EvidenceQuery { namespace: namespace.to_owned() };
    let now = node.current_time().as_millis();
    let queries: Vec<_> =
        node.partitions().iter().map(|partition| node.query_partition(partition, &query, call)).collect();
    let (parts, recent_activity, missing_options) = tokio::join!(
        join_all(queries),
        activity::recent_by_topic(node, namespace, call),
        MissingOptions::of_cluster(node, call)
    );
    // A leader counts as new during a grace period in which executors reconnect. A virtual clock, which replaces the
    // wall clock in tests, may stand still. That period would then never end, so ignore it.
    let end_virtual_grace = |part: PartitionEvidence| PartitionEvidence {
        has_new_leader: part.has_new_leader && !node.clock().is_virtual(),
        ..part
    };
    let parts = parts.into_iter().map(|part| part.ok().map(end_virtual_grace)).collect();
    let evidence = ClusterEvidence {
        now,
        by_partition: parts,
        recent_activity: recent_activity.topics,
        is_activity_incomplete: recent_activity.is_partial,
    };
    let node = node.clone();
    let judge = move || {
        // Every node has the calendars, in its replica of partition 0.
        let calendar_replica = node.partitions()[0].local_replica();
        let occurrences_of = |namespace: &str, series: &_| {
            let span = (now, now + LOOKAHEAD_MS);
            let read = |rows: &dyn Read| {
                Ok(crate::series::upcoming::occurrence_timestamps(rows, node.time_zones(), (namespace, series), span))
            };
            calendar_replica.as_ref()?.read_local(read).ok()?
        };
        let load = load::combine(evidence, node.default_lateness_targets(), occurrences_of);
        let mut verdict = v1::GetVerdictResponse { demands: demand::of_topics(&load), ..model::judge(&load) };
        for problem in missing_options.problems(&load) {
            verdict.problems.insert(0, problem);
            verdict.set_readiness(v1::Readiness::NotReady);
        }
        verdict
    };
    tokio::task::spawn_blocking(judge).await.map_err(|error| Error::Internal(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn executors_are_not_blamed_for_work_that_needs_a_failing_provider() {
        let finding = |kind: v1::FindingKind, namespace: &str, topic: &str| v1::Finding {
            kind: kind.into(),
            namespace: namespace.into(),
            topic: topic.into(),
            ..Default::default()
        };
        let kept = [
            finding(v1::FindingKind::SlowExecutors, "shop", "report"),
            finding(v1::FindingKind::SlowExecutors, "blog", "gift.send"),
            finding(v1::FindingKind::NoExecutor, "shop", "gift.send"),
        ];
        let mut verdict = v1::GetVerdictResponse { problems: kept.to_vec(), ..Default::default() };
        verdict.problems.push(finding(v1::FindingKind::SlowExecutors, "shop", "gift.send"));
        disregard_measured_speeds(&mut verdict, &[finding(v1::FindingKind::FailingProvider, "shop", "")]);
        assert_eq!(verdict.problems, kept);
    }
}
