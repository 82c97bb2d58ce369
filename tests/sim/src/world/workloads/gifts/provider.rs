//! The simulated external providers: one for payments, and three for messages (one of each [`Class`]).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use checkers::gifts::history::{Capture, Kind, Message, Refund};
use commerce_rules::notification::Channel;

use super::shop::Shop;
use crate::events::{MS, Micros, SECOND};
use crate::rng::Rng;
use crate::world::{Event, WorkerEvent, World};

/// The time for which an executor waits for a response.
pub const TIMEOUT: Micros = 800 * MS;
/// A request arrives within this time, or never.
pub const LATE_MAX: Micros = 1_500 * MS;
/// The calls per second that the [`Class::Listed`] provider accepts. These are the rates of SOLAPI.
const SENDS_PER_S: usize = 20;
const READS_PER_S: usize = 4;

/// A message provider's support for detecting duplicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Accepts one message per idempotency key.
    Keyed,
    /// Accepts duplicates, but can be asked whether it has a message.
    Listed,
    /// Accepts duplicates, and cannot be asked.
    Blind,
}

/// An executor's request to a provider.
#[derive(Clone, Debug)]
pub enum Request {
    /// Capture a payment: (payment key, order id, won).
    Confirm(String, String, u64),
    /// Query the payment with this key.
    Query(String),
    /// Refund the whole balance: (payment key, expected balance).
    Cancel(String, u64),
    /// Refund a part: (payment key, won, expected balance).
    CancelPart(String, u64, u64),
    /// Send a message.
    Send(Sent),
    /// Look up a message by its key and channel.
    Find(String, Channel),
}

impl Request {
    /// Returns the channel of the provider, or `None` for the payment provider.
    fn channel(&self) -> Option<Channel> {
        match self {
            Request::Send(Sent { channel, .. }) | Request::Find(_, channel) => Some(*channel),
            Request::Confirm(..) | Request::Query(_) | Request::Cancel(..) | Request::CancelPart(..) => None,
        }
    }
}

/// A message, as submitted to a provider.
#[derive(Clone, Debug)]
pub struct Sent {
    /// The id of the gift.
    pub gift: String,
    pub kind: Kind,
    pub channel: Channel,
    /// The hash of the link in the message.
    pub link: Option<bytes::Bytes>,
    /// The idempotency key.
    pub key: String,
}

/// A provider's response, or the executor's conclusion if none came.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProviderResponse {
    /// The payment is captured, and has this balance.
    Captured(u64),
    /// The payment is permanently declined.
    Declined,
    /// The payment is fully refunded.
    Back,
    /// The provider has no such payment or message.
    NotFound,
    /// The refund is rejected, because the balance is not the expected one.
    Refused,
    /// The message is accepted, now or earlier.
    Accepted,
    /// This channel cannot reach the recipient.
    Rejected,
    /// A temporary failure.
    Later,
    /// The request exceeded the provider's rate limit, and had no effect.
    Throttled,
    /// The provider does not support lookups.
    CannotTell,
    /// The connection failed, so the request had no effect.
    NotReached,
    /// The request timed out.
    Nothing,
}

/// A captured payment.
#[derive(Clone, Debug)]
struct Paid {
    gift: String,
    won: u64,
    left: u64,
}

/// The state of all providers.
#[derive(Debug)]
pub struct Provider {
    payments: BTreeMap<String, Paid>,
    pub captures: Vec<Capture>,
    pub refunds: Vec<Refund>,
    /// The accepted messages, each with the hash of its link.
    pub messages: Vec<(Message, Option<bytes::Bytes>)>,
    keys: BTreeSet<String>,
    classes: [Class; 3],
    pub shop: Shop,
    /// The times of the sends and of the reads that count against the rate limits.
    sends: VecDeque<Micros>,
    reads: VecDeque<Micros>,
    /// The start and end of an outage.
    pub down: Option<(Micros, Micros)>,
    /// Requests per million that are lost before they take effect.
    pub lost_ppm: u32,
    /// Requests per million whose response is lost.
    pub unanswered_ppm: u32,
    /// Requests per million whose connection is refused.
    pub refused_ppm: u32,
    /// The requests in flight, by number.
    under_way: BTreeMap<u64, Asked>,
    asked: u64,
}

