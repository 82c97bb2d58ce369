//! Checks the tokens of users' login sessions at the leader of the user's partition. Nothing is cached, so a session
//! that has ended is rejected immediately.
//!
//! While one request to a leader is in flight, further tokens are batched for the next. Under load, hundreds of calls
//! share one round trip.

use std::sync::Arc;
use std::time::{Duration, Instant};

use commerce_rules::keys;
use commerce_rules::users::{self, CommandKind};
use node::call::CallContext;
use node::error::Error;
use node::wire::RetryHorizon;
use node::wire::timestamp_to_proto;
use proto::user::v1;
use rpc::auth::session_token::SessionToken;
use rpc::calls::AnyNodeHandler;
use scheduler::store::{Read, StoreError};
use scheduler::time::Timestamp;
use tokio::sync::{Mutex, mpsc, oneshot};

use super::{UserHandler, cluster_epoch};
use crate::subscription::RecordSubscription;

const TOKENS_PER_BATCH_MAX: usize = 256;
const QUEUED_CHECKS_MAX: usize = 16_384;
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// The session of an open stream is checked this often, and whenever the user's row changes.
const RECHECK_EVERY: Duration = Duration::from_secs(5);
/// A stream ends when its session could not be checked for this long.
const UNCHECKED_TIME_MAX: Duration = Duration::from_secs(15);
/// One user must not take all streams of a node.
const STREAMS_PER_USER_MAX: usize = 16;
const SESSION_ENDED: Error = Error::Unauthenticated { why: "the session has ended: log in again" };

/// A token, and the channel for the result: the session's expiry in milliseconds (0 if it has ended), or the reason why
/// the check failed.
type SessionCheck = (String, oneshot::Sender<Result<u64, String>>);

/// The pending checks of one partition.
pub(super) struct SessionCheckQueue {
    sender: mpsc::Sender<SessionCheck>,
    receiver: Mutex<mpsc::Receiver<SessionCheck>>,
}

impl Default for SessionCheckQueue {
    fn default() -> SessionCheckQueue {
        let (sender, receiver) = mpsc::channel(QUEUED_CHECKS_MAX);
        SessionCheckQueue { sender, receiver: Mutex::new(receiver) }
    }
}

/// Sends the queued checks of a partition to its leader, one batch at a time.
pub(super) async fn send_queued_checks(handler: &UserHandler, partition: u32) {
    let mut queue = handler.in_memory_state.session_check_queues[partition as usize].receiver.lock().await;
    let mut batch = Vec::new();
    while queue.recv_many(&mut batch, TOKENS_PER_BATCH_MAX).await > 0 {
        let (tokens, callers): (_, Vec<_>) = batch.drain(..).unzip();
        // The call's namespace is empty, because each token contains its own.
        let answer = handler.handle_on_any_node(
            "",
            v1::CheckSessionsRequest { partition, tokens },
            CallContext::with_timeout(CHECK_TIMEOUT),
        );
        let Ok(answer) = tokio::time::timeout(CHECK_TIMEOUT, answer).await else { continue };
        for (index, caller) in callers.into_iter().enumerate() {
            let expires_ms = answer.as_ref().map(|answer| answer.expires_ms.get(index).copied().unwrap_or(0));
            // Sending fails only if the caller no longer waits.
            let _ = caller.send(expires_ms.map_err(Error::to_string));
        }
    }
}

impl UserHandler {
    /// Returns the expiry of a token's session, or UNAUTHENTICATED if the session has ended.
    pub(crate) async fn require_live_session(&self, token: &SessionToken) -> Result<Timestamp, Error> {
        let partition = self.node.partition_of_hash_slot(token.hash_slot).number();
        let (reply, answer) = oneshot::channel();
        let queued =
            self.in_memory_state.session_check_queues[partition as usize].sender.try_send((token.text.clone(), reply));
        queued.map_err(|_| Error::Overloaded {
            what: "the queue of sessions to check",
            retry_after: Duration::from_secs(1),
        })?;
        let answer = tokio::time::timeout(CHECK_TIMEOUT, answer).await.ok().and_then(Result::ok);
        match answer.unwrap_or_else(|| Err("no answer in time".to_owned())) {
            Ok(0) => Err(SESSION_ENDED),
            Ok(expires_ms) => Ok(Timestamp::from_millis(expires_ms)),
            // Do not return the original error: the caller's own call was not attempted, and may concern another
            // partition.
            Err(why) => Err(Error::NoQuorum { partition, reason: format!("the session cannot be checked: {why}") }),
        }
    }

