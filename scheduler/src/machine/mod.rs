//! The replicated state machine: applies log entries, and produces row changes and replies.
//!
//! For any input bytes, an entry is either applied or halts the replica with a reason. It is never skipped.
//!
//! This file decodes an entry and routes its commands. `context` has the state and helpers that commands share, `check`
//! validates their fields, and `idempotency` detects duplicate requests. `sweep` and `prune` delete expired rows. The
//! commands are in `triggers`, `topics` and `run`. `links` blocks and unblocks triggers, `campaigns` counts them,
//! [`retry`] computes the backoff, and [`domain`] calls the businesses.

mod campaigns;
mod check;
mod context;
pub mod domain;
pub(crate) mod idempotency;
mod links;
mod prune;
pub mod retry;
mod run;
mod sweep;
mod topics;
mod triggers;

use bytes::Bytes;
use prost::Message;

use crate::command::{Cancel, Command, Kind, Report, Reschedule, RunNow};
use crate::keys::{self, IdHash};
use crate::lane::Generation;
use crate::machine::domain::{Domain, DomainContext, DomainError, NoDomain};
use crate::overlay::Overlay;
use crate::planted;
use crate::read::erasure;
use crate::record::{Meta, encode_erased, encode_fired};
use crate::reply::{Effect, Fired, Outcome, Refusal, Reply};
use crate::state::cache::Cache;
use crate::state::topics::Topics;
use crate::store::{Read, StoreError};
use crate::time::{Delay, Timestamp};
use crate::upgrade::{LEVEL_0_1, LEVEL_0_2, LEVEL_0_3, LEVEL_0_4, build_level, is_next_release};

pub use crate::time::HORIZON;
pub use crate::upgrade::FEATURE_LEVEL;
pub(crate) use context::ApplyContext;
pub use idempotency::remembers_request;
pub(crate) use topics::limits::topic_numbers_max;
pub use topics::limits::{
    NAMESPACES_MAX, TOPICS_PER_NAMESPACE_MAX, TOPICS_RESERVED, TOPICS_SHARED_MAX, check_new_topic,
};
use triggers::fast_path::Plain;

/// How long the reply to a request id is remembered, counted from the time in the id.
pub const REQUEST_WINDOW: Delay = Delay::from_days(1);

/// How often a trigger can be postponed without using an attempt.
pub const SNOOZES_MAX: u32 = 1_000;

/// The start of the year 10000. An entry time from then on is invalid.
const TIME_END: Timestamp = Timestamp::from_millis(253_402_300_800_000);

/// The state machine of one replica. The rows live in the store. This struct caches what apply reads all the time, such
/// as the watermark, topics and lane marks. All of it is derived from the rows.
#[derive(Debug)]
pub struct Machine<D: Domain = NoDomain> {
    domain: D,
    /// The highest feature level that it applies.
    build: u32,
    meta: Meta,
    topics: Topics,
    cache: Cache,
}

/// The result of applying one entry, apart from the writes in the overlay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    pub index: u64,
    pub watermark: Timestamp,
    /// The feature level in force after the entry.
    pub level: u32,
    /// One for each command, in order.
    pub replies: Vec<Reply>,
    /// In the order in which they happened. They are not replicated, and only point readers to what changed.
    pub effects: Vec<Effect>,
    /// Whether the sweep or the moves of linked triggers are unfinished. Further entries continue them, even empty ones.
    pub owed: bool,
}

/// The replica must stop, because it cannot interpret an entry or a row and must not skip it.
///
/// The caller must discard the entry's writes. The machine is unusable until [`Machine::restored`] is called.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("halted at index {index}: {reason}")]
pub struct Halt {
    pub index: u64,
    pub reason: String,
}

/// An [`Entry`](crate::command::Entry) whose commands are not decoded yet.
#[derive(Message)]
struct Framed {
    #[prost(uint64, tag = "1")]
    time: u64,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    commands: Vec<Bytes>,
    #[prost(uint32, tag = "3")]
    level: u32,
}

/// A command of an entry.
enum Decoded<'a> {
    Plain(Plain<'a>),
    General(Command),
}

/// The reason why a command was not applied.
#[derive(Debug)]
pub(crate) enum Stop {
    /// A rejection, which becomes the command's reply. Boxed, because it is large and rare.
    Refused(Box<Refusal>),
    /// The replica must stop.
    Halt(String),
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        Stop::Refused(Box::new(refusal))
    }
}

impl From<StoreError> for Stop {
    fn from(error: StoreError) -> Self {
        Stop::Halt(error.to_string())
    }
}

impl<D: Domain> Machine<D> {
    /// Creates the machine of an empty partition.
    pub fn new(domain: D) -> Self {
        Machine::of_build(domain, build_level())
    }

