//! Handles requests from other replicas, modelled on the product's peer server.

use std::pin::pin;
use std::sync::Arc;

use futures::{StreamExt, stream};
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::{Raft, Snapshot as RaftSnapshot};
use openraft_rt::WatchReceiver;
use tokio::sync::mpsc;

use super::frame::{Body, Frame, Lane};
use super::machine::{Machine, SnapshotData};
use super::port::{Effect, Met, Port, Rows};
use super::replica::Contact;
use super::runtime::Runtime;
use super::types::{LogId, Mark, SnapshotMeta, TypeConfig, Vote};

/// A handle for serving requests to a running replica.
#[derive(Clone)]
pub struct Served {
    pub raft: Raft<TypeConfig, Machine>,
    pub port: Port,
    pub contact: Arc<Contact>,
}

impl Served {
    /// Handles a request that is not part of an append session.
    pub async fn handle(self, body: Body) -> Body {
        let answered = match body {
            Body::Append(request) => {
                let result = self.raft.append_entries(request).await;
                result
                    .map(|result| Body::Appended(result, self.contact.lease_to_grant()))
                    .map_err(|error| error.to_string())
            }
            Body::Vote(request) => self.vote(request).await.map(Body::Ballot),
            Body::PreVote(request) => self.pre_vote(request).await.map(Body::Ballot),
            Body::Transfer(request) => {
                let reply = self.raft.handle_transfer_leader(request).await;
                reply.map(Body::Transferred).map_err(|error| error.to_string())
            }
            Body::Begin(vote, mark) => Ok(self.begin(vote, &mark).unwrap_or(Body::Have)),
            Body::Rows(vote, mark, rows) => self.take(vote, mark, rows).await,
            _ => Err("not a request".into()),
        };
        answered.unwrap_or_else(Body::Refusal)
    }

    /// Returns a rejection if granting this vote could break a leader's lease.
    fn too_early(&self, request: &VoteRequest<TypeConfig>) -> Option<VoteResponse<TypeConfig>> {
        let term = self.current_vote().leader_id.term;
        let is_transfer = request.leadership_transfer_from.is_some_and(|leader| leader.leader_id.term == term);
        if self.contact.may_vote(term, is_transfer) {
            return None;
        }
        self.port.ask(Effect::Met(if self.contact.has_pre_restart_lease_expired() {
            Met::VoteDuringLease
        } else {
            Met::TooEarly
        }));
        let last = self.raft.data_metrics().borrow_watched().last_log;
        Some(VoteResponse::new(self.current_vote(), last, false))
    }

    async fn vote(&self, request: VoteRequest<TypeConfig>) -> Result<VoteResponse<TypeConfig>, String> {
        if let Some(refused) = self.too_early(&request) {
            return Ok(refused);
        }
        let leader = request.vote.leader_id;
        let response = self.raft.vote(request).await.map_err(|error| error.to_string())?;
        if response.vote_granted {
            self.port.ask(Effect::Voted(leader.term, leader.voted_for));
        }
        Ok(response)
    }

    async fn pre_vote(&self, request: VoteRequest<TypeConfig>) -> Result<VoteResponse<TypeConfig>, String> {
        match self.too_early(&request) {
            Some(refused) => Ok(refused),
            None => self.raft.pre_vote(request).await.map_err(|error| error.to_string()),
        }
    }

    fn current_vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// Returns whether all entries up to `last` are durable here under this leader's vote.
    fn holds(&self, vote: &Vote, last: &LogId) -> bool {
        let Some(flushed) = self.raft.watch_log_progress().get() else { return false };
        flushed.vote == *vote
            && flushed.last_log_id.is_some_and(|id| id.leader_id == last.leader_id && id.index >= last.index)
    }

    /// Returns the response to an announced snapshot if it is invalid or not needed, or `None` if it should be sent.
    fn begin(&self, vote: Vote, mark: &Mark) -> Option<Body> {
        let Some(last) = mark.applied else { return Some(Body::Refusal("an empty snapshot".into())) };
        if last.leader_id.term > vote.leader_id.term {
            return Some(Body::Refusal("rows of a later term".into()));
        }
        if self.current_vote() > vote {
            return Some(Body::Installed(self.current_vote()));
        }
        if self.holds(&vote, &last) {
            self.port.ask(Effect::Met(Met::NeedlessSnapshot));
            return Some(Body::Installed(vote));
        }
        None
    }

    async fn take(&self, vote: Vote, mark: Mark, rows: Rows) -> Result<Body, String> {
        let _turn = self.port.take_turn().ok_or("another snapshot is being received")?;
        let meta = SnapshotMeta { last_log_id: mark.applied, last_membership: mark.membership };
        let snapshot = RaftSnapshot { meta, snapshot: SnapshotData::Received { rows } };
        let response = self.raft.install_full_snapshot(vote, snapshot).await;
        Ok(Body::Installed(response.map_err(|error| error.to_string())?.vote))
    }

    /// Starts an append session. Its requests reach the core in order, and get their responses in the same order.
    pub fn session(self) -> mpsc::UnboundedSender<Frame> {
        let (frames, inbox) = mpsc::unbounded_channel::<Frame>();
        let (note, mut asked) = mpsc::unbounded_channel::<Frame>();
        let requests = stream::unfold((inbox, note), |(mut inbox, note)| async move {
            loop {
                let frame = inbox.recv().await?;
                if let Body::Append(request) = frame.body.clone()
                    && note.send(frame).is_ok()
                {
                    return Some((request, (inbox, note)));
                }
            }
        });
        let Served { raft, port, contact } = self;
        let send = move |frame: &Frame, body| port.ask(Effect::Send(Lane::Log, frame.answer(body)));
        <Runtime as openraft_rt::AsyncRuntime>::spawn(async move {
            let mut answers = pin!(raft.stream_append(requests));
            while let Some(result) = answers.next().await {
                let Some(frame) = asked.recv().await else { return };
                let over = !matches!(result, Ok(Ok(_)));
                let body = match result {
                    Ok(result) => Body::Appended(result, contact.lease_to_grant()),
                    Err(fatal) => Body::Refusal(fatal.to_string()),
                };
                send(&frame, body);
                if over {
                    return;
                }
            }
        });
        frames
    }
}
