//! Runs the executors' jobs for gifts and sales. A job is a series of steps, each of which is a call to the cluster, a
//! call to a provider, or a pause.

use std::time::Duration;

use bytes::Bytes;
use checkers::effects::Effect;
use checkers::gifts::history::Kind;
use checkers::history::Key;
use client::Error;
use commerce_rules::gift::{Gift, SendWork};
use commerce_rules::notification::{Channel, Notice, NotificationKind};
use commerce_rules::payment::{PayWork, RefundWork};
use commerce_rules::triggers;
use executor::Outcome;
use executor::engine::Event as Told;
use prost::Message as _;
use prost_types::Any;
use proto::v1;
use scheduler::reply::Reply as Answer;

use super::paying::Paying;
use super::provider::{Asker, ProviderResponse, Request, Sent};
use super::sending::{Finding, Sending};
use crate::events::{MS, Micros};
use crate::world::workloads::sales;
use crate::world::{About, Event, Response, Rpc, WorkerEvent, World};

/// A job in progress.
#[derive(Debug)]
pub struct Job {
    key: Key,
    generation: u64,
    /// The attempt number, counted from 1.
    pub attempt: u32,
    /// Whether the delivery is marked as the first.
    is_first: bool,
    /// The number of the current step. Responses to earlier steps are ignored.
    step: u64,
    pub task: Task,
}

/// The kind of a job, with its state.
#[derive(Debug)]
pub enum Task {
    /// Capture, query or refund a payment.
    Pay(Paying),
    /// Send a gift.
    Send(Sending),
    /// Find out whether a gift was sent.
    Find(Finding),
    /// Send a notification. The string names the job, and is part of the idempotency key. The channel is the first
    /// for which the executor has a provider.
    News(Box<Notice>, String, Option<Channel>),
    /// Approve or reject the order with this id, which was placed at this millisecond.
    Approve(String, u64),
    /// Record the event with this trigger id and name.
    Event(triggers::ParsedTriggerId, String),
}

/// The result of a step.
#[derive(Debug)]
pub enum Happened {
    /// The job has just started.
    Begun,
    /// The cluster responded to a command.
    Decided(Result<Box<commerce_rules::Reply>, Refused>),
    /// The cluster responded to a read.
    Read(Result<Option<Box<Gift>>, Refused>),
    /// A provider responded, or the request failed.
    Provided(ProviderResponse),
    /// The pause is over.
    Rested,
}

/// The error of a failed call to the cluster.
#[derive(Clone, Debug)]
pub struct Refused(pub String);

/// The next step of a job.
#[derive(Debug)]
pub enum Next {
    /// Send a command to the cluster.
    Command(Box<commerce_rules::CommandKind>),
    /// Read a gift from the cluster.
    Gift(String),
    /// Send a request to a provider.
    Provider(Request),
    /// Wait.
    Rest(Micros),
    /// Snooze the job, because a provider has throttled it.
    Throttled,
    /// End the job with this outcome.
    End(Outcome),
}

impl Next {
    /// Ends the job successfully, with a command as its result.
    pub fn report(kind: commerce_rules::CommandKind) -> Next {
        let value = super::encoded(kind).to_vec();
        Next::End(Outcome::Result(Any { type_url: "command".to_owned(), value }))
    }

    /// Ends the attempt with a retry, after `after` or else after the trigger's own backoff.
    pub fn again(error: &str, after: Option<Micros>) -> Next {
        Next::End(Outcome::Retry { error: error.to_owned(), after: after.map(Duration::from_micros) })
    }
}

