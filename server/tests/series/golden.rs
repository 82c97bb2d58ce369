//! Golden files for the keys, the row, the commands and the reply of series.

use business::calendar::{self, Calendar, CalendarBusiness};
use business::series::{
    AdvanceSeries, Answer, Command, CommandKind, Date, DateCountsByResult, DaysOff, Exclude, Handover, ManualRun,
    ManualRunResult, MissedDatePolicy, MoveNextDate, NotRunDate, NotRunReason, OverlapPolicy, PutSeries, ReplaceWork,
    Replacement, Resume, Rule, RuleChange, RunNow, Series, SeriesBusiness, Settings, State, WorkTemplate,
};
use business::{BusinessCommand, keys, stored};
use golden::Golden;
use prost::Message;
use scheduler::command::{Label, RetryPolicy};

fn date(day: u64) -> Date {
    let (name, at) = (format!("2027-02-{day}T00:00"), 1_801_321_200_000 + day * 86_400_000);
    Date { local_time: name, due_ms: at, is_rejected_for_clock_change: day == 13, ..Date::default() }
}

fn settings() -> Settings {
    let (cron, rrule, zone, start) =
        ("0 0 * * *".into(), "FREQ=DAILY".into(), "Asia/Seoul".into(), "2027-01-01T00:00".into());
    let template = WorkTemplate {
        topic: "settle".into(),
        shard_key: "books".into(),
        payload: "close-the-day".into(),
        labels: vec![Label { key: "team".into(), value: "billing".into() }],
        priority: 2,
        retry: Some(RetryPolicy { max_attempts: 3, ..RetryPolicy::default() }),
    };
    let rule = Rule { cron, every_s: 90, rrule, zone, start, clock_change_policy: 4, ..Rule::default() };
    Settings { rule, missed: MissedDatePolicy::All.into(), overlap: OverlapPolicy::BufferOne.into(), template }
}

