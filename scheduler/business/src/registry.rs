//! The dispatch of a command to its business by number.

use bytes::Bytes;
use prost::Message;
use scheduler::domain::DomainError;

use crate::base::business::{Business, BusinessCommand, BusinessReply, CommandOutcome};
use crate::base::context::Context;
use crate::base::refusal::Refusal;
use crate::{audit, calendar, debounce, series, shifts};

static SCHEDULING_BUSINESSES: &[Registration] = &[
    Registration::of::<debounce::DebounceBusiness>(),
    Registration::of::<series::SeriesBusiness>(),
    Registration::of::<audit::AuditBusiness>(),
    Registration::of::<calendar::CalendarBusiness>(),
    Registration::of::<shifts::BulkShiftBusiness>(),
];

/// The businesses of this crate, and the given ones.
pub struct Registry(pub &'static [Registration]);

/// A [`Business`], without its types.
pub struct Registration {
    pub id_in_log: u32,
    apply: fn(&mut Context, Bytes) -> Result<BusinessReply, DomainError>,
    visit_keys: fn(Bytes, &str, KeyVisitor),
}

type KeyVisitor<'a> = &'a mut dyn FnMut(Vec<u8>);

impl Registration {
    pub const fn of<B: Business>() -> Registration {
        Registration { id_in_log: B::ID_IN_LOG, apply: decode_and_apply::<B>, visit_keys: decode_and_visit_keys::<B> }
    }
}

impl Registry {
    pub fn businesses(&self) -> impl Iterator<Item = &Registration> {
        self.0.iter().chain(SCHEDULING_BUSINESSES)
    }

    fn find(&self, id_in_log: u32) -> Option<&Registration> {
        self.businesses().find(|business| business.id_in_log == id_in_log)
    }

    pub fn apply(&self, cx: &mut Context, envelope: BusinessCommand) -> Result<BusinessReply, DomainError> {
        let number = envelope.business;
        match self.find(number) {
            Some(business) => (business.apply)(cx, envelope.command),
            None => Err(DomainError::Halt(format!("a command of business {number}, which this build does not know"))),
        }
    }

    /// Passes the keys that the command will read to `prefetch_key`.
    pub fn visit_keys_to_read(&self, envelope: &BusinessCommand, namespace: &str, prefetch_key: KeyVisitor) {
        if let Some(business) = self.find(envelope.business) {
            (business.visit_keys)(envelope.command.clone(), namespace, prefetch_key);
        }
    }
}

/// Decodes the body of a command as `M`, returns the field that `kind_of` selects, and checks the namespace.
pub fn decode_command<M: Message + Default, K>(
    namespace: &str,
    body: &Bytes,
    kind_of: impl FnOnce(M) -> Option<K>,
) -> Result<K, DomainError> {
    let command = M::decode(body.clone())
        .map_err(|error| DomainError::Halt(format!("business command cannot be decoded: {error}")))?;
    let Some(kind) = kind_of(command) else {
        return Err(DomainError::Halt("business command of a kind this build does not know".to_owned()));
    };
    // Reject invalid namespaces: their keys could collide with others, and they could not have triggers.
    let has_valid_chars =
        namespace.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
    if !has_valid_chars || !(1..=64).contains(&namespace.len()) {
        return Err(Refusal::invalid("namespace", "1..64 characters of [a-z0-9-]").into());
    }
    Ok(kind)
}

fn decode_and_apply<B: Business>(cx: &mut Context, command: Bytes) -> Result<BusinessReply, DomainError> {
    if cx.feature_level() < B::FEATURE_LEVEL {
        return Err(DomainError::Halt("a command of a later feature level than the one in force".to_owned()));
    }
    let command = B::Command::decode(command).map_err(|error| {
        DomainError::Halt(format!("a command of business {} cannot be decoded: {error}", B::ID_IN_LOG))
    })?;
    let CommandOutcome { answer, replayed, mut log_index, mut decided_at_ms } = B::apply(cx, command)?;
    // The answer to a duplicate request may already name the log entry of the original.
    if log_index == 0 {
        log_index = cx.log_index();
        decided_at_ms = cx.now().as_millis();
    }
    Ok(BusinessReply { replayed, log_index, decided_at_ms, answer: answer.encode_to_vec().into() })
}

fn decode_and_visit_keys<B: Business>(command: Bytes, namespace: &str, prefetch_key: KeyVisitor) {
    // A command that cannot be decoded is ignored here, because `apply` returns the error.
    if let Ok(command) = B::Command::decode(command) {
        B::prefetch_keys(&command, namespace, prefetch_key);
    }
}
