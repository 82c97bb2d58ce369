//! The English sentence of each alarm. It is made last, for people: code reads only the fields of an [`Alarm`].

use std::time::Duration;

use proto::admin::v1::{Alarm, AlarmKind};

use super::runbooks;
use crate::cluster::feature_levels::outdated_build_advice;
use crate::cluster::fitness::UnfitCause;
use crate::cluster::format_partition_list;
use crate::error::Error;

pub(super) const COPY_FILE_ADVICE: &str = "copy one file to all nodes";

/// Returns the alarms as the API has them, with their sentences and runbooks.
pub fn with_texts_and_runbooks(mut alarms: Vec<Alarm>) -> Vec<Alarm> {
    for alarm in &mut alarms {
        alarm.text = sentence(alarm);
        alarm.runbook = runbooks::link(alarm.kind()).unwrap_or_default();
    }
    alarms
}

/// Returns the sentence of an alarm. That of an unknown kind is the one that its node has sent.
pub fn sentence(alarm: &Alarm) -> String {
    let Alarm { node, other_node, namespace, subject, count, total, detail, .. } = alarm;
    let partitions = format_partition_list(&alarm.partitions);
    let duration = alarm.duration.and_then(|duration| Duration::try_from(duration).ok()).unwrap_or_default();
    let seconds = duration.as_secs();
    let rounded = format_rounded(duration.as_millis() as u64);
    let unfit = |cause: UnfitCause| format!("node {node} is unfit to serve: {cause}");
    let cannot_forward = format!("node {node} cannot forward calls to node {other_node} at {subject}: {detail}");
    let in_review = format!("of namespace {namespace} need manual review: {count} waiting");
    match alarm.kind() {
        AlarmKind::Unspecified => alarm.text.clone(),
        AlarmKind::NotMember => Error::NotMember.to_string(),
        AlarmKind::NoReplicas => {
            "this node is a member of no partition: it is starting, is waiting to be added, or was removed".into()
        }
        AlarmKind::MissingReplicas => {
            let numbers: Vec<String> = alarm.partitions.iter().map(u32::to_string).collect();
            format!("this node is not a member of partitions {}", numbers.join(", "))
        }
        AlarmKind::DataLost => format!("node {node} cannot vote: it has no data of {partitions}. Run {detail}"),
        AlarmKind::NoVote => format!(
            "node {node} cannot vote in {partitions}. Unless a change is in progress, run {detail} or remove the node"
        ),
        AlarmKind::OutdatedBuild => outdated_build_advice(*node, *count as u32),
        AlarmKind::AllDrained => "all nodes are drained, so none is ready; run `bosingak cluster undrain NODE`".into(),
        AlarmKind::NoLeader if *count == 0 => format!("{partitions} has no leader"),
        AlarmKind::NoLeader => format!("{partitions} has no leader: {count} of its {total} voters are unreachable"),
        AlarmKind::LimitsStall => {
            let more = if total > count { format!(" and {} more", total - count) } else { String::new() };
            format!(
                "topics with a rate or concurrency limit can stall in every partition: {detail}{more}. Their shares \
                 need a leader of {partitions}"
            )
        }
        AlarmKind::CanaryOverdue => format!("{partitions} may not be firing: no canary has completed for {seconds} s"),
        AlarmKind::Halted => format!("node {node}: {partitions} halted on this node: {detail}"),
        AlarmKind::Rebuilding => format!("node {node}: {partitions} is being rebuilt on this node"),
        AlarmKind::CatchingUp => {
            let state = match count {
                0 => "does not know the commit index yet".to_owned(),
                1 => "is 1 entry behind".to_owned(),
                _ => format!("is {count} entries behind"),
            };
            format!("node {node} is catching up: it {state} in {partitions}. Stop no other node")
        }
        AlarmKind::Unreachable => {
            let mut text = format!("node {node} is unreachable");
            if *other_node != 0 {
                text += &format!(" from node {other_node}");
            }
            if !detail.is_empty() {
                text += &format!(": its address rejects connections with \"{detail}\"");
            }
            text
        }
        AlarmKind::CannotReach => format!("node {node} cannot reach node {other_node}"),
        AlarmKind::Silent => format!("node {node} is silent for {seconds} s in {partitions}"),
        AlarmKind::NoLeaderContact => format!("node {node} has no contact with the leader of {partitions}"),
        AlarmKind::NoReport => format!("node {node} did not report its health: {detail}"),
        AlarmKind::CannotForward => format!(
            "{cannot_forward}. Check the firewall and the certificates. If the address is wrong, correct \
             listen.advertise_client of node {other_node}, or repeat `bosingak cluster add-node {other_node}` with the \
             right one"
        ),
        AlarmKind::ForwardingDenied => format!("{cannot_forward}. Give both nodes the same api.keys_file and tls.mode"),
        AlarmKind::BadLink => format!(
            "the link between nodes {} and {} is slow or broken: node {node} stands aside until it works again",
            node.min(other_node),
            node.max(other_node)
        ),
        AlarmKind::UnfitNetwork => unfit(UnfitCause::Network),
        AlarmKind::UnfitCutOff => unfit(UnfitCause::CutOff),
        AlarmKind::UnfitDisk => unfit(UnfitCause::Disk),
        AlarmKind::UnfitClock => unfit(UnfitCause::Clock),
        AlarmKind::DiskHangs => format!("node {node}: {}", UnfitCause::Disk),
        AlarmKind::DiskLow => {
            format!("node {node}: writes are refused: {}", Error::DiskLow { free_bytes: *count, min_bytes: *total })
        }
        AlarmKind::ClockAhead => format!("the clock of node {node} is {rounded} ahead of the majority"),
        AlarmKind::ClockBehind => format!("the clock of node {node} is {rounded} behind the majority"),
        AlarmKind::ClocksDisagree => {
            format!("the clock of node {node} is {rounded} behind node {other_node}, and no majority of clocks agrees")
        }
        AlarmKind::ClockHeld => format!("node {node}: clock of {partitions}: {detail}"),
        AlarmKind::GiftKeysDiffer => format!(
            "gift.key_file differs between node {node} and node {other_node}; install the cluster's file, and restart \
             that node if its first line changes"
        ),
        AlarmKind::PayloadKeysDiffer => format!(
            "the payload key file of namespace {namespace} differs between node {node} and node {other_node}; \
             {COPY_FILE_ADVICE}"
        ),
        AlarmKind::GiftKeyMissing if detail.is_empty() => format!(
            "node {node}: gift.key_file lacks the first line of node {other_node}; install that file, and restart"
        ),
        AlarmKind::GiftKeyMissing => format!("node {node}: {}", missing_gift_key(detail, *other_node)),
        AlarmKind::PayloadKeyMissing => format!(
            "node {node}: the payload key of namespace {namespace} is missing; copy {namespace}.key from node \
             {other_node}"
        ),
        AlarmKind::NoLinkBase => format!(
            "node {node}: gift.link_base is not set, so gifts and their links wait; set it, and restart the node"
        ),
        AlarmKind::Overload if namespace.is_empty() => format!("overload: {detail}"),
        AlarmKind::Overload => format!("overload by namespace {namespace}: {detail}"),
        AlarmKind::NamespaceFillsDisk => format!(
            "overload of a disk by namespace {namespace}: it stores the most, {} MiB on that disk, and its writes are \
             rejected{}{detail}",
            count >> 20,
            if detail.is_empty() { "" } else { ". " }
        ),
        AlarmKind::ProviderFails => format!(
            "provider {subject} fails for namespace {namespace}: {detail}; check the account's balance, limits and \
             settings (runbook BosingakProviderFails)"
        ),
        AlarmKind::GiftsInReview => format!("gifts {in_review}; run `bosingak -n {namespace} gift attention`"),
        AlarmKind::OrdersInReview => {
            format!("orders {in_review}; run `bosingak -n {namespace} order list --attention`")
        }
    }
}

