//! The names of all commands about gifts. The patterns have no wildcards, so a new command does not compile until it
//! has a name here. The test then fails until the command succeeds in a run.

use domain::gift::prepared::{self, PreparedGiftBusiness};
use domain::gift::{
    GiftPrivacyBusiness, GiftReturns, GiftSupportBusiness, IndexBackfill, Level4Cleanup, PrivacyAction, SupportAction,
    TimeZoneMoves,
};
use domain::recovery::{self, Recovery};
use domain::users::{self, Users};
use domain::{Business, BusinessCommand, Kind, audit, calendar, debounce, sale, series, wallet};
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
    fn name(Kind) {
        Kind::PutProduct(_) => "PutProduct",
        Kind::Reserve(_) => "Reserve",
        Kind::SettlePayment(_) => "SettlePayment",
        Kind::SettleRefund(_) => "SettleRefund",
        Kind::Edit(_) => "Edit",
        Kind::Cancel(_) => "Cancel",
        Kind::BeginSend(_) => "BeginSend",
        Kind::Sent(_) => "Sent",
        Kind::SendLater(_) => "SendLater",
        Kind::SendUnknown(_) => "SendUnknown",
        Kind::ResolveSend(_) => "ResolveSend",
        Kind::Accept(_) => "Accept",
        Kind::Transfer(_) => "Transfer",
        Kind::Redeem(_) => "Redeem",
        Kind::Remind(_) => "Remind",
        Kind::Expire(_) => "Expire",
        Kind::ReportNotification(_) => "Told",
        Kind::PutShop(_) => "PutShop",
        Kind::AddTerminal(_) => "AddTerminal",
        Kind::RevokeTerminal(_) => "RevokeTerminal",
        Kind::CountTerminalAttempt(_) => "Count",
        Kind::ForgetTerminalAttempt(_) => "Forget",
        Kind::UnlockTerminal(_) => "Unlock",
        Kind::ResolvePayment(_) => "ResolvePayment",
        Kind::ResolveRefund(_) => "ResolveRefund",
        Kind::RetryRefund(_) => "RetryRefund",
        ; Kind::Business(own) => of_business(own).expect("a business of gifts")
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
    fn of_users(users::Kind) {
        users::Kind::SignUp(_) => "SignUp",
        users::Kind::LogIn(_) => "LogIn",
        users::Kind::LogOut(_) => "LogOut",
        users::Kind::SetPassword(_) => "SetPassword",
        users::Kind::Block(_) => "Block",
        users::Kind::Erase(()) => "EraseUser",
        users::Kind::EraseGifts(_) => "EraseGifts",
        users::Kind::FinishErasurePass(_) => "EndPass",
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
        GiftSupportBusiness::NUMBER => {
            return Some(command::<GiftSupportBusiness>(own).kind.as_ref().map_or("", of_support));
        }
        GiftPrivacyBusiness::NUMBER => {
            return Some(command::<GiftPrivacyBusiness>(own).kind.as_ref().map_or("", of_privacy));
        }
        Users::NUMBER => return Some(command::<Users>(own).kind.as_ref().map_or("", of_users)),
        PreparedGiftBusiness::NUMBER => match command::<PreparedGiftBusiness>(own) {
            prepared::Command { gifts_to_prepare: prepare, turns_to_begin: _, gift_ids_to_settle: _ }
                if !prepare.is_empty() =>
            {
                Step::Prepare
            }
            prepared::Command { turns_to_begin: begin, .. } if !begin.is_empty() => Step::Begin,
            _ => Step::Settle,
        },
        Recovery::NUMBER => {
            let recovery::Command {
                backup_at: _,
                gift_id: gift,
                restored_at: _,
                pre_restore_secrets: _,
                is_gift_key_lost: _,
                lost_redemption: _,
            } = command::<Recovery>(own);
            if gift.is_empty() { Step::Backup } else { Step::MarkRestored }
        }
        TimeZoneMoves::NUMBER => Step::Move,
        IndexBackfill::NUMBER => Step::Backfill,
        Level4Cleanup::NUMBER => Step::Cleanup,
        GiftReturns::NUMBER => Step::Return,
        _ => return None,
    };
    Some(of_step(&step))
}

/// Fails if the state machine has a business that is neither named above nor known to leave gifts alone. Businesses
/// are numbers, so the compiler cannot check this.
pub fn check_businesses() {
    let unrelated = [
        sale::Sales::NUMBER,
        wallet::Wallets::NUMBER,
        audit::Audit::NUMBER,
        debounce::Debounces::NUMBER,
        series::SeriesBusiness::NUMBER,
        calendar::Calendars::NUMBER,
        domain::shifts::Shifts::NUMBER,
    ];
    for number in (1..100).filter(|number| !unrelated.contains(number)) {
        let own = BusinessCommand { business: number, ..BusinessCommand::default() };
        if of_business(&own).is_none() {
            let halt = World::default().try_entry(vec![business(Kind::Business(own))]).err();
            let is_unknown = format!("{halt:?}").contains(&format!("business {number}, which this build does not"));
            assert!(is_unknown, "the model lacks business {number}");
        }
    }
}
