//! The waiting line. Any replica serves a user's position in it. The leader answers retries and rejections from its
//! rows, so only a change of a place costs a log entry.
//!
//! A user *joins* the line and waits. At position 0 the user is offered entry, and *enters* to become active. A *line
//! token* identifies the place in later calls.

pub(crate) mod read_access;
pub(crate) mod token;
pub(crate) mod waiting_room;

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use commerce_rules::sale::{self, ChangePlaceInLine, CommandKind, LineAction, LineStatus, PlaceState, State};
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::{Error, invalid_field_from_refusal, not_found};
use node::partition::{Partition, Replica};
use proto::sale::v1;
use rpc::calls::{AnyNodeHandler, LeaderContext, LeaderHandler};
use rpc::rate_limit::RateLimit;
use scheduler::store::Read;
use scheduler::time::Timestamp;

use self::token::PlaceRef;
use super::SaleHandler;
use super::convert::saturating_u32;
use super::stock::RemainingStock;
use crate::times::optional_proto_time;

/// The rate limit per token and node. It allows for a user with two tabs open.
const POLLS_PER_SECOND: NonZeroU32 = NonZeroU32::new(2).expect("not 0");
const POLL_BURST: Duration = Duration::from_secs(3);
/// The size of the rate limiter's table, which takes 2 MiB.
const RATE_LIMIT_TABLE_SIZE: usize = 1 << 18;

/// The kind of a call. Each kind has its own quota, so that a user who polls too often can still enter.
#[derive(Hash)]
pub(super) enum LineCall {
    GetPosition,
    EnterOrLeave,
}

/// A rate limit per place. A limit per IP address would not work, because many phones share one address.
pub(super) struct PlaceRateLimit {
    limit: RateLimit,
    started: Instant,
}

impl Default for PlaceRateLimit {
    fn default() -> PlaceRateLimit {
        PlaceRateLimit {
            limit: RateLimit::new(POLLS_PER_SECOND, POLL_BURST, RATE_LIMIT_TABLE_SIZE),
            started: Instant::now(),
        }
    }
}

impl PlaceRateLimit {
    /// Counts a call against its token's quota. Calls without a token, which have generation 0, are not limited here.
    pub fn count_or_reject_call(&self, kind: LineCall, sale_id: &str, place_ref: &PlaceRef) -> Result<(), Error> {
        if place_ref.created_generation == 0 {
            return Ok(());
        }
        let taken = self
            .limit
            .try_acquire((kind, sale_id, &place_ref.user, place_ref.created_generation), self.started.elapsed());
        taken.map_err(|retry_after| Error::Overloaded { what: "this token's quota of calls", retry_after })
    }
}

impl SaleHandler {
    /// Identifies the place that a request refers to. A line token replaces the API key, so the request's user must be
    /// empty or the token's user.
    pub(super) fn identify_place(
        &self,
        namespace: &str,
        sale_id: &str,
        token: &str,
        user: &str,
    ) -> Result<PlaceRef, Error> {
        sale::check_id("sale_id", sale_id).map_err(invalid_field_from_refusal)?;
        if token.is_empty() {
            commerce_rules::check_user_id("user_id", user).map_err(invalid_field_from_refusal)?;
            return Ok(PlaceRef { user: user.to_owned(), created_generation: 0 });
        }
        let place_ref = PlaceRef::from_token(token, self.node.require_commerce_vault()?, namespace, sale_id);
        let place_ref = place_ref.ok_or(Error::Unauthenticated { why: "the line token is not valid for this sale" })?;
        if !user.is_empty() && user != place_ref.user {
            return Err(Error::invalid("user_id", "expected no value, or the user of the token"));
        }
        Ok(place_ref)
    }

    /// Joins, enters or leaves the line. Returns the user's new status, and `true` if the request changed nothing.
    async fn change_place_in_line(
        &self,
        leader: LeaderContext<'_>,
        command: ChangePlaceInLine,
    ) -> Result<(LineStatus, bool), Error> {
        let partition = leader.replica.number();
        let stored = leader
            .replica
            .read_few_rows_linearizable(|rows| sale::line_status(rows, leader.namespace, &command.sale, &command.user))
            .await?;
        let stored = stored.ok_or_else(|| not_found(partition, "sale"))?;
        if !stored
            .would_be_changed_by(&command, leader.replica.current_time())
            .map_err(|refusal| Error::BusinessRefused { partition, refusal })?
        {
            return Ok((stored, true));
        }
        let outcome = self.commit_sale_command(leader, CommandKind::ChangePlaceInLine(command)).await?;
        let sale::Answer { sale, line_counters: line, place, .. } = outcome.answer;
        Ok((LineStatus { sale: sale.unwrap_or_default(), counters: line.unwrap_or_default(), place }, outcome.replayed))
    }

