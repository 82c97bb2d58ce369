//! A fake cluster that grants turns and returns links, by the rules of `commerce/rules/src/gift/sending/send.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime};

use client::Client;
use executor_runtime::Outcome;
use parking_lot::Mutex;
use prost::Message;
use proto::gift::v1::gift_delivery_service_server::{GiftDeliveryService, GiftDeliveryServiceServer};
use proto::gift::v1::lost_sends::Keys;
use proto::gift::v1::{
    BatchBeginSendRequest, BatchBeginSendResponse, BatchBeginSendResult, BeginSendRequest, BeginSendResponse, Channel,
    GetLinkRequest, GetLinkResponse, LostSends, Party, Rejection, ReportMailRequest, ReportMailResponse, SendLater,
    SendUnknown, Sent, batch_begin_send_result,
};
use proto::product::v1::Product;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tonic::transport::server::TcpIncoming;
use tonic::{Code, Request, Response, Status};
use tonic_types::{ErrorDetails, StatusExt};

/// The fake cluster. It serves until it is dropped.
pub struct Cluster {
    gifts: Gifts,
    address: String,
    serving: AbortHandle,
}

#[derive(Clone, Default)]
struct Gifts {
    gifts: Arc<Mutex<BTreeMap<String, Gift>>>,
    /// The size of the largest batch of turns.
    together: Arc<AtomicUsize>,
    load: Arc<Mutex<Load>>,
    /// Delays the response to the next turn that is granted.
    hold: Arc<Mutex<Option<oneshot::Receiver<()>>>>,
}

/// A simulated overload that affects one call.
#[derive(Default)]
struct Load {
    /// If set, the next batch is rejected with this retry delay.
    refuses: Option<Duration>,
    /// The time from which the rejected requests may be retried.
    again: Option<Instant>,
    refused: BTreeSet<String>,
    /// The number of requests that were retried too early.
    hasty: usize,
}

/// The state of a gift that is being sent.
#[derive(Clone, Debug)]
pub struct Gift {
    pub recipient: Party,
    pub round: u32,
    pub begun: Option<(Channel, SystemTime)>,
    pub rejected: Vec<Rejection>,
    /// The reason why sending has ended.
    pub over: Option<&'static str>,
    /// The number of turns granted.
    pub turns: u32,
    /// The link is no longer valid.
    pub void: bool,
    /// The cluster was restored from a backup, and may have sent the gift before.
    pub restored: bool,
    /// The nonces of the requests that got a turn.
    pub nonces: Vec<u64>,
    /// The direct reports on e-mails, which the fake does not apply.
    pub mail_reports: Vec<ReportMailRequest>,
}

impl Cluster {
    pub async fn start() -> Cluster {
        let gifts = Gifts::default();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = format!("http://{}", listener.local_addr().expect("an address"));
        let serving = tonic::transport::Server::builder()
            .add_service(GiftDeliveryServiceServer::new(gifts.clone()))
            .serve_with_incoming(TcpIncoming::from(listener).with_nodelay(Some(true)));
        let serving = tokio::spawn(async move { serving.await.expect("it serves") }).abort_handle();
        Cluster { gifts, address, serving }
    }

    pub fn client(&self) -> Client {
        Client::builder().endpoints([&self.address]).connect_lazy().expect("an address")
    }

    pub fn add(&self, id: &str, recipient: Party) {
        let gift = Gift {
            recipient,
            round: 1,
            begun: None,
            rejected: vec![],
            over: None,
            turns: 0,
            void: false,
            restored: false,
            nonces: vec![],
            mail_reports: vec![],
        };
        self.gifts.gifts.lock().insert(id.to_owned(), gift);
    }

    pub fn gift(&self, id: &str) -> Gift {
        self.gifts.gifts.lock()[id].clone()
    }

    /// Returns the size of the largest batch of turns, or 0 if there was no batch.
    pub fn together(&self) -> usize {
        self.gifts.together.load(Ordering::Relaxed)
    }

    /// Rejects the next batch of turns, like an overloaded node.
    pub fn refuse_turns_once(&self, retry_after: Duration) {
        self.gifts.load.lock().refuses = Some(retry_after);
    }

    /// Grants the next turn, but responds only when the returned sender is dropped.
    pub fn hold_next_response(&self) -> oneshot::Sender<()> {
        let (release, released) = oneshot::channel();
        *self.gifts.hold.lock() = Some(released);
        release
    }

    /// Returns the number of requests that were rejected, and how many of them were retried too early.
    pub fn refused(&self) -> (usize, usize) {
        let load = self.gifts.load.lock();
        (load.refused.len(), load.hasty)
    }

