//! Checks session tokens at the leader of the user's partition. Nothing is cached, so a session that has ended is
//! rejected immediately.
//!
//! While one request to a leader is in flight, further tokens are batched for the next. Under load, hundreds of calls
//! share one round trip.

use std::sync::Arc;
use std::time::{Duration, Instant};

use domain::keys;
use domain::users::{self, Kind};
use node::call::Call;
use node::error::Error;
use node::wire::Retry;
use node::wire::moment;
use proto::user::v1;
use rpc::auth::session_token::SessionToken;
use rpc::calls::AnyNodeHandler;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;
use tokio::sync::{Mutex, mpsc, oneshot};

use super::{UserHandler, epoch};
use crate::subscription::Subscription;

const BATCH_MAX: usize = 256;
const WAITING_MAX: usize = 16_384;
const CHECK_WITHIN: Duration = Duration::from_secs(5);
/// A stream's session is checked this often, and whenever the user changes.
const RECHECK_EVERY: Duration = Duration::from_secs(5);
/// A stream ends when its session could not be checked for this long.
const UNCHECKED_MAX: Duration = Duration::from_secs(15);
/// One user must not take all streams of a node.
pub(super) const STREAMS_PER_USER_MAX: usize = 16;
const ENDED: Error = Error::Unauthenticated { why: "the session has ended: log in again" };

/// A token, and the channel for the result: the session's expiry in milliseconds (0 if it has ended), or the reason why
/// the check failed.
type Check = (String, oneshot::Sender<Result<u64, String>>);

/// The pending checks of one partition.
pub(super) struct Queue(mpsc::Sender<Check>, Mutex<mpsc::Receiver<Check>>);

impl Default for Queue {
    fn default() -> Queue {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        Queue(sender, Mutex::new(receiver))
    }
}

pub(super) async fn run(handler: &UserHandler, partition: u32) {
    let (mut queue, mut batch) = (handler.memory.checks[partition as usize].1.lock().await, Vec::new());
    while queue.recv_many(&mut batch, BATCH_MAX).await > 0 {
        let (tokens, callers): (_, Vec<_>) = batch.drain(..).unzip();
        let answer =
            handler.handle_on_any_node("", v1::CheckSessionsRequest { partition, tokens }, Call::within(CHECK_WITHIN));
        let Ok(answer) = tokio::time::timeout(CHECK_WITHIN, answer).await else { continue };
        for (place, caller) in callers.into_iter().enumerate() {
            let end = answer.as_ref().map(|answer| answer.expires_ms.get(place).copied().unwrap_or(0));
            // Sending fails only if the caller no longer waits.
            let _ = caller.send(end.map_err(Error::to_string));
        }
    }
}

impl UserHandler {
    /// Returns the expiry of a token's session, or UNAUTHENTICATED if the session has ended.
    pub(crate) async fn check_session(&self, token: &SessionToken) -> Result<Timestamp, Error> {
        let (partition, (reply, answer)) = (self.node.partition_of_slot(token.slot).number(), oneshot::channel());
        let queued = self.memory.checks[partition as usize].0.try_send((token.text.clone(), reply));
        queued.map_err(|_| Error::Overloaded {
            what: "the queue of sessions to check",
            retry_after: Duration::from_secs(1),
        })?;
        let answer = tokio::time::timeout(CHECK_WITHIN, answer).await.ok().and_then(Result::ok);
        match answer.unwrap_or_else(|| Err("no answer in time".to_owned())) {
            Ok(0) => Err(ENDED),
            Ok(end) => Ok(Timestamp::from_millis(end)),
            // Do not return the original error: the caller's own call was not attempted, and may concern another
            // partition.
            Err(why) => Err(Error::NoQuorum { partition, reason: format!("the session cannot be checked: {why}") }),
        }
    }

    /// Resolves when a session has ended, or can no longer be checked.
    pub(crate) fn session_end(self, token: Arc<SessionToken>) -> impl Future<Output = Error> {
        let (mut user, mut checked) = (self.wait_for_user(&token), Instant::now());
        async move {
            loop {
                let _ = tokio::time::timeout(RECHECK_EVERY, user.changed()).await;
                match self.check_session(&token).await {
                    Ok(_) => checked = Instant::now(),
                    Err(error) if error.may_retry(Retry::Later) && checked.elapsed() < UNCHECKED_MAX => {}
                    Err(error) => return error,
                }
            }
        }
    }

    pub(super) fn wait_for_user(&self, token: &SessionToken) -> Subscription {
        let (record, key) = (users::watch_id(&token.user), keys::user(&token.namespace, &token.user));
        Subscription::new(&self.node, self.node.partition_of_slot(token.slot), &token.namespace, record, key)
    }
}

impl AnyNodeHandler<v1::CheckSessionsRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: v1::CheckSessionsRequest,
        call: Call,
    ) -> Result<v1::CheckSessionsResponse, Error> {
        let partition = self.node.partition(message.partition)?;
        if let Some(answer) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(answer);
        }
        partition.barrier().await?;
        let partition = &partition.replica()?;
        let (epoch, now) = (epoch(partition)?, partition.present());
        let expires_ms =
            partition.find_local(|rows| message.tokens.iter().map(|text| end_of(rows, text, epoch, now)).collect())?;
        Ok(v1::CheckSessionsResponse { expires_ms })
    }
}

impl AnyNodeHandler<v1::CheckSessionRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::CheckSessionRequest,
        _: Call,
    ) -> Result<v1::CheckSessionResponse, Error> {
        let token = token_of(namespace, &message.token)?;
        let expires_at = Some(moment(self.check_session(&token).await?));
        Ok(v1::CheckSessionResponse {
            session: Some(v1::Session { user_id: token.user, token: String::new(), expires_at }),
        })
    }
}

impl AnyNodeHandler<v1::LogOutRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::LogOutRequest,
        call: Call,
    ) -> Result<v1::LogOutResponse, Error> {
        let token = token_of(namespace, &message.token)?;
        let partition = self.node.partition_of_slot(token.slot);
        if let Some(answer) = self.node.forward_to_leader(partition, &message, call).await? {
            return Ok(answer);
        }
        if partition.find(|rows| users::get(rows, namespace, &token.user)).await?.is_some() {
            self.change_user(partition, namespace, &token.user, Kind::LogOut(SessionToken::hash(&token.text))).await?;
        }
        Ok(v1::LogOutResponse {})
    }
}

fn token_of(namespace: &str, text: &str) -> Result<SessionToken, Error> {
    let token = Some(SessionToken::parse(text)?).filter(|token| token.namespace == namespace);
    token.ok_or(Error::Unauthenticated { why: "the token belongs to another namespace" })
}

/// Returns the expiry of a token's session in milliseconds, or 0 if the session has ended.
fn end_of(rows: &dyn Read, text: &str, epoch: u64, now: Timestamp) -> Result<u64, StoreError> {
    let Ok(token) = SessionToken::parse(text) else { return Ok(0) };
    let (user, hash) = (users::get(rows, &token.namespace, &token.user)?.unwrap_or_default(), SessionToken::hash(text));
    Ok(user.open_sessions(epoch, now).find(|session| session.hash == hash).map_or(0, |session| session.expires_at))
}
