//! Generates the calls about gifts. Senders reserve, change and cancel; recipients accept and transfer; shops redeem;
//! the seller resends and refunds.

use business::{Business as _, BusinessCommand, Refusal};
use bytes::Bytes;
use checkers::gifts::history::{self, Outcome, Request, State};
use client::Error;
use commerce_rules::gift::{
    Accept, Cancel, Edit, GiftSupportBusiness, Party, Redeem, Reserve, SupportAction, SupportCommand, Transfer,
};
use commerce_rules::payment::PaymentAuthorization as Payment;
use commerce_rules::product::Product;
use commerce_rules::{Command, CommandKind, Reply};
use prost::Message as _;
use scheduler::command::{Business, CommandKind as Proposed};
use scheduler::reply::{Refusal as Refused, Reply as Answer};
use scheduler::upgrade::LEVEL_0_3;

use super::{Gifts, MIDNIGHT_MS};
use crate::world::{About, Response, Rpc, World};

/// The price of every gift.
const WON: u64 = 4_500;
/// Within this time before and after a midnight, most calls are cancellations.
const AROUND_MS: u64 = 1_500;

impl World {
    /// Returns a caller's next gift call and its form in the history, or `None` if the caller does something else.
    pub fn invent_gift(&mut self, number: usize) -> Option<(Rpc, About)> {
        let now_ms = self.true_ms();
        let has_support = self.nodes.iter().any(|node| node.machine.feature_level() >= LEVEL_0_3);
        let request = {
            let gifts = self.gifts.as_mut()?;
            gifts.rng.chance(550_000).then(|| request_id(gifts))?
        };
        let gifts = self.gifts.as_mut()?;
        let passed = now_ms.saturating_sub(gifts.began_ms);
        let near = (passed + AROUND_MS) % MIDNIGHT_MS < 2 * AROUND_MS && passed > MIDNIGHT_MS / 2;
        let what = gifts.rng.below(100);
        let reserve = gifts.known.is_empty() || if near { what < 8 } else { what < 40 };
        let chosen = if reserve {
            Some(gifts.reserve(number, now_ms, passed))
        } else if near && what < 60 || what < 48 {
            gifts.cancel(request)
        } else if what < 55 {
            gifts.edit(request, now_ms)
        } else if has_support && what < 57 {
            gifts.support(request, Request::Resend, SupportAction::Resend(()))
        } else if has_support && what < 59 {
            gifts.support(request, Request::Refund, SupportAction::Refund(()))
        } else if what < 78 {
            gifts.accept(request)
        } else if what < 84 {
            gifts.transfer(request)
        } else if what < 88 {
            gifts.retry_reservation()
        } else {
            gifts.redeem(request, number)
        };
        let (id, asked, kind) = chosen?;
        let body = super::encoded(kind);
        let ask = Rpc::Decide(Proposed::Business(Business { namespace: super::NAMESPACE.to_owned(), body }));
        Some((ask, About::Gift(super::key(&id), asked)))
    }

    /// Records a finished gift call.
    pub fn gift_answered(&mut self, call: history::Call, shown: Option<Bytes>) {
        let coverage = &mut self.coverage;
        match (&call.request, &call.outcome) {
            (Request::Cancel, Outcome::Done(_)) => coverage.gifts_cancelled += 1,
            (Request::Cancel, Outcome::Refused { state: Some(State::Reserved | State::Sending | State::Sent), .. }) => {
                coverage.gifts_too_late += 1;
            }
            (Request::Resend, Outcome::Done(_)) => coverage.gifts_resent += 1,
            (Request::Refund, Outcome::Done(_)) => coverage.gifts_refunded_by_seller += 1,
            (Request::Transfer { .. }, Outcome::Done(_)) => coverage.gifts_passed_on += 1,
            (Request::Redeem { .. }, Outcome::Done(_)) => coverage.gifts_used += 1,
            _ => {}
        }
        let Some(gifts) = &mut self.gifts else { return };
        if let Some(code) = shown {
            gifts.codes.push((call.gift.id.clone(), code));
        }
        if let (Request::Cancel, Outcome::Done(answer)) = (&call.request, &call.outcome)
            && answer.state == State::PendingPayment
        {
            gifts.cancelled_unpaid.push(call.gift.id.clone());
        }
        gifts.calls.push(call);
    }
}

