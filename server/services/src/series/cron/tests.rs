use jiff::ToSpan;
use jiff::civil::date;

use super::Dialect::{Quartz, Spring, Unix};
use super::{Cron, parse_interval_seconds};

#[test]
fn each_dialect_matches_its_own_days() {
    for (rule, dialect, expected) in [
        ("0 9 13 * FRI", Unix, "270101 270108 270113 270115"),
        ("0 9 13 * +FRI", Unix, "270813 281013"),
        ("0 9 * * */2", Unix, "270102 270103 270105 270107"),
        ("0 9 * * FRI-MON", Unix, "270101 270102 270103 270104 270108"),
        ("0 9 30-2 DEC-JAN *", Unix, "270101 270102 270130 270131 271201"),
        ("0 9 L,LW * *", Unix, "270129 270131 270226 270228"),
        ("0 9 31W * *", Unix, "270129 270331"),
        ("0 9 * * MON#2,5L", Unix, "270111 270129 270208"),
        ("0 0 9 13 * FRI", Spring, "270813 281013"),
        ("0 0 9 * * */2", Spring, "270101 270103 270104 270106"),
        ("0 0 9 ? * 6L", Spring, "270130 270227"),
        ("0 0 9 ? * 0#5", Spring, "270131 270530"),
        ("0 0 9 * * FRI-MON/2", Spring, "270101 270103 270108"),
        ("0 0 9 L-3 * *", Spring, "270128 270225"),
        ("0 0 9 31W * *", Spring, "270331 270531"),
        ("0 0 9 1W 5 *", Spring, "270503 280501"),
        ("@weekly", Spring, "270103 270110"),
        ("0 0 9 ? * 6L", Quartz, "270129 270226"),
        ("0 0 9 ? * 2#1", Quartz, "270104 270201"),
        ("0 0 9 ? * L", Quartz, "270102 270109"),
        ("0 0 9 ? * 7-2", Quartz, "270102 270103 270104 270109"),
        ("0 0 9 L-1W * ?", Quartz, "270129 270226 270330"),
        ("0 0 9 1 JAN/3 ?", Quartz, "270101 280101"),
        ("0 0 9 1 1 ? 2028/3", Quartz, "280101 310101"),
        ("cron(0 9 ? * 2 2028)", Quartz, "280103 280110"),
    ] {
        let cron = Cron::parse(rule, Some(dialect)).unwrap();
        let days = date(2027, 1, 1).series(1.day()).filter(|day| cron.matches(*day));
        let days = days.take(expected.split(' ').count()).map(|day| day.strftime("%y%m%d").to_string());
        assert_eq!(days.collect::<Vec<_>>().join(" "), expected, "{rule} in {dialect}");
    }
}

#[test]
fn times_have_seconds_and_are_in_order() {
    let cron = Cron::parse("10/30 5 23-0 * * *", None).unwrap();
    let times: Vec<String> = cron.times_of_day().iter().map(ToString::to_string).collect();
    assert_eq!(times, ["00:05:10", "00:05:40", "23:05:10", "23:05:40"]);
    assert!(!cron.runs_every_hour());
    assert!(Cron::parse("@hourly", None).unwrap().runs_every_hour());
}

#[test]
fn a_rule_with_one_meaning_needs_no_dialect() {
    for (rule, dialect, needs_no_dialect) in [
        ("0 9 * * FRI-SUN", Unix, true),
        ("@daily", Unix, true),
        ("0 9 * * FRI-MON", Unix, false),
        ("'0 9 * * *'", Unix, false),
        ("0 0 9 * * 6", Spring, false),
        ("0 0 9 ? * MON-FRI", Spring, false),
        ("0 0 9 ? * 1-7", Spring, false),
        ("@Scheduled(cron = \"0 0 9 ? * 2,6\")", Spring, false),
        ("0 0 9 ? * L", Quartz, false),
        ("0 0 9 ? * 6 *", Quartz, false),
        ("cron(0 9 * * ? *)", Quartz, false),
    ] {
        let cron = Cron::parse(rule, None).unwrap();
        assert_eq!((cron.dialect(), cron.means_same_without_dialect()), (dialect, needs_no_dialect), "{rule}");
    }
}

