//! The names of all commands about gifts. The patterns have no wildcards, so a new command does not compile until it
//! has a name here. The test then fails until the command succeeds in a run.

use business::{Business, BusinessCommand, audit, calendar, debounce, series};
use commerce_rules::gift::prepared::{self, PreparedGiftBusiness};
use commerce_rules::gift::{
    FeatureLevel4MigrationBusiness, GiftPrivacyBusiness, GiftSupportBusiness, IndexBackfillBusiness, PrivacyAction,
    SupportAction, TimeZoneMoveBusiness, UndoRedemptionBusiness,
};
use commerce_rules::recovery::{self, BackupRestoreBusiness};
use commerce_rules::users::{self, UserBusiness};
use commerce_rules::{CommandKind, sale, wallet};
use prost::Message;

use crate::world::*;

/// Defines [`COMMANDS`], and functions that match a value and return one of those names.
macro_rules! names {
    ($(fn $function:ident($type:ty) { $($pattern:pat => $name:literal,)+ $(; $rest:pat => $other:expr)? })+) => {
        pub const COMMANDS: &[&str] = &[$($($name,)+)+];

        $(pub fn $function(value: &$type) -> &'static str {
            match value {
                $($pattern => $name,)+
                $($rest => $other,)?
            }
        })+
    };
}

names! {
    fn name(CommandKind) {
        CommandKind::PutProduct(_) => "PutProduct",
        CommandKind::Reserve(_) => "Reserve",
        CommandKind::SettlePayment(_) => "SettlePayment",
        CommandKind::SettleRefund(_) => "SettleRefund",
        CommandKind::Edit(_) => "Edit",
        CommandKind::Cancel(_) => "Cancel",
        CommandKind::BeginSend(_) => "BeginSend",
        CommandKind::Sent(_) => "Sent",
        CommandKind::SendLater(_) => "SendLater",
        CommandKind::SendUnknown(_) => "SendUnknown",
        CommandKind::ResolveSend(_) => "ResolveSend",
        CommandKind::Accept(_) => "Accept",
        CommandKind::Transfer(_) => "Transfer",
        CommandKind::Redeem(_) => "Redeem",
        CommandKind::Remind(_) => "Remind",
        CommandKind::Expire(_) => "Expire",
        CommandKind::ReportNotification(_) => "Told",
        CommandKind::PutShop(_) => "PutShop",
        CommandKind::AddTerminal(_) => "AddTerminal",
        CommandKind::RevokeTerminal(_) => "RevokeTerminal",
        CommandKind::CountTerminalAttempt(_) => "Count",
        CommandKind::ForgetTerminalAttempt(_) => "Forget",
        CommandKind::UnlockTerminal(_) => "Unlock",
        CommandKind::ResolvePayment(_) => "ResolvePayment",
        CommandKind::ResolveRefund(_) => "ResolveRefund",
        CommandKind::RetryRefund(_) => "RetryRefund",
        ; CommandKind::Business(own) => of_business(own).expect("a business of gifts")
    }
    fn of_support(SupportAction) {
        SupportAction::Resend(()) => "Resend",
        SupportAction::Refund(()) => "Refund",
        SupportAction::CorrectPhone(_) => "Correct",
    }
    fn of_privacy(PrivacyAction) {
        PrivacyAction::SetRetention(_) => "SetRetention",
        PrivacyAction::Delete(_) => "Delete",
        PrivacyAction::Erase(_) => "Erase",
    }
    fn of_users(users::CommandKind) {
        users::CommandKind::SignUp(_) => "SignUp",
        users::CommandKind::LogIn(_) => "LogIn",
        users::CommandKind::LogOut(_) => "LogOut",
        users::CommandKind::SetPassword(_) => "SetPassword",
        users::CommandKind::Block(_) => "Block",
        users::CommandKind::Erase(()) => "EraseUser",
        users::CommandKind::EraseFromSentGifts(_) => "EraseGifts",
        users::CommandKind::FinishErasurePass(_) => "EndPass",
    }
    fn of_step(Step) {
        Step::Prepare => "Prepare",
        Step::Begin => "BeginPrepared",
        Step::Settle => "SettlePrepared",
        Step::Backup => "Backup",
        Step::MarkRestored => "MarkRestored",
        Step::Move => "Move",
        Step::Backfill => "Backfill",
        Step::Cleanup => "Cleanup",
        Step::Return => "Return",
    }
}

