//! The metrics that are read at scrape time. They describe the current state of one node.
//!
//! The metrics recorder of [`node::metrics`] is not used for them, because it is shared by the whole process and keeps
//! every value forever. A partition whose leader moves would leave its last values behind, and the nodes of `bosingakd
//! dev`, which share a process, would overwrite each other's values.
//!
//! Write each metric's header even if it has no values: docs/reference/metrics.md is generated from the headers.

use commerce::Commerce;
use node::cluster::fitness::UnfitCause;
use node::leadership::canary;
use node::metrics::gauges::MetricsPage;
use node::partition::{Partition, Replica};
use node::{Node, metrics};
use scheduler::read;
use scheduler::store::Read;
use scheduler::time::Timestamp;
use services::Scheduling;

/// Returns the metrics of a node in the Prometheus text format.
pub async fn render_scrape_time_metrics(node: &Node) -> String {
    let config = node.config();
    let mut page = MetricsPage::new(&[("cluster", config.cluster_name.clone()), ("node", config.node_id.to_string())]);
    let leader_replicas = node.led_replicas();
    node.tls().write_metrics(&mut page);
    node.ports().write_metrics(&mut page);
    write_rejected_files(&mut page, node);
    write_fitness(&mut page, node);
    write_partitions(&mut page, node);
    write_canaries(&mut page, &leader_replicas);
    write_forecast(&mut page, &leader_replicas, node.clock().wall_time());
    write_dead_letters(&mut page, &leader_replicas);
    write_process(&mut page, node);
    Scheduling::write_metrics(&mut page, node, &leader_replicas).await;
    Commerce::write_metrics(&mut page, node, &leader_replicas).await;
    crate::backup::write_age_metric(&mut page, node);
    crate::admin::scrub::write_metric(&mut page, node).await;
    page.into_text()
}

fn write_rejected_files(page: &mut MetricsPage, node: &Node) {
    page.begin_gauge("bosingak_rejected_files", "Key, certificate and address files that this node cannot load.");
    page.add_sample(&[], node::health::warnings::about_rejected_files(node).len() as f64);
}

fn write_fitness(page: &mut MetricsPage, node: &Node) {
    page.begin_gauge(
        metrics::NODE_UNFIT,
        "1 while this node is unfit to serve, because of its disk, clock, network or one link. Labels: cause.",
    );
    let cause =
        node.fitness().own_unfit_cause().or(node.has_hung_disk().then_some(UnfitCause::Disk)).map(UnfitCause::label);
    // The label of a bad connection does not depend on the peer, so 0 is a placeholder.
    for label in [UnfitCause::Disk, UnfitCause::Clock, UnfitCause::Network, UnfitCause::ConnectionToPeer(0)]
        .map(UnfitCause::label)
    {
        page.add_sample(&[("cause", label.into())], (cause == Some(label)).into());
    }
    page.begin_gauge("bosingak_cpu_overloaded", "1 while calls wait long for a processor on most nodes.");
    page.add_sample(&[], node.fitness().is_cluster_overloaded().into());
}

fn write_partitions(page: &mut MetricsPage, node: &Node) {
    page.begin_gauge(metrics::HAS_LEADER, "1 if this node knows a leader of the partition. Labels: partition.");
    for status in node.raft().group_statuses() {
        page.add_sample(&[("partition", status.partition.to_string())], status.has_live_leader.into());
    }
    page.begin_gauge(metrics::PENDING_TRIGGERS, "Triggers that wait for their due time. Labels: partition.");
    let local_replicas: Vec<Replica> =
        node.partitions().iter().filter_map(Partition::member_replica_with_data).collect();
    write_by_partition(page, &local_replicas, |partition| {
        Some(partition.published_state().future_trigger_count() as f64)
    });
    page.begin_gauge(
        metrics::TIME_HELD_AFTER_JUMP,
        "1 while the partition's time is held after a clock jump. Labels: partition.",
    );
    write_by_partition(page, &local_replicas, |partition| Some(partition.clock_alarm().is_some().into()));
}

