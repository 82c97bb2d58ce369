//! The replicated state machine: applies log entries, and produces row changes and replies.
//!
//! For any input bytes, an entry is either applied or halts the replica with a reason. It is never skipped.
//!
//! This file decodes an entry and routes its commands. `context` shows which code may change which state, and `writer`
//! changes the rows. `check` validates the fields of commands, and `idempotency` detects duplicate requests. `sweep`
//! deletes expired rows, and `prune` deletes unneeded fire records. The commands are in `triggers`, `topics`, `lanes`
//! and `complete_run`. `links` blocks and unblocks triggers, `campaigns` counts them, [`retry`] computes the backoff,
//! and [`domain`] calls the businesses, which together are the *domain*.

mod campaigns;
mod check;
mod complete_run;
mod context;
pub mod domain;
mod history;
pub(crate) mod idempotency;
mod lanes;
mod links;
mod prune;
pub mod retry;
mod sweep;
mod topics;
mod triggers;
mod writer;

use bytes::Bytes;
use prost::Message;

use crate::command::{Cancel, Command, CommandKind, DeliveryRef, Reschedule, RunNow};
use crate::injected_bugs;
use crate::keys::{self, IdHash};
use crate::lane::{Generation, LaneId, TopicId};
use crate::overlay::Overlay;
use crate::read::erasure;
use crate::record::{Meta, encode_erasure_time, encode_fire_record};
use crate::reply::{Effect, FiringEntry, Refusal, Reply, TriggerStatus};
use crate::state::cache::ApplyCache;
use crate::state::topics::Topics;
use crate::store::{Read, StoreError};
use crate::time::{Delay, Timestamp};
use crate::upgrade::{ApplyRule, LEVEL_0_1, is_acting_as_next_release, max_supported_level};

use context::ApplyContext;
use domain::{Domain, DomainContext, DomainError, NoDomain};
use lanes::{advance_released_mark, clear_completed_above_floor, raise_floor};
use topics::delete::delete_topic;
use topics::settings::{set_namespace, set_pause, set_topic, update_default_retry_policies};
use topics::share::set_share;
use triggers::fast_path::SimpleSchedule;
use writer::PartitionWriter;

pub use crate::time::SCHEDULING_HORIZON;
pub use crate::upgrade::FEATURE_LEVEL;
pub use idempotency::is_duplicate_request_id;
pub(crate) use topics::limits::topic_numbers_max;
pub use topics::limits::{
    NAMESPACES_MAX, TOPICS_PER_NAMESPACE_MAX, TOPICS_PER_PARTITION_SOFT_MAX, TOPICS_RESERVED_PER_NAMESPACE,
    check_limits_for_new_topic,
};

/// How long the reply to a request id is remembered, counted from the time in the id.
pub const REQUEST_ID_RETENTION: Delay = Delay::from_days(1);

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
    supported_level: u32,
    meta: Meta,
    topics: Topics,
    cache: ApplyCache,
}

/// The result of applying one entry, apart from the writes in the overlay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApplyOutput {
    pub index: u64,
    pub watermark: Timestamp,
    /// The feature level in force after the entry.
    pub feature_level: u32,
    /// One for each command, in order.
    pub replies: Vec<Reply>,
    /// In the order in which they happened. They are not replicated, and only point readers to what changed.
    pub effects: Vec<Effect>,
    /// Whether the sweep or the moves of linked triggers are unfinished. Further entries continue them, even empty
    /// ones.
    pub has_unfinished_work: bool,
}

/// The replica must stop, because it cannot interpret an entry or a row and must not skip it.
///
/// The caller must discard the entry's writes. The machine is unusable until [`Machine::reload_from_store`] is called.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("halted at index {index}: {reason}")]
pub struct Halt {
    pub index: u64,
    pub reason: String,
}

/// An [`Entry`](crate::command::Entry) whose commands are not decoded yet.
#[derive(Message)]
struct RawEntry {
    #[prost(uint64, tag = "1")]
    time: u64,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    commands: Vec<Bytes>,
    #[prost(uint32, tag = "3")]
    feature_level: u32,
}

