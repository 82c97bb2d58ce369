//! One in-memory partition with one series and a manual clock. The tests act as caller, leader and executor.

use business::Refusal;
use business::calendar::{self, CalendarBusiness};
use business::series::{
    self, AdvanceSeries, Command, CommandKind, Date, Exclude, NotRunReason, PutSeries, ReplaceWork, Replacement, Rule,
    Series, SeriesBusiness,
};
use commerce_rules::AllBusinesses;
use node::error::Error;
use node::time::zones::TimeZones;
use prost::Message;
use proto::series::v1;
use scheduler::command::{self, Business, CommandKind as Proposed, Complete, DeliveryRef, Entry};
use scheduler::machine::{FEATURE_LEVEL, Machine};
use scheduler::memory::MemoryStore;
use scheduler::read::{self, TriggerView};
use scheduler::reply::{Refusal as Refused, Reply, TriggerStatus};
use scheduler::upgrade::LEVEL_0_8;
use services::series::{
    CalendarSnapshot, RuleWithDaysOff, depends_on_previous_job, edit, parse_settings, plan, replacement_by_date,
};

use super::ms;

pub const NAMESPACE: &str = "shop";

pub struct World {
    machine: Machine<AllBusinesses>,
    feature_level: u32,
    pub store: MemoryStore,
    pub now: u64,
    /// The duration of each job, in seconds.
    pub work_s: u64,
    /// The triggers that the series scheduled, in their initial state.
    pub runs: Vec<TriggerView>,
    /// The running jobs, each with its end time.
    running: Vec<(u64, TriggerView)>,
    /// False while no worker takes new jobs.
    pub has_workers: bool,
    /// The number of completed timers.
    pub timers: u32,
    /// The calendars as the leader's build sees them, if its built-in holidays differ from this build's.
    leader_calendars: Option<CalendarSnapshot>,
}

/// Parses a time in February 2027 in Seoul, such as `15T09:00`, or one with its own year and month.
pub fn at(time: &str) -> u64 {
    ms(&format!("{}{time}+09:00", if time.contains('-') { "" } else { "2027-02-" }))
}

pub fn report(trigger: &TriggerView) -> Option<DeliveryRef> {
    let (namespace, id, generation) = (NAMESPACE.to_owned(), trigger.id.clone(), trigger.generation.number());
    Some(DeliveryRef { namespace, id, generation, attempt: 1, ..DeliveryRef::default() })
}

fn body(kind: CommandKind) -> bytes::Bytes {
    let command = Command { series: "job".into(), kind: Some(kind) };
    node::partition::commands::encode_business_command::<SeriesBusiness>(&command)
}

impl World {
    /// Creates a partition, and puts the series at `time`.
    pub fn with(series: v1::Series, time: &str) -> World {
        World::at_level(FEATURE_LEVEL, series, time)
    }

    /// Works like [`World::with`], in a partition with this feature level.
    pub fn at_level(feature_level: u32, series: v1::Series, time: &str) -> World {
        let (machine, store, now) = (Machine::new(AllBusinesses), MemoryStore::default(), at(time));
        let (runs, running) = (Vec::new(), Vec::new());
        let mut world = World {
            machine,
            feature_level,
            store,
            now,
            work_s: 10,
            runs,
            running,
            has_workers: true,
            timers: 0,
            leader_calendars: None,
        };
        world.put(series);
        world
    }

    /// Applies one entry, and verifies that the series has exactly one timer afterwards.
    pub fn apply(&mut self, kind: Option<Proposed>) -> Option<Reply> {
        let commands = kind.into_iter().map(|kind| command::Command { kind: Some(kind) }).collect();
        let entry = Entry { time: self.now, commands, feature_level: self.feature_level }.encode_to_vec().into();
        let index = self.machine.applied_index() + 1;
        let mut applied = self.store.apply(&mut self.machine, index, entry).expect("no halt");
        series::verify(&self.store, &mut |problem| panic!("{problem:?}")).expect("read");
        applied.replies.pop()
    }

    /// Applies a series command. Returns `true` if it changed nothing.
    pub fn ask(&mut self, kind: CommandKind) -> Result<bool, Refusal> {
        match self.apply(Some(Proposed::Business(Business { namespace: NAMESPACE.into(), body: body(kind) }))) {
            Some(Reply::Business(body)) => Ok(commerce_rules::Reply::decode(body).expect("a reply").replayed),
            Some(Reply::Refused(Refused::Business(body))) => Err(Refusal::decode(body).expect("a refusal")),
            other => panic!("answered {other:?}"),
        }
    }

