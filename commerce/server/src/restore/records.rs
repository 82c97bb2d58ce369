//! The changes that a restore makes to sales, gifts and users, so that nothing is sent, sold or refunded twice.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use business::stored;
use commerce_rules::keys;
use commerce_rules::recovery::{self, BackupRestoreBusiness};
use commerce_rules::sale::{self, Order, Sale, SaleBusiness, VoucherState};
use commerce_rules::users::User;
use node::partition::commands::wrap_business_command;
use node::replica::restored::{Error, RestoredReplica};
use node::time::format_rfc3339;
use node::validate::DEFAULT_NAMESPACE;
use scheduler::time::Timestamp;
use scheduler::upgrade::{LEVEL_0_4, LEVEL_0_8};
use serde::Serialize;

pub use crate::gift::RestoreKeys;
use crate::gift::pre_restore_secrets;

/// A sale that the restore closed, with its original times.
#[derive(Debug, Serialize)]
pub struct ClosedSale {
    pub namespace: String,
    pub sale: String,
    pub opens_at: String,
    pub closes_at: String,
}

/// The gifts and vouchers whose secret URLs and codes were lost with the gift key, which encrypted them.
#[derive(Debug, Default, Serialize)]
pub struct LostKeyEffects {
    pub gifts_sent_anew: usize,
    pub gifts_for_review: usize,
    /// The number of usable vouchers, by namespace and sale.
    pub vouchers: BTreeMap<String, BTreeMap<String, usize>>,
}

/// Closes every open or scheduled sale, because stock that was sold after the backup looks available.
pub fn close_sales(replica: &mut RestoredReplica) -> Result<Vec<ClosedSale>, Error> {
    let mut sales = Vec::new();
    recovery::for_each_record(&replica.rows(), keys::SALE, |namespace, sale: Sale| {
        if sale.state(replica.watermark()) != sale::State::Closed {
            sales.push(ClosedSale {
                namespace,
                sale: sale.id,
                opens_at: format_rfc3339(sale.opens_at),
                closes_at: format_rfc3339(sale.closes_at),
            });
        }
        ControlFlow::Continue(())
    })?;
    for closed in &sales {
        let kind = Some(sale::CommandKind::Close(sale::CloseSale { sale: closed.sale.clone() }));
        replica.apply_command(wrap_business_command::<SaleBusiness>(&closed.namespace, &sale::Command { kind }))?;
    }
    Ok(sales)
}

/// Records the period in which the lost cluster may have sent notifications, so that executors search for them.
pub fn record_lost_period(replica: &mut RestoredReplica, feature_level: u32, now: Timestamp) -> Result<(), Error> {
    // Below this level, the lost cluster gave its notifications no keys by which they could be found.
    if feature_level < LEVEL_0_8 {
        return Ok(());
    }
    let command = recovery::Command { restored_at: now.as_millis(), ..Default::default() };
    replica
        .apply_command_at_level(LEVEL_0_8, wrap_business_command::<BackupRestoreBusiness>(DEFAULT_NAMESPACE, &command))
}

/// Marks the gifts that the lost cluster may have sent, and returns their number. `feature_level` is the last level
/// that the partition is known to have had there.
pub fn mark_possibly_sent_gifts(
    replica: &mut RestoredReplica,
    gift_keys: Option<&RestoreKeys>,
    feature_level: u32,
    now: Timestamp,
) -> Result<usize, Error> {
    let gifts = recovery::due_unsent_gifts(&replica.rows(), now)?;
    for (namespace, gift_id) in &gifts {
        // An upgrade, an erasure or a late key changes how a gift's secret URL and code are derived. Derive the
        // other pair that the old cluster may have sent, because the recipient may have it.
        let former_secrets =
            gift_keys.map(|keys| pre_restore_secrets(keys, &replica.rows(), feature_level, namespace, gift_id));
        let former_secrets = former_secrets.transpose()?.flatten();
        let command = recovery::Command {
            gift_id: gift_id.clone(),
            restored_at: now.as_millis(),
            pre_restore_secrets: former_secrets,
            ..Default::default()
        };
        replica
            .apply_command_at_level(LEVEL_0_4, wrap_business_command::<BackupRestoreBusiness>(namespace, &command))?;
    }
    Ok(gifts.len())
}

/// Marks the gifts whose secret URLs cannot be used without the old gift key. Counts them, and the voucher codes that
/// are lost too, in `lost`.
pub fn mark_gifts_with_lost_key(
    replica: &mut RestoredReplica,
    now: Timestamp,
    lost: &mut LostKeyEffects,
) -> Result<(), Error> {
    let unsent = recovery::due_unsent_gifts(&replica.rows(), now)?;
    let sent = recovery::sent_gifts(&replica.rows())?;
    lost.gifts_sent_anew += unsent.len();
    lost.gifts_for_review += sent.len();
    for (namespace, gift_id) in unsent.into_iter().chain(sent) {
        let command =
            recovery::Command { gift_id, restored_at: now.as_millis(), is_gift_key_lost: true, ..Default::default() };
        replica
            .apply_command_at_level(LEVEL_0_4, wrap_business_command::<BackupRestoreBusiness>(&namespace, &command))?;
    }
    Ok(recovery::for_each_record(&replica.rows(), keys::ORDER, |namespace, order: Order| {
        let states = order.vouchers.iter().map(|voucher| order.voucher_state(voucher, now, LEVEL_0_4));
        let issued = states.filter(|state| *state == VoucherState::Issued).count();
        if issued > 0 {
            *lost.vouchers.entry(namespace).or_default().entry(order.sale).or_default() += issued;
        }
        ControlFlow::Continue(())
    })?)
}

/// Keeps users logged in. A login session is valid only in its cluster epoch, and each restore begins a new one, so
/// this moves the open sessions into `epoch`. Call it before `begin_epoch`.
pub fn keep_login_sessions(replica: &RestoredReplica, epoch: u64) -> Result<(), Error> {
    let old_epoch = replica.epoch();
    let mut write_result = Ok(());
    recovery::for_each_record(&replica.rows(), keys::USER, |namespace, mut user: User| {
        if user.sessions.is_empty() {
            return ControlFlow::Continue(());
        }
        // Sessions that an earlier restore has ended stay ended.
        user.sessions.retain(|session| session.cluster_epoch == old_epoch);
        user.sessions.iter_mut().for_each(|session| session.cluster_epoch = epoch);
        write_result = replica.put_row_directly(&keys::user(&namespace, &user.id), &stored::encode(&user));
        if write_result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    write_result
}