    /// Resolves when a session has ended, or can no longer be checked.
    pub(crate) fn wait_for_session_end(self, token: Arc<SessionToken>) -> impl Future<Output = Error> {
        let mut subscription = self.subscribe_to_user_changes(&token);
        let mut last_checked = Instant::now();
        async move {
            loop {
                let _ = tokio::time::timeout(RECHECK_EVERY, subscription.changed()).await;
                match self.require_live_session(&token).await {
                    Ok(_) => last_checked = Instant::now(),
                    // Tolerate every error that may pass with time, but not for long.
                    Err(error)
                        if error.may_retry(RetryHorizon::Indefinitely)
                            && last_checked.elapsed() < UNCHECKED_TIME_MAX => {}
                    Err(error) => return error,
                }
            }
        }
    }

    pub(super) fn subscribe_to_user_changes(&self, token: &SessionToken) -> RecordSubscription {
        let watch_id = users::watch_id(&token.user_id);
        let row_key = keys::user(&token.namespace, &token.user_id);
        RecordSubscription::new(
            &self.node,
            self.node.partition_of_hash_slot(token.hash_slot),
            &token.namespace,
            watch_id,
            row_key,
        )
    }

    /// Fails if the session's user already has too many open streams on this node.
    pub(crate) fn check_stream_limit(&self, token: &SessionToken) -> Result<(), Error> {
        // Each open stream of the user has such a subscription, to learn when its session ends.
        if self.subscribe_to_user_changes(token).other_subscriber_count() < STREAMS_PER_USER_MAX {
            return Ok(());
        }
        Err(Error::Overloaded { what: "the number of streams of this user", retry_after: Duration::from_secs(1) })
    }
}

impl AnyNodeHandler<v1::CheckSessionsRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        _: &str,
        message: v1::CheckSessionsRequest,
        call: CallContext,
    ) -> Result<v1::CheckSessionsResponse, Error> {
        let partition = self.node.partition(message.partition)?;
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok(response);
        }
        partition.read_barrier().await?;
        let replica = &partition.require_local_replica()?;
        // A restore raises the epoch, which ends the sessions of earlier epochs.
        let epoch = cluster_epoch(replica)?;
        let now = replica.current_time();
        let expires_ms = replica.read_few_rows_local(|rows| {
            message.tokens.iter().map(|text| session_expiry_ms(rows, text, epoch, now)).collect()
        })?;
        Ok(v1::CheckSessionsResponse { expires_ms })
    }
}

impl AnyNodeHandler<v1::CheckSessionRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::CheckSessionRequest,
        _: CallContext,
    ) -> Result<v1::CheckSessionResponse, Error> {
        let token = parse_token(namespace, &message.token)?;
        let expires_at = Some(timestamp_to_proto(self.require_live_session(&token).await?));
        Ok(v1::CheckSessionResponse {
            session: Some(v1::Session { user_id: token.user_id, token: String::new(), expires_at }),
        })
    }
}

impl AnyNodeHandler<v1::LogOutRequest> for UserHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::LogOutRequest,
        call: CallContext,
    ) -> Result<v1::LogOutResponse, Error> {
        let token = parse_token(namespace, &message.token)?;
        let partition = self.node.partition_of_hash_slot(token.hash_slot);
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok(response);
        }
        if partition.read_few_rows_linearizable(|rows| users::get(rows, namespace, &token.user_id)).await?.is_some() {
            self.commit_user_command(
                partition,
                namespace,
                &token.user_id,
                CommandKind::LogOut(SessionToken::hash(&token.text)),
            )
            .await?;
        }
        Ok(v1::LogOutResponse {})
    }
}

fn parse_token(namespace: &str, text: &str) -> Result<SessionToken, Error> {
    let token = Some(SessionToken::parse(text)?).filter(|token| token.namespace == namespace);
    token.ok_or(Error::Unauthenticated { why: "the token belongs to another namespace" })
}

/// Returns the expiry of a token's session in milliseconds, or 0 if the session has ended.
fn session_expiry_ms(rows: &dyn Read, text: &str, epoch: u64, now: Timestamp) -> Result<u64, StoreError> {
    let Ok(token) = SessionToken::parse(text) else { return Ok(0) };
    let user = users::get(rows, &token.namespace, &token.user_id)?.unwrap_or_default();
    let hash = SessionToken::hash(text);
    Ok(user
        .valid_sessions(epoch, now)
        .find(|session| session.token_hash == hash)
        .map_or(0, |session| session.expires_at))
}
