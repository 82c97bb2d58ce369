//! The options of `bosingak series put` and `series preview`, and their conversion to requests.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, ValueEnum};
use proto::series::v1::{self, PreviewSeriesRequest, PutSeriesRequest, Series, Template, series};
use proto::v1::{LocalTimePolicy, Priority, RetryPolicy};

use crate::common::failure::Failure;
use crate::common::{ConfirmOption, duration};
use crate::scheduling::retry::RetryOptions;
use crate::scheduling::trigger::list::{label_map, parse_label};
use crate::scheduling::trigger::schedule::{PriorityOption, read_file_or_stdin};

/// The recurrence rule of a series.
#[derive(Args)]
struct RuleOptions {
    /// A cron rule of minute, hour, day, month and weekday, as in "30 9 * * MON-FRI", or a rule of Spring, Quartz or
    /// EventBridge.
    #[arg(long, value_name = "RULE", requires = "zone")]
    cron: Option<String>,
    /// The dialect of --cron. It is needed only if the rule has more than one meaning.
    #[arg(long, value_enum, ignore_case = true, conflicts_with_all = ["every", "rrule"])]
    dialect: Option<Dialect>,
    /// A fixed interval in whole seconds, as in 90s or 6h. It counts from --start, or without that from 1970-01-01 UTC.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    every: Option<Duration>,
    /// An RFC 5545 recurrence rule, as in "FREQ=WEEKLY;INTERVAL=2;BYDAY=WE". It may have FREQ (DAILY to YEARLY),
    /// INTERVAL, BYDAY, BYMONTHDAY, BYMONTH, BYSETPOS, WKST, and COUNT or UNTIL. RSCALE=DANGI and SKIP select Korean
    /// lunar dates. Needs --zone and --start, and SKIP if some months or years lack its date.
    #[arg(long, value_name = "RULE", requires_all = ["zone", "start"])]
    rrule: Option<String>,
    /// The time zone of the rule, as in Asia/Seoul.
    #[arg(long, visible_alias = "time-zone")]
    zone: Option<String>,
    /// The earliest local time at which the series runs, as in 2027-01-06T14:00. Needs --zone. It also sets the time of
    /// day of --rrule.
    #[arg(long, value_name = "TIME")]
    start: Option<String>,
    /// The policy for a local time that a clock change skips or repeats.
    #[arg(long, value_enum, value_name = "POLICY", default_value_t = ClockChangePolicy::Compatible)]
    clock_change: ClockChangePolicy,
    /// A calendar whose days are days off, as in kr-holidays. Can be repeated.
    #[arg(long = "calendar", value_name = "ID")]
    calendars: Vec<String>,
    /// The policy for an occurrence on a day off. With --calendar or --weekend, the default is skip. A rule that is
    /// rarer than weekly has no default.
    #[arg(long, value_enum, value_name = "POLICY", ignore_case = true)]
    day_off: Option<DayOffPolicy>,
    /// The weekdays that are days off, as in SAT,SUN, or none. The default is none with skip, and otherwise SAT,SUN.
    #[arg(long, value_name = "DAYS")]
    weekend: Option<String>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Dialect {
    /// Five fields, as in crontab.
    Unix,
    /// Six fields that begin with the second, as in @Scheduled.
    Spring,
    /// Six or seven fields that begin with the second. Sunday is 1.
    Quartz,
}

#[derive(Clone, Copy, ValueEnum)]
enum DayOffPolicy {
    /// The occurrence does not run.
    Skip,
    /// It runs on the next business day.
    Next,
    /// It runs on the previous business day.
    Previous,
}

#[derive(Clone, Copy, ValueEnum)]
enum ClockChangePolicy {
    /// A skipped time runs later, a repeated one the first time.
    Compatible,
    /// A skipped time runs earlier, a repeated one the first time.
    Earlier,
    /// A skipped time runs later, a repeated one the second time.
    Later,
    /// Neither runs.
    Reject,
}

#[derive(Clone, Copy, ValueEnum)]
enum MissedPolicy {
    /// Only the latest runs. But a frequent series keeps a job that waits for its first attempt.
    Latest,
    /// No attempt starts more than 60 s late.
    None,
    /// All run, oldest first, up to 1,000 in a row.
    All,
}

#[derive(Clone, Copy, ValueEnum)]
enum OverlapPolicy {
    /// The occurrence does not run.
    Skip,
    /// The occurrence waits, and a newer one replaces it.
    #[value(alias = "buffer_one")]
    BufferOne,
    /// The occurrence runs concurrently.
    Allow,
}

#[derive(Args)]
#[command(group(ArgGroup::new("subject").required(true).args(["id", "cron", "every", "rrule"])))]
pub struct PreviewOptions {
    /// The id of a stored series.
    #[arg(conflicts_with_all = ["zone", "start", "clock_change", "dialect", "calendars", "day_off", "weekend"])]
    id: Option<String>,
    #[command(flatten)]
    rule: RuleOptions,
    /// Starts at this time instead of now: a local time in the zone of the rule, or RFC 3339.
    #[arg(long, value_name = "TIME")]
    from: Option<String>,
    /// The number of occurrences to list.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    count: u32,
}

#[derive(Args)]
#[command(group(ArgGroup::new("subject").required(true).args(["cron", "every", "rrule"])))]
pub struct PutOptions {
    /// The id of the series: 1 to 64 printable ASCII characters without spaces and braces.
    id: String,
    /// The topic of the triggers that the series schedules.
    #[arg(long)]
    topic: String,
    #[command(flatten)]
    rule: RuleOptions,
    /// The policy for occurrences during an outage of the cluster or the workers.
    #[arg(long, value_enum, value_name = "POLICY", ignore_case = true, default_value_t = MissedPolicy::Latest)]
    missed: MissedPolicy,
    /// The policy for an occurrence that is due while a worker runs the previous job.
    #[arg(long, value_enum, value_name = "POLICY", ignore_case = true, default_value_t = OverlapPolicy::Skip)]
    overlap: OverlapPolicy,
    /// The payload for the executor, as text.
    #[arg(long, value_name = "TEXT", group = "what")]
    payload: Option<String>,
    /// Reads the payload from a file; - is standard input.
    #[arg(long, value_name = "FILE", group = "what")]
    payload_file: Option<PathBuf>,
    /// A label for the triggers, as in customer=42. Can be repeated.
    #[arg(short = 'l', long = "label", value_name = "KEY=VALUE", value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// The key that determines which executor gets the triggers.
    #[arg(long)]
    shard_key: Option<String>,
    /// The priority within the topic.
    #[arg(long, value_enum)]
    priority: Option<PriorityOption>,
    #[command(flatten)]
    retry: RetryOptions,
    /// A W3C trace context, which is passed to the executor.
    #[arg(long, value_name = "TEXT")]
    traceparent: Option<String>,
    /// Fails if the stored version differs from this one.
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "VERSION")]
    expected: u64,
    #[command(flatten)]
    pub confirm: ConfirmOption,
}