type Chosen = Option<(String, Request, CommandKind)>;

impl Gifts {
    /// Picks one of the newest gifts.
    fn any(&mut self) -> Option<String> {
        let recent = self.known.len().saturating_sub(12);
        self.rng.pick(&self.known[recent..]).cloned()
    }

    fn reserve(&mut self, number: usize, now_ms: u64, passed: u64) -> (String, Request, CommandKind) {
        let kind = if self.rng.chance(150_000) { "-nokakao" } else { "" };
        let id = format!("g{number}-{}{kind}", self.known.len());
        let midnight = self.began_ms + (passed / MIDNIGHT_MS + 1) * MIDNIGHT_MS;
        let at_midnight = midnight >= now_ms + 660_000 && self.rng.chance(800_000);
        let send_at = if at_midnight { midnight } else { now_ms + 660_000 + self.rng.below(2 * MIDNIGHT_MS) };
        let declined = if self.rng.chance(60_000) { "-declined" } else { "" };
        let payment = Payment {
            provider: "money".to_owned(),
            payment_key: format!("key-{id}{declined}"),
            order_id: id.clone(),
            amount_won: WON,
        };
        let command = Reserve {
            gift_id: id.clone(),
            sender: Some(Party { id: format!("s{number}"), push_token: "p".to_owned(), ..self.person(0) }),
            recipient: {
                let place = self.rng.below(10);
                Some(self.person(place))
            },
            message: "생일 축하해 🎂".to_owned(),
            product: Some(product()),
            send_at,
            send_at_local: None,
            reservation_fingerprint: send_at,
            payment: Some(payment),
        };
        self.known.push(id.clone());
        self.reservations.insert(id.clone(), command.clone());
        (id, Request::Reserve { won: WON, send_at_ms: send_at as i64 }, CommandKind::Reserve(command))
    }

    /// Sends an earlier reservation again, preferably one that was cancelled before its caller got a response.
    fn retry_reservation(&mut self) -> Chosen {
        let gift = self.cancelled_unpaid.pop().or_else(|| self.any())?;
        let command = self.reservations.get(&gift)?.clone();
        Some((gift, Request::Reserve { won: WON, send_at_ms: command.send_at as i64 }, CommandKind::Reserve(command)))
    }

    /// Returns a person with phone and e-mail (`place` below 7), with e-mail only (below 9), or with neither.
    fn person(&mut self, place: u64) -> Party {
        let phone = if place < 7 { "+821012345678" } else { "" };
        let email = if place < 9 { "minji@example.com" } else { "" };
        Party {
            phone: phone.to_owned(),
            email: email.to_owned(),
            time_zone: "Asia/Seoul".to_owned(),
            ..Party::default()
        }
    }

    fn cancel(&mut self, request: Bytes) -> Chosen {
        let gift = self.any()?;
        let command = Cancel { gift_id: gift.clone(), request_id: request, ..Cancel::default() };
        Some((gift, Request::Cancel, CommandKind::Cancel(command)))
    }

    fn edit(&mut self, request: Bytes, now_ms: u64) -> Chosen {
        let gift = self.any()?;
        let send_at = now_ms + 660_000 + self.rng.below(2 * MIDNIGHT_MS);
        let recipient = self.rng.coin().then(|| self.person(0));
        let command = Edit { gift_id: gift.clone(), request_id: request, send_at, recipient, ..Edit::default() };
        Some((gift, Request::Edit { send_at_ms: Some(send_at as i64) }, CommandKind::Edit(command)))
    }

    /// Picks a recently sent link, and returns it with its gift's id.
    fn link(&mut self) -> Option<(String, Bytes)> {
        let sent: Vec<(String, Bytes)> = self
            .provider
            .messages
            .iter()
            .rev()
            .filter_map(|(message, link)| Some((message.gift.id.clone(), link.clone()?)))
            .take(12)
            .collect();
        self.rng.pick(&sent).cloned()
    }

    fn accept(&mut self, request: Bytes) -> Chosen {
        let (gift, link) = self.link()?;
        let asked = Request::Accept { link: super::digest(&link) };
        Some((gift, asked, CommandKind::Accept(Accept { link_hash: link, request_id: request })))
    }

