//! Rate limits for signed-in users: one on all calls, and a lower one on purchases, which store rows and call the
//! payment provider. The node that receives a call counts it, for all sessions of the user together.

use std::time::{Duration, Instant};

use bytes::Bytes;
use node::config::Config;
use node::error::Error;
use node::wire::status::Reason;
use prost::Message;
use proto::calls::Request;
use proto::gift::v1::{ReserveRequest, ReserveResponse};
use proto::sale::v1::{PayOrderRequest, PayOrderResponse, PlaceOrderRequest, PlaceOrderResponse};
use proto::user::v1::LogOutRequest;
use rpc::auth::caller::Caller;
use rpc::auth::session_token::SessionToken;
use rpc::rate_limit::RateLimit;

/// The burst size of calls, as a duration at the full rate.
const CALL_BURST: Duration = Duration::from_secs(10);
const MINUTE: Duration = Duration::from_secs(60);
/// The size of the fixed table into which each limit hashes the users. It takes 2 MiB.
const LIMIT_TABLE_CELLS: usize = 1 << 18;

/// The limits of one node.
pub(crate) struct UserRateLimits {
    calls: Option<RateLimit>,
    purchases: Option<RateLimit>,
    started_at: Instant,
}

/// A purchase that was counted and has no response yet. If it is dropped, it stays counted.
pub(crate) struct CountedPurchase<'a> {
    limit: &'a RateLimit,
    token: &'a SessionToken,
    kind: PurchaseKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PurchaseKind {
    Gift,
    Order,
    Payment,
}

impl UserRateLimits {
    pub fn new(config: &Config) -> UserRateLimits {
        UserRateLimits {
            calls: config.user_calls_per_second.map(|rate| RateLimit::new(rate, CALL_BURST, LIMIT_TABLE_CELLS)),
            // The period and the burst are both one minute.
            purchases: config
                .user_purchases_per_minute
                .map(|rate| RateLimit::with_period(MINUTE, rate, MINUTE, LIMIT_TABLE_CELLS)),
            started_at: Instant::now(),
        }
    }

    /// Counts a call, or rejects it. The session must have been checked: a forged token could use up another user's
    /// limit.
    pub fn count_or_reject_call(&self, token: &SessionToken, method: &str) -> Result<(), Error> {
        // A thief could use up the limit with a stolen token. The user must still be able to end that session.
        let Some(limit) = self.calls.as_ref().filter(|_| method != LogOutRequest::CALL.path) else { return Ok(()) };
        limit.try_acquire(limit_key(token), self.started_at.elapsed()).map_err(|retry_after| {
            node::metrics::record_user_rate_limited("calls");
            Error::Overloaded { what: "this user's quota of calls (api.user_calls_per_second)", retry_after }
        })
    }

    /// Counts a user's purchase, or rejects it. Returns `None` for other calls and other callers.
    pub fn try_count_if_purchase<'a>(
        &'a self,
        caller: &'a Caller,
        method: &str,
    ) -> Result<Option<CountedPurchase<'a>>, Error> {
        let (Caller::User(token), Some(limit)) = (caller, &self.purchases) else { return Ok(None) };
        let kind = match method {
            ReserveRequest::METHOD => PurchaseKind::Gift,
            PlaceOrderRequest::METHOD => PurchaseKind::Order,
            PayOrderRequest::METHOD => PurchaseKind::Payment,
            _ => return Ok(None),
        };
        limit.try_acquire(limit_key(token), self.started_at.elapsed()).map_err(|retry_after| {
            node::metrics::record_user_rate_limited("purchases");
            Error::Overloaded { what: "this user's quota of purchases (api.user_purchases_per_minute)", retry_after }
        })?;
        Ok(Some(CountedPurchase { limit, token, kind }))
    }
}

impl CountedPurchase<'_> {
    /// Removes the purchase from the count if the response shows that it was a duplicate, or was rejected without work.
    pub fn uncount_if_no_effect(self, answer: &Result<Bytes, Error>) {
        const REJECTED_BEFORE_EXECUTION: [Reason; 4] =
            [Reason::NotLeader, Reason::NoQuorum, Reason::Overloaded, Reason::QuotaExceeded];
        let had_no_effect = match answer {
            Ok(response) => self.is_response_to_duplicate(response.clone()),
            Err(Error::Internal(_)) => false,
            // Buyers retry until a sale opens or a seat is free. The leader rejects those tries without a log entry.
            Err(error) if self.kind == PurchaseKind::Order => !Reason::OutcomeUnknown.matches(error),
            Err(error) => REJECTED_BEFORE_EXECUTION.iter().any(|reason| reason.matches(error)),
        };
        if had_no_effect {
            self.limit.undo_acquire(limit_key(self.token));
        }
    }

    fn is_response_to_duplicate(&self, response: Bytes) -> bool {
        match self.kind {
            PurchaseKind::Gift => ReserveResponse::decode(response).is_ok_and(|response| response.replayed),
            PurchaseKind::Order => PlaceOrderResponse::decode(response).is_ok_and(|response| response.replayed),
            PurchaseKind::Payment => PayOrderResponse::decode(response).is_ok_and(|response| response.replayed),
        }
    }
}

fn limit_key(token: &SessionToken) -> (&str, &str) {
    (&token.namespace, &token.user_id)
}
