//! The waiting line. Any replica serves positions. The leader answers retries and rejections from its rows, so only a
//! change of a place (a user's entry in the line) costs a log entry.

pub(crate) mod readers;
pub(crate) mod token;
pub(crate) mod waiting_room;

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use domain::sale::{self, Kind, LineStatus, Move, MoveInLine, PlaceState, State};
use node::call::Call;
use node::cluster::at::Query;
use node::error::{Error, invalid, not_found};
use node::partition::{Partition, Replica};
use proto::sale::v1;
use rpc::calls::{AnyNodeHandler, LeaderContext, LeaderHandler};
use rpc::rate_limit::RateLimit;
use scheduler::store::Read;
use scheduler::time::Timestamp;

use self::token::Holder;
use super::SaleHandler;
use super::convert::count;
use super::stock::Left;
use crate::times::maybe_at;

/// The rate limit per token and node. It allows for a user with two tabs open.
const POLLS_PER_SECOND: NonZeroU32 = NonZeroU32::new(2).expect("not 0");
const POLL_BURST: Duration = Duration::from_secs(3);
/// The size of the rate limiter's table, which takes 2 MiB.
const POLL_CELLS: usize = 1 << 18;

/// The kind of a call. Each kind has its own quota, so that a user who polls too often can still enter.
#[derive(Hash)]
pub(super) enum Asked {
    Position,
    Move,
}

/// A rate limit per place. A limit per IP address would not work, because many phones share one address.
pub(super) struct Polls {
    limit: RateLimit,
    began: Instant,
}

impl Default for Polls {
    fn default() -> Polls {
        Polls { limit: RateLimit::new(POLLS_PER_SECOND, POLL_BURST, POLL_CELLS), began: Instant::now() }
    }
}

impl Polls {
    /// Counts a call against its token's quota. Calls without a token are not limited here.
    pub fn take(&self, asked: Asked, sale: &str, holder: &Holder) -> Result<(), Error> {
        if holder.made == 0 {
            return Ok(());
        }
        let taken = self.limit.take((asked, sale, &holder.user, holder.made), self.began.elapsed());
        taken.map_err(|retry_after| Error::Overloaded { what: "this token's quota of calls", retry_after })
    }
}

impl SaleHandler {
    /// Identifies the place that a request refers to. A line token replaces the API key, so the request's user must be
    /// empty or the token's user.
    pub(super) fn holder(&self, namespace: &str, sale: &str, token: &str, user: &str) -> Result<Holder, Error> {
        sale::check_id("sale_id", sale).map_err(invalid)?;
        if token.is_empty() {
            domain::check_user("user_id", user).map_err(invalid)?;
            return Ok(Holder { user: user.to_owned(), made: 0 });
        }
        let holder = Holder::of(token, self.node.gift_vault()?, namespace, sale);
        let holder = holder.ok_or(Error::Unauthenticated { why: "the line token is not valid for this sale" })?;
        if !user.is_empty() && user != holder.user {
            return Err(Error::invalid("user_id", "expected no value, or the user of the token"));
        }
        Ok(holder)
    }

    /// Joins, enters or leaves the line. Returns the user's new standing, and `true` if the request changed nothing.
    async fn move_in_line(&self, at: LeaderContext<'_>, command: MoveInLine) -> Result<(LineStatus, bool), Error> {
        let partition = at.partition.number();
        let found =
            at.partition.find(|rows| sale::line_status(rows, at.namespace, &command.sale, &command.user)).await?;
        let found = found.ok_or_else(|| not_found(partition, "sale"))?;
        if !found
            .is_changed_by(&command, at.partition.present())
            .map_err(|refusal| Error::Domain { partition, refusal })?
        {
            return Ok((found, true));
        }
        let answered = self.sale(at, Kind::MoveInLine(command)).await?;
        let sale::Answer { sale, line, place, .. } = answered.answer;
        Ok((LineStatus { sale: sale.unwrap_or_default(), line: line.unwrap_or_default(), place }, answered.replayed))
    }

    async fn enter_or_leave(
        &self,
        at: LeaderContext<'_>,
        what: Move,
        sale: String,
        token: &str,
        user: &str,
    ) -> Result<v1::Place, Error> {
        let holder = self.holder(at.namespace, &sale, token, user)?;
        self.memory.polls.take(Asked::Move, &sale, &holder)?;
        let Holder { user, made } = holder;
        let (standing, _) = self
            .move_in_line(at, MoveInLine { sale, user, what: what.into(), created_generation: made, priority: false })
            .await?;
        self.shown_place(at.namespace, &standing, 0, at.partition.present(), at.call).await
    }