    pub fn change(&self, id: &str, change: impl FnOnce(&mut Gift)) {
        change(self.gifts.gifts.lock().get_mut(id).expect("a gift"));
    }

    /// Applies an executor's report, as the state machine would.
    pub fn apply(&self, outcome: &Outcome) {
        let Outcome::Result(any) = outcome else { panic!("not a result: {outcome:?}") };
        let bytes = any.value.as_slice();
        match any.type_url.rsplit('.').next() {
            Some("Sent") => {
                let sent = Sent::decode(bytes).expect("a report");
                self.in_round(&sent.gift, sent.round, |gift| (gift.over, gift.begun) = (Some("sent"), None));
            }
            Some("SendLater") => {
                let later = SendLater::decode(bytes).expect("a report");
                self.in_turn(&later.gift, later.round, later.turn, |gift| {
                    gift.round += 1;
                    gift.begun = None;
                    gift.rejected.retain(|one| !one.account);
                });
            }
            Some("SendUnknown") => {
                let unknown = SendUnknown::decode(bytes).expect("a report");
                self.in_turn(&unknown.gift, unknown.round, unknown.turn, |gift| gift.over = Some("unknown"));
            }
            other => panic!("not about sending: {other:?}"),
        }
    }

    fn in_turn(&self, id: &str, round: u32, turn: u32, change: impl FnOnce(&mut Gift)) {
        if turn == self.gift(id).turns {
            self.in_round(id, round, change);
        }
    }