    fn support(&mut self, request: Bytes, asked: Request, kind: SupportAction) -> Chosen {
        let (gift, _) = self.link()?;
        let command = SupportCommand {
            gift_id: gift.clone(),
            request_id: request,
            expected_version: 0,
            kind: Some(kind),
            replacement_secrets: None,
        };
        Some((gift, asked, CommandKind::Business(BusinessCommand::wrap::<GiftSupportBusiness>(&command))))
    }

    fn transfer(&mut self, request: Bytes) -> Chosen {
        let (gift, link) = self.link()?;
        let asked = Request::Transfer { link: super::digest(&link) };
        let (to, draw) = (Some(self.person(0)), Some(self.draw()));
        Some((gift, asked, CommandKind::Transfer(Transfer { link_hash: link, request_id: request, to, secrets: draw })))
    }

    fn redeem(&mut self, request: Bytes, number: usize) -> Chosen {
        let recent = self.codes.len().saturating_sub(8);
        let (gift, code) = self.rng.pick(&self.codes[recent..]).cloned()?;
        let shop = format!("shop-{number}");
        let asked = Request::Redeem { code: super::digest(&code), shop: shop.clone() };
        Some((
            gift,
            asked,
            CommandKind::Redeem(Redeem { code_hash: code, request_id: request, shop, ..Redeem::default() }),
        ))
    }
}

/// Returns whether a command resends or refunds a gift, which needs feature level 3.
#[must_use]
pub fn is_support(command: &Business) -> bool {
    let kind = Command::decode(command.body.clone()).ok().and_then(|command| command.kind);
    matches!(kind, Some(CommandKind::Business(own)) if own.business == GiftSupportBusiness::ID_IN_LOG)
}

fn request_id(gifts: &mut Gifts) -> Bytes {
    Bytes::from([gifts.rng.draw().to_be_bytes(), gifts.rng.draw().to_be_bytes()].concat())
}

fn product() -> Product {
    Product {
        id: "coffee".to_owned(),
        version: 1,
        name: "아메리카노".to_owned(),
        brand: "Bell Coffee".to_owned(),
        price_won: WON,
        valid_days: 30,
        on_sale: true,
        topic: super::EVENT_TOPIC.to_owned(),
        ..Product::default()
    }
}

/// Returns the outcome of a call, and the code in its response if there is one.
#[must_use]
pub fn outcome(request: &Request, answer: &Result<Response, Error>, otherwise: Outcome) -> (Outcome, Option<Bytes>) {
    match answer {
        Ok(Response::Decided(Answer::Business(body))) => done(request, Reply::decode(body.clone()).unwrap_or_default()),
        Ok(Response::Decided(Answer::Refused(Refused::Business(body)))) => {
            let refusal = Refusal::decode(body.clone()).unwrap_or_default();
            let state = commerce_rules::gift::State::try_from(refusal.state).ok().map(|state| state.name());
            let reason = name(refusal.reason());
            (Outcome::Refused { reason, state: state.and_then(State::from_name) }, None)
        }
        _ => (otherwise, None),
    }
}

fn done(request: &Request, reply: Reply) -> (Outcome, Option<Bytes>) {
    let (log_index, replayed) = (reply.log_index, reply.replayed);
    let gift = match request {
        Request::Resend | Request::Refund => {
            reply.decode_business_answer::<GiftSupportBusiness>().unwrap_or_default().answer
        }
        _ => reply.gift.unwrap_or_default(),
    };
    let shown = match request {
        Request::Accept { .. } => {
            gift.secrets.as_ref().and_then(|draw| draw.code.as_ref()).map(|code| code.hash.clone())
        }
        _ => None,
    };
    let state = State::from_name(gift.state().name()).unwrap_or(State::Absent);
    let code = shown.as_deref().map(super::digest);
    (Outcome::Done(history::Answer { state, log_index, replayed, code }), shown)
}

/// Returns the protocol's name of a rejection reason.
fn name(reason: business::Reason) -> String {
    match reason {
        business::Reason::TooLate => "TOO_LATE",
        business::Reason::WrongState => "WRONG_STATE",
        business::Reason::NotFound => "NOT_FOUND",
        business::Reason::StaleLink => "STALE",
        _ => "REFUSED",
    }
    .to_owned()
}