/// A command of an entry, decoded for the fast path of simple Schedules or for the general path.
#[expect(clippy::large_enum_variant, reason = "a box would cost an allocation per command")]
enum DecodedCommand<'a> {
    Fast(SimpleSchedule<'a>),
    General(Command),
}

/// The reason why a command was not applied.
#[derive(Debug)]
pub(crate) enum CommandError {
    /// A rejection, which becomes the command's reply. Boxed, because it is large and rare.
    Refused(Box<Refusal>),
    /// The replica must stop.
    Halt(String),
}

/// Returns the rejection of an invalid field. `expected` describes its valid values.
fn invalid(field: &'static str, expected: &'static str) -> CommandError {
    Refusal::Invalid { field, expected }.into()
}

impl From<Refusal> for CommandError {
    fn from(refusal: Refusal) -> Self {
        CommandError::Refused(Box::new(refusal))
    }
}

impl From<StoreError> for CommandError {
    fn from(error: StoreError) -> Self {
        CommandError::Halt(error.to_string())
    }
}

impl<D: Domain> Machine<D> {
    /// Creates the machine of an empty partition.
    pub fn new(domain: D) -> Self {
        Machine::with_supported_level(domain, max_supported_level())
    }

    /// Like [`Machine::new`], but acts as a build with this feature level. For tests of clusters with mixed versions.
    pub fn with_supported_level(domain: D, level: u32) -> Self {
        Machine {
            domain,
            supported_level: level,
            meta: Meta::initial(),
            topics: Topics::default(),
            cache: ApplyCache::default(),
        }
    }

    /// Creates the machine of a partition from its rows.
    pub fn open(domain: D, store: &dyn Read) -> Result<Self, StoreError> {
        let mut machine = Machine::new(domain);
        machine.reload_from_store(store)?;
        Ok(machine)
    }

    /// Reloads the state from a store, after a start, a snapshot or a [`Halt`]. Fails if the rows cannot be read, or
    /// need a higher feature level than this build supports.
    pub fn reload_from_store(&mut self, store: &dyn Read) -> Result<(), StoreError> {
        let meta = crate::read::meta(store)?;
        if meta.feature_level > self.supported_level {
            return Err(StoreError(format!(
                "the rows need feature level {}, this build has {}",
                meta.feature_level, self.supported_level
            )));
        }
        self.meta = meta;
        self.topics = Topics::load(store)?;
        self.cache = ApplyCache::load(store, meta.watermark())?;
        Ok(())
    }

    /// Returns the replicated time, which is the time of the latest applied entry.
    pub fn watermark(&self) -> Timestamp {
        self.meta.watermark()
    }

    /// Returns the index of the latest applied entry, or 0 if there is none.
    pub fn applied_index(&self) -> u64 {
        self.meta.applied_index
    }

