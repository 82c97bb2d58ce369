use std::ops::Range;

use proto::admin::v1::AlarmKind::{
    self, BadLink, CannotForward, CannotReach, NoLeader, NoReport, Silent, UnfitDisk, Unreachable,
};
use proto::admin::v1::{NodeStatus, PartitionStatus, StatusResponse};

use super::Expectation::{MayName, MustName, Undisturbed};
use super::*;
use crate::sick_node::history::{Job, Write};

const NODE: Subject = Subject::Node(2);
const LINK: Subject = Subject::Link(1, 2);
const UNFIT: Claim = (UnfitDisk, 2, 0);
const BAD_LINK: Claim = (BadLink, 2, 1);
const ALL: &[u8] = &[1, 2, 3];

/// The kind of an alarm, its node, and its other node or 0.
type Claim = (AlarmKind, u64, u64);

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// Returns one sample a second of three healthy nodes. The fault lasts from second 20 to second 60.
fn quiet() -> History {
    let status = StatusResponse { partitions: vec![PartitionStatus::default()], ..Default::default() };
    let sample =
        |at| Sample { began: at, ended: at, statuses: ALL.iter().map(|it| (*it, Some(status.clone()))).collect() };
    History { samples: (0..80).map(seconds).map(sample).collect(), ..History::default() }
}

impl History {
    fn edit(mut self, during: Range<usize>, nodes: &[u8], edit: impl Fn(&mut Option<StatusResponse>)) -> History {
        for sample in &mut self.samples[during] {
            nodes.iter().for_each(|node| edit(sample.statuses.get_mut(node).unwrap()));
        }
        self
    }

    fn alarm(self, during: Range<usize>, nodes: &[u8], claim: Claim) -> History {
        let (kind, node, other_node) = claim;
        let alarm = Alarm { node, other_node, text: format!("{claim:?}"), ..Alarm::new(kind) };
        self.edit(during, nodes, |status| status.as_mut().unwrap().alarm_details.push(alarm.clone()))
    }

    fn silent(self, during: Range<usize>, node: u8) -> History {
        self.edit(during, &[node], |status| *status = None)
    }

    /// Adds a write that begins just before the fault, at second 19. Its job is due at second 22.
    fn write(mut self, worker: Worker, acknowledged: Option<u64>, arrived: Option<u64>) -> History {
        let job = acknowledged.map(|at| Job { id: "job".into(), worker, acknowledged: seconds(at), due: seconds(22) });
        self.writes.push(Write { partition: 7, began: seconds(19), job });
        self.arrivals.extend(arrived.map(|at| ("job".into(), seconds(at))));
        self
    }

    fn judge(&self, expectation: Expectation) -> Judge<'_> {
        let episode = Episode { expectation, began: seconds(20), healed: seconds(60), ended: seconds(80) };
        Judge { history: self, episode, now: seconds(80), is_machine_busy: false }
    }

    fn violations_when_busy(&self, expectation: Expectation) -> Vec<Violation> {
        Judge { is_machine_busy: true, ..self.judge(expectation) }.violations()
    }
}

#[test]
fn a_history_at_the_bounds_passes() {
    let history = quiet().write(Worker::Polling, Some(29), Some(39)).alarm(30..65, ALL, UNFIT).silent(40..60, 2);
    let judge = history.judge(MustName(NODE));
    assert_eq!(judge.violations(), []);
    let figures =
        Figures { write_pause: BOUND, polling_lateness: BOUND, named_after: Some(BOUND), ..Figures::default() };
    assert_eq!(judge.figures(), figures);
}

#[test]
fn a_slow_or_unanswered_write_is_a_violation() {
    for acknowledged in [Some(30), None] {
        let history = quiet().write(Worker::Polling, acknowledged, acknowledged);
        assert_eq!(history.judge(MayName(NODE)).violations(), [Violation::WritePause { partition: 7 }]);
    }
}

