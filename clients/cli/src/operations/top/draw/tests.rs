use std::path::Path;
use std::time::Duration;

use ratatui::Terminal;
use ratatui::backend::TestBackend;

use super::super::fixture::{first_poll, second_poll};
use super::super::snapshot::PollRound;
use super::super::view::{Event, Key};
use super::*;

/// If this variable is set, the tests write the expected frames. Review the changes afterwards.
const BLESS: &str = "BOSINGAK_BLESS";

fn frame(view: &View, (columns, lines): (u16, u16)) -> String {
    let mut terminal = Terminal::new(TestBackend::new(columns, lines)).unwrap();
    terminal.draw(|frame| draw(view, true, frame)).unwrap();
    let buffer = terminal.backend().buffer();
    let mut text = String::new();
    for y in 0..lines {
        let mut line = String::new();
        let mut covered = 0;
        for x in 0..columns {
            // A wide character covers the next cell too.
            if covered > 0 {
                covered -= 1;
                continue;
            }
            let symbol = buffer[(x, y)].symbol();
            covered = symbol.width().saturating_sub(1);
            line.push_str(symbol);
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

fn same_as(name: &str, frame: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/operations/top/frames").join(name);
    if std::env::var_os(BLESS).is_some() {
        std::fs::write(&file, frame).unwrap();
    }
    let kept = std::fs::read_to_string(&file).unwrap_or_default();
    assert!(kept == frame, "{name} was\n{kept}\nand is\n{frame}\n{BLESS}=1 keeps it");
}

fn after(events: impl IntoIterator<Item = Event>) -> View {
    let mut view = View::new(Duration::from_secs(2));
    events.into_iter().for_each(|event| view.handle_event(event));
    view
}

fn answered(round: PollRound) -> Event {
    Event::PollRoundFinished(Box::new(round))
}

fn press(letter: char) -> Event {
    Event::Key(Key::Char(letter))
}

/// Fails if anything changes on a screen of 100 columns.
#[test]
fn a_cluster_at_work() {
    let view = after([answered(first_poll()), answered(second_poll())]);
    same_as("at_work.txt", &frame(&view, (100, 24)));
}

#[test]
fn the_first_round_has_no_rates() {
    same_as("first_round.txt", &frame(&after([answered(first_poll())]), (100, 24)));
}

/// Fails if a node that is down is not named, or if its partitions' numbers are not marked as second-hand.
#[test]
fn a_node_is_down() {
    let mut second = second_poll();
    second.responses[0].1 = Err("Connection refused".into());
    let alarm = "node 1 is silent for 7 s in partition 0".to_owned();
    second.responses[1].1.as_mut().unwrap().alarms.push(alarm);
    same_as("node_down.txt", &frame(&after([answered(first_poll()), answered(second)]), (100, 24)));
}

/// Fails if stale numbers are shown, or if the reason is missing.
#[test]
fn no_node_responds() {
    let silent = || PollRound {
        responses: vec![("http://10.0.0.1:7300".into(), Err("no answer within 2s".into()))],
        ..PollRound::default()
    };
    same_as("never_answered.txt", &frame(&after([answered(silent())]), (100, 6)));
    same_as("no_answer_any_more.txt", &frame(&after([answered(first_poll()), answered(silent())]), (100, 24)));
}

/// Fails if the help does not fit on the screen.
#[test]
fn the_keys_are_explained() {
    same_as("help.txt", &frame(&after([answered(first_poll()), press('?')]), (100, 24)));
}

/// Fails if the pause, the forecast's span or the sort order is not visible.
#[test]
fn keys_show() {
    let view = after([
        answered(first_poll()),
        answered(second_poll()),
        press('p'),
        press('f'),
        press('s'),
        press('s'),
        press('r'),
    ]);
    same_as("keys.txt", &frame(&view, (100, 24)));
}

/// Fails if rows are hidden without a hint, or if scrolling leaves empty lines.
#[test]
fn many_partitions_scroll() {
    let mut many = first_poll();
    for (_, answer) in &mut many.responses {
        let status = answer.as_mut().unwrap();
        let last = status.partitions[2].clone();
        status
            .partitions
            .extend((3..40).map(|partition| proto::admin::v1::PartitionStatus { partition, ..last.clone() }));
    }
    let page = || Event::Key(Key::PageDown);
    same_as("scrolled.txt", &frame(&after([answered(many.clone()), page(), Event::Key(Key::Down)]), (100, 20)));
    let end = after([answered(many), page(), page(), page(), page(), page()]);
    let shown = frame(&end, (100, 20));
    assert!(shown.contains("of 40") && shown.contains("\n       39 "), "{shown}");
}

/// Applies a change to every node's status of every partition.
fn changed(mut round: PollRound, change: impl Fn(&mut proto::admin::v1::PartitionStatus)) -> PollRound {
    let statuses = round.responses.iter_mut().filter_map(|(_, answer)| answer.as_mut().ok());
    statuses.flat_map(|status| &mut status.partitions).for_each(change);
    round
}

#[test]
fn every_column_fits_80_by_24_with_large_numbers_and_many_alarms() {
    let mut busy = changed(second_poll(), |one| {
        (one.term, one.applied_index, one.in_flight) = (12_345, 98_765_432_100, 123_456);
        (one.scheduled, one.fired, one.completed_total) = (123_456_789, 12_345_678, 9_876_543);
        one.lag.insert(3, 54_321);
        one.oldest_overdue = Some(prost_types::Duration { seconds: 3_599, nanos: 0 });
        one.clock_hold = "the clock of the leader jumped ahead".into();
    });
    let alarm = |number| format!("alarm {number}: {}", "a long explanation, ".repeat(5));
    busy.responses[0].1.as_mut().unwrap().alarms.extend((1..=6).map(alarm));
    let view = after([answered(first_poll()), answered(busy)]);
    let shown = frame(&view, (80, 24));
    for (_, title) in PARTITION_COLUMNS {
        assert!(shown.contains(title), "{title}:\n{shown}");
    }
    assert_eq!(shown.matches("TIME HELD\n").count(), 3, "{shown}");
    assert!(shown.contains("completed 14,799,815/s") && shown.contains("seat-worker"), "{shown}");
    same_as("narrow.txt", &shown);
    assert_eq!(frame(&view, (60, 24)).matches("TIME HELD\n").count(), 3);
}

#[test]
fn metrics_are_unknown_without_a_quorum() {
    let mut alone = changed(second_poll(), |one| one.leader = 0);
    for (_, answer) in &mut alone.responses[1..] {
        *answer = Err("Connection refused".into());
    }
    let mut view = after([answered(first_poll()), answered(alone)]);
    let shown = frame(&view, (80, 24));
    assert!(shown.contains("pending ?  overdue ?") && !shown.contains("398,800"), "{shown}");
    same_as("no_quorum.txt", &shown);

    view.handle_event(answered(PollRound { since_start: Duration::from_secs(14), ..second_poll() }));
    assert!(frame(&view, (80, 24)).contains("pending 1,196,400"));
}

/// Fails if a small terminal causes a panic.
#[test]
fn any_size_is_drawn() {
    let view = after([answered(first_poll()), answered(second_poll()), press('?')]);
    for columns in [1, 2, 5, 20, 79, 300] {
        for lines in [1, 2, 5, 10, 15, 16, 17, 60] {
            frame(&view, (columns, lines));
        }
    }
}

#[test]
fn keys_work_as_the_help_describes() {
    for key in [Key::Char('q'), Key::Escape, Key::Interrupt] {
        assert!(after([Event::Key(key)]).has_quit(), "{key:?}");
    }
    // Escape closes the help first.
    assert!(!after([press('?'), Event::Key(Key::Escape)]).has_quit());
    assert!(after([press('p')]).paused && !after([press('p'), press(' ')]).paused);
    let order = |keys: &str| {
        let view = after([answered(second_poll())].into_iter().chain(keys.chars().map(press)));
        view.sorted_partitions().iter().map(|one| one.partition).collect::<Vec<_>>()
    };
    assert_eq!(order(""), [0, 1, 2]);
    assert_eq!(order("r"), [2, 1, 0]);
    // The sort keys are number, leader, pending, overdue, and so on.
    assert_eq!(order("sss"), [2, 1, 0]);
    assert_eq!(order("ssssss"), [0, 1, 2]);
}

/// Fails if a count is lost, or lands in the wrong column of the chart.
#[test]
fn cells_are_spread_over_columns() {
    assert_eq!(resample(&[1, 2, 3], 7), [1, 1, 2, 2, 3, 3]);
    assert_eq!(resample(&[1, 2, 3, 4, 5], 2), [6, 9]);
    assert_eq!(resample(&[], 5), [0; 0]);
    assert_eq!(resample(&[1], 0), [0; 0]);
}