/// Returns the task of a delivery, for an executor that has no provider for the `missing` channels.
fn task(delivery: &v1::Delivery, missing: Vec<Channel>) -> Option<Task> {
    let payload = || delivery.payload.clone();
    Some(match delivery.topic.as_str() {
        triggers::PAYMENT_CONFIRM_TOPIC => Task::Pay(Paying::Confirm(PayWork::decode(payload()).ok()?)),
        triggers::PAYMENT_QUERY_TOPIC => Task::Pay(Paying::Query(PayWork::decode(payload()).ok()?)),
        triggers::REMOTE_STEP_TOPIC => {
            Task::Pay(Paying::Wallet(commerce_rules::remote::Step::from_trigger(&delivery.id, &delivery.payload)?))
        }
        triggers::PAYMENT_REFUND_TOPIC | triggers::PARTIAL_REFUND_TOPIC => {
            Task::Pay(Paying::refund(RefundWork::decode(payload()).ok()?))
        }
        triggers::GIFT_SEND_TOPIC => {
            Task::Send(Sending::new(SendWork::decode(payload()).ok()?, delivery.attempt, missing))
        }
        triggers::GIFT_SEND_CHECK_TOPIC => Task::Find(Finding::new(SendWork::decode(payload()).ok()?, missing)),
        sales::APPROVAL_TOPIC => {
            let order =
                commerce_rules::subject::parse_sale_and_order(&triggers::parse_id(&delivery.id)?.subject)?.1.to_owned();
            Task::Approve(order, delivery.due.map(|due| due.seconds as u64 * 1_000 + due.nanos as u64 / 1_000_000)?)
        }
        super::EVENT_TOPIC => Task::Event(triggers::parse_id(&delivery.id)?, delivery.labels.get("event")?.clone()),
        topic if topic.starts_with("notify.") => {
            let notice = Box::new(Notice::decode(payload()).ok()?);
            let channel = notice.channels().find(|channel| !missing.contains(channel));
            Task::News(notice, format!("{}/{}", delivery.id, delivery.generation), channel)
        }
        _ => return None,
    })
}

impl World {
    /// Starts a job for a delivery. Returns false if the delivery is not for gifts or sales.
    pub fn begin_job(&mut self, worker: usize, work: u64, delivery: &v1::Delivery) -> bool {
        let Some(gifts) = self.gifts.as_ref().filter(|_| super::TOPICS.contains(&delivery.topic.as_str())) else {
            return false;
        };
        let Some(task) = task(delivery, gifts.provider.shop.missing_at(worker)) else {
            self.broke(format!("the payload of {} cannot be read", delivery.id));
            return true;
        };
        let key = Key::new(delivery.namespace.clone(), delivery.id.clone());
        let job = Job {
            key,
            generation: delivery.generation,
            attempt: delivery.attempt,
            is_first: delivery.first,
            step: 0,
            task,
        };
        self.workers[worker].jobs.insert(work, job);
        let hang = if self.quiet { 0 } else { self.swarm.hang_ppm };
        if !self.rng.chance(hang) {
            self.go_on(worker, work, Happened::Begun);
        }
        true
    }

    /// Continues a job with the result of a step, unless that step is stale.
    pub fn stepped(&mut self, worker: usize, work: u64, step: u64, what: Happened) {
        if self.workers[worker].jobs.get(&work).is_some_and(|job| job.step == step) {
            self.go_on(worker, work, what);
        }
    }

    fn go_on(&mut self, worker: usize, work: u64, what: Happened) {
        let boot = self.workers[worker].boot;
        let Some(mut job) = self.workers[worker].jobs.remove(&work) else { return };
        job.step += 1;
        let (step, attempt) = (job.step, job.attempt);
        let Some(gifts) = &mut self.gifts else { return };
        let next = match &mut job.task {
            Task::Pay(paying) => paying.next(attempt, job.is_first, what),
            Task::Send(sending) => {
                sending.next(gifts, &mut self.coverage, what, (self.epoch + self.queue.now()) / 1_000)
            }
            Task::Find(finding) => finding.next(gifts, attempt, what),
            Task::News(notice, name, Some(channel)) => news(notice, name, *channel, what),
            Task::News(_, _, None) => Next::End(Outcome::Fail { error: "no channel has a provider".to_owned() }),
            Task::Event(trigger, name) => {
                // The number of an event's trigger is the gift's version.
                gifts.events.insert((trigger.subject.clone(), trigger.number), name.clone());
                Next::End(Outcome::Success)
            }
            Task::Approve(order, placed_ms) => {
                let age_ms = ((self.epoch + self.queue.now()) / 1_000).saturating_sub(*placed_ms);
                self.sales.as_mut().expect("only sales have orders").approve(order, age_ms, &what)
            }
        };
        let asker = Asker { worker, boot, work, step };
        let end = match next {
            Next::End(outcome) => outcome,
            Next::Throttled => return self.throttle(worker, work),
            next => {
                self.workers[worker].jobs.insert(work, job);
                return self.ask(asker, next);
            }
        };
        if matches!(end, Outcome::Success | Outcome::Result(_)) {
            let (executor, at_us) = (self.workers[worker].name(), self.recorded_us());
            self.ledger.push(Effect { trigger: job.key, generation: job.generation, executor, at_us });
        }
        self.tell_worker(worker, Some(Told::Finished { work, outcome: end }));
    }

