//! Golden files for the keys, the row, the commands and the reply of series.

use domain::calendar::{self, Calendar, Calendars};
use domain::series::{
    Advance, Answer, Command, Counts, Date, DaysOff, Exclude, Kind, ManualRun, Missed, MoveNextDate, NotRunDate,
    NotRunReason, Overlap, Put, Resume, Rule, RunNow, RunResult, Series, SeriesBusiness, Settings, State, Template,
};
use domain::{BusinessCommand, keys, stored};
use golden::Golden;
use prost::Message;
use scheduler::command::{Label, RetryPolicy};

fn date(day: u64) -> Date {
    let (name, at) = (format!("2027-02-{day}T00:00"), 1_801_321_200_000 + day * 86_400_000);
    Date { name, at, is_rejected_for_clock_change: day == 13, ..Date::default() }
}

fn settings() -> Settings {
    let (cron, rrule, zone, start) =
        ("0 0 * * *".into(), "FREQ=DAILY".into(), "Asia/Seoul".into(), "2027-01-01T00:00".into());
    let template = Template {
        topic: "settle".into(),
        shard_key: "books".into(),
        payload: "close-the-day".into(),
        labels: vec![Label { key: "team".into(), value: "billing".into() }],
        priority: 2,
        retry: Some(RetryPolicy { max_attempts: 3, ..RetryPolicy::default() }),
    };
    let rule = Rule { cron, every_s: 90, rrule, zone, start, clock_change: 4, ..Rule::default() };
    Settings { rule, missed: Missed::All.into(), overlap: Overlap::BufferOne.into(), template }
}

#[test]
fn golden_bytes_of_series() {
    let mut golden = Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/series"));
    golden.bytes("key-series", &keys::series("shop", "nightly"));
    let reasons = [
        NotRunReason::Missed,
        NotRunReason::Overlap,
        NotRunReason::Excluded,
        NotRunReason::ClockChange,
        NotRunReason::Refused,
    ];
    golden.bytes("key-not-run", &reasons.map(|why| keys::series_not_run("shop", why.name())).concat());
    let counts = Counts { ran: 1, missed: 2, overlap: 3, excluded: 4, clock_change: 5, refused: 6, day_off: 0 };
    let not_run = reasons.map(|why| NotRunDate { date: date(13), why: why.into() }).to_vec();
    let timer = "bosingak.timer.{nightly}.8192".to_owned();
    let series = Series {
        id: "nightly".into(),
        settings: settings(),
        version: 2,
        revision: 3,
        state: State::Ended.into(),
        handled_until: date(14).at,
        last_handled_date_name: date(14).name,
        next_date: Some(date(16)),
        date_from_previous_rule: Some(date(15)),
        timer_id: timer.clone(),
        latest_work_id: "bosingak.series.{nightly}.2027-02-12T00:00".into(),
        buffered_date: Some(date(14)),
        waiting_since: date(14).at + 4,
        catch_up_runs_in_a_row: 7,
        excluded: vec![date(20)],
        counts,
        not_run: not_run.clone(),
        ended_at: date(21).at,
        ..Series::default()
    };
    golden.value("series", series.clone(), stored::encode, |bytes| stored::decode("series", &bytes).expect("a row"));
    let traceparent = format!("00-{:032x}-{:016x}-01", 1, 2);
    golden.bytes("series-traced", &stored::encode(&Series { traceparent: traceparent.clone(), ..Series::default() }));
    golden.bytes("put-traced", &Put { traceparent, ..Put::default() }.encode_to_vec());
    let request = bytes::Bytes::from_static(&[7; 16]);
    let run = ManualRun { request_id: request.clone(), result: RunResult::Skipped.into(), work_id: "w".into() };
    let manual = Series { skipped_in_a_row: 3, manual_runs: vec![run.clone()], ..Series::default() };
    golden.bytes("series-run-manually", &stored::encode(&manual));
    golden.bytes("answer-run-now", &Answer { series: None, manual_run: Some(run) }.encode_to_vec());
    golden.bytes("key-skipping", &domain::keys::series_skipping("shop", "nightly"));
    let answer = Answer { series: Some(series), manual_run: None };
    golden.value("answer", answer, Message::encode_to_vec, |bytes| Answer::decode(bytes).expect("an answer"));
    let put = Put {
        settings: settings(),
        expected_version: 1,
        effective_since: date(14).at,
        next: Some(date(15)),
        ..Put::default()
    };
    let (run, next) = (Some(date(14)), Some(date(15)));
    let occur = Advance {
        timer_id: timer.clone(),
        revision: 3,
        not_run_counts: counts,
        not_run,
        date_to_run: run,
        is_catch_up: true,
        next,
        calendar_change_count: 0,
    };
    for (name, kind) in [
        ("put", Kind::Put(Box::new(put))),
        ("occur", Kind::Advance(Box::new(occur))),
        ("pause", Kind::Pause(())),
        ("resume", Kind::Resume(Resume { catch_up: true })),
        ("exclude", Kind::Exclude(Exclude { date: date(20), undo: true })),
        ("delete", Kind::Delete(())),
        ("run-now", Kind::RunNow(RunNow { request_id: request })),
        (
            "move",
            Kind::MoveNextDate(MoveNextDate { timer_id: timer, revision: 3, next: date(16), calendar_change_count: 0 }),
        ),
    ] {
        golden.value(
            &format!("command-{name}"),
            Command { series: "nightly".into(), kind: Some(kind) },
            |command| BusinessCommand::wrap::<SeriesBusiness>(command).encode_to_vec(),
            |bytes| Command::decode(BusinessCommand::decode(bytes).expect("of a business").command).expect("a command"),
        );
    }
    days_off(&mut golden);
    calendars(&mut golden);
    golden.done();
}