    /// Like [`Machine::new`], but acts as a build with this feature level. For tests of clusters with mixed versions.
    pub fn of_build(domain: D, level: u32) -> Self {
        Machine { domain, build: level, meta: Meta::first(), topics: Topics::default(), cache: Cache::default() }
    }

    /// Creates the machine of a partition from its rows.
    pub fn open(domain: D, store: &dyn Read) -> Result<Self, StoreError> {
        let mut machine = Machine::new(domain);
        machine.restored(store)?;
        Ok(machine)
    }

    /// Reloads the state from a store, after a start, a snapshot or a [`Halt`]. Fails if the rows cannot be read, or
    /// need a higher feature level than this build supports.
    pub fn restored(&mut self, store: &dyn Read) -> Result<(), StoreError> {
        let meta = crate::read::status(store)?;
        if meta.feature_level > self.build {
            let (rows, build) = (meta.feature_level, self.build);
            return Err(StoreError(format!("the rows need feature level {rows}, this build has {build}")));
        }
        self.meta = meta;
        self.topics = Topics::load(store)?;
        self.cache = Cache::load(store, meta.watermark())?;
        Ok(())
    }

    /// Returns the replicated time, which is the time of the latest applied entry.
    pub fn watermark(&self) -> Timestamp {
        self.meta.watermark()
    }

    /// Returns the index of the latest applied entry, or 0 if there is none.
    pub fn applied(&self) -> u64 {
        self.meta.applied
    }

    /// Returns the feature level in force: the highest of any applied entry, and at least [`LEVEL_0_1`].
    pub fn level(&self) -> u32 {
        self.meta.feature_level.max(LEVEL_0_1)
    }

    /// Returns the cluster epoch, which is part of every fencing token.
    pub fn epoch(&self) -> u64 {
        self.meta.epoch
    }

    /// Returns the topics and lane marks as of the latest applied entry.
    pub fn topics(&self) -> &Topics {
        &self.topics
    }

    /// Applies one entry: advances the watermark, continues the sweep, runs the commands in order, and moves the
    /// triggers that they have unblocked. Each command sees the writes of earlier ones, and a rejected command writes
    /// nothing.
    ///
    /// The overlay must show the rows as the previous entry left them. It may still hold the writes of earlier entries.
    ///
    /// Returns [`Halt`] if the entry or a row cannot be interpreted, or if the entry's index or time goes backwards.
    pub fn apply(&mut self, index: u64, entry: Bytes, overlay: &mut Overlay<'_>) -> Result<Applied, Halt> {
        self.apply_entry(index, entry, overlay).map_err(|reason| Halt { index, reason })
    }

    fn apply_entry(&mut self, index: u64, entry: Bytes, overlay: &mut Overlay<'_>) -> Result<Applied, String> {
        let entry = Framed::decode(entry).map_err(undecodable)?;
        let mut commands = Vec::with_capacity(entry.commands.len());
        for bytes in &entry.commands {
            commands.push(match Plain::parse(bytes) {
                Some(plain) => Decoded::Plain(plain),
                None => Decoded::General(Command::decode(bytes.clone()).map_err(undecodable)?),
            });
        }
        let before = self.meta;
        let now = self.admit(index, &entry)?;
        self.meta.watermark_ms = now.as_millis();
        self.meta.applied = index;
        self.meta.feature_level = before.feature_level.max(entry.level);
        if now > before.watermark() || before.applied == 0 {
            overlay.put(&keys::fired(now), encode_fired(index));
            self.cache.record_firing(Fired { time: now, index });
        }
        // Earlier levels did not record their erasures.
        if (before.feature_level + 1..=entry.level).contains(&LEVEL_0_4)
            && erasure::is_possible(&*overlay).map_err(|error| error.to_string())?
        {
            overlay.put(&keys::erased(index), encode_erased(now));
        }
        if is_next_release() {
            next_level(self.level(), index, overlay);
        }
        let mut applied = Applied {
            index,
            watermark: now,
            level: self.level(),
            replies: Vec::with_capacity(entry.commands.len()),
            ..Applied::default()
        };
        self.cache.ids.applying(entry.commands.len(), &*overlay).map_err(|error| error.to_string())?;
        let hashes = prefetch(&self.domain, &self.cache, &commands, overlay).map_err(|error| error.to_string())?;
        let level = self.level();
        let mut context =
            ApplyContext::new(overlay, &mut self.topics, &mut self.cache, &mut applied.effects, now, index, level);
        let count = entry.commands.len();
        context.sweep(&mut self.meta, before.watermark(), count).map_err(|error| error.to_string())?;
        for (number, (command, hash)) in commands.into_iter().zip(hashes).enumerate() {
            context.begin(count - number - 1);
            let command = match command {
                Decoded::General(command) => command,
                Decoded::Plain(plain) => {
                    if let Some(reply) = context.schedule_plain(&plain) {
                        applied.replies.push(reply);
                        continue;
                    }
                    Command::decode(entry.commands[number].clone()).map_err(undecodable)?
                }
            };
            let Some(kind) = command.kind else {
                return Err(format!("command {number} is of a kind this build does not know"));
            };
            let savepoint = context.savepoint();
            let reply = match run(&self.domain, &mut context, kind, hash) {
                Ok(reply) => {
                    context.release(savepoint);
                    reply
                }
                Err(Stop::Refused(refusal)) => {
                    context.rollback(savepoint);
                    Reply::Refused(*refusal)
                }
                Err(Stop::Halt(reason)) => return Err(format!("command {number}: {reason}")),
            };
            applied.replies.push(reply);
        }
        context.follow_up(&mut self.meta).map_err(|error| error.to_string())?;
        context.store_campaigns().map_err(|error| error.to_string())?;
        applied.owed = self.meta.sweep.is_some() || self.meta.follow_ups_end > 0;
        self.topics.settle();
        overlay.put(&keys::meta(), self.meta.to_value());
        Ok(applied)
    }