    fn calendar(&self, rule: &Rule) -> RuleWithDaysOff {
        let snapshot = CalendarSnapshot::read(&self.store, NAMESPACE, rule).expect("read");
        RuleWithDaysOff::from_rule(rule, &TimeZones::bundled())
            .expect("a rule")
            .with_named_calendars(self.leader_calendars.clone().unwrap_or(snapshot))
    }

    /// Applies a command to the built-in calendar.
    pub fn apply_calendar(&mut self, kind: calendar::CommandKind) {
        let command = calendar::Command { id: calendar::KOREAN_HOLIDAYS_ID.into(), kind: Some(kind) };
        let reply =
            self.apply(Some(node::partition::commands::wrap_business_command::<CalendarBusiness>(NAMESPACE, &command)));
        assert!(matches!(reply, Some(Reply::Business(_))), "{reply:?}");
    }

    /// Changes the built-in calendar, and moves the timer as a leader does.
    pub fn change_calendar(&mut self, kind: calendar::CommandKind) {
        self.apply_calendar(kind);
        self.move_timer();
    }

    /// Begins the term of a leader that sees these calendars, or else the stored ones.
    pub fn change_leader(&mut self, calendars: Option<CalendarSnapshot>) {
        self.leader_calendars = calendars;
        self.move_timer();
    }

    fn move_timer(&mut self) {
        let series = self.series();
        if let Some(moved) = plan::move_next_date_command(&series, &self.calendar(&series.settings.rule), self.now) {
            assert_eq!(self.ask(CommandKind::MoveNextDate(moved)), Ok(false));
        }
    }

    /// Returns the put command that a leader would propose for this series now.
    pub fn putting(&self, series: v1::Series, expected_version: u64) -> CommandKind {
        let (put, _) = self.plan_put(series, expected_version).expect("a valid edit");
        CommandKind::Put(Box::new(put))
    }

    /// Works like [`World::putting`], and also returns the warnings.
    pub fn plan_put(&self, series: v1::Series, expected_version: u64) -> Result<(PutSeries, Vec<String>), Error> {
        let settings = parse_settings(series, &TimeZones::bundled()).expect("a series");
        let new_rule = self.calendar(&settings.rule);
        let stored = self.find();
        let mut put = plan::put_command(settings, expected_version, &new_rule, self.now);
        let warnings =
            edit::add_rule_change(&mut put, &new_rule, stored.as_ref(), &|rule| Ok(Some(self.calendar(rule))))?;
        Ok((put, warnings))
    }

    pub fn put(&mut self, series: v1::Series) -> bool {
        self.ask(self.putting(series, 0)).expect("put")
    }

    pub fn exclude(&mut self, time: &str, undo: bool) -> Result<bool, Refusal> {
        let date = Date { local_time: format!("2027-02-{time}"), due_ms: at(time), ..Date::default() };
        self.ask(CommandKind::Exclude(Exclude { date, undo, ..Exclude::default() }))
    }

    /// Returns the dates up to `end` that the series has not handled.
    pub fn unhandled_dates_until(&self, end: u64) -> Vec<Date> {
        let series = self.series();
        let calendar = self.calendar(&series.settings.rule);
        plan::all_unhandled_dates(&series, &calendar, self.now).take_while(|date| date.due_ms <= end).collect()
    }

    pub fn find(&self) -> Option<Series> {
        series::get(&self.store, NAMESPACE, "job").expect("read")
    }

    pub fn series(&self) -> Series {
        self.find().expect("the series")
    }

    pub fn trigger(&self, id: &str) -> Option<TriggerView> {
        read::get_trigger(&self.store, NAMESPACE, id).expect("read")
    }

    pub fn timer(&self) -> Option<TriggerView> {
        self.trigger(&self.find()?.timer_id)
    }

    /// Returns the completion that a leader would propose for the timer now.
    pub fn completion(&self) -> Proposed {
        let calendar = self.calendar(&self.series().settings.rule);
        self.completion_with(plan::advance_command(&self.series(), &calendar, self.now))
    }

