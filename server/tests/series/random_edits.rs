//! The invariant of series: under random edits, pauses, exclusions, days off and outages, each period has exactly one
//! occurrence. That runs, is excluded, passes in a pause, is on a day off or becomes a dead letter.
//!
//! The leader's calculation and apply are the real ones. The checker knows nothing about how an edit is decided: it only
//! collects the occurrences that the series has dealt with, and counts them by period.

use std::collections::{BTreeMap, BTreeSet};

use business::series::{CommandKind, Date, Exclude, NotRunReason, PutSeries, Resume, State};
use fuzz::Random;
use jiff::civil;
use proto::series::v1::{DayOff, Missed, Series};
use scheduler::reply::TriggerStatus;
use services::series::Period;

use super::job;
use super::world::World;

const HOUR_MS: u64 = 3_600_000;
/// Their days differ by up to 19 hours, and New York changes its clocks in March.
const ZONES: [&str; 4] = ["Asia/Seoul", "Asia/Ho_Chi_Minh", "America/New_York", "Pacific/Honolulu"];
const STEP_COUNT: usize = 60;
/// A series lists the newest 32 occurrences that did not run, so the checker must look before there are more.
const PAUSE_STEPS_MAX: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Ran,
    Excluded,
    Paused,
    DayOff,
    DeadLetter,
    /// It was dropped, and left no dead letter.
    Lost,
}

/// The edits of one history change either the rule or the zone. An edit of both can move the names of all runs to other
/// days, which this checker cannot count. `edits.rs` tests that case.
#[derive(Clone)]
enum Edits {
    RulesIn(&'static str),
    ZonesOf(String),
}

/// Damages the leader's decision on an edit.
type PlantedBug = fn(&mut PutSeries);

/// `SEEDS=2000` makes a longer search.
#[test]
fn each_period_has_exactly_one_occurrence() {
    let seed_count = std::env::var("SEEDS").map_or(20, |count| count.parse().expect("a number"));
    let mut seen = BTreeSet::new();
    for seed in 0..seed_count {
        let history = History::play(seed, |_| {});
        if let Err(violation) = history.check() {
            panic!("seed {seed}: {violation}, after\n{}", history.steps.join("\n"));
        }
        seen.extend(history.outcomes.into_values());
    }
    assert!(
        seen.is_superset(&[Outcome::Excluded, Outcome::Paused, Outcome::DayOff, Outcome::DeadLetter].into()),
        "{seen:?}"
    );
}

#[test]
fn the_checker_finds_planted_bugs() {
    let bugs: [(&str, PlantedBug); 4] = [
        ("a new rule applies at once", |put| put.rule_change = None),
        ("the last date is forgotten", |put| change_handover(put, |handover| handover.last_date_name.clear())),
        ("no old date stays", |put| change_handover(put, |handover| handover.dates.clear())),
        ("exclusions are lost", |put| change_handover(put, |handover| handover.excluded_dates.clear())),
    ];
    for (name, bug) in bugs {
        assert!((0..40).any(|seed| History::play(seed, bug).check().is_err()), "not found: {name}");
    }
}

fn change_handover(put: &mut PutSeries, change: fn(&mut business::series::Handover)) {
    if let Some(handover) = put.rule_change.as_mut().and_then(|rule_change| rule_change.handover.as_mut()) {
        change(handover);
    }
}

/// A series whose rules all have the same period, and what has happened to it.
struct History {
    world: World,
    random: Random,
    period: Period,
    edits: Edits,
    planted_bug: PlantedBug,
    steps_in_pause: usize,
    /// The names of the dates that a resume with `catch_up` has made due. They may be dropped without a dead letter.
    names_in_pauses: BTreeSet<String>,
    /// By their first days.
    excluded_periods: BTreeSet<civil::Date>,
    /// By the names of the occurrences.
    outcomes: BTreeMap<String, Outcome>,
    steps: Vec<String>,
}

impl History {
    fn play(seed: u64, planted_bug: PlantedBug) -> History {
        let mut random = Random::new(seed);
        let period = random.pick(&[Period::Day, Period::Day, Period::Week, Period::Month]);
        let edits = match random.below(3) {
            0 => Edits::ZonesOf(random_rule(&mut random, period)),
            _ => Edits::RulesIn(random.pick(&ZONES)),
        };
        let first = random_series(&mut random, period, &edits);
        let mut history = History {
            steps: vec![describe(&first)],
            world: World::with(first, "01T00:00"),
            random,
            period,
            edits,
            planted_bug,
            steps_in_pause: 0,
            names_in_pauses: BTreeSet::new(),
            excluded_periods: BTreeSet::new(),
            outcomes: BTreeMap::new(),
        };
        // Before the first occurrence, a period may rightly have none.
        history.run_for(2 * history.period_ms());
        for _ in 0..STEP_COUNT {
            history.take_random_step();
        }
        history.resume(false);
        history.run_for(3 * history.period_ms());
        history
    }