#[test]
fn golden_bytes_of_series() {
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/series"));
    golden.assert_matches_and_read("key-series", &keys::series("shop", "nightly"));
    let reasons = [
        NotRunReason::Missed,
        NotRunReason::Overlap,
        NotRunReason::Excluded,
        NotRunReason::ClockChange,
        NotRunReason::Refused,
    ];
    golden.assert_matches_and_read(
        "key-not-run",
        &reasons.map(|why| keys::series_not_run_counter("shop", why.name())).concat(),
    );
    let counts =
        DateCountsByResult { ran: 1, missed: 2, overlap: 3, excluded: 4, clock_change: 5, refused: 6, day_off: 0 };
    let not_run = reasons.map(|why| NotRunDate { date: date(13), why: why.into() }).to_vec();
    let timer = "bosingak.timer.{nightly}.8192".to_owned();
    let series = Series {
        id: "nightly".into(),
        settings: settings(),
        version: 2,
        dates_revision: 3,
        state: State::Ended.into(),
        handled_until: date(14).due_ms,
        last_handled_date_name: date(14).local_time,
        next_date: Some(date(16)),
        dates_of_previous_rules: vec![date(15)],
        timer_id: timer.clone(),
        latest_work_trigger_id: "bosingak.series.{nightly}.2027-02-12T00:00".into(),
        date_awaiting_previous_work: Some(date(14)),
        overlap_wait_started_at: date(14).due_ms + 4,
        catch_up_runs_in_a_row: 7,
        excluded_dates: vec![date(20)],
        counts,
        recent_not_run_dates: not_run.clone(),
        ended_at: date(21).due_ms,
        ..Series::default()
    };
    golden.value("series", series.clone(), stored::encode, |bytes| stored::decode("series", &bytes).expect("a row"));
    let traceparent = format!("00-{:032x}-{:016x}-01", 1, 2);
    golden.assert_matches_and_read(
        "series-traced",
        &stored::encode(&Series { traceparent: traceparent.clone(), ..Series::default() }),
    );
    golden.assert_matches_and_read("put-traced", &PutSeries { traceparent, ..PutSeries::default() }.encode_to_vec());
    let request = bytes::Bytes::from_static(&[7; 16]);
    let run = ManualRun {
        request_id: request.clone(),
        result: ManualRunResult::Skipped.into(),
        started_or_blocking_work_id: "w".into(),
    };
    let manual = Series { skipped_in_a_row: 3, manual_runs: vec![run.clone()], ..Series::default() };
    golden.assert_matches_and_read("series-run-manually", &stored::encode(&manual));
    golden.assert_matches_and_read("answer-run-now", &Answer { series: None, manual_run: Some(run) }.encode_to_vec());
    let timed = Series { recent_run_ms: vec![40, 90_000], ..Series::default() };
    golden.assert_matches_and_read("series-with-durations", &stored::encode(&timed));
    golden.assert_matches_and_read("key-skipping", &business::keys::series_that_keeps_skipping("shop", "nightly"));
    let answer = Answer { series: Some(series), manual_run: None };
    golden.value("answer", answer, Message::encode_to_vec, |bytes| Answer::decode(bytes).expect("an answer"));
    let put = PutSeries {
        settings: settings(),
        expected_version: 1,
        effective_since: date(14).due_ms,
        first_date: Some(date(15)),
        ..PutSeries::default()
    };
    let (run, next) = (Some(date(14)), Some(date(15)));
    let occur = AdvanceSeries {
        timer_id: timer.clone(),
        dates_revision: 3,
        not_run_counts: counts,
        newest_not_run_dates: not_run,
        date_to_run: run,
        is_catch_up: true,
        next_date: next,
        ..AdvanceSeries::default()
    };
    for (name, kind) in [
        ("put", CommandKind::Put(Box::new(put))),
        ("occur", CommandKind::Advance(Box::new(occur))),
        ("pause", CommandKind::Pause(())),
        ("resume", CommandKind::Resume(Resume { catch_up: true })),
        ("exclude", CommandKind::Exclude(Exclude { date: date(20), undo: true, series_version: 0 })),
        ("delete", CommandKind::Delete(())),
        ("delete-version", CommandKind::DeleteVersion(3)),
        ("put-if-new", CommandKind::Put(Box::new(PutSeries { only_if_new: true, ..PutSeries::default() }))),
        ("run-now", CommandKind::RunNow(RunNow { request_id: request })),
        (
            "move",
            CommandKind::MoveNextDate(MoveNextDate {
                timer_id: timer,
                dates_revision: 3,
                next: date(16),
                calendar_change_count: 0,
            }),
        ),
    ] {
        golden.value(
            &format!("command-{name}"),
            Command { series: "nightly".into(), kind: Some(kind) },
            |command| BusinessCommand::wrap::<SeriesBusiness>(command).encode_to_vec(),
            |bytes| Command::decode(BusinessCommand::decode(bytes).expect("of a business").command).expect("a command"),
        );
    }
    edits(&mut golden);
    days_off(&mut golden);
    waiting_work(&mut golden);
    calendars(&mut golden);
    golden.assert_all_files_used();
}

fn edits(golden: &mut Golden) {
    let edited = Series {
        dates_of_previous_rules: vec![date(15), date(16)],
        first_day_of_rule: "2027-02-17".into(),
        last_date_name_of_previous_rules: date(14).local_time,
        ..Series::default()
    };
    golden.value("series-edited", edited, stored::encode, |bytes| stored::decode("series", &bytes).expect("a row"));
    let handover = Handover {
        read_handled_until: date(14).due_ms,
        read_previous_date_count: 1,
        dates: vec![date(15)],
        last_date_name: date(14).local_time,
        excluded_dates: vec![date(20)],
    };
    let rule_change = Some(RuleChange {
        dates_revision: 3,
        first_day: "2027-02-17".into(),
        handover: Some(handover),
        before_edits: None,
    });
    let put = PutSeries { rule_change, paused_if_new: true, ..PutSeries::default() };
    golden.assert_matches_and_read("put-with-rule-change", &put.encode_to_vec());
    let before = business::series::BeforeEdits {
        expires_at: date(15).due_ms,
        rule: business::series::Rule { cron: "0 9 * * *".into(), ..Default::default() },
        handled_until: date(14).due_ms,
        last_handled_date_name: date(14).local_time,
        dates_of_previous_rules: vec![date(15)],
        first_day_of_rule: "2027-02-13".into(),
        last_date_name_of_previous_rules: date(12).local_time,
        excluded_dates: vec![date(20)],
    };
    let change = RuleChange { before_edits: Some(before.clone()), ..RuleChange::default() };
    golden.assert_matches_and_read("rule-change-with-earlier-dates", &change.encode_to_vec());
    let series = Series { before_edits: Some(Box::new(before)), ..Series::default() };
    golden.value("series-with-earlier-dates", series, stored::encode, |bytes| {
        stored::decode("series", &bytes).expect("a row")
    });
    let exclude = Exclude { series_version: 2, ..Exclude::default() };
    golden.assert_matches_and_read("exclude-with-version", &exclude.encode_to_vec());
}