    /// Returns the feature level in force: the highest of any applied entry, and at least [`LEVEL_0_1`].
    pub fn feature_level(&self) -> u32 {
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
    pub fn apply(&mut self, index: u64, entry: Bytes, overlay: &mut Overlay<'_>) -> Result<ApplyOutput, Halt> {
        self.apply_entry(index, entry, overlay).map_err(|reason| Halt { index, reason })
    }

    fn apply_entry(&mut self, index: u64, entry: Bytes, overlay: &mut Overlay<'_>) -> Result<ApplyOutput, String> {
        let entry = RawEntry::decode(entry).map_err(undecodable)?;
        let commands = decode_commands(&entry)?;
        let old_watermark = self.meta.watermark();
        let old_level = self.feature_level();
        let now = self.validate_entry(index, &entry)?;
        self.advance_to_entry(index, now, entry.feature_level, overlay).map_err(halt_reason)?;
        self.cache.used_id_filter.continue_rebuild(commands.len(), &*overlay).map_err(halt_reason)?;
        let id_hashes = prefetch(&self.domain, &self.topics, &self.cache, &commands, overlay).map_err(halt_reason)?;

        let level = self.feature_level();
        let mut effects = Vec::new();
        let mut partition =
            PartitionWriter::new(overlay, &mut self.topics, &mut self.cache, &mut effects, now, index, level);
        if partition.has(ApplyRule::KeepHistory) && !ApplyRule::KeepHistory.applies_at(old_level) {
            let mut ids = (0..partition.topics.len_including_deleted() as u32).map(TopicId);
            ids.try_for_each(|id| history::record_gap(&mut partition, id)).map_err(halt_reason)?;
        }
        if partition.has(ApplyRule::RetryForADay) && !ApplyRule::RetryForADay.applies_at(old_level) {
            update_default_retry_policies(&mut partition);
        }
        sweep::continue_sweep(&mut partition, &mut self.meta, old_watermark, commands.len()).map_err(halt_reason)?;
        let mut context = ApplyContext::new(&mut partition);
        let replies = apply_commands(&self.domain, &mut context, &entry, commands, id_hashes)?;
        domain::report_series_work(&self.domain, &mut context)?;
        context.run_follow_ups(&mut self.meta).map_err(halt_reason)?;
        context.campaign_changes.write(context.partition).map_err(halt_reason)?;

        // Makes the changes to the cached topics final, by discarding their undo log.
        self.topics.commit();
        overlay.put(&keys::meta(), self.meta.to_value());
        // `stored_follow_ups_end` returns to 0 when no follow-up is left.
        let has_unfinished_work = self.meta.sweep_in_progress.is_some() || self.meta.stored_follow_ups_end > 0;
        Ok(ApplyOutput { index, watermark: now, feature_level: level, replies, effects, has_unfinished_work })
    }

    /// Advances the applied index, the watermark and the feature level to those of an entry. This fires what is due.
    fn advance_to_entry(
        &mut self,
        index: u64,
        now: Timestamp,
        entry_level: u32,
        overlay: &mut Overlay<'_>,
    ) -> Result<(), StoreError> {
        let old_meta = self.meta;
        self.meta.watermark_ms = now.as_millis();
        self.meta.applied_index = index;
        self.meta.feature_level = old_meta.feature_level.max(entry_level);
        if now > old_meta.watermark() || old_meta.applied_index == 0 {
            // A fire record maps a time to the entry that advanced the watermark to it.
            overlay.put(&keys::fire_record(now), encode_fire_record(index));
            self.cache.add_fire_record(FiringEntry { time: now, index });
        }
        // Nodes scrub their files after each recorded erasure of personal data. Lower levels did not record erasures,
        // so the entry that begins to record them counts as one.
        if !ApplyRule::RecordErasures.applies_at(old_meta.feature_level)
            && ApplyRule::RecordErasures.applies_at(entry_level)
            && erasure::has_business_rows(&*overlay)?
        {
            overlay.put(&keys::erasure(index), encode_erasure_time(now));
        }
        // Upgrade tests let this build pretend to be the next release.
        if is_acting_as_next_release() {
            apply_test_level(self.feature_level(), index, overlay);
        }
        Ok(())
    }

    /// Validates the parts of an entry that do not depend on rows, before anything is written. Returns the entry's
    /// time.
    fn validate_entry(&self, index: u64, entry: &RawEntry) -> Result<Timestamp, String> {
        let applied = self.meta.applied_index;
        let watermark = self.meta.watermark();
        let now = injected_bugs::maybe_use_node_clock(Timestamp::from_millis(entry.time));
        if entry.feature_level > self.supported_level {
            return Err(format!(
                "entry needs feature level {}, this build has {}",
                entry.feature_level, self.supported_level
            ));
        }
        // A generation has 52 bits for the index.
        if index <= applied || index >= 1 << 52 {
            return Err(format!("entry has index {index}, after {applied}"));
        }
        if now < watermark || now >= TIME_END {
            return Err(format!("entry has time {now}, the watermark is at {watermark}"));
        }
        if entry.commands.len() > Generation::GENERATIONS_PER_ENTRY_MAX {
            return Err(format!(
                "entry has {} commands, but the limit is {}",
                entry.commands.len(),
                Generation::GENERATIONS_PER_ENTRY_MAX
            ));
        }
        Ok(now)
    }
}

fn decode_commands(entry: &RawEntry) -> Result<Vec<DecodedCommand<'_>>, String> {
    let mut commands = Vec::with_capacity(entry.commands.len());
    for bytes in &entry.commands {
        commands.push(match SimpleSchedule::parse(bytes) {
            Some(schedule) => DecodedCommand::Fast(schedule),
            None => DecodedCommand::General(Command::decode(bytes.clone()).map_err(undecodable)?),
        });
    }
    Ok(commands)
}

