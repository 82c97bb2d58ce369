//! Users and their sessions. Logins, passwords and tokens are hashed before a command is proposed, so no log contains
//! them.
//!
//! The gifts of an erased user can be in any partition. They are overwritten in two *passes* over all partitions: one
//! at once, and one an hour later.
//!
//! A *login* is the name with which a user signs in. A row maps its keyed hash to the user's id, and erasure deletes
//! that row.

mod command;
mod record;

use scheduler::domain::DomainError;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;
use scheduler::upgrade::LEVEL_0_2;

pub use command::{Answer, Block, Command, CommandKind, LogIn, SignUp};
pub use record::{PasswordHash, PendingErasure, Session, User};

use business::{Business, CommandOutcome, Context, Refusal, stored};

use crate::base::keys;
use crate::gift;

const SESSION_LIFETIME_MS: u64 = 30 * 86_400_000;
const SESSIONS_MAX: usize = 32;
/// The delay of an erasure's second pass. By then, any request to reserve a gift that was in flight during the first
/// pass has ended.
const SECOND_PASS_DELAY_MS: u64 = 3_600_000;

/// The business of users.
#[derive(Clone, Copy, Debug)]
pub struct UserBusiness;

impl Business for UserBusiness {
    const ID_IN_LOG: u32 = 3;
    const FEATURE_LEVEL: u32 = LEVEL_0_2;
    type Command = Command;
    type Answer = Answer;

    fn apply(cx: &mut Context, Command { user: id, kind }: Command) -> Result<CommandOutcome<Answer>, DomainError> {
        let kind =
            kind.ok_or_else(|| DomainError::Halt("a command about a user that this build does not know".to_owned()))?;
        let mut answer = Answer::default();
        match kind {
            CommandKind::SignUp(command) => answer.user = sign_up(cx, id, command)?,
            CommandKind::LogIn(command) => answer.user = log_in(cx, &id, command)?,
            CommandKind::LogOut(hash) => {
                answer.user = update(cx, &id, |user| user.sessions.retain(|session| session.token_hash != hash))?
            }
            CommandKind::SetPassword(password) => answer.user = update(cx, &id, |user| set_password(user, password))?,
            CommandKind::Block(command) => answer.user = update(cx, &id, |user| set_blocked(user, command))?,
            CommandKind::Erase(()) => erase(cx, id)?,
            CommandKind::EraseFromSentGifts(before_generation) => {
                answer.erase_gifts_cursor = gift::erase_sender_from_gifts(cx, &id, before_generation)?
            }
            CommandKind::FinishErasurePass(due) => end_erasure_pass(cx, &id, due)?,
        }
        Ok(CommandOutcome::applied(answer))
    }

    fn extra_triggers_max(command: &Command) -> usize {
        match command.kind {
            // Changing a prepared gift first *settles* it: it becomes an ordinary gift, which may schedule triggers.
            Some(CommandKind::EraseFromSentGifts(_)) => gift::ERASE_GIFTS_MAX * gift::prepared::SETTLE_TRIGGERS_MAX,
            _ => 0,
        }
    }
}

/// Returns the user with this id.
pub fn get(rows: &dyn Read, namespace: &str, id: &str) -> Result<Option<User>, StoreError> {
    stored::read(rows, "user", &keys::user(namespace, id))
}

/// Returns the user whose login has this keyed hash.
pub fn get_by_login_hash(rows: &dyn Read, namespace: &str, login_hash: &[u8]) -> Result<Option<User>, StoreError> {
    let id: Option<String> = stored::read(rows, "login", &keys::user_of_login(namespace, login_hash))?;
    id.map_or(Ok(None), |id| get(rows, namespace, &id))
}

/// Returns the erasure that has been due for the longest time.
pub fn oldest_due_erasure(rows: &dyn Read, now: Timestamp) -> Result<Option<PendingErasure>, StoreError> {
    Ok(stored::scan(rows, "erasure", &[keys::PENDING_ERASURE], &keys::pending_erasure(now.as_millis() + 1, ""), 1)?
        .pop())
}

/// Returns the id under which watchers learn of a user's changes. It cannot collide with a trigger id.
pub fn watch_id(user: &str) -> String {
    format!("user {user}")
}