fn waiting_work(golden: &mut Golden) {
    let series =
        Series { replaced_in_a_row: 3, waiting_date_count: 2, resumed_at: date(14).due_ms, ..Series::default() };
    golden.assert_matches_and_read("series-with-waiting-work", &stored::encode(&series));
    let advance = AdvanceSeries {
        is_daily_or_rarer: true,
        dates_to_dead_letter: vec![date(14)],
        waiting_work_id: "w".into(),
        due_date_count: 2,
        ..AdvanceSeries::default()
    };
    golden.assert_matches_and_read("occur-with-waiting-work", &advance.encode_to_vec());
    let replace = ReplaceWork {
        work_id: "w".into(),
        dates_revision: 3,
        replacement: Replacement::FormerTopic.into(),
        withheld_due_ms: date(14).due_ms,
        withheld_generation: 8_192,
    };
    let command = Command { series: "nightly".into(), kind: Some(CommandKind::ReplaceWork(replace)) };
    golden.assert_matches_and_read("command-replace-work", &command.encode_to_vec());
}

fn days_off(golden: &mut Golden) {
    let days_off = Some(DaysOff { calendars: vec!["office".into()], weekend_bits: 0b110_0000, policy: 3 });
    golden.assert_matches_and_read(
        "rule-with-days-off",
        &Rule { dialect: 2, days_off, ..Rule::default() }.encode_to_vec(),
    );
    let day_off = Date { is_day_off: true, day_off_note: "2027-02-14 is a Sunday".into(), ..date(14) };
    let not_run = vec![NotRunDate { date: day_off, why: NotRunReason::DayOff.into() }];
    let passed = DateCountsByResult { day_off: 1, ..DateCountsByResult::default() };
    golden.assert_matches_and_read(
        "occur-day-off",
        &AdvanceSeries {
            not_run_counts: passed,
            newest_not_run_dates: not_run,
            calendar_change_count: 5,
            ..AdvanceSeries::default()
        }
        .encode_to_vec(),
    );
    golden.assert_matches_and_read(
        "put-with-calendars",
        &PutSeries { calendar_change_count: 5, ..PutSeries::default() }.encode_to_vec(),
    );
    golden.assert_matches_and_read(
        "move-with-calendars",
        &MoveNextDate { calendar_change_count: 5, ..MoveNextDate::default() }.encode_to_vec(),
    );
    golden.assert_matches_and_read("key-day-off", &keys::series_not_run_counter("shop", NotRunReason::DayOff.name()));
}

fn calendars(golden: &mut Golden) {
    golden.assert_matches_and_read("key-calendar", &keys::calendar("shop", "office"));
    golden.assert_matches_and_read(
        "calendar-changes",
        &[keys::calendar_change_count("shop"), stored::encode(&5_u64)].concat(),
    );
    let days = std::collections::BTreeMap::from([("2027-05-03".to_owned(), "Closed".to_owned())]);
    let dates = vec!["2027-07-17".to_owned()];
    let row = Calendar {
        id: "office".into(),
        version: 2,
        days: days.clone(),
        removed_built_in_days: dates.clone(),
        is_deleted: true,
    };
    golden.value("calendar", row.clone(), stored::encode, |bytes| stored::decode("calendar", &bytes).expect("a row"));
    for (name, kind) in [
        ("put", calendar::CommandKind::Put(calendar::PutCalendar { days: days.clone(), expected_version: 1 })),
        (
            "update",
            calendar::CommandKind::Update(calendar::Update {
                add: days,
                remove: dates.clone(),
                built_in_holiday_dates: dates,
            }),
        ),
        ("delete", calendar::CommandKind::Delete(())),
        ("copy", calendar::CommandKind::StoreIfNewer(row)),
    ] {
        let command = calendar::Command { id: "office".into(), kind: Some(kind) };
        golden.assert_matches_and_read(
            &format!("command-calendar-{name}"),
            &BusinessCommand::wrap::<CalendarBusiness>(&command).encode_to_vec(),
        );
    }
}
