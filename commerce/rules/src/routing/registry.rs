//! The list of all businesses.

use business::registry::{Registration, Registry};

use crate::{gift, provider_errors, recovery, sale, users, wallet};

pub(crate) static BUSINESSES: Registry = Registry(&[
    Registration::of::<sale::SaleBusiness>(),
    Registration::of::<wallet::WalletBusiness>(),
    Registration::of::<users::UserBusiness>(),
    Registration::of::<recovery::BackupRestoreBusiness>(),
    Registration::of::<gift::GiftPrivacyBusiness>(),
    Registration::of::<gift::TimeZoneMoveBusiness>(),
    Registration::of::<gift::IndexBackfillBusiness>(),
    Registration::of::<gift::FeatureLevel4MigrationBusiness>(),
    Registration::of::<gift::prepared::PreparedGiftBusiness>(),
    Registration::of::<gift::GiftSupportBusiness>(),
    Registration::of::<gift::UndoRedemptionBusiness>(),
    Registration::of::<provider_errors::ProviderErrorBusiness>(),
]);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_business_has_a_number_of_its_own() {
        let distinct: std::collections::BTreeSet<u32> =
            BUSINESSES.businesses().map(|business| business.id_in_log).collect();
        assert_eq!(distinct.len(), BUSINESSES.businesses().count());
        assert!(!distinct.contains(&0), "what has no number would be taken for it");
    }
}
