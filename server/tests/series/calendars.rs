//! Calendars, cron dialects and the status of series, on nodes.

use business::series;
use node::time::clock::Clock;
use proto::series::v1::{self, CalendarDay, DayOff, PutCalendarRequest};
use reqwest::Method;
use scheduler::time::Timestamp;
use serde_json::{Value, json};

use super::calls::{SERIES, put, start, work};
use super::{job, ms};
use crate::http::support::column;
use crate::sale::{Three, open};
use crate::support::{One, advance_clock, until};

const CALENDARS: &str = "/v1/namespaces/default/calendars";

fn rule(mut fields: Value) -> Value {
    (fields["timeZone"], fields["trigger"]) = (json!("Asia/Seoul"), json!({ "topic": "t" }));
    fields
}

/// Returns the due time of the stored next date, which is that of the timer.
fn stored_next(node: &node::Node, id: &str) -> Option<u64> {
    let found =
        node.partition_of("default", id).local_replica()?.read_few_rows_local(|rows| series::get(rows, "default", id));
    Some(found.ok()??.next_date?.due_ms)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_calendar_is_put_changed_and_deleted() {
    let (one, _, http) = start().await;
    let path = format!("{CALENDARS}/office");
    let days = json!({ "days": [{ "date": "2027-05-04" }, { "date": "2027-05-03", "name": "창립기념일" }] });
    assert_eq!(http.put(&path, days.clone()).await.json["version"], "1");
    assert_eq!(http.put(&path, days).await.header("idempotency-replayed"), "true");
    assert_eq!(http.put(&path, json!({ "days": [], "expectedVersion": 7 })).await.reason().1, "VERSION_MISMATCH");
    http.patch(&path, json!({ "add": [{ "date": "2027-05-03" }, { "date": "2028-01-03" }], "remove": ["2027-05-04"] }))
        .await;
    let read = http.get(&path).await.json;
    assert_eq!(column(&read["days"], "date"), ["2027-05-03", "2028-01-03"]);
    assert_eq!(read["days"][0]["name"], "창립기념일");
    assert_eq!(column(&http.get(&format!("{path}?year=2028")).await.json["days"], "date"), ["2028-01-03"]);
    assert_eq!(column(&http.get(CALENDARS).await.json["calendars"], "id"), ["kr-holidays", "office"]);

    let series = rule(json!({ "cron": "0 9 * * *", "calendars": ["office"] }));
    assert_eq!(http.put(&format!("{SERIES}/daily"), series.clone()).await.status, 200);
    let delete = async |path: &str| http.send(http.request(Method::DELETE, path)).await;
    let in_use = delete(&path).await;
    assert_eq!(in_use.reason(), (409, "WRONG_STATE"));
    assert!(in_use.json["detail"].as_str().expect("a text").contains("daily"), "{in_use:?}");
    delete(&format!("{SERIES}/daily")).await;
    assert_eq!(delete(&path).await.json["deleted"], true);
    assert_eq!(delete(&path).await.json["deleted"], false);
    assert_eq!(http.get(&path).await.reason(), (404, "NOT_FOUND"));
    assert_eq!(http.patch(&path, json!({ "remove": ["2027-05-03"] })).await.reason(), (404, "NOT_FOUND"));
    assert_eq!(http.put(&format!("{SERIES}/daily"), series).await.fields(), ["calendars"]);
    assert_eq!(http.put(&path, json!({ "days": [] })).await.json["version"], "4");
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_built_in_calendar_takes_changes_and_can_be_reset() {
    let (one, _, http) = start().await;
    let path = format!("{CALENDARS}/kr-holidays");
    let preview = async || {
        let series = rule(json!({ "cron": "0 9 1,3 3 *", "calendars": ["kr-holidays"], "dayOff": "skip" }));
        let answer = http.post(&format!("{SERIES}/preview"), json!({ "series": series, "count": 2 })).await;
        column(&answer.json["occurrences"], "note")
    };
    assert_eq!(preview().await, ["2027-03-01 is 삼일절 (kr-holidays)", ""]);
    http.patch(&path, json!({ "add": [{ "date": "2027-03-03", "name": "선거일" }], "remove": ["2027-03-01"] })).await;
    assert_eq!(preview().await, ["", "2027-03-03 is 선거일 (kr-holidays)"]);
    let read = http.get(&path).await.json;
    let dates = column(&read["days"], "date");
    assert_eq!(["2027-03-01", "2027-03-03", "2028-03-01"].map(|day| dates.contains(&day.into())), [false, true, true]);
    assert_eq!(read["removed"], json!(["2027-03-01"]));
    let read_year = http.get(&format!("{path}?year=2030")).await.json;
    assert_eq!(http.put(&path, read_year).await.header("idempotency-replayed"), "true");
    // An edit of the response is rejected, not ignored.
    let fewer_days = json!(read["days"].as_array().expect("a list")[1..]);
    for (field, value) in [("days", json!([])), ("days", fewer_days), ("removed", json!([]))] {
        let mut edited = read.clone();
        edited[field] = value;
        assert_eq!(http.put(&path, edited).await.fields(), ["id"], "{field}");
    }
    http.send(http.request(Method::DELETE, &path)).await;
    assert_eq!(preview().await, ["2027-03-01 is 삼일절 (kr-holidays)", ""]);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_that_is_sent_back_removes_no_day_that_it_left_out() {
    let (one, _, http) = start().await;
    let path = format!("{CALENDARS}/office");
    let dates = async || column(&http.get(&path).await.json["days"], "date");
    let created = http.put(&path, json!({ "days": [{ "date": "2027-05-03" }, { "date": "2028-05-03" }] })).await.json;
    let listed = http.get(CALENDARS).await.json["calendars"][1].clone();
    for without_days in [created, listed] {
        assert_eq!(http.put(&path, without_days).await.fields(), ["days"]);
    }
    for year in [2027, 2030] {
        let read = http.get(&format!("{path}?year={year}")).await.json;
        assert_eq!(http.put(&path, read).await.status, 200);
        assert_eq!(dates().await, ["2027-05-03", "2028-05-03"], "{year}");
    }

    let mut edited = http.get(&format!("{path}?year=2027")).await.json;
    edited["days"] = json!([{ "date": "2028-06-01" }]);
    assert_eq!(http.put(&path, edited.clone()).await.fields(), ["days"]);
    edited["days"] = json!([{ "date": "2027-06-01" }]);
    assert_eq!(http.put(&path, edited).await.status, 200);
    assert_eq!(dates().await, ["2027-06-01", "2028-05-03"]);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_calendars_and_days_off_name_their_field() {
    let (one, _, http) = start().await;
    let path = format!("{CALENDARS}/office");
    let days = |count: usize| -> Vec<Value> {
        let all = jiff::civil::date(2027, 1, 1).series(jiff::Span::new().days(1));
        all.take(count).map(|day| json!({ "date": day.to_string() })).collect()
    };
    for (days, field) in [
        (json!([{ "date": "2027-02-30" }]), "days[0].date"),
        (json!([{ "date": "2027-02-01" }, { "date": "2027-02-01" }]), "days[1].date"),
        (json!([{ "date": "2027-02-01", "name": "x".repeat(51) }]), "days[0].name"),
        (json!(days(2_001)), "days"),
    ] {
        assert_eq!(http.put(&path, json!({ "days": days })).await.fields(), [field]);
    }
    assert_eq!(http.put(&path, json!({ "days": [], "removed": ["2027-02-01"] })).await.fields(), ["removed"]);
    assert_eq!(http.put(&path, json!({ "days": days(2_000) })).await.status, 200);
    assert_eq!(http.patch(&path, json!({ "add": [{ "date": "2020-01-01" }] })).await.fields(), ["add"]);
    let put_empty = async |number: u32| {
        let answer = http.put(&format!("{CALENDARS}/c{number}"), json!({ "days": [] })).await;
        assert_eq!(answer.status, if number < 100 { 200 } else { 400 }, "{answer:?}");
    };
    for first in (1..100).step_by(9) {
        futures::future::join_all((first..first + 9).map(&put_empty)).await;
    }
    put_empty(100).await;
    for (series, field) in [
        (json!({ "every": "1h", "dayOff": "DAY_OFF_NEXT" }), "dayOff"),
        (json!({ "every": "1h", "cronDialect": "CRON_DIALECT_SPRING" }), "cronDialect"),
        (json!({ "cron": "0 9 * * *", "dayOff": "DAY_OFF_SKIP" }), "calendars"),
        (json!({ "cron": "0 9 * * *", "weekend": "MON,TUE,WED,THU,FRI,SAT,SUN" }), "weekend"),
        (json!({ "cron": "0 0 9 ? * 6" }), "cron"),
    ] {
        assert_eq!(http.put(&format!("{SERIES}/wrong"), rule(series)).await.fields(), [field]);
    }
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn timers_of_all_partitions_follow_a_calendar_after_a_restart() {
    let (one, client, _) = start().await;
    let ids: Vec<String> = (0..12).map(|number| format!("payroll-{number}")).collect();
    for id in &ids {
        let (calendars, day_off) = (vec!["kr-holidays".into()], DayOff::Previous.into());
        let series = v1::Series { id: id.clone(), calendars, day_off, ..job("0 9 25 * *", "Asia/Seoul") };
        client.send(put(series)).await.expect("put");
    }
    let clock = Clock::virtual_starting_at(Timestamp::from_millis(ms("2027-02-13T03:00Z")));
    let one = One::open(one.stop().await, clock, |config| config.canary_interval = None).await;
    let client = crate::sale::client(&one).await;
    let add = vec![CalendarDay { date: "2027-02-25".into(), ..Default::default() }];
    client
        .send(v1::UpdateCalendarRequest { id: "kr-holidays".into(), add, ..Default::default() })
        .await
        .expect("added");
    let due = Some(ms("2027-02-24T09:00+09:00"));
    let host = |id: &str| one.host(one.partition_of(id).number()).node();
    until(async || ids.iter().all(|id| stored_next(host(id), id) == due).then_some(())).await;
    advance_clock(&one.channel, 11 * 86_400).await;
    for id in &ids {
        let job = until(async || work(&client, id).await.pop()).await;
        assert_eq!(job.id, format!("bosingak.series.{{{id}}}.2027-02-25T09:00"));
    }
    crate::support::assert_verified(&one.stop().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leaders_on_other_nodes_follow_a_calendar() {
    let three = Three::selling(open(1)).await;
    let year = crate::support::year_ahead();
    let office = |days| PutCalendarRequest { id: "office".into(), days, ..Default::default() };
    until(async || three.at(0).send(office(Vec::new())).await.ok()).await;
    let ids: Vec<String> = (0..12).map(|number| format!("job-{number}")).collect();
    for (turn, id) in ids.iter().enumerate() {
        let series = v1::Series {
            id: id.clone(),
            start: format!("{year}-06-01T00:00"),
            calendars: vec!["office".into()],
            day_off: DayOff::Previous.into(),
            weekend: "NONE".into(),
            ..job("0 9 25 * *", "UTC")
        };
        three.at(turn).send(put(series)).await.expect("every partition has the calendar");
    }
    let day = CalendarDay { date: format!("{year}-06-25"), ..Default::default() };
    three.at(1).send(office(vec![day])).await.expect("put");
    let due = Some(ms(&format!("{year}-06-24T09:00Z")));
    let has_moved = |id: &String| three.cluster.servers().iter().any(|server| stored_next(server.node(), id) == due);
    until(async || ids.iter().all(has_moved).then_some(())).await;
    three.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_describes_the_rule_and_warns() {
    let (one, _, http) = start().await;
    let path = format!("{SERIES}/s");
    let quartz = rule(json!({ "cron": "0 15 10 ? * 6L", "cronDialect": "CRON_DIALECT_QUARTZ" }));
    let stored = http.put(&path, quartz).await.json;
    let status = &stored["status"];
    assert!(status["description"].as_str().expect("a text").contains("Friday"), "{status}");
    assert_eq!(column(&status["upcoming"], "localTime"), ["2027-02-26T10:15", "2027-03-26T10:15", "2027-04-30T10:15"]);
    assert_eq!((&stored["cronDialect"], &status["warnings"]), (&json!("CRON_DIALECT_QUARTZ"), &json!([])));
    for (fields, warning) in [
        (json!({ "cron": "*/90 * * * *" }), "90"),
        (json!({ "cron": "0 9 31 * *" }), "write L as the day"),
        (json!({ "cron": "0 9 14 * *", "dayOff": "DAY_OFF_PREVIOUS" }), "2027-02-14T09:00 does not run"),
        (json!({ "cron": "0 9 * * SUN", "weekend": "SUN" }), "no occurrence"),
    ] {
        let stored = http.put(&path, rule(fields)).await.json;
        assert!(stored["status"]["warnings"][0].as_str().is_some_and(|text| text.contains(warning)), "{stored}");
        assert_eq!(http.put(&path, stored).await.header("idempotency-replayed"), "true");
    }
    let days = ["2026-03-02", "2026-08-03", "2026-12-31"].map(|date| json!({ "date": date }));
    http.put(&format!("{CALENDARS}/office"), json!({ "days": days })).await;
    let warnings = async |rrule: &str| {
        let fields = json!({ "rrule": rrule, "start": "2027-02-14T09:00", "calendars": ["office", "kr-holidays"] });
        http.put(&path, rule(fields)).await.json["status"]["warnings"].to_string()
    };
    assert!(warnings("FREQ=DAILY").await.starts_with("[\"calendar office is about to end"));
    assert_eq!(warnings("FREQ=DAILY;UNTIL=20270301").await, "[]");
    assert_eq!(http.put(&path, rule(json!({ "cron": "rate(5 minutes)" }))).await.json["every"], "300s");
    http.put(&path, rule(json!({ "cron": "0 9 * * *" }))).await;
    let unix = rule(json!({ "cron": "0 9 * * *", "cronDialect": "CRON_DIALECT_UNIX" }));
    assert_eq!(http.put(&path, unix).await.header("idempotency-replayed"), "true");
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn whole_days_and_moved_occurrences_can_be_excluded() {
    let (one, _, http) = start().await;
    let path = format!("{SERIES}/s");
    let exclude = async |time: &str, undo: bool| {
        http.post(&format!("{path}/exclude"), json!({ "localTime": time, "undo": undo })).await
    };
    http.put(&path, rule(json!({ "cron": "* * * * * MON,TUE", "cronDialect": "CRON_DIALECT_SPRING" }))).await;
    let excluded = exclude("2027-02-15", false).await.json;
    assert_eq!(excluded["localTime"], "2027-02-15", "{excluded}");
    assert_eq!(excluded["series"]["status"]["next"]["localTime"], "2027-02-16T00:00");
    assert_eq!(exclude("2027-02-17", false).await.fields(), ["localTime"]);
    assert_eq!(exclude("2027-02-15", true).await.json["series"]["status"]["next"]["localTime"], "2027-02-15T00:00");

    http.put(&path, rule(json!({ "cron": "0 0 * * *" }))).await;
    assert_eq!(exclude("2027-02-20", false).await.json["localTime"], "2027-02-20T00:00");
    http.put(&path, rule(json!({ "cron": "0 9 25 4 *", "dayOff": "DAY_OFF_PREVIOUS" }))).await;
    for time in ["2027-04-25T09:00", "2027-04-23T09:00"] {
        assert_eq!(exclude(time, false).await.json["localTime"], "2027-04-25T09:00");
    }
    // It is Saturday the 13th. The run of the 12th is still ahead, and that of the 14th was on Friday.
    http.put(&path, rule(json!({ "cron": "0 9 12 * *", "dayOff": "DAY_OFF_NEXT", "weekend": "FRI,SAT" }))).await;
    assert_eq!(exclude("2027-02-12", false).await.json["localTime"], "2027-02-12");
    // An edit would keep the run of the 12th.
    http.send(http.request(Method::DELETE, &path)).await;
    http.put(&path, rule(json!({ "cron": "0 9 14 * *", "dayOff": "DAY_OFF_PREVIOUS" }))).await;
    assert_eq!(exclude("2027-02-14", false).await.status, 400);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ids_have_the_characters_of_trigger_ids_except_braces() {
    let (one, client, http) = start().await;
    let (id, encoded) = ("shop:42/a+b@c=d?e#f%", "shop%3A42%2Fa%2Bb%40c%3Dd%3Fe%23f%25");
    let path = format!("{SERIES}/{encoded}");
    assert_eq!(http.put(&path, rule(json!({ "every": "1s" }))).await.json["id"], id);
    advance_clock(&one.channel, 1).await;
    let job = until(async || work(&client, id).await.pop()).await;
    assert_eq!(job.id, format!("bosingak.series.{{{id}}}.2027-02-13T03:00:01Z"));
    let deleted = http.send(http.request(Method::DELETE, &format!("{path}?abortPending=true"))).await;
    assert_eq!(deleted.json["aborted"], 1, "{deleted:?}");
    assert_eq!(http.put(&format!("{SERIES}/a%7Bb%7D"), rule(json!({ "every": "1s" }))).await.fields(), ["id"]);

    let call = json!({ "topic": "t", "quiet": "1h" });
    let round = http.post(&format!("/v1/namespaces/default/debounce/{encoded}"), call).await.json;
    let id = round["triggerId"].as_str().expect("an id").to_owned();
    client.send(proto::v1::CancelRequest { id, ..Default::default() }).await.expect("cancelled");
    one.stop().await;
}