    /// Validates the parts of an entry that do not depend on rows, before anything is written. Returns the entry's
    /// time.
    fn admit(&self, index: u64, entry: &Framed) -> Result<Timestamp, String> {
        let (applied, watermark) = (self.meta.applied, self.meta.watermark());
        let now = planted::now(Timestamp::from_millis(entry.time));
        if entry.level > self.build {
            return Err(format!("entry needs feature level {}, this build has {}", entry.level, self.build));
        }
        if index <= applied || index >= 1 << 52 {
            return Err(format!("entry has index {index}, after {applied}"));
        }
        if now < watermark || now >= TIME_END {
            return Err(format!("entry has time {now}, the watermark is at {watermark}"));
        }
        if entry.commands.len() > Generation::COMMANDS_PER_ENTRY_MAX {
            return Err(format!(
                "entry has {} commands, but the limit is {}",
                entry.commands.len(),
                Generation::COMMANDS_PER_ENTRY_MAX
            ));
        }
        Ok(now)
    }
}

fn undecodable(error: prost::DecodeError) -> String {
    format!("entry cannot be decoded: {error}")
}

/// The behaviour of the test-only next level: it stores the index of the latest entry in an extra row.
fn next_level(level: u32, index: u64, overlay: &mut Overlay<'_>) {
    if level > FEATURE_LEVEL {
        overlay.put(&[keys::DOMAIN_FIRST, b'n'], index.to_be_bytes().to_vec());
    }
}

/// Returns the id hashes of the most common commands. Also prefetches, in one batch, the rows of ids that may
/// exist and the rows that the domain will read.
fn prefetch(
    domain: &dyn Domain,
    cache: &Cache,
    commands: &[Decoded<'_>],
    overlay: &mut Overlay<'_>,
) -> Result<Vec<Option<IdHash>>, StoreError> {
    let mut keys = Vec::with_capacity(commands.len());
    let hash = |command: &Decoded<'_>| {
        let kind = match command {
            Decoded::General(command) => command.kind.as_ref()?,
            Decoded::Plain(Plain { hash, .. }) => {
                keys.extend((!cache.ids.is_new(*hash)).then(|| keys::id(*hash).to_vec()));
                return Some(*hash);
            }
        };
        let hash = match kind {
            Kind::Schedule(schedule) => IdHash::of(&schedule.namespace, &schedule.id),
            Kind::Cancel(Cancel { namespace, id, .. })
            | Kind::Reschedule(Reschedule { namespace, id, .. })
            | Kind::RunNow(RunNow { namespace, id, .. }) => IdHash::of(namespace, id),
            Kind::Complete(complete) => {
                let report = complete.report.as_ref()?;
                if !complete.business.is_empty() {
                    domain.reads(&report.namespace, &complete.business, &mut |key| keys.push(key));
                }
                IdHash::of(&report.namespace, &report.id)
            }
            Kind::Business(business) => {
                domain.reads(&business.namespace, &business.body, &mut |key| keys.push(key));
                return None;
            }
            _ => return None,
        };
        if !cache.ids.is_new(hash) {
            keys.push(keys::id(hash).to_vec());
        }
        Some(hash)
    };
    let hashes: Vec<_> = commands.iter().map(hash).collect();
    overlay.prefetch(&keys)?;
    Ok(hashes)
}

