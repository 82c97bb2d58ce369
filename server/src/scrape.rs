//! Figures that are read when Prometheus asks for them: of one node, and only while they mean something.
//!
//! What the recorder of [`node::metrics`] was told once it tells for ever, for the whole process. A partition that moves to
//! another node would leave its last figures behind, and the nodes of `bosingakd dev` would overwrite each other's.

use commerce::Commerce;
use node::leadership::canary;
use node::metrics::gauges::Page;
use node::partition::Partition;
use node::{Node, metrics as m};
use scheduler::read;
use scheduler::store::Read;
use scheduler::time::Timestamp;
use scheduling::Scheduling;

/// The figures of a node, in the text format of Prometheus.
pub async fn page(node: &Node) -> String {
    let config = node.config();
    let mut page = Page::new(&[("cluster", config.cluster.clone()), ("node", config.node.to_string())]);
    let led: Vec<&Partition> = node.partitions().iter().filter(|partition| partition.leads()).collect();
    node.tls().figures(&mut page);
    node.ports().figures(&mut page);
    canaries(&mut page, &led);
    forecast(&mut page, &led, node.clock().wall());
    dead_letters(&mut page, &led);
    process(&mut page);
    Scheduling::write_metrics(&mut page, node, &led).await;
    Commerce::write_metrics(&mut page, node, &led).await;
    crate::backup::age(&mut page, node);
    page.into_text()
}

fn canaries(page: &mut Page, led: &[&Partition]) {
    page.gauge(m::CANARY_AGE, "Seconds since the newest canary that came through was due, or since this node started");
    for partition in led {
        if let Some(age) = partition.canary_age() {
            page.value(&[("partition", partition.number().to_string())], age.as_secs_f64());
        }
    }
    page.gauge(m::CANARY_AGE_MAX, "Age from which on a canary is overdue: three intervals and five seconds");
    for partition in led {
        if let Some(age_max) = partition.canary_age_max() {
            page.value(&[("partition", partition.number().to_string())], age_max.as_secs_f64());
        }
    }
}

fn forecast(page: &mut Page, led: &[&Partition], now: Timestamp) {
    let mut hours = [0; 24];
    for partition in led {
        let counts = partition.feed().due_by_hour(now);
        hours.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
    }
    page.gauge(m::FORECAST, "Triggers due in the hour that begins so many hours from now, of partitions led here");
    for (ahead, count) in hours.into_iter().enumerate() {
        page.value(&[("hours_ahead", ahead.to_string())], count as f64);
    }
}

fn dead_letters(page: &mut Page, led: &[&Partition]) {
    page.gauge(m::DEAD_LETTERS, "Triggers given up and kept for a human, of partitions led here");
    for partition in led {
        let topics = partition.feed().topics();
        let own = topics.iter().filter(|topic| !canary::is_own(topic));
        let count = |rows: &dyn Read| own.map(|topic| read::dead_letter_count(rows, topic.id)).sum::<Result<u64, _>>();
        // One that is being opened has nothing to say.
        if let Ok(count) = partition.read_local(count) {
            page.value(&[("partition", partition.number().to_string())], count as f64);
        }
    }
}

/// Writes the standard metrics of a process. The recorder has only integer counters, which would round the CPU time.
fn process(page: &mut Page) {
    let process = metrics_process::collector::collect();
    if let Some(seconds) = process.cpu_seconds_total {
        page.counter("process_cpu_seconds_total", "User and system CPU time");
        page.value(&[], seconds);
    }
    let gauges = [
        ("process_open_fds", "Open file descriptors", process.open_fds),
        ("process_max_fds", "Limit on open file descriptors", process.max_fds),
        ("process_virtual_memory_bytes", "Size of the address space", process.virtual_memory_bytes),
        ("process_virtual_memory_max_bytes", "Limit on the address space", process.virtual_memory_max_bytes),
        ("process_resident_memory_bytes", "Resident memory", process.resident_memory_bytes),
        ("process_start_time_seconds", "Start of the process, since the Unix epoch", process.start_time_seconds),
        ("process_threads", "Threads of the process", process.threads),
    ];
    for (name, help, value) in gauges {
        if let Some(value) = value {
            page.gauge(name, help);
            page.value(&[], value as f64);
        }
    }
}