/// A request in flight.
#[derive(Clone, Debug)]
struct Asked {
    request: Request,
    /// The job step that waits for the response, and its deadline. `None` if the response is lost.
    to: Option<(Asker, Micros)>,
}

/// Identifies one step of an executor's job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Asker {
    /// The index of the executor.
    pub worker: usize,
    /// The executor's boot number.
    pub boot: u32,
    /// The job's number.
    pub work: u64,
    /// The step's number.
    pub step: u64,
}

impl Provider {
    /// Creates the providers, with random classes and failure rates.
    pub fn new(rng: &mut Rng, shop: Shop) -> Provider {
        let mut classes = [Class::Keyed, Class::Listed, Class::Blind];
        classes.rotate_left(rng.below(3) as usize);
        let often = |rng: &mut Rng| if rng.coin() { rng.below(150_000) as u32 } else { 0 };
        Provider {
            payments: BTreeMap::new(),
            captures: Vec::new(),
            refunds: Vec::new(),
            messages: Vec::new(),
            keys: BTreeSet::new(),
            classes,
            shop,
            sends: VecDeque::new(),
            reads: VecDeque::new(),
            down: None,
            lost_ppm: often(rng),
            unanswered_ppm: often(rng),
            refused_ppm: often(rng),
            under_way: BTreeMap::new(),
            asked: 0,
        }
    }

    /// Returns the class of a channel's provider. Push and operator messages replace earlier ones with the same key.
    #[must_use]
    pub fn class(&self, channel: Channel) -> Class {
        match channel {
            Channel::Kakao => self.classes[0],
            Channel::Sms => self.classes[1],
            Channel::Email => self.classes[2],
            Channel::Push | Channel::Operator | Channel::Unspecified => Class::Keyed,
        }
    }

    /// Counts a request against its rate limit. Returns false if it exceeds the limit.
    fn admits(&mut self, request: &Request, now: Micros) -> bool {
        if request.channel().is_none_or(|channel| self.class(channel) != Class::Listed) {
            return true;
        }
        let (calls, limit) = match request {
            Request::Find(..) => (&mut self.reads, READS_PER_S),
            _ => (&mut self.sends, SENDS_PER_S),
        };
        calls.retain(|at| now < at + SECOND);
        let is_admitted = calls.len() < limit;
        calls.extend(is_admitted.then_some(now));
        is_admitted
    }

    /// Applies a request, and returns the response.
    fn take(&mut self, request: Request, at_us: i64) -> ProviderResponse {
        match request {
            Request::Confirm(key, order, won) => {
                if key.ends_with("-declined") {
                    return ProviderResponse::Declined;
                }
                let known = self.payments.get(&key).map(|paid| paid.won);
                ProviderResponse::Captured(known.unwrap_or_else(|| {
                    self.captures.push(Capture { gift: super::key(&order), won });
                    self.payments.insert(key, Paid { gift: order, won, left: won });
                    won
                }))
            }
            Request::Query(key) => match self.payments.get(&key) {
                Some(Paid { left: 0, .. }) => ProviderResponse::Back,
                Some(paid) => ProviderResponse::Captured(paid.left),
                None if key.ends_with("-declined") => ProviderResponse::Declined,
                None => ProviderResponse::NotFound,
            },
            Request::Cancel(key, balance) => match self.payments.get_mut(&key) {
                Some(paid) if paid.left == balance => {
                    paid.left = 0;
                    self.refunds.push(Refund { gift: super::key(&paid.gift), won: balance });
                    ProviderResponse::Back
                }
                Some(Paid { left: 0, .. }) => ProviderResponse::Back,
                Some(_) => ProviderResponse::Refused,
                None => ProviderResponse::NotFound,
            },
            Request::CancelPart(key, won, balance) => match self.payments.get_mut(&key) {
                Some(paid) if paid.left == balance => {
                    paid.left -= won;
                    self.refunds.push(Refund { gift: super::key(&paid.gift), won });
                    ProviderResponse::Captured(paid.left)
                }
                Some(_) => ProviderResponse::Later,
                None => ProviderResponse::NotFound,
            },
            Request::Send(sent) => self.send(sent, at_us),
            Request::Find(key, channel) => match self.class(channel) {
                Class::Blind => ProviderResponse::CannotTell,
                Class::Keyed | Class::Listed if self.keys.contains(&key) => ProviderResponse::Accepted,
                Class::Keyed | Class::Listed => ProviderResponse::NotFound,
            },
        }
    }