#[test]
fn errors_explain_what_to_change() {
    for (rule, dialect, expected) in [
        ("0 0 9 ? * 6", None, "Saturday\" in SPRING, but \"At 09:00, on Friday\" in QUARTZ; set cron_dialect"),
        ("0 0 25 * * *", None, "the hour field is \"25\": expected a number from 0 to 23"),
        ("0 9 * *", None, "got 4"),
        ("0 9 * * ? *", None, "write \"cron(0 9 * * ? *)\""),
        ("0 9 * * 5-1/0", None, "not a valid UNIX rule"),
        ("0 0 9 * * *", Some(Unix), "five fields"),
        ("0 9 * * *", Some(Spring), "six fields"),
        ("*/0 0 9 * * *", Some(Spring), "at least 1"),
        ("0 0 9 * * *", Some(Quartz), "exactly one"),
        ("0 */90 * * * ?", Some(Quartz), "at most 59"),
        ("0 0 9 ? * 0", Some(Quartz), "from 1 to 7"),
        ("0 0 9 ? * 2,6L", Some(Quartz), "a list cannot"),
        ("0 0 9 * * ? 2030-2028", None, "earlier year"),
        ("cron(0 9 * * ? *)", Some(Spring), "cron_dialect is SPRING"),
        ("cron(0 9 * * ?)", None, "got 5"),
        ("rate(2 hours)", None, "every to 7200s"),
        ("@Scheduled(cron = \"0 0 9 * * *\", zone = \"Asia/Seoul\")", None, "to \"Asia/Seoul\""),
        ("@Scheduled(cron = \"${report.cron}\")", None, "placeholder"),
        ("CRON_TZ=Asia/Seoul 0 9 * * *", None, "write \"0 9 * * *\", and set time_zone (--zone in the CLI) to \"Asia/"),
        ("'TZ=\"UTC\" @every 5m'", Some(Unix), "write \"@every 5m\", and set time_zone (--zone in the CLI) to \"UTC\""),
        ("@reboot", None, "schedule a trigger"),
        ("@Scheduled(fixedRate = 5000)", None, "--every"),
    ] {
        let error = Cron::parse(rule, dialect).unwrap_err();
        assert!(error.contains(expected), "{rule}: {error}");
    }
}

#[test]
fn rules_are_described_in_english() {
    for (rule, expected) in [
        ("30 2 * * *", "At 02:30."),
        ("0 9 1-31 * MON", "At 09:00."),
        ("0 9,18 * * 1-5", "At 09:00 and 18:00, on Monday to Friday."),
        ("0 9 13 * FRI", "At 09:00, on day 13 or Friday."),
        ("0 0 9 13 * FRI", "At 09:00, on days that are both day 13 and Friday."),
        ("*/15 9-17 * * *", "Every 15 minutes during hours 9 to 17."),
        ("*/45 * * * *", "At minutes 0 and 45 of every hour."),
        ("*/10 * * * * *", "Every 10 seconds."),
        ("* 0 9 * * *", "Every second during minute 0 of hour 9."),
        ("30 * * 1,15 * *", "At second 30 of every minute, on days 1 and 15."),
        (
            "5 0 9 ? 3,9 6L 2027-2029",
            "At 09:00:05, on the last Friday of the month, in March and September, in 2027 to 2029.",
        ),
    ] {
        assert_eq!(Cron::parse(rule, None).unwrap().describe(), expected);
    }
}

#[test]
fn misleading_rules_get_one_warning() {
    for (rule, dialect, expected) in [
        ("*/90 * * * *", None, Some("once every hour, not every 90 minutes")),
        ("0 0 */36 * * *", None, Some("once every day, not every 36 hours")),
        ("0/45 * * * *", None, Some("not always 45 minutes apart")),
        ("0 9 */10 * *", None, Some("starts again every month")),
        ("0 9 ? * 6L", None, Some("In QUARTZ they mean \"At 09:00, on the last Friday")),
        ("0 9 13 * FRI", None, Some("write \"0 0 9 13 * FRI\"")),
        ("0 0 9 ? * MON-FRI/2", Some(Quartz), Some("\"/2\" of")),
        ("0 0/0 9 * * ?", None, Some("\"/0\" of")),
        ("0 9 31 * *", None, Some("without day 31 does not get that run. For the last day of each month, write L")),
        ("0 0 9 15,30 * *", None, Some("without day 30")),
        ("0 0 9 31W * ?", Some(Quartz), Some("without day 31")),
        ("0 9 29 2 *", None, Some("without day 29")),
        ("0 9 * * FRI#5", Some(Unix), Some("write L instead of #5")),
        ("0 9 31 1,3 *", None, None),
        ("0 9 28-31 * *", None, None),
        ("0 9 30,L * *", None, None),
        ("0 9 13 * FRI", Some(Unix), None),
        ("*/15 9-17/5 * */3 1-5", None, None),
        ("0 9 ? * MON#2", None, None),
        ("0 0 9 ? * MON#2", Some(Quartz), None),
        ("@daily", None, None),
    ] {
        let warnings = Cron::parse(rule, dialect).unwrap().warnings();
        assert_eq!(warnings.len(), usize::from(expected.is_some()), "{rule}: {warnings:?}");
        assert!(expected.is_none_or(|text| warnings[0].contains(text)), "{rule}: {warnings:?}");
    }
}

#[test]
fn a_rate_is_a_number_of_seconds() {
    assert_eq!(parse_interval_seconds("rate(1 minute)"), Some(Ok(60)));
    assert_eq!(parse_interval_seconds("\"rate(366 days)\""), Some(Ok(31_622_400)));
    assert_eq!(parse_interval_seconds("@every 1h30m"), Some(Ok(5_400)));
    assert_eq!(parse_interval_seconds("0 9 * * *"), None);
    for text in ["@every", "@every 0s", "@every 500ms", "@every 1.5h", "@every 367d"] {
        assert!(matches!(parse_interval_seconds(text), Some(Err(error)) if error.contains("--every")), "{text}");
    }
    for text in ["rate(0 hours)", "rate(367 days)", "rate(99999 days)", "rate(5 seconds)", "rate(1.5 hours)", "rate()"]
    {
        assert!(matches!(parse_interval_seconds(text), Some(Err(_))), "{text}");
    }
}
