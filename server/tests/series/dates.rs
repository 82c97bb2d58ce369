//! The calculation of dates, without the state machine.

use node::error::Error;
use node::time::zones::TimeZones;
use proto::series::v1::Series;
use proto::v1::LocalTimePolicy;
use scheduler::memory::MemoryStore;
use services::series::{CalendarSnapshot, Occurrence, RuleWithDaysOff, parse_settings};

use super::{job, ms};

const TEN_YEARS_MS: u64 = 3_653 * 86_400_000;

fn calendar(series: Series) -> Result<RuleWithDaysOff, Error> {
    let zones = TimeZones::bundled();
    RuleWithDaysOff::from_rule(&parse_settings(series, &zones)?.rule, &zones)
}

#[test]
fn the_end_of_a_built_in_table_has_a_warning() {
    let warnings = |rule: &str, now: &str| {
        let (start, calendars) = ("2099-01-01T09:00".into(), vec!["kr-holidays".into()]);
        let (zones, series) = (TimeZones::bundled(), Series { start, calendars, ..job(rule, "Asia/Seoul") });
        let rule = parse_settings(series, &zones).expect("a series").rule;
        let snapshot = CalendarSnapshot::read(&MemoryStore::default(), "shop", &rule).expect("read");
        RuleWithDaysOff::from_rule(&rule, &zones)
            .expect("a rule")
            .with_named_calendars(snapshot)
            .warnings(ms(now))
            .join("; ")
    };
    let lunar = "RSCALE=DANGI;FREQ=YEARLY;BYMONTH=8;BYMONTHDAY=15";
    assert_eq!(warnings(lunar, "2098-01-01T00:00Z"), "");
    assert!(
        warnings(lunar, "2100-01-01T00:00Z")
            .contains("lunar calendar is about to end, and is complete only until 2101-01-28")
    );
    assert_eq!(warnings(&format!("{lunar};COUNT=2"), "2100-01-01T00:00Z"), "");
    assert!(warnings("0 9 * * *", "2101-02-01T00:00Z").starts_with("calendar kr-holidays has ended"));
}

/// Checks one line. `dates.txt` explains the format.
fn check(line: &str) {
    let [rule, zone, start, policy, after, expected] = line.split('|').map(str::trim).collect::<Vec<_>>()[..] else {
        panic!("six fields: {line}")
    };
    let clock_change =
        LocalTimePolicy::from_str_name(&format!("LOCAL_TIME_POLICY_{policy}")).unwrap_or_default().into();
    let series = Series { start: start.into(), clock_change, ..job(rule, zone) };
    let calendar = calendar(series).unwrap_or_else(|error| panic!("{line}: {error}"));
    let (mut year, mut before, until) = (&after[..4], ms(after), ms(after) + TEN_YEARS_MS);
    let mut dates = calendar.occurrences_after(before, until);
    for word in expected.split(' ') {
        let found = dates.next();
        // A leader restarts the calculation at every date, which must give the same result.
        assert_eq!(calendar.occurrences_after(before, until).next(), found, "{line}: anew before {word}");
        if word == "." {
            return assert_eq!(found, None, "{line}");
        }
        let date = found.unwrap_or_else(|| panic!("{line}: no {word}")).date;
        let (mut moment, name) = word.trim_end_matches('!').split_once('=').unwrap_or((word.trim_end_matches('!'), ""));
        if moment.as_bytes()[4] == b'-' {
            (year, moment) = (&moment[..4], &moment[5..]);
        }
        assert_eq!(
            (date.due_ms, date.is_rejected_for_clock_change),
            (ms(&format!("{year}-{moment}Z")), word.ends_with('!')),
            "{line}: {date:?}"
        );
        assert!(name.is_empty() || name == date.local_time, "{line}: {date:?}");
        before = date.due_ms;
    }
}

#[test]
fn rules_have_their_dates() {
    let lines = include_str!("dates.txt").lines().chain(include_str!("random.txt").lines());
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).for_each(check);
}

