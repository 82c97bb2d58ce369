//! Reports of occupancy, and the drain for jobs that must run alone.

use proto::v1::{IdleDemand, IdleWanted};

use super::*;

impl Script {
    /// Returns an engine whose streams 1 and 2 are connected to partitions 0 and 1.
    fn with_two_partitions(concurrency: usize) -> Self {
        let mut script = Script::connected(Settings { concurrency, ..Settings::default() });
        script.event(Event::Leaders(vec![(1, "a".into(), 1)]));
        script.message(2, work_response::Message::Welcome(Welcome::default()));
        script.advance(S);
        script.logged();
        script
    }

    fn announce(&mut self, stream: StreamId) {
        self.message(stream, work_response::Message::IdleWanted(IdleWanted::default()));
    }

    fn demand(&mut self, stream: StreamId, demand: IdleDemand) {
        self.message(stream, work_response::Message::IdleDemand(demand.into()));
    }

    fn start_export(&mut self) {
        let lease = Some(prost_types::Duration { seconds: 3_600, nanos: 0 });
        self.deliver_with(1, "export", 1, |delivery| delivery.lease = lease);
        assert_eq!(self.logged(), ["start export attempt 1"]);
    }
}

#[test]
fn a_busy_executor_reports_to_the_lowest_partition_and_an_idle_one_to_each() {
    let mut script = Script::with_two_partitions(4);
    script.start_export();
    script.announce(2);
    script.announce(1);
    script.demand(2, IdleDemand::Wanted);
    script.advance(S);
    script.demand(1, IdleDemand::Wanted);
    assert_eq!(script.logged(), ["send 2 Busy", "send 1 Busy"]);

    script.finish(script.last_work, Outcome::Success);
    assert_eq!(script.logged(), ["send 1 outcomes 1:export success token 1", "send 1 credit 1"]);
    script.result(1, 1, OutcomeVerdict::Accepted);
    script.demand(1, IdleDemand::Wanted);
    script.demand(2, IdleDemand::Unspecified);
    assert_eq!(script.logged()[1..], ["send 1 Idle", "send 2 Idle"]);
    script.advance(250 * MS);
    script.demand(1, IdleDemand::Unspecified);
    script.advance(10 * S);
    assert_eq!(script.logged(), ["send 1 Idle"]);
}

#[test]
fn nothing_starts_before_the_response_to_an_idle_report() {
    let mut script = Script::with_two_partitions(4);
    script.announce(1);
    script.announce(2);
    script.deliver(2, "x", 1, 1);
    assert_eq!(script.logged(), ["send 1 Idle"]);
    script.demand(1, IdleDemand::Wanted);
    assert_eq!(script.logged(), ["start x attempt 1"]);
}

#[test]
fn a_partition_that_does_not_respond_pauses_the_work_only_once() {
    let mut script = Script::with_two_partitions(4);
    script.announce(1);
    script.advance(10 * S);
    script.deliver(2, "x", 1, 1);
    assert_eq!(script.logged(), ["send 1 Idle", "start x attempt 1"]);
    script.demand(1, IdleDemand::Wanted);
    assert_eq!(script.logged(), ["send 1 Busy"]);
}

#[test]
fn the_job_in_a_response_returns_no_credit() {
    let mut script = Script::with_two_partitions(4);
    script.announce(1);
    script.deliver_with(1, "x", 1, |delivery| delivery.run_alone = true);
    script.demand(1, IdleDemand::Unspecified);
    script.finish(script.last_work, Outcome::Success);
    assert_eq!(script.logged(), ["send 1 Idle", "start x attempt 1", "send 1 outcomes 1:x success token 1"]);
}

#[test]
fn a_drain_lasts_until_a_report_gets_another_response_or_none() {
    let endings: [fn(&mut Script); 3] = [
        |script| script.demand(1, IdleDemand::Wanted),
        |script| script.advance(S),
        |script| script.event(Event::Closed { stream: 1, leader: None }),
    ];
    for end_drain in endings {
        let mut script = Script::with_two_partitions(4);
        script.start_export();
        script.announce(1);
        script.demand(1, IdleDemand::Drain);
        script.advance(S);
        script.deliver(2, "x", 2, 1);
        assert_eq!(script.logged(), ["send 1 Busy", "send 1 Busy", "send 2 outcomes 1:x release token 2"]);
        script.result(2, 1, OutcomeVerdict::Accepted);
        end_drain(&mut script);
        script.deliver(2, "x", 2, 1);
        assert!(script.logged().contains(&"start x attempt 1".into()));
    }
}

#[test]
fn a_handler_is_ignored_after_ten_minutes_if_another_is_free() {
    for (concurrency, seconds, report) in [(2, 599, "send 1 Busy"), (2, 600, "send 1 Idle"), (1, 600, "send 1 Busy")] {
        let mut script = Script::with_two_partitions(concurrency);
        script.start_export();
        script.advance(seconds * S);
        script.announce(1);
        assert_eq!(script.logged(), [report]);
    }
}

#[test]
fn only_the_lowest_partition_decides_on_a_drain() {
    use IdleDemand::{Drain, Unspecified, Wanted};
    for (lowest, next, drains) in [(Wanted, Drain, false), (Drain, Wanted, true), (Unspecified, Drain, true)] {
        let mut script = Script::with_two_partitions(4);
        script.announce(1);
        script.announce(2);
        script.demand(1, lowest);
        script.demand(2, next);
        script.deliver(2, "x", 1, 1);
        assert_eq!(script.logged().contains(&"start x attempt 1".into()), !drains, "{lowest:?}, {next:?}");
    }
}

#[test]
fn a_partition_with_overdue_jobs_gets_the_reports_before_a_lower_one() {
    let mut script = Script::with_two_partitions(4);
    script.start_export();
    script.announce(1);
    script.demand(1, IdleDemand::Wanted);
    script.message(2, work_response::Message::IdleWanted(IdleWanted { overdue: true }));
    script.advance(S);
    assert_eq!(script.logged(), ["send 1 Busy", "send 2 Busy"]);
}