    pub fn completion_with(&self, occur: AdvanceSeries) -> Proposed {
        let report = report(&self.timer().expect("a timer"));
        Proposed::Complete(Complete {
            delivery: report,
            business_command: body(CommandKind::Advance(Box::new(occur))),
            ..Complete::default()
        })
    }

    /// Handles the timer as a leader does: it first replaces a previous job that only waits.
    fn fire_timer(&mut self) {
        let series = self.series();
        let mut advance = plan::advance_command(&series, &self.calendar(&series.settings.rule), self.now);
        if self.feature_level >= LEVEL_0_8
            && depends_on_previous_job(&series, &advance)
            && let Some(job) = self.waiting_job()
        {
            match replacement_by_date(&series, &advance, &job, self.now) {
                Some(replacement) => {
                    self.ask(CommandKind::ReplaceWork(self.replacing(&job, replacement))).expect("replaced");
                }
                None => advance.waiting_work_id = job.id,
            }
        }
        self.complete(self.completion_with(advance));
    }

    /// Returns the latest job if it has not ended, and no worker runs it.
    pub fn waiting_job(&self) -> Option<TriggerView> {
        let job = self.trigger(&self.series().latest_work_trigger_id)?;
        let is_running = self.running.iter().any(|(_, running)| running.id == job.id);
        let has_ended = !matches!(job.state, TriggerStatus::Scheduled | TriggerStatus::Fired | TriggerStatus::Retrying);
        (!is_running && !has_ended).then_some(job)
    }

    /// Returns the command of a leader that withholds this job.
    pub fn replacing(&self, job: &TriggerView, replacement: Replacement) -> ReplaceWork {
        ReplaceWork {
            work_id: job.id.clone(),
            dates_revision: self.series().dates_revision,
            replacement: replacement.into(),
            withheld_due_ms: job.position.due.as_millis(),
            withheld_generation: job.position.generation.number(),
        }
    }

    /// Lets workers take the waiting job, and all later ones.
    pub fn start_workers(&mut self) {
        self.has_workers = true;
        if let Some(job) = self.waiting_job() {
            self.running.push((self.now + self.work_s * 1_000, job));
        }
    }

    /// Applies the completion of a timer, and starts the job that it scheduled.
    pub fn complete(&mut self, completion: Proposed) {
        let before = self.series().latest_work_trigger_id;
        let reply = self.apply(Some(completion));
        assert!(matches!(reply, Some(Reply::OutcomeDecided(_))), "{reply:?}");
        self.timers += 1;
        if let Some(work) = self
            .find()
            .filter(|series| series.latest_work_trigger_id != before)
            .and_then(|it| self.trigger(&it.latest_work_trigger_id))
        {
            if self.has_workers {
                self.running.push((self.now + self.work_s * 1_000, work.clone()));
            }
            self.runs.push(work);
        }
    }

    /// Advances to `time`. Completes timers and jobs when they are due, or immediately if they are overdue.
    pub fn until(&mut self, time: &str) {
        self.until_ms(at(time));
    }

    pub fn until_ms(&mut self, end: u64) {
        loop {
            let timer = self.timer().map(|timer| timer.due.as_millis());
            let work = self.running.first().map(|(ends, _)| *ends);
            let Some(next) = timer.into_iter().chain(work).min().filter(|next| *next <= end) else { break };
            self.now = self.now.max(next);
            if work == Some(next) {
                let report = report(&self.running.remove(0).1);
                self.apply(Some(Proposed::Complete(Complete { delivery: report, ..Complete::default() })));
            } else {
                self.fire_timer();
            }
        }
        self.now = end;
    }

    /// Advances to `time` without applying any entry, as during an outage.
    pub fn away_until(&mut self, time: &str) {
        self.now = at(time);
    }

    /// Returns the dates that ran, in the format of [`at`].
    pub fn ran(&self) -> Vec<&str> {
        self.runs.iter().map(|work| work.id.trim_start_matches("bosingak.series.{job}.2027-02-")).collect()
    }

    /// Returns the times at which the jobs were scheduled.
    pub fn starts(&self) -> Vec<u64> {
        self.runs.iter().map(|work| work.first_scheduled_at.as_millis()).collect()
    }

    /// Returns the dates that did not run for this reason.
    pub fn not_run(&self, why: NotRunReason) -> Vec<String> {
        let listed = self.series().recent_not_run_dates.into_iter().filter(|one| one.why() == why);
        listed.map(|one| one.date.local_time.replace("2027-02-", "")).collect()
    }
}