fn write_canaries(page: &mut MetricsPage, leader_replicas: &[Replica]) {
    page.begin_gauge(
        metrics::CANARY_AGE,
        "Time since the last completed canary was due, or since this node started. Labels: partition.",
    );
    write_by_partition(page, leader_replicas, |partition| Some(partition.canary_age()?.as_secs_f64()));
    page.begin_gauge(
        metrics::CANARY_OVERDUE_AGE,
        "Age at which a canary is overdue: 3 intervals plus 5 s. Labels: partition.",
    );
    write_by_partition(page, leader_replicas, |partition| Some(partition.canary_overdue_age()?.as_secs_f64()));
}

fn write_forecast(page: &mut MetricsPage, leader_replicas: &[Replica], now: Timestamp) {
    let mut due_by_hour = [0; 24];
    for replica in leader_replicas {
        let counts = replica.published_state().due_by_hour(now);
        due_by_hour.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
    }
    page.begin_gauge(
        metrics::TRIGGERS_DUE_PER_HOUR,
        "Triggers due in each coming hour, in partitions that this node leads. Labels: hours_ahead.",
    );
    for (ahead, count) in due_by_hour.into_iter().enumerate() {
        page.add_sample(&[("hours_ahead", ahead.to_string())], count as f64);
    }
}

fn write_dead_letters(page: &mut MetricsPage, leader_replicas: &[Replica]) {
    page.begin_gauge(metrics::DEAD_LETTERS, "Dead letters in partitions that this node leads. Labels: partition.");
    write_by_partition(page, leader_replicas, |replica| {
        let topics = replica.published_state().topics();
        let user_topics = topics.iter().filter(|topic| !canary::is_canary_topic(topic));
        let count =
            |rows: &dyn Read| user_topics.map(|topic| read::dead_letter_count(rows, topic.id)).sum::<Result<u64, _>>();
        // A replica that is still opening is left out.
        Some(replica.read_local(count).ok()? as f64)
    });
}

/// Adds a sample to the metric that was begun last, for each partition that has a value.
fn write_by_partition(page: &mut MetricsPage, replicas: &[Replica], value_of: fn(&Replica) -> Option<f64>) {
    for partition in replicas {
        if let Some(value) = value_of(partition) {
            page.add_sample(&[("partition", partition.number().to_string())], value);
        }
    }
}

/// Writes the metrics of the process. The metrics recorder has only integer counters, which would round the CPU time.
fn write_process(page: &mut MetricsPage, node: &Node) {
    page.begin_gauge(metrics::BUILD_INFO, "Always 1, with the version of Bosingak as a label. Labels: version.");
    page.add_sample(&[("version", env!("CARGO_PKG_VERSION").into())], 1.0);
    page.begin_gauge(
        metrics::TZDB_INFO,
        "Always 1, with the version of the time zone database as a label. Labels: version.",
    );
    page.add_sample(&[("version", node.time_zones().version().into())], 1.0);
    page.begin_counter(
        "bosingak_log_lines_dropped_total",
        "Log lines dropped because standard error was not read in time.",
    );
    page.add_sample(&[], logging::dropped_lines() as f64);
    let process = metrics_process::collector::collect();
    page.begin_counter("process_cpu_seconds_total", "User and system CPU time.");
    if let Some(seconds) = process.cpu_seconds_total {
        page.add_sample(&[], seconds);
    }
    // The free space is `u64::MAX` until it is first measured. Exported, that would look like a disk that fills at
    // once.
    let disk_free = Some(node.disk().free_bytes()).filter(|bytes| *bytes != u64::MAX);
    let gauges = [
        (metrics::DISK_FREE, "Free space on the file system of the data directory.", disk_free),
        (metrics::ALLOCATED_BYTES, "Heap memory in use.", metrics::allocated_bytes().map(|bytes| bytes as u64)),
        ("process_open_fds", "Open file descriptors.", process.open_fds),
        ("process_max_fds", "Limit on open file descriptors.", process.max_fds),
        ("process_virtual_memory_bytes", "Size of the address space.", process.virtual_memory_bytes),
        ("process_virtual_memory_max_bytes", "Limit on the address space.", process.virtual_memory_max_bytes),
        ("process_resident_memory_bytes", "Resident memory.", process.resident_memory_bytes),
        ("process_start_time_seconds", "Start time of the process, as Unix time.", process.start_time_seconds),
        ("process_threads", "Threads of the process.", process.threads),
    ];
    for (name, help, value) in gauges {
        page.begin_gauge(name, help);
        if let Some(value) = value {
            page.add_sample(&[], value as f64);
        }
    }
}
