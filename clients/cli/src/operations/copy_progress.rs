//! Shows the progress of the replicas that are being copied, in `cluster status` and while a command waits for them.

use std::io::Write;
use std::time::Duration;

use proto::admin::v1::ReplicaCopy;

use crate::common::output::print_note;
use crate::common::table::escape_controls;
use crate::common::{Context, duration, json};

const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Waits for `work`, and meanwhile reports the progress of all copies on standard error.
pub async fn report_progress_during<T>(context: &Context, work: impl Future<Output = T>) -> T {
    let report = async {
        let mut last_reported = Vec::new();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            // If the cluster is unavailable, `work` reports that.
            let Ok(status) = context.client.cluster_status().await else { continue };
            status
                .copies
                .iter()
                .filter(|copy| !last_reported.contains(*copy))
                .for_each(|copy| print_progress(context, copy));
            last_reported = status.copies;
        }
    };
    tokio::select! {
        outcome = work => outcome,
        never = report => never,
    }
}

fn print_progress(context: &Context, copy: &ReplicaCopy) {
    if !context.out.is_json() {
        print_note(context.out.format, &describe(copy));
    } else if let Ok(copy) = json::to_value(copy) {
        // A failed write to stderr cannot be reported anywhere.
        let _ = writeln!(std::io::stderr(), "{}", serde_json::json!({ "copy": copy }));
    }
}

/// Describes a copy in one line.
pub fn describe(copy: &ReplicaCopy) -> String {
    let ReplicaCopy { partition, from, to, sent_bytes, total_bytes, time_left, failure } = copy;
    let sent = format_bytes(*sent_bytes);
    let total = format_bytes(*total_bytes);
    let progress = match duration::from_proto(*time_left) {
        _ if *total_bytes == 0 => "waiting for the next attempt".to_owned(),
        _ if sent_bytes >= total_bytes => format!("{total} sent, catching up with the log"),
        Some(left) => format!("{sent} of {total}, about {} left", duration::format(left)),
        None => format!("{sent} of {total}"),
    };
    let failure_note =
        if failure.is_empty() { String::new() } else { format!("; it has failed: {}", escape_controls(failure)) };
    format!("copying partition {partition} from node {from} to node {to}: {progress}{failure_note}")
}

fn format_bytes(bytes: u64) -> String {
    let (name, unit) =
        [("GiB", 1 << 30), ("MiB", 1 << 20)].into_iter().find(|(_, unit)| bytes >= *unit).unwrap_or(("KiB", 1 << 10));
    format!("{:.1} {name}", bytes as f64 / unit as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stage_of_a_copy_has_its_text() {
        for (sent_bytes, total_bytes, seconds, failure, expected) in [
            (512, 3 << 20, None, "", "0.5 KiB of 3.0 MiB"),
            (300 << 20, 3 << 29, Some(80), "", "300.0 MiB of 1.5 GiB, about 1m 20s left"),
            (1 << 20, 1 << 20, None, "", "1.0 MiB sent, catching up with the log"),
            (0, 0, None, "no room", "waiting for the next attempt; it has failed: no room"),
        ] {
            let time_left = seconds.map(Duration::from_secs).map(duration::to_proto);
            let failure = failure.into();
            let copy = ReplicaCopy { partition: 7, from: 1, to: 4, sent_bytes, total_bytes, time_left, failure };
            assert_eq!(describe(&copy), format!("copying partition 7 from node 1 to node 4: {expected}"));
        }
    }
}
