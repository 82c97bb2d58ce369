//! The steps that change a user's wallet or account, and erasure.

use business::BusinessCommand;
use bytes::Bytes;
use commerce_rules::CommandKind as Asked;
use commerce_rules::users::{self, Block, CommandKind, LogIn, PasswordHash, Session, SignUp, UserBusiness};
use commerce_rules::wallet::{self, WalletBusiness};

use super::model::USERS;
use super::run::Run;

/// The first byte of every [`marker`].
pub const MARK: u8 = b'~';

/// Returns the text that all personal data of a user contains.
pub fn marker(user: &str) -> String {
    format!("~private to {user}")
}

pub fn begin(run: &mut Run) {
    for user in &USERS[..3] {
        change_balance(run, user, wallet::MovementKind::Charge, 30_000);
    }
}

pub fn move_money(run: &mut Run) {
    let kind =
        run.rng.of(&[wallet::MovementKind::Charge, wallet::MovementKind::Correction, wallet::MovementKind::Payout]);
    let (user, won) = (run.rng.of(&USERS), 1 + run.rng.below(20_000));
    change_balance(run, user, kind, won);
}

fn change_balance(run: &mut Run, user: &str, kind: wallet::MovementKind, won: u64) {
    let (id, before) = (format!("case-{}", run.serial()), run.model.balances.get(user).copied().unwrap_or_default());
    let command = wallet::Command {
        kind: kind.into(),
        user: user.into(),
        reference: id.clone(),
        deduplication_id: id,
        refund_number: 0,
        won,
    };
    let after = if kind == wallet::MovementKind::Charge { Some(before + won) } else { before.checked_sub(won) };
    assert_eq!(
        run.send_once(Asked::Business(BusinessCommand::wrap::<WalletBusiness>(&command))),
        after.is_some(),
        "{before} won in the wallet"
    );
    let Some(after) = after else { return };
    run.model.balances.insert(user.into(), after);
    match kind {
        wallet::MovementKind::Charge => run.model.charged_won += won,
        wallet::MovementKind::Correction => run.model.charged_won -= won,
        _ => run.model.paid_out_won += won,
    }
}

fn send(run: &mut Run, user: &str, kind: CommandKind) -> bool {
    run.send(Asked::Business(BusinessCommand::wrap::<UserBusiness>(&users::Command {
        user: user.into(),
        kind: Some(kind),
    })))
}

pub fn change_account(run: &mut Run) {
    if let Some(erasure) = users::oldest_due_erasure(&run.world.store, run.now()).expect("read") {
        assert!(
            send(run, &erasure.user, CommandKind::EraseFromSentGifts(0))
                && send(run, &erasure.user, CommandKind::FinishErasurePass(erasure.due))
        );
    }
    let user = run.rng.of(&USERS);
    let private = Bytes::from(marker(user));
    let session = Session { token_hash: private.clone(), ..Session::default() };
    let password = PasswordHash { hash: private.clone(), ..PasswordHash::default() };
    if !run.erased.contains(user) && run.model.accounts.insert(user) {
        assert!(send(
            run,
            user,
            CommandKind::SignUp(SignUp { login_hash: private, password: Some(password), session })
        ));
        return;
    }
    let kind = match run.rng.below(6) {
        0 => CommandKind::LogIn(LogIn { session, verified_password_hash: None }),
        1 => CommandKind::LogOut(private),
        2 => CommandKind::SetPassword(password),
        3 => CommandKind::Block(Block { blocked: run.rng.chance(70), reason: marker(user) }),
        _ => return erase(run, user),
    };
    send(run, user, kind);
}

/// Erases an account. Its orders, vouchers and wallet stay, because they hold only the user's id.
pub fn erase(run: &mut Run, user: &'static str) {
    assert_eq!(send(run, user, CommandKind::Erase(())), run.model.accounts.remove(user));
    run.erased.insert(user);
}