    fn send(&mut self, sent: Sent, at_us: i64) -> ProviderResponse {
        if rejects(sent.channel, &sent.gift) {
            return ProviderResponse::Rejected;
        }
        let known = !self.keys.insert(sent.key.clone());
        if known && self.class(sent.channel) == Class::Keyed {
            return ProviderResponse::Accepted;
        }
        let message = Message {
            gift: super::key(&sent.gift),
            kind: sent.kind,
            channel: sent.channel.name().to_owned(),
            link: sent.link.as_deref().map(super::digest),
            key: sent.key,
            delivered: true,
            at_us,
        };
        self.messages.push((message, sent.link));
        ProviderResponse::Accepted
    }
}

/// Returns whether a channel rejects the messages of a gift. KakaoTalk cannot reach every recipient.
#[must_use]
pub fn rejects(channel: Channel, gift: &str) -> bool {
    channel == Channel::Kakao && gift.ends_with("-nokakao")
}

impl World {
    /// Sends an executor's request. The job gets a response or a timeout within [`TIMEOUT`].
    pub fn ask_provider(&mut self, asker: Asker, request: Request) {
        let (now, quiet) = (self.now(), self.quiet);
        let Some(gifts) = &mut self.gifts else { return };
        let provider = &mut gifts.provider;
        let down = provider.down.is_some_and(|(from, to)| (from..to).contains(&now)) && !quiet;
        let (lost, unanswered, refused) = match quiet {
            true => (false, false, false),
            false => (
                gifts.rng.chance(provider.lost_ppm),
                gifts.rng.chance(provider.unanswered_ppm),
                gifts.rng.chance(provider.refused_ppm),
            ),
        };
        if down || refused {
            self.coverage.providers_not_reached += 1;
            return self.tell_asker(asker, now + MS, ProviderResponse::NotReached);
        }
        let hang = provider.shop.hang.as_ref();
        let hang = hang.filter(|hang| hang.channel == request.channel() && hang.during.contains(&now) && !quiet);
        self.coverage.providers_hung += u64::from(hang.is_some());
        let unanswered = unanswered || hang.is_some();
        if lost || hang.is_some_and(|hang| !hang.executes) {
            self.coverage.providers_silent += 1;
            return self.tell_asker(asker, now + TIMEOUT, ProviderResponse::Nothing);
        }
        let slow = !quiet && gifts.rng.chance(30_000);
        let takes = if slow { gifts.rng.below(LATE_MAX) } else { MS + gifts.rng.below(40 * MS) };
        provider.asked += 1;
        let number = provider.asked;
        let to = (!unanswered).then_some((asker, now + TIMEOUT));
        provider.under_way.insert(number, Asked { request, to });
        if unanswered {
            self.coverage.providers_silent += 1;
            self.tell_asker(asker, now + TIMEOUT, ProviderResponse::Nothing);
        }
        self.queue.at(now + takes, Event::Provider(number));
    }

    /// Handles a request that arrives at its provider.
    pub fn reach_provider(&mut self, number: u64) {
        let (now, at_us) = (self.now(), self.recorded_us());
        let Some(gifts) = &mut self.gifts else { return };
        let Some(asked) = gifts.provider.under_way.remove(&number) else { return };
        let is_admitted = gifts.provider.admits(&asked.request, now);
        self.coverage.providers_throttled += u64::from(!is_admitted);
        let said = if is_admitted { gifts.provider.take(asked.request, at_us) } else { ProviderResponse::Throttled };
        if let Some((asker, until)) = asked.to {
            let at = now + MS;
            match at <= until {
                true => self.tell_asker(asker, at, said),
                false => self.tell_asker(asker, until, ProviderResponse::Nothing),
            }
        }
    }

    /// Makes all requests in flight arrive now.
    pub fn arrive_all(&mut self) {
        let numbers: Vec<u64> =
            self.gifts.as_ref().map(|gifts| gifts.provider.under_way.keys().copied().collect()).unwrap_or_default();
        for number in numbers {
            self.reach_provider(number);
        }
    }

    fn tell_asker(&mut self, asker: Asker, at: Micros, said: ProviderResponse) {
        let Asker { worker, boot, work, step } = asker;
        self.queue.at(at, Event::Worker(worker, boot, WorkerEvent::Provider(work, step, said)));
    }
}