    /// Reads a place from any replica. Forwards the request to the leader if the replica lacks the place, or if the
    /// request has no token and so means the user's newest place.
    pub(super) async fn read_place(
        &self,
        namespace: &str,
        holder: &Holder,
        request: &v1::GetPlaceRequest,
        call: Call,
    ) -> Result<v1::Place, Error> {
        let partition = self.node.partition_of(namespace, &request.sale_id);
        let look = |rows: &dyn Read| sale::line_status(rows, namespace, &request.sale_id, &holder.user);
        let has_it =
            |found: &LineStatus| found.place.as_ref().is_some_and(|place| place.created_generation >= holder.made);
        let (now, here) = match partition.complete() {
            _ if holder.made == 0 => (Timestamp::MIN, None),
            Some(replica) => (replica.log_time(), replica.find_local(look).ok().flatten()),
            // A forwarded request would be counted against the token's quota at the leader too.
            None => Box::pin(self.find_place(partition, namespace, &request.sale_id, &holder.user, call)).await?,
        };
        // The caller was already offered entry (position 0). If this replica disagrees, either it lags, or the user
        // missed the offer and waits again. Only the leader knows which.
        let agrees = |found: &LineStatus| {
            request.seen != Some(0) || found.place.as_ref().is_some_and(|place| found.line.position(place) == 0)
        };
        let (now, mut found) = match here.filter(has_it).filter(agrees) {
            Some(found) => (now, found),
            None => match self.node.forward_to_leader(partition, request, call).await? {
                Some(answer) => return Ok(answer.place.unwrap_or_default()),
                None => {
                    let replica = partition.replica()?;
                    let (now, found) = (replica.log_time(), replica.find(look).await?);
                    (now, found.filter(has_it).ok_or_else(|| not_found(partition.number(), "place"))?)
                }
            },
        };
        if let Some(place) =
            found.place.as_mut().filter(|place| holder.made != 0 && place.created_generation != holder.made)
        {
            // The user has joined again with a new token, so this token's place has expired.
            *place =
                sale::Place { user: holder.user.clone(), state: PlaceState::Expired.into(), ..sale::Place::default() };
        }
        self.shown_place(namespace, &found, request.seen.unwrap_or(0), now, call).await
    }

    /// Returns the log time and a user's standing from another node's replica.
    pub(super) async fn find_place(
        &self,
        partition: &Partition,
        namespace: &str,
        sale: &str,
        user: &str,
        call: Call,
    ) -> Result<(Timestamp, Option<LineStatus>), Error> {
        let query = FindPlace { namespace: namespace.to_owned(), sale: sale.to_owned(), user: user.to_owned() };
        let FoundPlace { now_ms, sale, line, place } = self.node.at(partition, &query, call).await?;
        Ok((
            Timestamp::from_millis(now_ms),
            sale.map(|sale| LineStatus { sale, line: line.unwrap_or_default(), place }),
        ))
    }

    async fn shown_place(
        &self,
        namespace: &str,
        standing: &LineStatus,
        seen: u32,
        now: Timestamp,
        call: Call,
    ) -> Result<v1::Place, Error> {
        let partition = self.node.partition_of(namespace, &standing.sale.id);
        let rejoined = standing.rejoined(now);
        let standing = rejoined.as_ref().unwrap_or(standing);
        let place = standing.place.as_ref().ok_or_else(|| not_found(partition.number(), "place"))?;
        let sale_closed = standing.sale.state(now) == State::Closed;
        let left = if sale_closed {
            Left { availability: v1::Availability::Closed.into(), ..Left::default() }
        } else {
            self.left(namespace, &standing.sale.id, now, call).await?
        };
        // Never report a higher position than the caller has seen: the previous poll may have reached a replica that is
        // further ahead.
        let position = count(standing.line.position(place)).min(if seen == 0 { u32::MAX } else { seen });
        let wait_ms = standing.wait_ms(position.into(), partition.estimated_present().max(now));
        let state = same_variant!(place.state_at(now), PlaceState => v1::PlaceState, [
            Unspecified, Waiting, Active, Completed, Expired,
        ]);
        Ok(v1::Place {
            user_id: place.user.clone(),
            state: state.into(),
            priority: place.priority,
            number: place.number,
            position,
            may_enter: state == v1::PlaceState::Waiting && position == 0 && standing.sale.state(now) == State::Open,
            wait_seconds: count(wait_ms.div_ceil(1_000)),
            // Add 20% jitter, so that users who joined together do not poll together.
            poll_after_ms: count((wait_ms / 10).clamp(1_000, 10_000)) * rand::random_range(80..=120) / 100,
            ends_at: maybe_at(place.ends_at).filter(|_| state == v1::PlaceState::Active),
            free: left.free,
            held: left.held,
            earliest_return: left.earliest_return_ms.map(crate::times::at),
            availability: left.availability,
            sale_closed,
            rejoins: place.rejoins,
            sale_title: standing.sale.title.clone(),
            sale_opens_at: maybe_at(standing.sale.opens_at).filter(|_| standing.sale.state(now) == State::Scheduled),
        })
    }
}