fn days_off(golden: &mut Golden) {
    let days_off = Some(DaysOff { calendars: vec!["office".into()], weekend_bits: 0b110_0000, policy: 3 });
    golden.bytes("rule-with-days-off", &Rule { dialect: 2, days_off, ..Rule::default() }.encode_to_vec());
    let day_off = Date { is_day_off: true, day_off_note: "2027-02-14 is a Sunday".into(), ..date(14) };
    let not_run = vec![NotRunDate { date: day_off, why: NotRunReason::DayOff.into() }];
    let passed = Counts { day_off: 1, ..Counts::default() };
    golden.bytes(
        "occur-day-off",
        &Advance { not_run_counts: passed, not_run, calendar_change_count: 5, ..Advance::default() }.encode_to_vec(),
    );
    golden.bytes("put-with-calendars", &Put { calendar_change_count: 5, ..Put::default() }.encode_to_vec());
    golden.bytes(
        "move-with-calendars",
        &MoveNextDate { calendar_change_count: 5, ..MoveNextDate::default() }.encode_to_vec(),
    );
    golden.bytes("key-day-off", &keys::series_not_run("shop", NotRunReason::DayOff.name()));
}

fn calendars(golden: &mut Golden) {
    golden.bytes("key-calendar", &keys::calendar("shop", "office"));
    golden.bytes("calendar-changes", &[keys::calendar_changes("shop"), stored::encode(&5_u64)].concat());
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
        ("put", calendar::Kind::Put(calendar::Put { days: days.clone(), expected_version: 1 })),
        ("update", calendar::Kind::Update(calendar::Update { add: days, remove: dates.clone(), built_in: dates })),
        ("delete", calendar::Kind::Delete(())),
        ("copy", calendar::Kind::Copy(row)),
    ] {
        let command = calendar::Command { id: "office".into(), kind: Some(kind) };
        golden
            .bytes(&format!("command-calendar-{name}"), &BusinessCommand::wrap::<Calendars>(&command).encode_to_vec());
    }
}