    fn throttle(&mut self, worker: usize, work: u64) {
        let (after, cause) = (Duration::from_secs(1).try_into().ok(), v1::SnoozeCause::Throttled.into());
        let snooze = v1::Snooze { after, reason: "throttled".to_owned(), cause, no_effect: false };
        self.report_work(worker, work, v1::delivery_outcome::Outcome::Snooze(snooze));
    }

    fn ask(&mut self, asker: Asker, next: Next) {
        let about = About::Work(asker);
        match next {
            Next::Command(kind) => {
                let business = scheduler::command::Business {
                    namespace: super::NAMESPACE.to_owned(),
                    body: super::encoded(*kind),
                };
                self.ask_cluster(about, Rpc::Decide(scheduler::command::CommandKind::Business(business)));
            }
            Next::Gift(id) => self.ask_cluster(about, Rpc::Gift(id)),
            Next::Provider(request) => self.ask_provider(asker, request),
            Next::Rest(pause) => {
                let at = self.now() + pause;
                let Asker { worker, boot, work, step } = asker;
                self.queue.at(at, Event::Worker(worker, boot, WorkerEvent::Rested(work, step)));
            }
            Next::Throttled | Next::End(_) => {}
        }
    }

    /// Calls the cluster for a job. Each executor has one extra caller per handler for this purpose.
    fn ask_cluster(&mut self, about: About, ask: Rpc) {
        let About::Work(asker) = about else { return };
        let first = self.swarm.callers + asker.worker * self.swarm.concurrency;
        let own = first..first + self.swarm.concurrency;
        let free = own.into_iter().find(|&clerk| !self.callers[clerk].is_calling());
        match free {
            Some(clerk) => self.begin_call(clerk, ask, about),
            // All callers are still busy, for example with calls from before the executor restarted.
            None => {
                let refused = Refused("no connection".to_owned());
                let answer = if matches!(ask, Rpc::Gift(_)) {
                    Happened::Read(Err(refused))
                } else {
                    Happened::Decided(Err(refused))
                };
                self.stepped(asker.worker, asker.work, asker.step, answer);
            }
        }
    }

    /// Passes the cluster's response to the job that made the call.
    pub fn cluster_answered(&mut self, asker: Asker, answer: Result<Response, Error>) {
        if self.workers[asker.worker].boot != asker.boot {
            return;
        }
        let what = match answer {
            Ok(Response::Gift(gift)) => Happened::Read(Ok(gift)),
            Ok(Response::Decided(Answer::Business(body))) => Happened::Decided(
                commerce_rules::Reply::decode(body).map(Box::new).map_err(|error| Refused(error.to_string())),
            ),
            Ok(other) => Happened::Decided(Err(Refused(format!("{other:?}")))),
            Err(error) => Happened::Decided(Err(Refused(error.to_string()))),
        };
        self.stepped(asker.worker, asker.work, asker.step, what);
    }
}

/// Returns the next step of a notification. If the provider does not respond, it may have accepted the message, so
/// the notification counts as sent.
fn news(notice: &Notice, name: &str, channel: Channel, what: Happened) -> Next {
    let has_link =
        matches!(notice.news(), NotificationKind::Arrived | NotificationKind::ExpiresSoon | NotificationKind::PassOn);
    let send = |link: Option<Bytes>| {
        let key = format!("{name}/{}", channel.name());
        Next::Provider(Request::Send(Sent { gift: notice.gift.clone(), kind: Kind::News, channel, link, key }))
    };
    match what {
        Happened::Begun if has_link => Next::Gift(notice.gift.clone()),
        Happened::Begun => send(None),
        Happened::Read(Ok(gift)) => {
            let link = gift.filter(|gift| gift.state().is_held_by_recipient()).and_then(|gift| gift.secrets?.link);
            // If the gift has ended, there is nothing to notify about.
            link.map_or(Next::End(Outcome::Success), |link| send(Some(link.hash)))
        }
        Happened::Read(Err(Refused(why))) | Happened::Decided(Err(Refused(why))) => Next::again(&why, None),
        Happened::Provided(ProviderResponse::Accepted | ProviderResponse::Nothing) => Next::End(Outcome::Success),
        Happened::Provided(ProviderResponse::Rejected) => {
            Next::End(Outcome::Fail { error: "no channel takes it".to_owned() })
        }
        Happened::Provided(ProviderResponse::Throttled) => Next::Throttled,
        Happened::Provided(_) | Happened::Decided(Ok(_)) | Happened::Rested => Next::again("later", Some(200 * MS)),
    }
}
