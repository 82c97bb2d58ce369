//! Rules whose defaults would silently leave out months or years, or shift the time of day.

use business::series::{CommandKind, SeriesBusiness};
use node::error::Error;
use node::time::zones::TimeZones;
use proto::series::v1::{DayOff, PreviewSeriesChangeRequest, PreviewSeriesRequest, Series, Template};
use scheduler::memory::MemoryStore;
use services::series::{CalendarSnapshot, RuleWithDaysOff, parse_settings, plan};

use super::calls::{put, start};
use super::{job, ms};
use crate::sale::refused;

const NOW: &str = "2027-02-13T03:00Z";
const SEOUL: &str = "Asia/Seoul";

/// Returns the field and the description of the rejection, or nothing if the rule is accepted.
fn rejection(series: Series) -> String {
    let zones = TimeZones::bundled();
    let day_off = series.day_off();
    let rule = parse_settings(series, &zones).expect("a series").rule;
    let snapshot = CalendarSnapshot::read(&MemoryStore::default(), "shop", &rule).expect("read");
    let parsed = RuleWithDaysOff::from_rule(&rule, &zones).expect("a rule").with_named_calendars(snapshot);
    match parsed.check_unambiguous(&rule, day_off, ms(NOW)) {
        Ok(()) => String::new(),
        Err(Error::Invalid(fields)) => format!("{}: {}", fields[0].field, fields[0].description),
        Err(error) => panic!("{error}"),
    }
}

fn starting(rule: &str, zone: &str, start: &str) -> Series {
    Series { start: start.into(), ..job(rule, zone) }
}

#[test]
fn an_rrule_whose_date_can_be_missing_is_rejected_with_both_corrections() {
    // Each line has a rule, its start, the first date that it lacks, and the rule that has this date.
    let table = "\
        FREQ=MONTHLY;BYMONTHDAY=31 2027-01-01 2027-02-28 RSCALE=GREGORIAN;FREQ=MONTHLY;BYMONTHDAY=31;SKIP=BACKWARD
        rrule:freq=monthly; 2027-03-30 2028-02-29 RSCALE=GREGORIAN;FREQ=MONTHLY;SKIP=BACKWARD
        FREQ=MONTHLY;BYMONTHDAY=15,29 2027-03-01 2029-02-28 RSCALE=GREGORIAN;FREQ=MONTHLY;BYMONTHDAY=15,29;SKIP=BACKWARD
        FREQ=MONTHLY;COUNT=2 2027-01-31 2027-02-28 RSCALE=GREGORIAN;FREQ=MONTHLY;COUNT=2;SKIP=BACKWARD
        FREQ=YEARLY 2028-02-29 2029-02-28 RSCALE=GREGORIAN;FREQ=YEARLY;SKIP=BACKWARD
        FREQ=DAILY;BYMONTHDAY=31 2027-03-01 2027-04-30 RSCALE=GREGORIAN;FREQ=MONTHLY;BYMONTHDAY=31;SKIP=BACKWARD
        FREQ=MONTHLY;BYDAY=1MO,5FR 2027-01-01 2027-02-26 FREQ=MONTHLY;BYDAY=1MO,-1FR
        FREQ=YEARLY;BYDAY=53FR 2027-01-01 2028-12-29 FREQ=YEARLY;BYDAY=-1FR
        RSCALE=DANGI;FREQ=MONTHLY 2027-02-06 2027-03-07 RSCALE=DANGI;FREQ=MONTHLY;SKIP=BACKWARD
        RSCALE=DANGI;FREQ=YEARLY 2028-06-23 2029-06-12 RSCALE=DANGI;FREQ=YEARLY;SKIP=BACKWARD
        RSCALE=DANGI;FREQ=MONTHLY;BYMONTH=5L 2028-06-23 2029-06-12 RSCALE=DANGI;FREQ=YEARLY;BYMONTH=5L;SKIP=BACKWARD";
    for line in table.lines() {
        let [rule, start, lacking, filling] = line.split_whitespace().collect::<Vec<_>>()[..] else { panic!("{line}") };
        let error = rejection(starting(rule, SEOUL, start));
        assert!(error.starts_with("series.rrule: "), "{rule}: {error}");
        assert!(error.contains(&format!("such as {lacking}, write {filling:?}")), "{rule}: {error}");
        let omitting = error.rsplit('"').nth(1).expect("a second rule");
        assert!(omitting.ends_with(";SKIP=OMIT"), "{rule}: {error}");
        for corrected in [filling, omitting] {
            assert_eq!(rejection(starting(corrected, SEOUL, start)), "", "{corrected}");
        }
    }
}

#[test]
fn an_rrule_that_leaves_out_nothing_needs_no_skip() {
    for rule in [
        "FREQ=MONTHLY;BYMONTHDAY=28",
        "FREQ=MONTHLY;BYMONTHDAY=-1",
        "FREQ=MONTHLY;BYMONTHDAY=28,29,30,31;BYSETPOS=-1",
        "FREQ=MONTHLY;BYMONTHDAY=31;INTERVAL=6",
        "FREQ=MONTHLY;BYMONTHDAY=31;COUNT=1",
        "FREQ=MONTHLY;BYMONTHDAY=31;UNTIL=20270201T000000Z",
        "FREQ=MONTHLY;BYDAY=4FR",
        "FREQ=YEARLY;BYDAY=5FR",
        "FREQ=YEARLY;BYMONTH=12;BYMONTHDAY=31",
        "RSCALE=DANGI;FREQ=YEARLY;BYMONTH=8;BYMONTHDAY=15",
        "RSCALE=DANGI;FREQ=YEARLY;BYMONTH=12;BYMONTHDAY=-1",
    ] {
        assert_eq!(rejection(starting(rule, SEOUL, "2027-01-01")), "", "{rule}");
    }
}

