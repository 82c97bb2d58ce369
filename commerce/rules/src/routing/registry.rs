//! The list of all businesses, and the dispatch of a command to its business by number.

use bytes::Bytes;
use prost::Message;
use scheduler::domain::DomainError;

use crate::base::business::{Business, BusinessCommand, CommandOutcome};
use crate::base::context::Context;
use crate::{audit, calendar, debounce, gift, recovery, sale, series, shifts, users, wallet};

/// Defines the functions that apply a command and list its keys to prefetch. They dispatch by the number of its
/// business.
macro_rules! businesses {
    ($($business:ty),+ $(,)?) => {
        pub(crate) fn apply(cx: &mut Context, envelope: BusinessCommand) -> Result<CommandOutcome<Bytes>, DomainError> {
            match envelope.business {
                $(<$business>::ID_IN_LOG => decode_and_apply::<$business>(cx, envelope.command),)+
                number => Err(DomainError::Halt(format!("a command of business {number}, which this build does not know"))),
            }
        }

        /// Passes the keys that the command will read to `prefetch_key`.
        pub(crate) fn visit_keys_to_read(envelope: &BusinessCommand, namespace: &str, prefetch_key: &mut dyn FnMut(Vec<u8>)) {
            match envelope.business {
                $(<$business>::ID_IN_LOG => visit_keys_of_business::<$business>(envelope, namespace, prefetch_key),)+
                _ => {}
            }
        }

        #[cfg(test)]
        const IDS_IN_LOG: &[u32] = &[$(<$business>::ID_IN_LOG),+];
    };
}

businesses!(
    sale::SaleBusiness,
    wallet::WalletBusiness,
    users::UserBusiness,
    audit::AuditBusiness,
    recovery::BackupRestoreBusiness,
    debounce::DebounceBusiness,
    series::SeriesBusiness,
    calendar::CalendarBusiness,
    gift::GiftPrivacyBusiness,
    gift::TimeZoneMoveBusiness,
    gift::IndexBackfillBusiness,
    gift::FeatureLevel4MigrationBusiness,
    gift::prepared::PreparedGiftBusiness,
    gift::GiftSupportBusiness,
    gift::UndoRedemptionBusiness,
    shifts::BulkShiftBusiness
);

fn decode_and_apply<B: Business>(cx: &mut Context, command: Bytes) -> Result<CommandOutcome<Bytes>, DomainError> {
    if cx.feature_level() < B::FEATURE_LEVEL {
        return Err(DomainError::Halt("a command of a later feature level than the one in force".to_owned()));
    }
    let command = B::Command::decode(command).map_err(|error| {
        DomainError::Halt(format!("a command of business {} cannot be decoded: {error}", B::ID_IN_LOG))
    })?;
    let mut outcome = B::apply(cx, command)?.map(|answer| answer.encode_to_vec().into());
    // The answer to a duplicate request may already name the log entry of the original.
    if outcome.log_index == 0 {
        outcome.log_index = cx.log_index();
        outcome.decided_at_ms = cx.now().as_millis();
    }
    Ok(outcome)
}

fn visit_keys_of_business<B: Business>(
    envelope: &BusinessCommand,
    namespace: &str,
    prefetch_key: &mut dyn FnMut(Vec<u8>),
) {
    // A command that cannot be decoded is ignored here, because `apply` returns the error.
    if let Ok(command) = B::Command::decode(envelope.command.clone()) {
        B::prefetch_keys(&command, namespace, prefetch_key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_business_has_a_number_of_its_own() {
        let distinct: std::collections::BTreeSet<u32> = IDS_IN_LOG.iter().copied().collect();
        assert_eq!(distinct.len(), IDS_IN_LOG.len());
        assert!(!distinct.contains(&0), "what has no number would be taken for it");
    }
}