impl RuleOptions {
    fn into_series(self) -> Series {
        let every = self.every.map(|every| series::Rule::Every(duration::to_proto(every)));
        let clock_change = match self.clock_change {
            ClockChangePolicy::Compatible => LocalTimePolicy::Compatible,
            ClockChangePolicy::Earlier => LocalTimePolicy::Earlier,
            ClockChangePolicy::Later => LocalTimePolicy::Later,
            ClockChangePolicy::Reject => LocalTimePolicy::Reject,
        };
        let dialect = match self.dialect {
            None => v1::CronDialect::Unspecified,
            Some(Dialect::Unix) => v1::CronDialect::Unix,
            Some(Dialect::Spring) => v1::CronDialect::Spring,
            Some(Dialect::Quartz) => v1::CronDialect::Quartz,
        };
        let day_off = match self.day_off {
            None => v1::DayOff::Unspecified,
            Some(DayOffPolicy::Skip) => v1::DayOff::Skip,
            Some(DayOffPolicy::Next) => v1::DayOff::Next,
            Some(DayOffPolicy::Previous) => v1::DayOff::Previous,
        };
        Series {
            cron_dialect: dialect.into(),
            calendars: self.calendars,
            day_off: day_off.into(),
            weekend: self.weekend.unwrap_or_default(),
            rule: self.cron.map(series::Rule::Cron).or(every).or(self.rrule.map(series::Rule::Rrule)),
            time_zone: self.zone.unwrap_or_default(),
            start: self.start.unwrap_or_default(),
            clock_change: clock_change.into(),
            ..Series::default()
        }
    }
}

impl PreviewOptions {
    pub fn into_request(self) -> PreviewSeriesRequest {
        PreviewSeriesRequest {
            series: self.id.is_none().then(|| self.rule.into_series()),
            id: self.id.unwrap_or_default(),
            from_time: self.from.unwrap_or_default(),
            count: self.count,
            ..Default::default()
        }
    }
}

impl PutOptions {
    pub fn into_request(self) -> Result<PutSeriesRequest, Failure> {
        let payload = match &self.payload_file {
            Some(file) => read_file_or_stdin(file, "--payload-file")?,
            None => self.payload.unwrap_or_default().into(),
        };
        let trigger = Template {
            topic: self.topic,
            shard_key: self.shard_key.unwrap_or_default(),
            payload,
            labels: label_map(&self.labels)?,
            priority: self.priority.map_or(Priority::Unspecified, Priority::from).into(),
            retry: self.retry.policy_if_given().filter(|retry| *retry != RetryPolicy::default()),
            // Only responses set this, for a payload that the node cannot decrypt.
            unreadable: false,
        };
        let mut series = Series { id: self.id, trigger: Some(trigger), ..self.rule.into_series() };
        series.set_missed(match self.missed {
            MissedPolicy::Latest => v1::Missed::Latest,
            MissedPolicy::None => v1::Missed::None,
            MissedPolicy::All => v1::Missed::All,
        });
        series.set_overlap(match self.overlap {
            OverlapPolicy::Skip => v1::Overlap::Skip,
            OverlapPolicy::BufferOne => v1::Overlap::BufferOne,
            OverlapPolicy::Allow => v1::Overlap::Allow,
        });
        let traceparent = self.traceparent.unwrap_or_default();
        Ok(PutSeriesRequest {
            series: Some(series),
            expected_version: self.expected,
            traceparent,
            ..Default::default()
        })
    }
}