/// Applies an entry's commands in order, and returns their replies. `id_hashes` is the result of [`prefetch`].
fn apply_commands(
    domain: &dyn Domain,
    context: &mut ApplyContext<'_, '_>,
    entry: &RawEntry,
    commands: Vec<DecodedCommand<'_>>,
    id_hashes: Vec<Option<IdHash>>,
) -> Result<Vec<Reply>, String> {
    let count = commands.len();
    let mut replies = Vec::with_capacity(count);
    for (number, (command, hash)) in commands.into_iter().zip(id_hashes).enumerate() {
        // The argument is the number of commands after this one.
        context.partition.begin_command(count - number - 1);
        let command = match command {
            DecodedCommand::General(command) => command,
            DecodedCommand::Fast(schedule) => {
                if let Some(reply) = context.try_schedule_fast(&schedule) {
                    replies.push(reply);
                    continue;
                }
                Command::decode(entry.commands[number].clone()).map_err(undecodable)?
            }
        };
        let Some(kind) = command.kind else {
            return Err(format!("command {number} is of a kind this build does not know"));
        };
        let reply = context.run_command_atomically(|context| apply_command(domain, context, kind, hash));
        replies.push(reply.map_err(|reason| format!("command {number}: {reason}"))?);
    }
    Ok(replies)
}

fn halt_reason(error: StoreError) -> String {
    error.to_string()
}

fn undecodable(error: prost::DecodeError) -> String {
    format!("entry cannot be decoded: {error}")
}

/// The behaviour of the test-only next level: it stores the index of the latest entry in an extra row.
fn apply_test_level(level: u32, index: u64, overlay: &mut Overlay<'_>) {
    if level > FEATURE_LEVEL {
        overlay.put(&[keys::FIRST_DOMAIN_TABLE_TAG, b'n'], index.to_be_bytes().to_vec());
    }
}

