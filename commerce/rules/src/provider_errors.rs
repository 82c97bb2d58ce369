//! Stores the latest errors that executors have reported about providers, so that their alarms survive a restart or a
//! change of leader. An error is stored in the partition of its trigger.

use business::{Business, CommandOutcome, Context, stored};
use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};
use scheduler::upgrade::LEVEL_0_7;

use crate::base::keys;

/// The most errors that a partition keeps.
const ERRORS_MAX: usize = 64;

/// The [`Business`] that stores an error. It replaces those of the same namespace, provider and kind.
#[derive(Clone, Copy, Debug)]
pub struct ProviderErrorBusiness;

/// The command that stores an error.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecordError {
    #[prost(message, required, tag = "1")]
    pub error: ReportedError,
    /// The trigger whose earlier error is not replaced, because it may outlast the new one.
    #[prost(string, optional, tag = "2")]
    pub kept_trigger_id: Option<String>,
}

/// An error of a provider. Apply sets its namespace and its time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReportedError {
    #[prost(string, tag = "1")]
    pub namespace: String,
    #[prost(string, tag = "2")]
    pub trigger_id: String,
    #[prost(string, tag = "3")]
    pub provider: String,
    #[prost(string, tag = "4")]
    pub code: String,
    #[prost(bool, tag = "5")]
    pub is_about_template: bool,
    #[prost(uint64, tag = "6")]
    pub reported_at_ms: u64,
}

impl ReportedError {
    /// Returns whether both have the same namespace, provider and kind.
    pub fn is_same_alarm(&self, other: &ReportedError) -> bool {
        self.namespace == other.namespace
            && self.provider == other.provider
            && self.is_about_template == other.is_about_template
    }
}

#[derive(prost::Message)]
struct ErrorsRow {
    #[prost(message, repeated, tag = "1")]
    newest_first: Vec<ReportedError>,
}

impl Business for ProviderErrorBusiness {
    const ID_IN_LOG: u32 = 30;
    const FEATURE_LEVEL: u32 = LEVEL_0_7;
    type Command = RecordError;
    type Answer = ();

    fn apply(cx: &mut Context, command: RecordError) -> Result<CommandOutcome<()>, DomainError> {
        let RecordError { error, kept_trigger_id } = command;
        let new = ReportedError { namespace: cx.namespace().into(), reported_at_ms: cx.now().as_millis(), ..error };
        let mut errors = list(cx)?;
        errors.retain(|old| !old.is_same_alarm(&new) || kept_trigger_id.as_ref() == Some(&old.trigger_id));
        errors.insert(0, new);
        errors.truncate(ERRORS_MAX);
        cx.put(&[keys::PROVIDER_ERRORS], &ErrorsRow { newest_first: errors })?;
        Ok(CommandOutcome::applied(()))
    }
}

/// Returns the errors of a partition, newest first, however old they are.
pub fn list(rows: &dyn Read) -> Result<Vec<ReportedError>, StoreError> {
    let row: Option<ErrorsRow> = stored::read(rows, "provider errors", &[keys::PROVIDER_ERRORS])?;
    Ok(row.unwrap_or_default().newest_first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_bytes_keep_their_format() {
        let error = ReportedError {
            namespace: "n".into(),
            trigger_id: "t".into(),
            provider: "p".into(),
            code: "c".into(),
            is_about_template: true,
            reported_at_ms: 7,
        };
        let bytes = b"\x01\x0a\x10\x0a\x01n\x12\x01t\x1a\x01p\x22\x01c\x28\x01\x30\x07";
        assert_eq!(stored::encode(&ErrorsRow { newest_first: vec![error] }), bytes);
    }
}