    fn in_round(&self, id: &str, round: u32, change: impl FnOnce(&mut Gift)) {
        self.change(id, |gift| {
            if gift.over.is_none() && gift.round == round {
                change(gift);
            }
        });
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl Gifts {
    /// Returns the error for all turns of a batch, if the batch is to be rejected.
    fn too_much(&self, turns: &[BeginSendRequest]) -> Option<proto::RpcStatus> {
        let mut load = self.load.lock();
        let retry_after = load.refuses.take()?;
        load.refused = turns.iter().map(|turn| turn.gift_id.clone()).collect();
        load.again = Some(Instant::now() + retry_after);
        let mut details = ErrorDetails::new();
        details.set_error_info("OVERLOADED", "bosingak", []).set_retry_info(Some(retry_after));
        let status = Status::with_error_details(Code::ResourceExhausted, "too much to do", details);
        Some(proto::RpcStatus::decode(status.details()).expect("a status"))
    }
}

fn channels(party: &Party) -> Vec<Channel> {
    let mut channels = Vec::new();
    if !party.phone.is_empty() || !party.kakao.is_empty() {
        channels.push(Channel::Kakao);
    }
    if !party.phone.is_empty() {
        channels.push(Channel::Sms);
    }
    if !party.email.is_empty() {
        channels.push(Channel::Email);
    }
    if channels.is_empty() { vec![Channel::Unspecified] } else { channels }
}

fn key(id: &str, channel: Channel, round: u32) -> String {
    format!("default/{id}/1/send/{}/{round}", channel.as_str_name())
}

fn lost_sends(id: &str, resumed: bool) -> LostSends {
    let keys = |channel: Channel| Keys {
        channel: channel.into(),
        prefix: key(id, channel, 1).trim_end_matches('1').to_owned(),
    };
    LostSends {
        keys: [Channel::Kakao, Channel::Sms, Channel::Email].map(keys).into(),
        last_round: 5,
        restored_at: None,
        resumed,
    }
}

impl Gifts {
    fn grant(&self, request: BeginSendRequest) -> Result<Response<BeginSendResponse>, Status> {
        {
            let mut load = self.load.lock();
            let is_early = load.again.is_some_and(|again| Instant::now() < again);
            load.hasty += usize::from(is_early && load.refused.contains(&request.gift_id));
        }
        let mut gifts = self.gifts.lock();
        let gift = gifts.get_mut(&request.gift_id).ok_or_else(|| Status::not_found("gift"))?;
        let over = || Ok(Response::new(BeginSendResponse { over: true, ..Default::default() }));
        if gift.over.is_some() || gift.round != request.round {
            return over();
        }
        let (without_provider, busy): (Vec<_>, Vec<_>) =
            (request.without_provider().collect(), request.busy().collect());
        let leaves_to_others = request.leave_to_others && request.rejected.is_empty();
        let is_last_turn = request.turn == gift.turns;
        for rejected in request.rejected {
            if is_last_turn && !gift.rejected.iter().any(|known| known.channel == rejected.channel) {
                gift.rejected.push(rejected);
            }
        }
        let is_rejected = |channel: Channel| gift.rejected.iter().any(|one| one.channel() == channel);
        let open: Vec<_> = channels(&gift.recipient).into_iter().filter(|channel| !is_rejected(*channel)).collect();
        let has_begun = |channel: &Channel| gift.begun.is_some_and(|(on, _)| on == *channel);
        let next = open.iter().copied().find(|channel| has_begun(channel) || !without_provider.contains(channel));
        let left = open.first().copied().filter(|_| leaves_to_others && next.is_none());
        if let Some(channel) = next.filter(|channel| busy.contains(channel)).or(left) {
            return Ok(Response::new(BeginSendResponse { busy: true, channel: channel.into(), ..Default::default() }));
        }
        for channel in open.into_iter().take_while(|channel| Some(*channel) != next) {
            gift.rejected.push(Rejection { channel: channel.into(), error: "NOT_CONFIGURED".into(), account: false });
        }
        let Some(channel) = next else {
            if gift.rejected.iter().any(|one| one.account) {
                gift.begun = None;
                assert!(request.can_wait, "else it is refused");
                return Ok(Response::new(BeginSendResponse { later: true, turn: gift.turns, ..Default::default() }));
            }
            gift.over = Some("failed");
            return over();
        };
        let begun = gift.begun.filter(|(on, _)| *on == channel);
        let at = begun.map_or_else(SystemTime::now, |(_, at)| at);
        gift.begun = Some((channel, at));
        gift.turns += 1;
        gift.nonces.push(request.nonce);
        Ok(Response::new(BeginSendResponse {
            over: false,
            later: false,
            busy: false,
            lost: gift.restored.then(|| lost_sends(&request.gift_id, begun.is_some())),
            turn: gift.turns,
            channel: channel.into(),
            resumed: begun.is_some() || gift.restored,
            begun: Some(at.into()),
            idempotency_key: key(&request.gift_id, channel, gift.round),
            link: format!("https://gift.example/g/{}", request.gift_id),
            recipient: Some(gift.recipient.clone()),
            sender_name: "박선물".into(),
            message: "생일 축하해".into(),
            product: Some(Product {
                name: "아메리카노".into(),
                brand: "보신 커피".into(),
                price_won: 4_500,
                ..Product::default()
            }),
            expires_at: Some(prost_types::Timestamp { seconds: 1_805_122_800, nanos: 0 }),
        }))
    }
}

#[tonic::async_trait]
impl GiftDeliveryService for Gifts {
    async fn begin_send(&self, request: Request<BeginSendRequest>) -> Result<Response<BeginSendResponse>, Status> {
        let hold = self.hold.lock().take();
        let response = self.grant(request.into_inner());
        if let Some(released) = hold {
            let _ = released.await;
        }
        response
    }

    async fn batch_begin_send(
        &self,
        request: Request<BatchBeginSendRequest>,
    ) -> Result<Response<BatchBeginSendResponse>, Status> {
        let items = request.into_inner().items;
        if let Some(refusal) = self.too_much(&items) {
            let refused = BatchBeginSendResult { result: Some(batch_begin_send_result::Result::Error(refusal)) };
            return Ok(Response::new(BatchBeginSendResponse { results: vec![refused; items.len()] }));
        }
        let mut results = Vec::new();
        for item in items {
            let result = match self.begin_send(Request::new(item)).await {
                Ok(turn) => batch_begin_send_result::Result::Ok(turn.into_inner()),
                Err(status) => batch_begin_send_result::Result::Error(proto::RpcStatus {
                    code: status.code().into(),
                    message: status.message().to_owned(),
                    details: Vec::new(),
                }),
            };
            results.push(BatchBeginSendResult { result: Some(result) });
        }
        self.together.fetch_max(results.len(), Ordering::Relaxed);
        Ok(Response::new(BatchBeginSendResponse { results }))
    }

    async fn report_mail(&self, request: Request<ReportMailRequest>) -> Result<Response<ReportMailResponse>, Status> {
        let report = request.into_inner();
        self.gifts.lock().get_mut(&report.gift_id).ok_or_else(|| Status::not_found("gift"))?.mail_reports.push(report);
        Ok(Response::new(ReportMailResponse {}))
    }

    async fn get_link(&self, request: Request<GetLinkRequest>) -> Result<Response<GetLinkResponse>, Status> {
        let id = request.into_inner().gift_id;
        let gifts = self.gifts.lock();
        let gift = gifts.get(&id).ok_or_else(|| Status::not_found("gift"))?;
        let link = if gift.void { String::new() } else { format!("https://gift.example/g/{id}") };
        let Some((channel, at)) = gift.begun else {
            return Ok(Response::new(GetLinkResponse { link, ..Default::default() }));
        };
        Ok(Response::new(GetLinkResponse {
            link,
            channel: channel.into(),
            begun: Some(at.into()),
            idempotency_key: key(&id, channel, gift.round),
            recipient: Some(gift.recipient.clone()),
        }))
    }
}
