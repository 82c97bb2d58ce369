//! Random configuration files. Each object has its text, and what the API must show once it is stored.

use fuzz::Random;
use serde_json::{Value, json};

pub const SERIES_IDS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

pub struct Object {
    pub name: &'static str,
    text: String,
    /// JSON pointers into the output of the object's `get` command, with their values.
    pub expected: Vec<(&'static str, Value)>,
}

impl Object {
    fn new(list: &str, key: &str, name: &'static str) -> Object {
        Object { name, text: format!("[[{list}]]\n{key} = '{name}'\n"), expected: Vec::new() }
    }

    fn set(&mut self, line: &str, pointer: &'static str, value: Value) {
        self.text += &format!("{line}\n");
        self.expected.push((pointer, value));
    }

    /// Adds one of several lines. An empty one leaves the field out.
    fn set_any(&mut self, random: &mut Random, pointer: &'static str, choices: &[(&str, Value)]) {
        let (line, value) = &choices[random.below(choices.len())];
        self.set(line, pointer, value.clone());
    }
}

pub struct File {
    pub topics: Vec<Object>,
    pub calendars: Vec<Object>,
    pub series: Vec<Object>,
}

impl File {
    /// An object often repeats in consecutive files, because its seed changes only now and then.
    pub fn new(random: &mut Random, series_seeds: &mut [u64; 6]) -> File {
        let mut series = Vec::new();
        for (id, seed) in SERIES_IDS.into_iter().zip(series_seeds) {
            if random.below(3) == 0 {
                *seed = random.draw();
            }
            if random.below(5) > 0 {
                series.push(random_series(&mut Random::new(*seed), id));
            }
        }
        let topics = ["pay", "mail"].map(|name| random_topic(random, name));
        File { topics: topics.into(), calendars: vec![office(random), holidays(random)], series }
    }

    pub fn text(&self) -> String {
        let objects = self.series.iter().chain(&self.calendars).chain(&self.topics);
        objects.fold("owner = 'billing'\n".to_owned(), |text, object| text + &object.text)
    }
}

fn random_topic(random: &mut Random, name: &'static str) -> Object {
    let mut topic = Object::new("topics", "name", name);
    topic.set_any(
        random,
        "/limits/retention",
        &[("", json!("604800s")), ("limits.retention = '30d'", json!("2592000s"))],
    );
    topic.set_any(random, "/limits/ratePerSecond", &[("", json!(0)), ("limits.rate_per_second = 1_000", json!(1000))]);
    topic.set_any(random, "/limits/maxRunTime", &[("", Value::Null), ("limits.maxRunTime = '90s'", json!("90s"))]);
    let history = [("", json!("HISTORY_LEVEL_LABELS")), ("limits.history = 'full'", json!("HISTORY_LEVEL_FULL"))];
    topic.set_any(random, "/limits/history", &history);
    topic.set_any(random, "/target", &[("", json!("300s")), ("target = '1m'", json!("60s"))]);
    let jitter = [("limits.retry.jitterPercent = 0", json!(0)), ("limits.retry.initialBackoff = '2m'", json!(20))];
    topic.set_any(random, "/limits/retry/jitterPercent", &jitter);
    topic
}

fn office(random: &mut Random) -> Object {
    let mut calendar = Object::new("calendars", "id", "office");
    let dates = (0..60).map(|day| jiff::civil::date(2027, 2, 1) + jiff::Span::new().days(day));
    let dates: Vec<String> = dates.filter(|_| random.below(4) == 0).map(|date| date.to_string()).collect();
    let days = dates.iter().map(|date| json!({ "date": date, "name": "", "builtIn": false }));
    calendar.set(&format!("days = [{}]", dates.join(", ")), "/days", days.collect());
    calendar
}

fn holidays(random: &mut Random) -> Object {
    let mut calendar = Object::new("calendars", "id", "kr-holidays");
    let removed = [
        ("", json!([])),
        ("removed = [2027-02-09]", json!(["2027-02-09"])),
        ("removed = ['2027-03-01', '2027-02-08']", json!(["2027-02-08", "2027-03-01"])),
    ];
    calendar.set_any(random, "/removed", &removed);
    let days = [
        ("", json!(0)),
        ("days = [{ date = 2027-02-17, name = '임시공휴일' }]", json!(1)),
        ("days = [2027-02-17, 2027-02-25, 2027-05-05]", json!(2)),
    ];
    calendar.set_any(random, "/dayCount", &days);
    calendar
}

fn random_series(random: &mut Random, id: &'static str) -> Object {
    let mut series = Object::new("series", "id", id);
    // No worker runs in these tests, so another policy would skip every run but the first.
    series.set("overlap = 'allow'", "/overlap", json!("OVERLAP_ALLOW"));
    // With a common topic, a pruned and a new series could look like a rename.
    series.set(&format!("trigger.topic = 'pay-{id}'"), "/trigger/labels/managed-by", json!("billing"));
    let payloads = [
        ("", json!("")),
        ("trigger.payloadJson = { b = 1, a = 'secret' }", json!("eyJhIjoic2VjcmV0IiwiYiI6MX0=")),
        ("trigger.payloadText = \"secret'\\\"\\r\\n\"", json!("c2VjcmV0JyINCg==")),
        ("trigger.payloadBase64 = '/w=='", json!("/w==")),
    ];
    series.set_any(random, "/trigger/payload", &payloads);
    series.set_any(random, "/trigger/labels/팀 a.b", &[("", Value::Null), ("trigger.labels.'팀 a.b' = ''", json!(""))]);
    series.set_any(random, "/missed", &[("", json!("MISSED_LATEST")), ("missed = 'ALL'", json!("MISSED_ALL"))]);
    if random.below(6) == 0 {
        series.set_any(
            random,
            "/every",
            &[("cron = 'rate(2 days)'", json!("172800s")), ("every = '36h'", json!("129600s"))],
        );
        return series;
    }
    series.set("timeZone = 'asia/seoul'", "/timeZone", json!("Asia/Seoul"));
    match random.below(4) {
        0 => series.set(
            "rrule = 'FREQ=WEEKLY;BYDAY=MO,WE'\nstart = 2027-01-04T10:00:00",
            "/start",
            json!("2027-01-04T10:00"),
        ),
        1 => series.set("cron = '0  9 * * TUE'", "/cron", json!("0 9 * * TUE")),
        2 => series.set("cron = '0 18 */3 * *'", "/cron", json!("0 18 */3 * *")),
        _ => series.set("cron = '0 9 9,17,25 * *'", "/cron", json!("0 9 9,17,25 * *")),
    }
    if random.below(5) > 0 {
        let calendars = [
            ("calendars = ['office']", json!(["office"])),
            ("calendars = ['office', 'kr-holidays']", json!(["kr-holidays", "office"])),
        ];
        series.set_any(random, "/calendars", &calendars);
        let policies = [
            ("dayOff = 'skip'", json!("DAY_OFF_SKIP")),
            ("dayOff = 'next'", json!("DAY_OFF_NEXT")),
            ("dayOff = 'previous'", json!("DAY_OFF_PREVIOUS")),
        ];
        series.set_any(random, "/dayOff", &policies);
    }
    series
}