impl LeaderHandler<v1::JoinLineRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::JoinLineRequest,
    ) -> Result<v1::JoinLineResponse, Error> {
        let vault = self.node.gift_vault()?;
        let v1::JoinLineRequest { sale_id: sale, user_id: user, priority, .. } = message;
        let mut holder = self.holder(at.namespace, &sale, "", &user)?;
        let (standing, replayed) = self
            .move_in_line(at, MoveInLine { sale, user, what: Move::Join.into(), created_generation: 0, priority })
            .await?;
        let place = self.shown_place(at.namespace, &standing, 0, at.partition.present(), at.call).await?;
        holder.made = standing.place.map_or(0, |place| place.created_generation);
        Ok(v1::JoinLineResponse {
            place: Some(place),
            token: holder.token(vault, at.namespace, &standing.sale.id),
            replayed,
        })
    }
}

impl LeaderHandler<v1::EnterLineRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::EnterLineRequest,
    ) -> Result<v1::EnterLineResponse, Error> {
        let place = self.enter_or_leave(at, Move::Enter, message.sale_id, &message.token, &message.user_id).await?;
        Ok(v1::EnterLineResponse { place: Some(place) })
    }
}

impl LeaderHandler<v1::LeaveLineRequest> for SaleHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::LeaveLineRequest,
    ) -> Result<v1::LeaveLineResponse, Error> {
        let place = self.enter_or_leave(at, Move::Leave, message.sale_id, &message.token, &message.user_id).await?;
        Ok(v1::LeaveLineResponse { place: Some(place) })
    }
}

impl AnyNodeHandler<v1::GetPlaceRequest> for SaleHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::GetPlaceRequest,
        call: Call,
    ) -> Result<v1::GetPlaceResponse, Error> {
        let holder = self.holder(namespace, &message.sale_id, &message.token, &message.user_id)?;
        self.memory.polls.take(Asked::Position, &message.sale_id, &holder)?;
        Ok(v1::GetPlaceResponse { place: Some(self.read_place(namespace, &holder, &message, call).await?) })
    }
}

/// Asks for a user's newest place in a line.
#[derive(prost::Message)]
pub(super) struct FindPlace {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    sale: String,
    #[prost(string, tag = "3")]
    user: String,
}

impl Query for FindPlace {
    const NAME: &'static str = "lines.place";
    type Response = FoundPlace;

    async fn run(&self, replica: &Replica) -> Result<FoundPlace, Error> {
        let now_ms = replica.log_time().as_millis();
        Ok(match replica.find_local(|rows| sale::line_status(rows, &self.namespace, &self.sale, &self.user))? {
            Some(LineStatus { sale, line, place }) => FoundPlace { now_ms, sale: Some(sale), line: Some(line), place },
            None => FoundPlace { now_ms, ..FoundPlace::default() },
        })
    }
}

/// A [`LineStatus`] as a message, with the log time before it was read.
#[derive(prost::Message)]
pub(super) struct FoundPlace {
    #[prost(uint64, tag = "1")]
    now_ms: u64,
    /// Unset if the sale does not exist.
    #[prost(message, optional, tag = "2")]
    sale: Option<sale::Sale>,
    #[prost(message, optional, tag = "3")]
    line: Option<sale::Line>,
    #[prost(message, optional, tag = "4")]
    place: Option<sale::Place>,
}
