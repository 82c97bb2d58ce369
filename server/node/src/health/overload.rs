//! The alarms about an overload, which name the namespace that causes it.
//!
//! The nodes are healthy meanwhile, so these alarms affect neither readiness nor the exit code of `cluster status`.
//!
//! Waiting does not make a namespace the cause, because all of them wait for a slow disk or a busy host. So the cause
//! must have a load of its own, or have used up its share of a pool.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use proto::admin::v1::{Alarm, AlarmKind};

use super::full_disk;
use super::report::Survey;
use crate::cluster::protocol::OverloadReport;
use crate::fairness::{PERIOD, UsageSummary};
use crate::node::Node;

/// The recent time that is judged.
const WINDOW: Duration = Duration::from_secs(10);
/// A longer wait for a turn is slow.
const TURN_WAIT_MICROS_MAX: u64 = 1_000_000;
/// Many short waits are slow too, if on average this many turns of a namespace wait at once.
const WAITING_TURNS_MAX: u32 = 4;
/// A symptom lasts if it occurs in this many steps of the window. The waits behind one stall end within two.
const LASTING_STEPS: usize = 3;
/// A namespace with less load in the window, which is 2 % of a core, cannot slow the others down.
const LARGE_LOAD: Duration = Duration::from_millis(200);
/// The limit on the namespaces in a node's report.
const REPORTED_NAMESPACES_MAX: usize = 8;

/// Returns this node's part of the facts. Does not block.
pub(super) fn collect(node: &Node) -> OverloadReport {
    OverloadReport {
        usage_by_namespace: summarize(node.fairness().recent_steps(WINDOW), node.fairness().is_shared()),
        lacks_processor_time: node.fitness().has_lasting_overload(),
        ..full_disk::collect(node.disk())
    }
}

/// Returns whether load may delay the responses of the other nodes, as far as this one knows.
pub fn is_cluster_busy(node: &Node) -> bool {
    node.fitness().is_cluster_overloaded() || collect(node).usage_by_namespace.values().any(is_held_back)
}

/// Sums the steps of the namespaces that are held back or largest. It leaves out the symptoms that a single stall, or
/// the burst of a namespace that is alone, would explain.
fn summarize(
    steps_by_namespace: BTreeMap<String, Vec<UsageSummary>>,
    is_shared: bool,
) -> BTreeMap<String, UsageSummary> {
    let mut users = Vec::new();
    for (namespace, steps) in steps_by_namespace {
        let mut usage = UsageSummary::default();
        steps.iter().for_each(|step| usage.add(step));
        if steps.iter().filter(|step| has_slow_turns(step)).count() < LASTING_STEPS {
            usage.longest_wait_micros = 0;
        }
        if !is_shared && steps.iter().filter(|step| step.rejections > 0).count() < LASTING_STEPS {
            usage.rejections = 0;
        }
        users.push((namespace, usage));
    }
    users.sort_by_key(|(_, usage)| Reverse((is_suspect(usage), usage.load())));
    users.into_iter().take(REPORTED_NAMESPACES_MAX).collect()
}

fn has_slow_turns(step: &UsageSummary) -> bool {
    let many_wait = Duration::from_micros(step.wait_micros) > PERIOD * WAITING_TURNS_MAX;
    step.longest_wait_micros > TURN_WAIT_MICROS_MAX || many_wait
}

fn mostly_reads(usage: &UsageSummary) -> bool {
    Duration::from_micros(usage.read_micros) * 2 > usage.load()
}

fn is_held_back(usage: &UsageSummary) -> bool {
    usage.longest_wait_micros > 0 || usage.rejections > 0
}

/// Returns whether a namespace is held back by its own use. It then ranks above a larger one that the cluster keeps up
/// with.
fn is_suspect(usage: &UsageSummary) -> bool {
    usage.rejections > 0 || (is_held_back(usage) && usage.load() >= LARGE_LOAD)
}

/// Returns the alarms about the load and the disks of all nodes in a survey.
pub fn alarms(survey: &Survey) -> Vec<Alarm> {
    let reports: Vec<&OverloadReport> =
        survey.values().flatten().filter_map(|report| report.overload.as_ref()).collect();
    full_disk::alarm(&reports).into_iter().chain(load_alarm(&reports)).collect()
}

