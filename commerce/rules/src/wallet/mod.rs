//! Wallets: prepaid money of users, each in the partition of its user.
//!
//! Debits and refunds come from the partition of a sale ([`remote`](crate::remote)), at least once each. The first
//! answer is stored, even if it is a rejection, so a late duplicate changes nothing.
//!
//! A *charge* tops a wallet up, and a *debit* pays an order from it. An operator can take money out as a *correction*
//! of a charge, or as a *payout* to the user. Each change of the balance is a *movement*. Its *reference* is the id
//! that people see, such as that of the charge or of the order's payment.

mod history;
mod record;

pub use history::{Cursor, history};
pub use record::{Answer, Command, Movement, MovementKind, Wallet};

use business::{Business, CommandOutcome, Context, Detail, Refusal, stored};
use scheduler::domain::DomainError;
use scheduler::injected_bugs::{self, Bug};
use scheduler::store::{Read, StoreError};
use scheduler::upgrade::LEVEL_0_2;

use crate::base::apply_rules::ApplyRule;
use crate::base::keys;
use crate::base::user_id::check_user_id;
use crate::ledger::{self, Account};
use crate::payment::PAYMENT_WON_MAX;

/// The number of recent movements that a wallet's own row holds.
const RECENT_MOVEMENTS_MAX: usize = 32;

/// The business of wallets.
#[derive(Clone, Copy, Debug)]
pub struct WalletBusiness;

impl Business for WalletBusiness {
    const ID_IN_LOG: u32 = 2;
    const FEATURE_LEVEL: u32 = LEVEL_0_2;
    type Command = Command;
    type Answer = Answer;

    fn apply(cx: &mut Context, command: Command) -> Result<CommandOutcome<Answer>, DomainError> {
        let is_operator_debit = matches!(command.kind(), MovementKind::Correction | MovementKind::Payout);
        if is_operator_debit && !cx.has(ApplyRule::OperatorAdjustments) {
            return Err(DomainError::Halt("a command of a later feature level than the one in force".to_owned()));
        }
        check_command(&command)?;
        let namespace = cx.namespace();
        let mut wallet = get(cx, namespace, &command.user)?;
        // The same API call makes corrections and payouts, so a request id must have the same key for both kinds.
        let key = idempotency_record_key(
            namespace,
            &command,
            if is_operator_debit { MovementKind::Correction } else { command.kind() },
            command.refund_number,
        );
        // Only tests inject this bug, to check that they detect a double debit.
        let skips_duplicate_check =
            injected_bugs::is_enabled(Bug::MovesMoneyEveryTime) && command.kind() == MovementKind::Debit;
        if let Some(movement) = cx.get::<Movement>("movement", &key)?.filter(|_| !skips_duplicate_check) {
            if (movement.kind, movement.won) != (command.kind, command.won) {
                return Err(Refusal::already_exists(if is_operator_debit { "debit" } else { "charge" }).into());
            }
            return Ok(CommandOutcome {
                log_index: movement.log_index,
                decided_at_ms: movement.at,
                ..CommandOutcome::replayed(Answer { wallet, movement })
            });
        }
        // `None`: the balance is too low for the debit.
        let balance_won = match command.kind() {
            MovementKind::Charge => Some(post_charge(cx, &wallet, &command)?),
            MovementKind::Debit => wallet.balance_won.checked_sub(command.won),
            MovementKind::Refund => Some(record_refund(cx, &wallet, &command)?),
            MovementKind::Correction => Some(post_operator_debit(cx, &wallet, &command, Account::Payer)?),
            MovementKind::Payout => Some(post_operator_debit(cx, &wallet, &command, Account::Refunded)?),
            MovementKind::Unspecified => {
                return Err(DomainError::Halt("a command about wallets that this build does not know".into()));
            }
        };
        let movement = Movement {
            kind: command.kind,
            reference: command.reference,
            won: command.won,
            is_rejected_for_low_balance: balance_won.is_none(),
            balance_won: balance_won.unwrap_or(wallet.balance_won),
            at: cx.now().as_millis(),
            log_index: cx.log_index(),
            refunded_won: 0,
        };
        cx.put(&key, &movement)?;
        if !movement.is_rejected_for_low_balance {
            update_balance(cx, &mut wallet, &movement)?;
        }
        Ok(CommandOutcome::applied(Answer { wallet, movement }))
    }
}

/// Validates a command.
pub fn check_command(command: &Command) -> Result<(), Refusal> {
    check_user_id("user_id", &command.user)?;
    if command.kind() == MovementKind::Charge {
        // A charge id has the same format as a user id.
        check_user_id("charge_id", &command.deduplication_id)?;
    }
    if !(1..=PAYMENT_WON_MAX).contains(&command.won) {
        return Err(Refusal::invalid("amount_won", format!("1 to 100,000,000, got {}", command.won)));
    }
    Ok(())
}

/// Returns the key under which a command's movement is stored, and its duplicates are found. `refund_number` numbers
/// the partial refunds of a debit, and is 0 for the debit itself.
fn idempotency_record_key(namespace: &str, command: &Command, kind: MovementKind, refund_number: u32) -> Vec<u8> {
    keys::wallet_idempotency_record(
        namespace,
        &command.user,
        &format!("{} {refund_number} {}", kind as i32, command.deduplication_id),
    )
}

