//! The commands that the test must reach. A new variant does not compile until it is listed here, and then the test
//! fails until a step makes it take effect.

use business::{Business, BusinessCommand};
use commerce_rules::payment::{Outcome, RefundOutcome};
use commerce_rules::sale::{LineAction, SaleBusiness};
use commerce_rules::users::UserBusiness;
use commerce_rules::wallet::WalletBusiness;
use commerce_rules::{CommandKind as Asked, sale, users, wallet};
use prost::Message;

/// Defines the names of the variants in `drawn`, and a function that returns the name of a value.
macro_rules! variants {
    ($names:ident, $name:ident, $kind:ty, drawn: [$($drawn:ident),+], others: [$($other:ident),*]) => {
        const $names: &[&str] = &[$(concat!(stringify!($kind), "::", stringify!($drawn))),+];

        fn $name(kind: &$kind) -> Option<&'static str> {
            type Kind = $kind;
            match kind {
                $(Kind::$drawn { .. } => Some(concat!(stringify!($kind), "::", stringify!($drawn))),)+
                $(Kind::$other { .. } => None,)*
            }
        }
    };
}

variants!(SALES, of_sale, sale::CommandKind, drawn: [
    Put, Open, Close, PlaceOrder, UnloggedOrderTally, UseVoucher, ReturnVoucher, PayOrder, CancelOrder, ExpireOrder, ChangePlaceInLine,
    ExpireOffers, Housekeeping, DecideOrder, RefundOrder, ExtendVoucher, ReissueVoucher
], others: []);
variants!(MOVES, of_move, LineAction, drawn: [Join, Enter, Leave, Expire], others: [Unspecified]);
variants!(WALLETS, of_wallet, wallet::MovementKind, drawn: [Charge, Debit, Refund, Correction, Payout], others: [Unspecified]);
variants!(USERS, of_user, users::CommandKind, drawn: [
    SignUp, LogIn, LogOut, SetPassword, Block, Erase, EraseFromSentGifts, FinishErasurePass
], others: []);
variants!(OUTCOMES, of_outcome, Outcome, drawn: [Captured, Declined, NotReached, Unknown], others: [Unspecified]);
variants!(REFUNDS, of_refund, RefundOutcome, drawn: [Done, Refused], others: [Unspecified]);
// The others belong to the model of gifts.
variants!(PAYMENTS, of_payment, Asked, drawn: [
    SettlePayment, SettleRefund, ResolvePayment, ResolveRefund, RetryRefund, Business
], others: [
    PutProduct, Reserve, Edit, Cancel, BeginSend, Sent, SendLater, SendUnknown, ResolveSend, Accept, Transfer, Redeem,
    Remind, Expire, ReportNotification, PutShop, AddTerminal, RevokeTerminal, CountTerminalAttempt, ForgetTerminalAttempt, UnlockTerminal
]);

pub const LOST_WORK: &str = "a restore that loses a capture or a refund";
pub const WHOLE_AFTER_PART: &str = "a whole refund after the provider rejected a part";
pub const LATE_CAPTURE: &str = "the refund of a capture for a failed order";

/// Returns the names of all commands, and of the situations without which the checks would prove little.
pub fn all() -> impl Iterator<Item = &'static str> {
    let situations: &[&str] = &[LOST_WORK, WHOLE_AFTER_PART, LATE_CAPTURE];
    [SALES, MOVES, WALLETS, USERS, OUTCOMES, REFUNDS, PAYMENTS, situations].into_iter().flatten().copied()
}

/// Returns the names that a command reaches.
pub fn names(command: &Asked) -> impl Iterator<Item = &'static str> + use<> {
    let sale = opened::<SaleBusiness>(command).and_then(|command| command.kind);
    let detail = match (command, &sale) {
        (Asked::SettlePayment(settle), _) => of_outcome(&settle.outcome()),
        (Asked::SettleRefund(settle), _) => of_refund(&settle.outcome()),
        (_, Some(sale::CommandKind::ChangePlaceInLine(command))) => of_move(&command.action()),
        _ => None,
    };
    let wallet = opened::<WalletBusiness>(command).and_then(|command| of_wallet(&command.kind()));
    let user = opened::<UserBusiness>(command).and_then(|command| of_user(&command.kind?));
    [of_payment(command), sale.as_ref().and_then(of_sale), wallet, user, detail].into_iter().flatten()
}

pub fn describe(command: &Asked) -> String {
    let sale = opened::<SaleBusiness>(command).map(|command| format!("{command:?}"));
    let wallet = opened::<WalletBusiness>(command).map(|command| format!("{command:?}"));
    let user = opened::<UserBusiness>(command).map(|command| format!("{command:?}"));
    sale.or(wallet).or(user).unwrap_or_else(|| format!("{command:?}"))
}

/// Returns the command in an envelope, if it is one of the business `B`.
pub fn opened<B: Business>(command: &Asked) -> Option<B::Command> {
    let Asked::Business(own) = command else { return None };
    (own.business == B::ID_IN_LOG).then(|| B::Command::decode(own.command.clone()).expect("a command"))
}

pub fn of_sales(kind: sale::CommandKind) -> Asked {
    Asked::Business(BusinessCommand::wrap::<SaleBusiness>(&sale::Command { kind: Some(kind) }))
}