/// Returns for each command the hash of its trigger's id, or `None` if the command is not of a common kind. Also
/// prefetches, in one batch, the rows of ids that may exist and the rows that the domain will read.
fn prefetch(
    domain: &dyn Domain,
    topics: &Topics,
    cache: &ApplyCache,
    commands: &[DecodedCommand<'_>],
    overlay: &mut Overlay<'_>,
) -> Result<Vec<Option<IdHash>>, StoreError> {
    let mut keys = Vec::with_capacity(commands.len());
    let mut hashes = Vec::with_capacity(commands.len());
    for command in commands {
        let hash = match command {
            DecodedCommand::Fast(schedule) => Some(schedule.id_hash),
            DecodedCommand::General(command) => collect_expected_reads(domain, topics, command, &mut keys),
        };
        if let Some(hash) = hash
            && !cache.used_id_filter.is_certainly_unused(hash)
        {
            keys.push(keys::id_record(hash).to_vec());
        }
        hashes.push(hash);
    }
    overlay.prefetch(&keys)?;
    Ok(hashes)
}

/// Appends the domain keys that a command will read, and returns the hash of its id if it is of a common kind.
fn collect_expected_reads(
    domain: &dyn Domain,
    topics: &Topics,
    command: &Command,
    keys: &mut Vec<Vec<u8>>,
) -> Option<IdHash> {
    Some(match command.kind.as_ref()? {
        CommandKind::Schedule(schedule) => IdHash::of(&schedule.namespace, &schedule.id),
        CommandKind::Cancel(Cancel { namespace, id, .. })
        | CommandKind::Reschedule(Reschedule { namespace, id, .. })
        | CommandKind::RunNow(RunNow { namespace, id, .. }) => IdHash::of(namespace, id),
        CommandKind::Complete(complete) => {
            let report = complete.delivery.as_ref()?;
            if !complete.business_command.is_empty() {
                domain.visit_keys_to_prefetch(&report.namespace, &complete.business_command, &mut |key| keys.push(key));
            }
            IdHash::of(&report.namespace, &report.id)
        }
        CommandKind::CompleteRun(run) => {
            let topic = topics.topic(LaneId::from_number(run.lane)?.topic())?;
            for body in &run.business_commands {
                domain.visit_keys_to_prefetch(&topic.namespace, body, &mut |key| keys.push(key));
            }
            return None;
        }
        CommandKind::Business(business) => {
            domain.visit_keys_to_prefetch(&business.namespace, &business.body, &mut |key| keys.push(key));
            return None;
        }
        _ => return None,
    })
}

/// Routes a command to the code for its kind. `hash` is the hash of its id, if that is already computed.
fn apply_command(
    domain: &dyn Domain,
    context: &mut ApplyContext<'_, '_>,
    kind: CommandKind,
    hash: Option<IdHash>,
) -> Result<Reply, CommandError> {
    match kind {
        CommandKind::Schedule(command) => {
            let hash = hash.unwrap_or_else(|| IdHash::of(&command.namespace, &command.id));
            context.schedule(command, hash)
        }
        CommandKind::Cancel(command) => context.cancel(command),
        CommandKind::Reschedule(command) => context.reschedule(command),
        CommandKind::RunNow(command) => context.run_now(command),
        CommandKind::Complete(command) => {
            let namespace = command.delivery.as_ref().map(|report| report.namespace.clone());
            let business = command.business_command.clone();
            let reply = context.complete(command, hash)?;
            // `OutcomeDecided` means that this command completed the trigger, so a duplicate does not run the business
            // command again.
            if let Some(namespace) = namespace
                && !business.is_empty()
                && matches!(reply, Reply::OutcomeDecided(_))
            {
                domain
                    .apply_without_reply(&mut DomainContext::new(context), &namespace, &business)
                    .map_err(from_domain_error)?;
            }
            Ok(reply)
        }
        CommandKind::Retry(command) => {
            let namespace_and_id = reported_trigger(command.delivery.as_ref());
            let reply = context.retry(command)?;
            notify_if_dead_lettered(domain, context, namespace_and_id, reply)
        }
        CommandKind::Fail(command) => {
            let namespace_and_id = reported_trigger(command.delivery.as_ref());
            let reply = context.fail(command)?;
            notify_if_dead_lettered(domain, context, namespace_and_id, reply)
        }
        CommandKind::CompleteRun(command) => context.complete_run(domain, &command),
        CommandKind::Release(command) => advance_released_mark(context.partition, command),
        // Ends a trigger that is past its deadline.
        CommandKind::SkipLate(command) => {
            let namespace_and_id = Some((command.namespace.clone(), command.id.clone()));
            let reply = context.skip_late(command)?;
            notify_if_dead_lettered(domain, context, namespace_and_id, reply)
        }
        CommandKind::SetTopic(command) => set_topic(context.partition, command),
        CommandKind::Requeue(command) => context.requeue(command),
        CommandKind::Drop(command) => context.drop_dead_letter(command),
        CommandKind::RaiseFloor(command) => raise_floor(context.partition, command),
        CommandKind::ClearCompleted(command) if context.partition.has(ApplyRule::ClearCompleted) => {
            clear_completed_above_floor(context.partition, command)
        }
        CommandKind::SetNamespace(command) if context.partition.has(ApplyRule::NamespaceSettings) => {
            set_namespace(context.partition, command)
        }
        // An operator dead-letters a trigger that is due in a paused topic.
        CommandKind::Skip(command) if context.partition.has(ApplyRule::SkipToDeadLetters) => {
            let namespace_and_id = Some((command.namespace.clone(), command.id.clone()));
            let reply = context.skip_to_dead_letters(command)?;
            notify_if_dead_lettered(domain, context, namespace_and_id, reply)
        }
        CommandKind::Transact(command) if context.partition.has(ApplyRule::Transact) => context.transact(command),
        CommandKind::Abort(command) if context.partition.has(ApplyRule::AbortAndRetryNow) => context.abort(command),
        CommandKind::RetryNow(command) if context.partition.has(ApplyRule::AbortAndRetryNow) => {
            context.retry_now(command)
        }
        CommandKind::PostponeRetry(command) if context.partition.has(ApplyRule::PostponeRetry) => {
            context.postpone_retry(&command)
        }
        CommandKind::SetShare(command) if context.partition.has(ApplyRule::LimitShares) => {
            set_share(context.partition, command)
        }
        CommandKind::SetPause(command) if context.partition.has(ApplyRule::StampedPauses) => {
            set_pause(context.partition, &command)
        }
        CommandKind::DeleteTopic(command) if context.partition.has(ApplyRule::DeleteTopics) => {
            delete_topic(context.partition, &command)
        }
        // Declares that a parent gets no more children.
        CommandKind::CloseChildren(command) if context.partition.has(ApplyRule::TriggerLinks) => {
            context.close_children(&command)
        }
        // Halt, as a build that supports only this level would.
        CommandKind::ClearCompleted(_)
        | CommandKind::SetNamespace(_)
        | CommandKind::Skip(_)
        | CommandKind::Transact(_)
        | CommandKind::Abort(_)
        | CommandKind::RetryNow(_)
        | CommandKind::PostponeRetry(_)
        | CommandKind::SetShare(_)
        | CommandKind::SetPause(_)
        | CommandKind::DeleteTopic(_)
        | CommandKind::CloseChildren(_) => {
            Err(CommandError::Halt("this kind of command needs a higher feature level".into()))
        }
        CommandKind::Business(command) => {
            let body = domain
                .apply(&mut DomainContext::new(context), &command.namespace, &command.body)
                .map_err(from_domain_error)?;
            Ok(Reply::Business(body))
        }
    }
}

/// Returns the namespace and id of the trigger that an executor's report refers to.
fn reported_trigger(report: Option<&DeliveryRef>) -> Option<(String, String)> {
    report.map(|report| (report.namespace.clone(), report.id.clone()))
}

/// Notifies the domain if the command created a dead letter.
fn notify_if_dead_lettered(
    domain: &dyn Domain,
    context: &mut ApplyContext<'_, '_>,
    namespace_and_id: Option<(String, String)>,
    reply: Reply,
) -> Result<Reply, CommandError> {
    let receipt = match &reply {
        // In both replies, this command set the outcome: `OutcomeDecided` answers Retry and Fail, and `Ended` the
        // skips.
        Reply::OutcomeDecided(receipt) | Reply::Ended(receipt) => receipt,
        _ => return Ok(reply),
    };
    if let (Some((namespace, id)), TriggerStatus::DeadLettered) = (namespace_and_id, receipt.outcome) {
        domain.on_dead_letter(&mut DomainContext::new(context), &namespace, &id).map_err(|error| match error {
            DomainError::Refused(_) => CommandError::Halt(format!("a business domain rejected the dead letter {id}")),
            DomainError::Halt(reason) => CommandError::Halt(reason),
        })?;
    }
    Ok(reply)
}

fn from_domain_error(error: DomainError) -> CommandError {
    match error {
        DomainError::Refused(body) => Refusal::Business(body).into(),
        DomainError::Halt(reason) => CommandError::Halt(reason),
    }
}