/// Posts a charge to the ledger and returns the new balance. Debits and refunds of orders are posted in the payment's
/// partition.
fn post_charge(cx: &mut Context, wallet: &Wallet, command: &Command) -> Result<u64, DomainError> {
    let room_won = PAYMENT_WON_MAX.saturating_sub(wallet.balance_won);
    if command.won > room_won {
        return Err(Refusal::invalid(
            "amount_won",
            format!("at most {room_won}: a wallet holds up to 100,000,000 won"),
        )
        .into());
    }
    // The money moves from the payers' account to that of the wallets.
    ledger::post_movement(cx, &command.reference, Account::Payer, Account::Wallet, command.won)?;
    Ok(wallet.balance_won + command.won)
}

/// Posts an operator's debit and returns the new balance. In the ledger, a correction reverses a top-up, and a payout
/// counts as a refund.
fn post_operator_debit(cx: &mut Context, wallet: &Wallet, command: &Command, to: Account) -> Result<u64, DomainError> {
    let Some(balance_won) = wallet.balance_won.checked_sub(command.won) else {
        let text = format!("the wallet has {} of {} won", wallet.balance_won, command.won);
        let details = [Detail::text("balanceWon", wallet.balance_won)];
        return Err(Refusal::from_public_reason("INSUFFICIENT_BALANCE", text, details).into());
    };
    ledger::post_movement(cx, &command.reference, Account::Wallet, to, command.won)?;
    Ok(balance_won)
}

/// Records a refund on its debit and returns the new balance. That may exceed the limit of a wallet, because the money
/// is owed.
fn record_refund(cx: &mut Context, wallet: &Wallet, command: &Command) -> Result<u64, DomainError> {
    let key = idempotency_record_key(cx.namespace(), command, MovementKind::Debit, 0);
    let debit = cx.get::<Movement>("movement", &key)?;
    let debit =
        debit.filter(|debit| !debit.is_rejected_for_low_balance && debit.refunded_won + command.won <= debit.won);
    let mut debit = debit.ok_or_else(|| Refusal::invalid("amount_won", "no more than was taken from this wallet"))?;
    debit.refunded_won += command.won;
    cx.put(&key, &debit)?;
    Ok(wallet.balance_won + command.won)
}

fn update_balance(cx: &mut Context, wallet: &mut Wallet, movement: &Movement) -> Result<(), DomainError> {
    cx.add_to_counter(
        &keys::wallet_total(cx.namespace()),
        movement.balance_won.cast_signed() - wallet.balance_won.cast_signed(),
    )?;
    wallet.balance_won = movement.balance_won;
    if wallet.recent_movements.len() >= RECENT_MOVEMENTS_MAX {
        wallet.recent_movements.remove(0);
    }
    wallet.recent_movements.push(movement.clone());
    if cx.has(ApplyRule::WalletHistory) {
        // The command's generation is unique in the partition, and orders the history.
        cx.put(&keys::wallet_history(cx.namespace(), &wallet.user, cx.generation().number()), movement)?;
    }
    cx.put(&keys::wallet(cx.namespace(), &wallet.user), wallet)
}

/// Returns the wallet of a user. One that was never charged is empty.
pub fn get(rows: &dyn Read, namespace: &str, user: &str) -> Result<Wallet, StoreError> {
    let wallet = stored::read(rows, "wallet", &keys::wallet(namespace, user))?;
    Ok(wallet.unwrap_or_else(|| Wallet { user: user.to_owned(), ..Wallet::default() }))
}

/// Returns the debit with this id, unless it was rejected.
pub fn get_accepted_debit(
    rows: &dyn Read,
    namespace: &str,
    user: &str,
    id: &str,
) -> Result<Option<Movement>, StoreError> {
    let command = Command { user: user.to_owned(), deduplication_id: id.to_owned(), ..Command::default() };
    let movement: Option<Movement> =
        stored::read(rows, "movement", &idempotency_record_key(namespace, &command, MovementKind::Debit, 0))?;
    Ok(movement.filter(|debit| !debit.is_rejected_for_low_balance))
}

/// Visits the debits and refunds of all wallets, each with its namespace, its user and the id of the debit.
pub fn for_each_debit_and_refund(
    rows: &dyn Read,
    mut visit: impl FnMut(String, String, String, Movement),
) -> Result<(), StoreError> {
    let mut result = Ok(());
    rows.scan(&[keys::WALLET_IDEMPOTENCY_RECORD], &[keys::WALLET_IDEMPOTENCY_RECORD + 1], &mut |key, value| {
        result = stored::decode("movement", value).map(|movement: Movement| {
            if matches!(movement.kind(), MovementKind::Debit | MovementKind::Refund) {
                let (user, name) = keys::two_texts_after_namespace(key);
                // `name` is "KIND REFUND_NUMBER ID", as `idempotency_record_key` writes it.
                let id = name.splitn(3, ' ').nth(2).unwrap_or_default().to_owned();
                visit(keys::namespace_of(key), user, id, movement);
            }
        });
        stored::continue_if(result.is_ok())
    })?;
    result
}

/// Returns the total balance of a partition's wallets, by namespace.
pub fn total_balances(rows: &dyn Read) -> Result<Vec<(String, i64)>, StoreError> {
    let counters = stored::scan_counters(rows, keys::WALLET_TOTAL)?;
    Ok(counters.into_iter().map(|(key, won)| (keys::namespace_of(&key), won)).collect())
}