#[test]
fn a_late_or_missing_job_is_a_violation() {
    for worker in Worker::ALL {
        for arrived in [Some(33), None] {
            let history = quiet().write(worker, Some(19), arrived);
            let judge = history.judge(MayName(NODE));
            assert_eq!(judge.violations(), [Violation::LateJob { worker, partition: 7 }]);
            assert_eq!(judge.has_waiting_work(), arrived.is_none());
        }
    }
}

#[test]
fn every_node_must_name_a_clear_fault_until_it_ends() {
    for (history, observer) in [
        (quiet().alarm(32..61, ALL, UNFIT), 1),
        (quiet().alarm(22..50, ALL, UNFIT), 1),
        (quiet().alarm(22..61, &[1, 2], UNFIT), 3),
        (quiet().alarm(22..61, ALL, BAD_LINK), 1),
        (quiet().alarm(22..61, ALL, (Silent, 2, 0)), 1),
    ] {
        assert_eq!(history.judge(MustName(NODE)).violations(), [Violation::NotNamed { observer, subject: NODE }]);
        assert_eq!(history.judge(MayName(NODE)).violations(), []);
    }
    assert_eq!(quiet().alarm(22..61, ALL, BAD_LINK).judge(MustName(LINK)).violations(), []);
}

#[test]
fn only_the_culprit_may_be_named() {
    for (expectation, alarm, is_wrong) in [
        (MayName(NODE), (Unreachable, 1, 0), true),
        (MayName(NODE), (Unreachable, 1, 2), false),
        (MayName(NODE), (Silent, 3, 0), true),
        (MayName(NODE), (NoReport, 3, 0), true),
        (MayName(NODE), (CannotReach, 1, 3), true),
        (MayName(NODE), (NoLeader, 0, 0), false),
        (MayName(LINK), UNFIT, true),
        (MayName(LINK), (CannotReach, 2, 1), false),
        (MayName(LINK), (CannotForward, 2, 3), true),
        (Undisturbed, BAD_LINK, true),
    ] {
        let expected =
            is_wrong.then(|| Violation::WronglyNamed { observer: 2, after: seconds(5), alarm: format!("{alarm:?}") });
        let history = quiet().alarm(25..26, &[2], alarm);
        assert_eq!(history.judge(expectation).violations(), Vec::from_iter(expected), "{alarm:?}");
    }
}

#[test]
fn the_list_of_nodes_may_not_blame_a_healthy_one() {
    let unfit = NodeStatus { node: 3, unfit: "its disk hangs".into(), ..Default::default() };
    let history = quiet().edit(70..71, &[1], |status| status.as_mut().unwrap().nodes.push(unfit.clone()));
    assert!(matches!(history.judge(MayName(NODE)).violations()[..], [Violation::WronglyNamed { observer: 1, .. }]));
}

#[test]
fn a_healthy_node_must_give_its_status() {
    assert_eq!(quiet().silent(25..61, 3).judge(MayName(NODE)).violations(), [Violation::NoStatus { observer: 3 }]);
}

#[test]
fn a_harmless_fault_changes_no_leader() {
    let history = quiet().edit(30..80, ALL, |status| status.as_mut().unwrap().partitions[0].term += 1);
    assert_eq!(history.judge(Undisturbed).violations(), [Violation::LeadersChanged { partitions: vec![0] }]);
    assert_eq!(history.judge(MayName(NODE)).violations(), []);
}

#[test]
fn on_a_busy_machine_time_passes_only_while_the_healthy_nodes_respond() {
    let broken = || quiet().write(Worker::Polling, Some(60), Some(60)).alarm(20..60, &[1], (Unreachable, 3, 0));
    assert!(matches!(
        broken().silent(20..60, 2).violations_when_busy(MustName(NODE))[..],
        [Violation::WritePause { .. }, Violation::NotNamed { .. }, Violation::WronglyNamed { .. }]
    ));
    assert_eq!(broken().silent(25..55, 3).violations_when_busy(MustName(NODE)), []);
    assert_eq!(quiet().alarm(25..30, ALL, UNFIT).violations_when_busy(Undisturbed), []);
}
