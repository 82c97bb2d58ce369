//! The alarm about a namespace that fills a disk. It says which data takes the space, and which command frees it.

use proto::admin::v1::{Alarm, AlarmKind};

use crate::cluster::protocol::OverloadReport;
use crate::error::Error;
use crate::replica::disk::{DataKind, DiskSpaceMonitor, LargestKind};

/// Returns a report of the namespace that stores the most, if the disk rejects its writes. Otherwise it is empty.
pub(super) fn collect(disk: &DiskSpaceMonitor) -> OverloadReport {
    let stored = disk.stored_bytes();
    let Some((namespace, bytes)) = stored.largest() else { return OverloadReport::default() };
    let is_cause = match disk.require_free_space() {
        // If deleting all its data would not be enough, something else has filled the disk.
        Err(Error::DiskLow { free_bytes, min_bytes }) => free_bytes + bytes.total > min_bytes,
        _ => disk.has_used_share(namespace),
    };
    if !is_cause {
        return OverloadReport::default();
    }
    OverloadReport {
        full_disk_namespace: namespace.to_owned(),
        full_disk_stored_bytes: bytes.total,
        full_disk_largest_kind: bytes.largest_kind(),
        full_disk_watermark_ms: stored.watermark.as_millis(),
        ..OverloadReport::default()
    }
}

/// Returns the alarm about the rejected namespace that stores the most on one disk.
pub(super) fn alarm(reports: &[&OverloadReport]) -> Option<Alarm> {
    let full_disks = reports.iter().filter(|report| report.full_disk_stored_bytes > 0);
    let fullest = full_disks.max_by_key(|report| report.full_disk_stored_bytes)?;
    let detail = match &fullest.full_disk_largest_kind {
        Some(largest) => {
            format!("{} MiB are {}. {}", largest.bytes >> 20, describe_data(largest), remedy(fullest, largest))
        }
        None => String::new(),
    };
    Some(Alarm {
        namespace: fullest.full_disk_namespace.clone(),
        count: fullest.full_disk_stored_bytes,
        detail,
        ..Alarm::new(AlarmKind::NamespaceFillsDisk)
    })
}

fn describe_data(largest: &LargestKind) -> String {
    let data = match largest.kind() {
        DataKind::Scheduled => "triggers that are not due yet",
        DataKind::Due => "triggers that are due and have not ended",
        DataKind::Retrying => "triggers that wait for a retry",
        DataKind::Blocked => "blocked triggers",
        DataKind::DeadLetters => "dead letters",
        DataKind::Ended => "outputs and history of ended triggers",
        DataKind::BusinessRecords => return "records such as series, gifts and orders".to_owned(),
    };
    format!("{data}, above all in topic {}", largest.topic)
}

fn remedy(report: &OverloadReport, largest: &LargestKind) -> String {
    let program = format!("bosingak -n {}", report.full_disk_namespace);
    let topic = &largest.topic;
    // Without this bound, the command would also cancel the other work of the topic.
    let first_not_due =
        jiff::Timestamp::from_millisecond(report.full_disk_watermark_ms.cast_signed() + 1).unwrap_or_default();
    match largest.kind() {
        DataKind::Scheduled => {
            format!("`{program} bulk cancel --topic {topic} --due-from {first_not_due}` cancels them")
        }
        DataKind::Due | DataKind::Retrying => {
            format!(
                "`{program} bulk cancel --topic {topic} --due-to {first_not_due}` stops all its triggers that are due"
            )
        }
        DataKind::Blocked => {
            format!("`{program} bulk cancel --topic {topic}` stops all its triggers, also those that are not blocked")
        }
        DataKind::DeadLetters => format!("`{program} bulk drop --topic {topic}` deletes them"),
        DataKind::Ended => format!(
            "They stay until their retention has passed. `{program} topic update {topic} --retention DURATION` \
             shortens it for the triggers that end from now on"
        ),
        DataKind::BusinessRecords => "No command deletes them in bulk, so the disk must grow".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::sentences::sentence;

    fn alarm_about(kind: Option<DataKind>) -> String {
        let largest = kind.map(|kind| LargestKind { kind: kind.into(), bytes: 180 << 20, topic: "doc".into() });
        let report = OverloadReport {
            full_disk_namespace: "noisy".into(),
            full_disk_stored_bytes: 200 << 20,
            full_disk_largest_kind: largest,
            full_disk_watermark_ms: 1_800_000_000_000,
            ..Default::default()
        };
        sentence(&alarm(&[&report]).unwrap())
    }

    #[test]
    fn each_kind_of_data_is_named_with_what_frees_it() {
        let cancel_due = "`bosingak -n noisy bulk cancel --topic doc --due-to 2027-01-15T08:00:00.001Z`";
        for (kind, data, command) in [
            (
                DataKind::Scheduled,
                "triggers that are not due",
                "bulk cancel --topic doc --due-from 2027-01-15T08:00:00.001Z`",
            ),
            (DataKind::Due, "triggers that are due", cancel_due),
            (DataKind::Retrying, "triggers that wait for a retry", cancel_due),
            (DataKind::Blocked, "blocked triggers", "`bosingak -n noisy bulk cancel --topic doc`"),
            (DataKind::DeadLetters, "dead letters", "`bosingak -n noisy bulk drop --topic doc`"),
            (DataKind::Ended, "outputs and history", "`bosingak -n noisy topic update doc --retention DURATION`"),
            (DataKind::BusinessRecords, "records", "the disk must grow"),
        ] {
            let alarm = alarm_about(Some(kind));
            assert!(alarm.contains(&format!("180 MiB are {data}")) && alarm.contains(command), "{alarm}");
        }
    }

    #[test]
    fn a_node_of_the_last_release_reports_only_the_total() {
        assert!(alarm_about(None).ends_with("200 MiB on that disk, and its writes are rejected"));
    }
}