/// Describes a missing gift key. It causes a warning at first, and an alarm shortly before its start.
pub(super) fn missing_gift_key(start: &str, peer: u64) -> String {
    format!("gift.key_file lacks the line for {start}; copy it from node {peer}")
}

/// Formats a duration, rounded to a unit that suits it.
fn format_rounded(ms: u64) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "h"), (60_000, "min"), (1_000, "s")];
    let (unit_ms, name) = units.into_iter().find(|(unit_ms, _)| ms >= 2 * unit_ms).unwrap_or((1, "ms"));
    format!("{} {name}", ms.saturating_add(unit_ms / 2) / unit_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_between_clocks_is_rounded() {
        let of = |kind, ms| {
            let duration = Duration::from_millis(ms).try_into().ok();
            sentence(&Alarm { node: 1, other_node: 2, duration, ..Alarm::new(kind) })
        };
        assert_eq!(of(AlarmKind::ClockBehind, 25_920_000_007), "the clock of node 1 is 300 days behind the majority");
        assert_eq!(
            of(AlarmKind::ClocksDisagree, 900),
            "the clock of node 1 is 900 ms behind node 2, and no majority of clocks agrees"
        );
    }

    #[test]
    fn an_alarm_of_another_release_keeps_its_text() {
        let of_later_release = Alarm { kind: 1_000, ..Alarm::default() };
        for details in [vec![], vec![of_later_release]] {
            let alarms = with_texts_and_runbooks(Alarm::from_texts_and_details(&["node 2: odd".into()], &details));
            assert!(matches!(&alarms[..], [only] if only.text == "node 2: odd" && only.runbook.is_empty()));
        }
    }
}