fn load_alarm(reports: &[&OverloadReport]) -> Option<Alarm> {
    // Calls count on the node where they arrive, and commands on the leader.
    let mut users: BTreeMap<&str, UsageSummary> = BTreeMap::new();
    let mut total = UsageSummary::default();
    for (namespace, usage) in reports.iter().flat_map(|report| &report.usage_by_namespace) {
        let mut usage = *usage;
        // The alarm about the disk explains these rejections, and has their remedy.
        if reports.iter().any(|report| report.full_disk_namespace == *namespace) {
            usage.rejections = 0;
        }
        users.entry(namespace).or_default().add(&usage);
        total.add(&usage);
    }

    let mut symptoms = Vec::new();
    if total.longest_wait_micros > 0 {
        symptoms.push(format!("requests wait up to {:.1} s for their turns", seconds(total.longest_wait_micros)));
    }
    if total.rejections > 0 {
        symptoms.push("requests are rejected for lack of room".to_owned());
    }
    if reports.iter().any(|report| report.lacks_processor_time) {
        symptoms.push("most nodes lack processor time".to_owned());
    }
    if symptoms.is_empty() {
        return None;
    }
    let symptoms = symptoms.join(", and ");

    let candidates = users.iter().filter(|(_, usage)| is_suspect(usage) || usage.load() >= LARGE_LOAD);
    let mut alarm = Alarm::new(AlarmKind::Overload);
    if let Some((namespace, usage)) = candidates.max_by_key(|(_, usage)| (is_suspect(usage), usage.load())) {
        alarm.namespace = (*namespace).to_owned();
        alarm.detail = format!("{symptoms}. {}. {}", describe_usage(usage), remedy(namespace, usage));
    } else {
        alarm.detail = format!(
            "{symptoms}, but no namespace has a large load. Check the hosts' other processes, CPU limits and disks"
        );
    }
    Some(alarm)
}

fn describe_usage(usage: &UsageSummary) -> String {
    let UsageSummary { calls, commands, rejections, .. } = usage;
    format!(
        "In the last {} s it had {calls} calls, {commands} commands, {} MiB written, {:.1} s of reading and \
         {rejections} rejections",
        WINDOW.as_secs(),
        usage.written_bytes >> 20,
        seconds(usage.read_micros)
    )
}

fn remedy(namespace: &str, usage: &UsageSummary) -> String {
    if mostly_reads(usage) || usage.commands == 0 {
        return "No pause or quota stops such calls: stop the caller, or remove its key from api.keys_file".to_owned();
    }
    format!(
        "`bosingak namespace update {namespace} --schedules-per-second N` limits its new triggers, and `bosingak \
         namespace pause {namespace}` stops its jobs and retries"
    )
}