fn sign_up(
    cx: &mut Context,
    id: String,
    SignUp { login_hash: login, password, session }: SignUp,
) -> Result<User, DomainError> {
    let key = keys::user_of_login(cx.namespace(), &login);
    if cx.get_raw(&key)?.is_some() {
        return Err(login_taken_refusal().into());
    }
    cx.put(&key, &id)?;
    let user = User { id, login_hash: login, password, created_at: cx.now().as_millis(), ..User::default() };
    open_session(cx, user, session)
}

/// Returns the rejection of a sign-up with a login that is in use.
pub fn login_taken_refusal() -> Refusal {
    Refusal::from_public_reason("ALREADY_EXISTS", "a user has this login already", [])
}

fn log_in(
    cx: &mut Context,
    id: &str,
    LogIn { session, verified_password_hash: verified }: LogIn,
) -> Result<User, DomainError> {
    let user = get_or_reject(cx, id)?;
    // The password was verified before the command was proposed, so the stored one must still be the same.
    if verified.is_some() && verified != user.password {
        return Err(Refusal::from_public_reason("UNAUTHENTICATED", "the password was changed a moment ago", []).into());
    }
    if user.blocked {
        return Err(Refusal::from_public_reason("PERMISSION_DENIED", "the user is blocked", []).into());
    }
    open_session(cx, user, session)
}

fn open_session(cx: &mut Context, mut user: User, session: Session) -> Result<User, DomainError> {
    user.sessions = user.valid_sessions(session.cluster_epoch, cx.now()).cloned().collect();
    if user.sessions.len() >= SESSIONS_MAX {
        user.sessions.remove(0);
    }
    user.sessions.push(Session { expires_at: cx.now().as_millis() + SESSION_LIFETIME_MS, ..session });
    save(cx, user)
}

/// Replaces the password, and ends all sessions.
fn set_password(user: &mut User, password: PasswordHash) {
    user.password = Some(password);
    user.sessions.clear();
}

fn set_blocked(user: &mut User, Block { blocked, reason }: Block) {
    user.blocked = blocked;
    user.blocked_reason = if blocked { reason } else { String::new() };
    if blocked {
        user.sessions.clear();
    }
}

fn erase(cx: &mut Context, id: String) -> Result<(), DomainError> {
    let user = get_or_reject(cx, &id)?;
    let namespace = cx.namespace();
    let due = cx.now().as_millis();
    cx.delete(&keys::user_of_login(namespace, &user.login_hash))?;
    cx.delete(&keys::user(namespace, &id))?;
    cx.notify_watchers(&watch_id(&id));
    cx.request_scrub()?;
    cx.put(
        &keys::pending_erasure(due, &id),
        &PendingErasure { namespace: namespace.to_owned(), user: id, due, is_last_pass: false },
    )
}

fn end_erasure_pass(cx: &mut Context, id: &str, due: u64) -> Result<(), DomainError> {
    let key = keys::pending_erasure(due, id);
    let stored_erasure: Option<PendingErasure> = cx.get("erasure", &key)?;
    cx.delete(&key)?;
    let Some(first_pass) = stored_erasure.filter(|erasure| !erasure.is_last_pass) else { return Ok(()) };
    let due = due + SECOND_PASS_DELAY_MS;
    cx.put(&keys::pending_erasure(due, id), &PendingErasure { due, is_last_pass: true, ..first_pass })
}

fn get_or_reject(cx: &Context, id: &str) -> Result<User, DomainError> {
    Ok(get(cx, cx.namespace(), id)?.ok_or_else(|| Refusal::not_found("user"))?)
}

fn update(cx: &mut Context, id: &str, edit: impl FnOnce(&mut User)) -> Result<User, DomainError> {
    let mut user = get_or_reject(cx, id)?;
    edit(&mut user);
    save(cx, user)
}

fn save(cx: &mut Context, user: User) -> Result<User, DomainError> {
    cx.put(&keys::user(cx.namespace(), &user.id), &user)?;
    cx.notify_watchers(&watch_id(&user.id));
    Ok(user)
}