#[test]
fn a_rare_date_that_can_be_a_day_off_needs_a_policy() {
    for (rule, calendar, weekend, is_rejected) in [
        ("0 9 25 * *", "kr-holidays", "", true),
        ("0 9,18 10,25 * *", "kr-holidays", "", true),
        ("0 9 1 4 *", "kr-holidays", "", true),
        ("0 0 9 25 * ? 2030", "kr-holidays", "", true),
        ("0 9 * * MON#1", "kr-holidays", "", true),
        ("0 9 25 * *", "", "SUN", true),
        ("RSCALE=DANGI;FREQ=YEARLY", "", "SUN", true),
        ("FREQ=WEEKLY;INTERVAL=4", "kr-holidays", "", true),
        ("0 9 * * MON#1", "", "SAT,SUN", false),
        ("0 9 * * MON", "kr-holidays", "", false),
        ("0 9 * 12 *", "kr-holidays", "", false),
        ("FREQ=DAILY;COUNT=2", "kr-holidays", "", false),
    ] {
        let calendars = calendar.split_terminator(',').map(Into::into).collect();
        let series = Series { calendars, weekend: weekend.into(), ..starting(rule, SEOUL, "2027-01-01") };
        let error = rejection(series.clone());
        assert_eq!(error.starts_with("series.day_off: "), is_rejected, "{rule}: {error}");
        for policy in [DayOff::Skip, DayOff::Previous] {
            assert_eq!(rejection(Series { day_off: policy.into(), ..series.clone() }), "", "{rule}");
        }
    }
}

#[test]
fn an_interval_of_more_than_a_week_needs_a_policy_for_its_days_off() {
    let on_business_days = |days: u32, day_off: DayOff| {
        let interval = starting(&format!("every {}", days * 86_400), SEOUL, "2027-01-25T09:00");
        rejection(Series { calendars: vec!["kr-holidays".into()], day_off: day_off.into(), ..interval })
    };
    assert!(on_business_days(14, DayOff::Unspecified).starts_with("series.day_off: "));
    assert_eq!(on_business_days(14, DayOff::Skip), "");
    assert_eq!(on_business_days(7, DayOff::Unspecified), "");
}

#[test]
fn an_interval_needs_the_zone_of_its_start_and_ignores_no_zone() {
    let no_zone = "series.time_zone: ";
    let utc = "counts from 00:00 UTC";
    let shift = "\"FREQ=DAILY;INTERVAL=2\"";
    for (seconds, zone, start, weekend, expected) in [
        (86_400, "", "2027-01-01T02:00", "", no_zone),
        (86_400, SEOUL, "", "", utc),
        (86_400, SEOUL, "", "SUN", utc),
        (3_600, "Asia/Kolkata", "", "", utc),
        // London has the offset of UTC only in winter.
        (7_200, "Europe/London", "", "", utc),
        (172_800, "America/New_York", "2027-01-01T09:00", "", shift),
        (86_400, "", "", "", ""),
        (86_400, "UTC", "", "", ""),
        (86_400, SEOUL, "2027-01-01T02:00", "", ""),
        (86_400, SEOUL, "1970-01-01T09:00", "", ""),
        (300, "America/New_York", "", "", ""),
        (420, SEOUL, "", "SUN", ""),
    ] {
        let error = rejection(Series { weekend: weekend.into(), ..starting(&format!("every {seconds}"), zone, start) });
        assert!(error.contains(expected) && error.is_empty() == expected.is_empty(), "{seconds} {zone}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_series_that_has_an_ambiguous_rule_may_send_it() {
    let (one, client, _) = start().await;
    let rules = [
        starting("FREQ=MONTHLY", SEOUL, "2027-01-31T09:00"),
        Series { calendars: vec!["kr-holidays".into()], ..job("0 9 25 * *", SEOUL) },
        starting("every 86400", "", "2027-01-01T02:00"),
        job("every 86400", SEOUL),
    ];
    let preview = |series: Series| PreviewSeriesRequest { series: Some(series), ..Default::default() };
    let change =
        |series: Series| PreviewSeriesChangeRequest { id: "job".into(), series: Some(series), ..Default::default() };
    // The first rule meets no stored series, and the others meet one with another rule.
    for series in rules {
        assert_eq!(refused(client.send(put(series.clone())).await), "INVALID_FIELD");
        assert_eq!(refused(client.send(preview(series.clone())).await), "INVALID_FIELD");
        assert_eq!(refused(client.send(change(series.clone())).await), "INVALID_FIELD");

        // Store the series without the check, as earlier releases did.
        let zones = TimeZones::bundled();
        let settings = parse_settings(series.clone(), &zones).expect("a series");
        let rule = RuleWithDaysOff::from_rule(&settings.rule, &zones).expect("a rule");
        let kind = Some(CommandKind::Put(Box::new(plan::put_command(settings, 0, &rule, ms(NOW)))));
        let replica = one.partition_of("job").local_replica().expect("a replica");
        let command = business::series::Command { series: "job".into(), kind };
        replica.commit_business_command::<SeriesBusiness>("default", command).await.expect("stored");

        assert!(client.send(put(series.clone())).await.expect("put").replayed);
        client.send(preview(series.clone())).await.expect("a preview");
        client.send(change(series.clone())).await.expect("a preview of the change");
        // The Spring starter of 0.7.0 previews a series without its id, which is also its topic.
        let trigger = Some(Template { topic: "job".into(), ..Template::default() });
        let with_new_topic = Series { trigger, ..series };
        client.send(preview(Series { id: String::new(), ..with_new_topic.clone() })).await.expect("a preview");
        assert!(!client.send(put(with_new_topic)).await.expect("put").replayed);
    }
    one.stop().await;
}