fn seconds(micros: u64) -> f64 {
    Duration::from_micros(micros).as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::report::HealthReport;
    use crate::health::sentences::sentence;

    /// The steps of a window.
    type Steps = Vec<UsageSummary>;

    fn jobs(count: u64, bytes_each: u64) -> Steps {
        let step =
            UsageSummary { calls: count, commands: count, written_bytes: count * bytes_each, ..Default::default() };
        vec![step; 5]
    }

    fn quiet() -> Steps {
        jobs(80, 100)
    }

    fn midnight() -> Steps {
        jobs(200_000, 300)
    }

    fn searches() -> Steps {
        vec![UsageSummary { calls: 10, read_micros: 1_900_000, ..Default::default() }; 5]
    }

    fn waiting(mut steps: Steps, slow_steps: usize) -> Steps {
        steps[..slow_steps].iter_mut().for_each(|step| step.longest_wait_micros = 9_000_000);
        steps
    }

    /// Lets this many turns wait on average, each of them briefly.
    fn often_waiting(steps: Steps, waiting_turns: u32) -> Steps {
        let wait_micros = (PERIOD * waiting_turns).as_micros() as u64;
        steps.into_iter().map(|step| UsageSummary { wait_micros, longest_wait_micros: 300_000, ..step }).collect()
    }

    fn rejected(mut steps: Steps, rejecting_steps: usize) -> Steps {
        steps[..rejecting_steps].iter_mut().for_each(|step| step.rejections = 7);
        steps
    }

    fn node(users: &[(&str, Steps)]) -> OverloadReport {
        let steps = users.iter().map(|(name, steps)| ((*name).to_owned(), steps.clone())).collect();
        OverloadReport { usage_by_namespace: summarize(steps, users.len() > 1), ..Default::default() }
    }

    fn without_processor_time(users: &[(&str, Steps)]) -> OverloadReport {
        OverloadReport { lacks_processor_time: true, ..node(users) }
    }

    /// Returns the alarms, one on each line.
    fn alarms_of<const NODES: usize>(reports: [OverloadReport; NODES]) -> String {
        let reports = reports.map(Some);
        let survey = (1..).zip(reports.map(|overload| Ok(HealthReport { overload, ..Default::default() }))).collect();
        alarms(&survey).iter().map(sentence).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn a_burst_or_a_single_stall_is_no_overload() {
        assert_eq!(alarms_of([node(&[("shop", midnight()), ("quiet", quiet())])]), "");
        assert_eq!(alarms_of([node(&[("shop", waiting(midnight(), 2)), ("quiet", waiting(quiet(), 2))])]), "");
        assert_eq!(alarms_of([node(&[("shop", often_waiting(midnight(), 2)), ("quiet", quiet())])]), "");
        assert_eq!(alarms_of([node(&[("shop", rejected(midnight(), 2))])]), "");
    }

    #[test]
    fn each_kind_of_flood_is_named_with_what_stops_it() {
        let beside_quiet = |steps| [("noisy", steps), ("quiet", quiet())];
        let (quota, pause, key) = ("update noisy --schedules-per-second", "namespace pause noisy", "api.keys_file");
        let open_waits = vec![UsageSummary { calls: 9, ..Default::default() }; 5];
        for (report, symptom, usage, command) in [
            (node(&beside_quiet(waiting(jobs(800, 65_536), 3))), "up to 9.0 s", "250 MiB written", quota),
            (node(&beside_quiet(rejected(jobs(90_000, 50), 1))), "lack of room", "450000 calls", quota),
            (node(&[("noisy", rejected(jobs(90_000, 50), 3))]), "lack of room", "21 rejections", quota),
            (node(&beside_quiet(waiting(searches(), 5))), "up to 9.0 s", "9.5 s of reading", key),
            (node(&beside_quiet(often_waiting(searches(), 20))), "up to 0.3 s", "9.5 s of reading", key),
            (node(&beside_quiet(often_waiting(jobs(800, 65_536), 20))), "up to 0.3 s", "250 MiB written", quota),
            (node(&beside_quiet(often_waiting(jobs(90_000, 50), 20))), "up to 0.3 s", "450000 calls", quota),
            (node(&beside_quiet(rejected(open_waits, 1))), "lack of room", "7 rejections", key),
            (without_processor_time(&beside_quiet(jobs(90_000, 20))), "processor time", "450000 commands", pause),
        ] {
            let alarm = alarms_of([report]);
            assert!(alarm.starts_with("overload by namespace noisy: ") && !alarm.contains("quiet"), "{alarm}");
            assert!([symptom, usage, command].iter().all(|text| alarm.contains(text)), "{alarm}");
        }
    }

    #[test]
    fn a_victim_is_never_named() {
        let victim = || ("quiet", waiting(quiet(), 5));
        for report in [node(&[victim(), ("idle", Vec::new())]), without_processor_time(&[("quiet", quiet())])] {
            let alarm = alarms_of([report]);
            assert!(alarm.starts_with("overload: ") && !alarm.contains("quiet"), "{alarm}");
        }
        for reports in [
            // The flood reaches only one node.
            [node(&[victim(), ("idle", Vec::new())]), node(&[("noisy", midnight())])],
            // The cluster keeps up with the larger user.
            [node(&[("shop", midnight()), ("noisy", waiting(searches(), 3))]), node(&[("shop", midnight())])],
        ] {
            let alarm = alarms_of(reports);
            assert!(alarm.starts_with("overload by namespace noisy: "), "{alarm}");
        }
    }

    #[test]
    fn a_report_keeps_the_cause_among_many_namespaces() {
        let names: Vec<String> = (0..100).map(|number| format!("team{number}")).collect();
        let mut users: Vec<_> = names.iter().map(|name| (name.as_str(), waiting(quiet(), 5))).collect();
        users.push(("zealous", midnight()));
        let report = node(&users);
        assert_eq!(report.usage_by_namespace.len(), REPORTED_NAMESPACES_MAX);
        assert!(alarms_of([report]).starts_with("overload by namespace zealous: "));
    }

    #[test]
    fn a_full_disk_names_the_namespace_that_stores_the_most() {
        let full = |namespace: &str, mib: u64| OverloadReport {
            full_disk_namespace: namespace.to_owned(),
            full_disk_stored_bytes: mib << 20,
            ..node(&[("shop", midnight()), ("noisy", rejected(quiet(), 5))])
        };
        let alarm = alarms_of([full("shop", 3), full("noisy", 200)]);
        assert!(alarm.starts_with("overload of a disk by namespace noisy: it stores the most, 200 MiB"), "{alarm}");
        assert_eq!(alarm.lines().count(), 1, "{alarm}");
    }
}