    fn take_random_step(&mut self) {
        if self.world.series().state() == State::Paused {
            self.steps_in_pause += 1;
            if self.steps_in_pause == PAUSE_STEPS_MAX || self.random.below(4) == 0 {
                let catch_up = self.random.below(2) == 0;
                return self.resume(catch_up);
            }
        }
        let duration_ms = self.random.below((self.period_ms() / 60_000) as usize) as u64 * 60_000;
        match self.random.below(12) {
            0..=2 => self.edit(),
            3 => self.mistype_and_correct(),
            4 => self.edit_while_time_passes(duration_ms),
            5 => self.exclude(),
            6 => {
                self.log("pause");
                self.world.ask(CommandKind::Pause(())).expect("paused");
            }
            7 => {
                // The next step comes before the leader has handled the due dates.
                self.world.now += 3 * duration_ms;
                self.log("an outage ends");
            }
            8 => {
                self.world.has_workers = false;
                self.run_for(3 * duration_ms);
                self.world.start_workers();
                self.log("an outage of the workers ends");
            }
            _ => self.run_for(duration_ms),
        }
    }

    fn run_for(&mut self, duration_ms: u64) {
        self.world.until_ms(self.world.now + duration_ms);
        self.log("time has passed");
        self.collect_outcomes();
    }

    fn edit(&mut self) {
        let series = random_series(&mut self.random, self.period, &self.edits);
        let put = self.plan_put(&series);
        self.world.ask(put).expect("put");
    }

    fn mistype_and_correct(&mut self) {
        let mistyped = job(self.random.pick(&["* 9 25 * *", "0 9 25 1 *", "0 9 5 */3 *"]), "Asia/Seoul");
        // A frequent rule is rejected if it would lose an exclusion.
        if let Ok((put, _)) = self.world.plan_put(mistyped.clone(), 0) {
            self.log(&format!("mistype {}", describe(&mistyped)));
            self.world.ask(CommandKind::Put(Box::new(put))).expect("put");
        }
        self.edit();
    }

    /// The series advances between the leader's calculation and apply. A leader calculates an ignored put again.
    fn edit_while_time_passes(&mut self, duration_ms: u64) {
        let series = random_series(&mut self.random, self.period, &self.edits);
        let put = self.plan_put(&series);
        self.run_for(duration_ms / 4);
        if self.world.ask(put).expect("put") {
            let put = self.plan_put(&series);
            self.world.ask(put).expect("put");
        }
        self.log("the put is applied");
    }

    fn plan_put(&mut self, series: &Series) -> CommandKind {
        let (mut put, warnings) = self.world.plan_put(series.clone(), 0).expect("a valid edit");
        self.log(&format!("put {}: {warnings:?}", describe(series)));
        (self.planted_bug)(&mut put);
        CommandKind::Put(Box::new(put))
    }

    fn exclude(&mut self) {
        let now = self.world.now;
        let dates = self.world.unhandled_dates_until(now + 3 * self.period_ms());
        let future: Vec<&Date> = dates.iter().filter(|date| date.due_ms > now).collect();
        let Date { local_time, due_ms, .. } = self.random.pick(&future).clone();
        self.log(&format!("exclude {local_time}"));
        self.excluded_periods.insert(self.period_of(&local_time));
        let date = Date { local_time, due_ms, ..Date::default() };
        self.world.ask(CommandKind::Exclude(Exclude { date, ..Exclude::default() })).expect("excluded");
    }