/// The commands that are not variants of an enum.
pub enum Step {
    Prepare,
    Begin,
    Settle,
    Backup,
    MarkRestored,
    Move,
    Backfill,
    Cleanup,
    Return,
}

/// Returns `None` for a business that has nothing to do with gifts.
fn of_business(own: &BusinessCommand) -> Option<&'static str> {
    fn command<B: Business>(own: &BusinessCommand) -> B::Command {
        B::Command::decode(own.command.clone()).expect("a command")
    }
    let step = match own.business {
        GiftSupportBusiness::ID_IN_LOG => {
            return Some(command::<GiftSupportBusiness>(own).kind.as_ref().map_or("", of_support));
        }
        GiftPrivacyBusiness::ID_IN_LOG => {
            return Some(command::<GiftPrivacyBusiness>(own).kind.as_ref().map_or("", of_privacy));
        }
        UserBusiness::ID_IN_LOG => return Some(command::<UserBusiness>(own).kind.as_ref().map_or("", of_users)),
        PreparedGiftBusiness::ID_IN_LOG => match command::<PreparedGiftBusiness>(own) {
            prepared::Command { gifts_to_prepare: prepare, turns_to_begin: _, gift_ids_to_settle: _ }
                if !prepare.is_empty() =>
            {
                Step::Prepare
            }
            prepared::Command { turns_to_begin: begin, .. } if !begin.is_empty() => Step::Begin,
            _ => Step::Settle,
        },
        BackupRestoreBusiness::ID_IN_LOG => {
            let recovery::Command {
                completed_backup_time: _,
                gift_id: gift,
                restored_at: _,
                pre_restore_secrets: _,
                is_gift_key_lost: _,
                lost_redemption: _,
            } = command::<BackupRestoreBusiness>(own);
            if gift.is_empty() { Step::Backup } else { Step::MarkRestored }
        }
        TimeZoneMoveBusiness::ID_IN_LOG => Step::Move,
        IndexBackfillBusiness::ID_IN_LOG => Step::Backfill,
        FeatureLevel4MigrationBusiness::ID_IN_LOG => Step::Cleanup,
        UndoRedemptionBusiness::ID_IN_LOG => Step::Return,
        _ => return None,
    };
    Some(of_step(&step))
}

/// Fails if the state machine has a business that is neither named above nor known to leave gifts alone. Businesses
/// are numbers, so the compiler cannot check this.
pub fn check_businesses() {
    let unrelated = [
        sale::SaleBusiness::ID_IN_LOG,
        wallet::WalletBusiness::ID_IN_LOG,
        audit::AuditBusiness::ID_IN_LOG,
        debounce::DebounceBusiness::ID_IN_LOG,
        series::SeriesBusiness::ID_IN_LOG,
        calendar::CalendarBusiness::ID_IN_LOG,
        business::shifts::BulkShiftBusiness::ID_IN_LOG,
        commerce_rules::provider_errors::ProviderErrorBusiness::ID_IN_LOG,
    ];
    for number in (1..100).filter(|number| !unrelated.contains(number)) {
        let own = BusinessCommand { business: number, ..BusinessCommand::default() };
        if of_business(&own).is_none() {
            let halt = World::default().try_entry(vec![business(CommandKind::Business(own))]).err();
            let is_unknown = format!("{halt:?}").contains(&format!("business {number}, which this build does not"));
            assert!(is_unknown, "the model lacks business {number}");
        }
    }
}