    async fn enter_or_leave(
        &self,
        leader: LeaderContext<'_>,
        action: LineAction,
        sale: String,
        token: &str,
        user: &str,
    ) -> Result<v1::Place, Error> {
        let place_ref = self.identify_place(leader.namespace, &sale, token, user)?;
        self.in_memory_state.rate_limit_per_place.count_or_reject_call(LineCall::EnterOrLeave, &sale, &place_ref)?;
        let PlaceRef { user, created_generation } = place_ref;
        let (status, _) = self
            .change_place_in_line(
                leader,
                ChangePlaceInLine { sale, user, action: action.into(), created_generation, priority: false },
            )
            .await?;
        // 0: the request has no position that the caller has seen before.
        self.place_to_proto(leader.namespace, &status, 0, leader.replica.current_time(), leader.call).await
    }

    /// Reads a place from any replica. Forwards the request to the leader if the replica lacks the place, or if the
    /// request has no token and so means the user's newest place.
    pub(super) async fn read_place(
        &self,
        namespace: &str,
        place_ref: &PlaceRef,
        request: &v1::GetPlaceRequest,
        call: CallContext,
    ) -> Result<v1::Place, Error> {
        let partition = self.node.partition_of(namespace, &request.sale_id);
        let read = |rows: &dyn Read| sale::line_status(rows, namespace, &request.sale_id, &place_ref.user);
        let has_place = |stored: &LineStatus| {
            stored.place.as_ref().is_some_and(|place| place.created_generation >= place_ref.created_generation)
        };
        let (now, from_replica) = match partition.member_replica_with_data() {
            _ if place_ref.created_generation == 0 => (Timestamp::MIN, None),
            Some(replica) => (replica.time_for_expiry_checks(), replica.read_few_rows_local(read).ok().flatten()),
            // Query the rows instead of forwarding the request, which would count against the token's quota at the
            // leader too.
            None => {
                Box::pin(self.query_line_status(partition, namespace, &request.sale_id, &place_ref.user, call)).await?
            }
        };
        // `seen` is the last position that the caller got, so 0 means that it was already offered entry. If this
        // replica disagrees, either it lags, or the user missed the offer and waits again. Only the leader knows which.
        let agrees = |stored: &LineStatus| {
            request.seen != Some(0) || stored.place.as_ref().is_some_and(|place| stored.counters.position(place) == 0)
        };
        let (now, mut stored) = match from_replica.filter(has_place).filter(agrees) {
            Some(stored) => (now, stored),
            None => match self.node.forward_unless_leader(partition, request, call).await? {
                Some(answer) => return Ok(answer.place.unwrap_or_default()),
                None => {
                    let replica = partition.require_local_replica()?;
                    let now = replica.time_for_expiry_checks();
                    let stored = replica.read_few_rows_linearizable(read).await?;
                    (now, stored.filter(has_place).ok_or_else(|| not_found(partition.number(), "place"))?)
                }
            },
        };
        if let Some(place) = stored.place.as_mut().filter(|place| {
            place_ref.created_generation != 0 && place.created_generation != place_ref.created_generation
        }) {
            // The user has joined again with a new token, so this token's place has expired.
            *place = sale::Place {
                user: place_ref.user.clone(),
                state: PlaceState::Expired.into(),
                ..sale::Place::default()
            };
        }
        self.place_to_proto(namespace, &stored, request.seen.unwrap_or(0), now, call).await
    }

    /// Returns the log time and a user's status from a replica, which may be on another node.
    pub(super) async fn query_line_status(
        &self,
        partition: &Partition,
        namespace: &str,
        sale_id: &str,
        user: &str,
        call: CallContext,
    ) -> Result<(Timestamp, Option<LineStatus>), Error> {
        let query =
            PlaceQuery { namespace: namespace.to_owned(), sale_id: sale_id.to_owned(), user_id: user.to_owned() };
        let PlaceSnapshot { now_ms, sale, line, place } = self.node.query_partition(partition, &query, call).await?;
        Ok((
            Timestamp::from_millis(now_ms),
            sale.map(|sale| LineStatus { sale, counters: line.unwrap_or_default(), place }),
        ))
    }