    fn resume(&mut self, catch_up: bool) {
        if self.world.series().state() != State::Paused {
            return;
        }
        self.log(&format!("resume, catch_up = {catch_up}"));
        for date in self.world.unhandled_dates_until(self.world.now) {
            if catch_up {
                self.names_in_pauses.insert(date.local_time);
            } else {
                self.outcomes.insert(date.local_time, Outcome::Paused);
            }
        }
        self.steps_in_pause = 0;
        self.world.ask(CommandKind::Resume(Resume { catch_up })).expect("resumed");
    }

    fn collect_outcomes(&mut self) {
        for not_run in self.world.series().recent_not_run_dates {
            let name = &not_run.date.local_time;
            let job = self.world.trigger(&format!("bosingak.series.{{job}}.{name}"));
            let outcome = match not_run.why() {
                NotRunReason::Excluded => Outcome::Excluded,
                NotRunReason::DayOff => Outcome::DayOff,
                _ if job.is_some_and(|job| job.state == TriggerStatus::DeadLettered) => Outcome::DeadLetter,
                _ if self.names_in_pauses.contains(name) => Outcome::Paused,
                _ => Outcome::Lost,
            };
            self.outcomes.entry(name.clone()).or_insert(outcome);
        }
    }

    fn check(&self) -> Result<(), String> {
        let runs =
            self.world.runs.iter().map(|job| (job.id.trim_start_matches("bosingak.series.{job}."), Outcome::Ran));
        let others = self.outcomes.iter().map(|(name, outcome)| (name.as_str(), *outcome));
        let mut by_period: BTreeMap<civil::Date, Vec<(&str, Outcome)>> = BTreeMap::new();
        for (name, outcome) in runs.chain(others) {
            by_period.entry(self.period_of(name)).or_default().push((name, outcome));
        }

        let mut previous_period = None;
        for (period, occurrences) in &by_period {
            let period_before = self.period.first_day(period.yesterday().expect("a day"));
            if previous_period.is_some_and(|previous| previous != period_before) {
                return Err(format!("the period of {period_before} has no occurrence"));
            }
            previous_period = Some(*period);

            let is_excluded = self.excluded_periods.contains(period);
            let is_right = match occurrences[..] {
                [(_, Outcome::Paused)] => true,
                [(_, Outcome::Excluded)] => is_excluded,
                [(_, Outcome::Ran | Outcome::DayOff | Outcome::DeadLetter)] => !is_excluded,
                _ => false,
            };
            if !is_right {
                return Err(format!("the period of {period} has {occurrences:?}; excluded: {is_excluded}"));
            }
        }
        Ok(())
    }

    fn period_of(&self, name: &str) -> civil::Date {
        self.period.first_day(name[..10].parse().expect("a day"))
    }

    fn period_ms(&self) -> u64 {
        let days = match self.period {
            Period::Day => 1,
            Period::Week => 7,
            Period::Month => 31,
            Period::Year => 366,
        };
        days * 24 * HOUR_MS
    }

    fn log(&mut self, step: &str) {
        let now = jiff::Timestamp::from_millisecond(self.world.now.cast_signed()).expect("a time");
        self.steps.push(format!("{now} {step}"));
    }
}

/// Returns a cron rule with one date in each period.
fn random_rule(random: &mut Random, period: Period) -> String {
    let hour = random.below(24);
    match period {
        Period::Day => format!("0 {hour} * * *"),
        Period::Week => format!("0 {hour} * * {}", random.below(7)),
        Period::Month | Period::Year => format!("0 {hour} {} * *", 1 + random.below(28)),
    }
}

fn random_series(random: &mut Random, period: Period, edits: &Edits) -> Series {
    let mut series = match edits {
        Edits::RulesIn(zone) => job(&random_rule(random, period), zone),
        Edits::ZonesOf(rule) => job(rule, random.pick(&ZONES)),
    };
    series.set_missed(random.pick(&[Missed::Latest, Missed::Latest, Missed::All, Missed::None]));
    if random.below(3) == 0 {
        series.weekend = "SAT,SUN".into();
        series.set_day_off(random.pick(&[DayOff::Skip, DayOff::Next, DayOff::Previous]));
    }
    series
}

fn describe(series: &Series) -> String {
    format!("{:?} in {}, {:?}, {:?}", series.rule, series.time_zone, series.missed(), series.day_off())
}