#[test]
fn days_with_a_clock_change_are_shorter_and_longer() {
    let (spring, autumn) = (("2027-03-14T05:00Z", "2027-03-15T04:00Z"), ("2027-11-07T04:00Z", "2027-11-08T05:00Z"));
    for (rule, (from, to), count) in
        [("* * * * *", spring, 1_380), ("* * * * *", autumn, 1_500), ("0 */2 * * *", spring, 12)]
    {
        let calendar = calendar(job(rule, "America/New_York")).expect("a rule");
        let dates: Vec<Occurrence> = calendar.occurrences_after(ms(from) - 1, ms(to) - 1).collect();
        assert_eq!(dates.len(), count, "{rule} from {from}");
        assert!(dates.is_sorted_by(|one, next| one.date.due_ms < next.date.due_ms));
    }
}

#[test]
fn rules_are_described() {
    for (rule, words) in [
        ("0 9 13 * fri", "At 09:00, on day 13 or Friday."),
        ("every 5400", "Every 90 minutes."),
        ("FREQ=WEEKLY;INTERVAL=2", "Every 2 weeks at 14:00, on Wednesday."),
        (
            "FREQ=YEARLY;BYDAY=2TU,-1FR;BYMONTH=3;COUNT=3",
            "Every year at 14:00, on the 2nd Tuesday or the last Friday, in March, 3 times.",
        ),
    ] {
        let series = Series { start: "2027-01-06T14:00".into(), ..job(rule, "Asia/Seoul") };
        assert_eq!(calendar(series).expect("a rule").describe(), words);
    }
}

#[test]
fn errors_name_the_invalid_field() {
    let long = "1,".repeat(300) + "1 * * * *";
    for (rule, zone, start, field, says) in [
        ("0 9 * * MONTUE", "UTC", "", "cron", "MONTUE"),
        ("0 9 * * jan", "UTC", "", "cron", "jan"),
        ("0 9 * *", "UTC", "", "cron", "five fields"),
        ("0 0 9 ? * 6", "UTC", "", "cron", "cron_dialect"),
        ("60 * * * *", "UTC", "", "cron", "60"),
        ("*/0 * * * *", "UTC", "", "cron", "*/0"),
        ("0 9 * * 월", "UTC", "", "cron", "ASCII"),
        (&long, "UTC", "", "cron", "512 bytes"),
        ("0 9 * * *", "", "", "time_zone", "Asia/Seoul"),
        ("0 9 * * *", "KST", "", "time_zone", "did you mean Asia/Seoul"),
        ("0 9 * * *", "UTC", "2027-01-01T00:00Z", "start", "without a zone"),
        ("every 0", "", "", "every", "1 s to 366 days"),
        ("every 31622401", "", "", "every", "1 s to 366 days"),
        ("FREQ=DAILY", "UTC", "", "start", "time of day"),
        ("FREQ=DAILY", "UTC", "0001-01-01", "start", "1900 to 2199"),
        ("FREQ=HOURLY", "UTC", "2027-01-01", "rrule", "DAILY, WEEKLY"),
        ("BYDAY=MO", "UTC", "2027-01-01", "rrule", "expected FREQ"),
        ("FREQ=DAILY;COUNT=1001", "UTC", "2027-01-01", "rrule", "1 to 1000"),
        ("FREQ=DAILY;INTERVAL=0", "UTC", "2027-01-01", "rrule", "1 to 1000"),
        ("FREQ=DAILY;COUNT=2;UNTIL=20280101", "UTC", "2027-01-01", "rrule", "not both"),
        ("FREQ=YEARLY;BYWEEKNO=1", "UTC", "2027-01-01", "rrule", "BYWEEKNO"),
        ("FREQ=WEEKLY;BYDAY=2MO", "UTC", "2027-01-01", "rrule", "MONTHLY or YEARLY"),
        ("FREQ=WEEKLY;BYDAY=월", "UTC", "2027-01-01", "rrule", "BYDAY such as"),
    ] {
        let Err(Error::Invalid(wrong)) = calendar(Series { start: start.into(), ..job(rule, zone) }) else {
            panic!("{rule} {zone} {start} is taken")
        };
        assert_eq!(wrong[0].field, format!("series.{field}"), "{rule}");
        assert!(wrong[0].description.contains(says), "{rule}: {}", wrong[0].description);
    }
}