    /// Converts a user's status. `seen_position` is the last position that the caller got, or 0 for none.
    async fn place_to_proto(
        &self,
        namespace: &str,
        status: &LineStatus,
        seen_position: u32,
        now: Timestamp,
        call: CallContext,
    ) -> Result<v1::Place, Error> {
        let partition = self.node.partition_of(namespace, &status.sale.id);
        // A user who missed the offer may be due to wait again. Show that even before its trigger has run, because
        // clients stop polling an expired place.
        let rejoined = status.preview_rejoin_if_due(now);
        let status = rejoined.as_ref().unwrap_or(status);
        let place = status.place.as_ref().ok_or_else(|| not_found(partition.number(), "place"))?;
        let sale_closed = status.sale.state(now) == State::Closed;
        let stock = if sale_closed {
            RemainingStock { availability: v1::Availability::Closed.into(), ..RemainingStock::default() }
        } else {
            self.remaining_stock(namespace, &status.sale.id, now, call).await?
        };
        // Never report a higher position than the caller has seen: the previous poll may have reached a replica that is
        // further ahead.
        let position = saturating_u32(status.counters.position(place)).min(if seen_position == 0 {
            u32::MAX
        } else {
            seen_position
        });
        let wait_ms = status.estimated_wait_ms(position.into(), partition.current_time_for_estimates().max(now));
        let state = same_variant!(place.state_at(now), PlaceState => v1::PlaceState, [
            Unspecified, Waiting, Active, Completed, Expired,
        ]);
        Ok(v1::Place {
            user_id: place.user.clone(),
            state: state.into(),
            priority: place.priority,
            number: place.number,
            position,
            may_enter: state == v1::PlaceState::Waiting && position == 0 && status.sale.state(now) == State::Open,
            wait_seconds: saturating_u32(wait_ms.div_ceil(1_000)),
            // Add 20% jitter, so that users who joined together do not poll together.
            poll_after_ms: saturating_u32((wait_ms / 10).clamp(1_000, 10_000)) * rand::random_range(80..=120) / 100,
            ends_at: optional_proto_time(place.ends_at).filter(|_| state == v1::PlaceState::Active),
            free: stock.free,
            held: stock.held,
            earliest_return: stock.earliest_hold_end_ms.map(crate::times::proto_time),
            availability: stock.availability,
            sale_closed,
            rejoins: place.rejoin_count,
            sale_title: status.sale.title.clone(),
            sale_opens_at: optional_proto_time(status.sale.opens_at)
                .filter(|_| status.sale.state(now) == State::Scheduled),
        })
    }
}

impl LeaderHandler<v1::JoinLineRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::JoinLineRequest,
    ) -> Result<v1::JoinLineResponse, Error> {
        let vault = self.node.require_commerce_vault()?;
        let v1::JoinLineRequest { sale_id: sale, user_id: user, priority, .. } = message;
        // The user has no token yet.
        let mut place_ref = self.identify_place(leader.namespace, &sale, "", &user)?;
        let (status, replayed) = self
            .change_place_in_line(
                leader,
                ChangePlaceInLine { sale, user, action: LineAction::Join.into(), created_generation: 0, priority },
            )
            .await?;
        let place =
            self.place_to_proto(leader.namespace, &status, 0, leader.replica.current_time(), leader.call).await?;
        place_ref.created_generation = status.place.map_or(0, |place| place.created_generation);
        Ok(v1::JoinLineResponse {
            place: Some(place),
            token: place_ref.to_token(vault, leader.namespace, &status.sale.id),
            replayed,
        })
    }
}

impl LeaderHandler<v1::EnterLineRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::EnterLineRequest,
    ) -> Result<v1::EnterLineResponse, Error> {
        let place =
            self.enter_or_leave(leader, LineAction::Enter, message.sale_id, &message.token, &message.user_id).await?;
        Ok(v1::EnterLineResponse { place: Some(place) })
    }
}

impl LeaderHandler<v1::LeaveLineRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::LeaveLineRequest,
    ) -> Result<v1::LeaveLineResponse, Error> {
        let place =
            self.enter_or_leave(leader, LineAction::Leave, message.sale_id, &message.token, &message.user_id).await?;
        Ok(v1::LeaveLineResponse { place: Some(place) })
    }
}

impl AnyNodeHandler<v1::GetPlaceRequest> for SaleHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::GetPlaceRequest,
        call: CallContext,
    ) -> Result<v1::GetPlaceResponse, Error> {
        let place_ref = self.identify_place(namespace, &message.sale_id, &message.token, &message.user_id)?;
        self.in_memory_state.rate_limit_per_place.count_or_reject_call(
            LineCall::GetPosition,
            &message.sale_id,
            &place_ref,
        )?;
        Ok(v1::GetPlaceResponse { place: Some(self.read_place(namespace, &place_ref, &message, call).await?) })
    }
}

/// Asks for a user's newest place in a line.
#[derive(prost::Message)]
pub(super) struct PlaceQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    sale_id: String,
    #[prost(string, tag = "3")]
    user_id: String,
}

impl Query for PlaceQuery {
    const NAME: &'static str = "lines.place";
    type Response = PlaceSnapshot;

    async fn run(&self, replica: &Replica) -> Result<PlaceSnapshot, Error> {
        let now_ms = replica.time_for_expiry_checks().as_millis();
        Ok(
            match replica
                .read_few_rows_local(|rows| sale::line_status(rows, &self.namespace, &self.sale_id, &self.user_id))?
            {
                Some(LineStatus { sale, counters: line, place }) => {
                    PlaceSnapshot { now_ms, sale: Some(sale), line: Some(line), place }
                }
                None => PlaceSnapshot { now_ms, ..PlaceSnapshot::default() },
            },
        )
    }
}

/// A [`LineStatus`] as a message, with the log time before it was read.
#[derive(prost::Message)]
pub(super) struct PlaceSnapshot {
    #[prost(uint64, tag = "1")]
    now_ms: u64,
    /// Unset if the sale does not exist.
    #[prost(message, optional, tag = "2")]
    sale: Option<sale::Sale>,
    #[prost(message, optional, tag = "3")]
    line: Option<sale::LineCounters>,
    #[prost(message, optional, tag = "4")]
    place: Option<sale::Place>,
}