fn run(
    domain: &dyn Domain,
    context: &mut ApplyContext<'_, '_>,
    kind: Kind,
    hash: Option<IdHash>,
) -> Result<Reply, Stop> {
    match kind {
        Kind::Schedule(command) => {
            let hash = hash.unwrap_or_else(|| IdHash::of(&command.namespace, &command.id));
            context.schedule(command, hash)
        }
        Kind::Cancel(command) => context.cancel(command),
        Kind::Reschedule(command) => context.reschedule(command),
        Kind::RunNow(command) => context.run_now(command),
        Kind::Complete(command) => {
            let business =
                command.report.as_ref().map(|report| report.namespace.clone()).zip(Some(command.business.clone()));
            let reply = context.complete(command, hash)?;
            match business {
                Some((namespace, body)) if !body.is_empty() && matches!(reply, Reply::Decided(_)) => {
                    domain.apply_reported(&mut DomainContext::new(context), &namespace, &body).map_err(stop)?;
                }
                _ => {}
            }
            Ok(reply)
        }
        Kind::Retry(command) => {
            let of = trigger_of(command.report.as_ref());
            let reply = context.retry(command)?;
            notify_if_dead_lettered(domain, context, of, reply)
        }
        Kind::Fail(command) => {
            let of = trigger_of(command.report.as_ref());
            let reply = context.fail(command)?;
            notify_if_dead_lettered(domain, context, of, reply)
        }
        Kind::CompleteRun(command) => context.complete_run(&command),
        Kind::Release(command) => context.release_lane(command),
        Kind::SkipLate(command) => {
            let of = Some((command.namespace.clone(), command.id.clone()));
            let reply = context.skip_late(command)?;
            notify_if_dead_lettered(domain, context, of, reply)
        }
        Kind::SetTopic(command) => context.set_topic(command),
        Kind::Requeue(command) => context.requeue(command),
        Kind::Drop(command) => context.drop_dead(command),
        Kind::RaiseFloor(command) => context.raise_floor(command),
        Kind::Clear(command) if context.level >= LEVEL_0_2 => context.clear(command),
        Kind::SetNamespace(command) if context.level >= LEVEL_0_2 => context.set_namespace(command),
        Kind::Skip(command) if context.level >= LEVEL_0_2 => {
            let of = Some((command.namespace.clone(), command.id.clone()));
            let reply = context.skip(command)?;
            notify_if_dead_lettered(domain, context, of, reply)
        }
        Kind::Transact(command) if context.level >= LEVEL_0_2 => context.transact(command),
        Kind::Abort(command) if context.level >= LEVEL_0_3 => context.abort(command),
        Kind::RetryNow(command) if context.level >= LEVEL_0_3 => context.retry_now(command),
        Kind::SetShare(command) if context.level >= LEVEL_0_3 => context.set_share(command),
        Kind::SetPause(command) if context.level >= LEVEL_0_4 => context.set_pause(&command),
        Kind::DeleteTopic(command) if context.level >= LEVEL_0_4 => context.delete_topic(&command),
        Kind::CloseChildren(command) if context.level >= LEVEL_0_4 => context.close_children(&command),
        // Halt, as a build that supports only this level would.
        Kind::Clear(_)
        | Kind::SetNamespace(_)
        | Kind::Skip(_)
        | Kind::Transact(_)
        | Kind::Abort(_)
        | Kind::RetryNow(_)
        | Kind::SetShare(_)
        | Kind::SetPause(_)
        | Kind::DeleteTopic(_)
        | Kind::CloseChildren(_) => Err(Stop::Halt("this kind of command needs a higher feature level".into())),
        Kind::Business(command) => {
            let body =
                domain.apply(&mut DomainContext::new(context), &command.namespace, &command.body).map_err(stop)?;
            Ok(Reply::Business(body))
        }
    }
}

/// Returns the namespace and id of the trigger that a report refers to.
fn trigger_of(report: Option<&Report>) -> Option<(String, String)> {
    report.map(|report| (report.namespace.clone(), report.id.clone()))
}

/// Notifies the domain if the command created a dead letter.
fn notify_if_dead_lettered(
    domain: &dyn Domain,
    context: &mut ApplyContext<'_, '_>,
    of: Option<(String, String)>,
    reply: Reply,
) -> Result<Reply, Stop> {
    let receipt = match &reply {
        Reply::Decided(receipt) | Reply::Ended(receipt) => receipt,
        _ => return Ok(reply),
    };
    if let (Some((namespace, id)), Outcome::DeadLettered) = (of, receipt.outcome) {
        domain.dead_lettered(&mut DomainContext::new(context), &namespace, &id).map_err(|error| match error {
            DomainError::Refused(_) => Stop::Halt(format!("a business domain rejected the dead letter {id}")),
            DomainError::Halt(reason) => Stop::Halt(reason),
        })?;
    }
    Ok(reply)
}

fn stop(error: DomainError) -> Stop {
    match error {
        DomainError::Refused(body) => Refusal::Business(body).into(),
        DomainError::Halt(reason) => Stop::Halt(reason),
    }
}
