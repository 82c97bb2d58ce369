//! One partition in virtual time. The tests play the executors, the providers, the shops and the node.

use business::Refusal;
use bytes::Bytes;
use commerce_rules::gift::{
    self, BeginSend, Gift, GiftSecrets, HashedAndEncryptedSecret, Party, ReportSent, Reserve, SendTurn, SendWork, State,
};
use commerce_rules::ledger::{Report, report};
use commerce_rules::notification::{Notice, NotificationKind};
use commerce_rules::payment::{
    self, Outcome, PayWork, Payment, PaymentAuthorization, RefundOutcome, RefundState, RefundWork, ResolvePayment,
    ResolveRefund, RetryRefund, SettlePayment, SettleRefund,
};
use commerce_rules::product::Product;
use commerce_rules::triggers::{self, Purpose};
use commerce_rules::{AllBusinesses, Command, CommandKind, Reply};
use prost::Message;
use scheduler::command::{Command as Stored, CommandKind as Asked};
use scheduler::command::{Complete, Entry, Fail, Retry};
use scheduler::machine::{ApplyOutput, FEATURE_LEVEL, Halt, Machine};
use scheduler::memory::MemoryStore;
use scheduler::overlay::Overlay;
use scheduler::read::{self, ListQuery, TriggerView};
use scheduler::reply::{Reply as Answer, TriggerStatus as Ended};
use scheduler::time::Timestamp;

pub use crate::common::{SHOP, Work, business, encoded};
use crate::common::{decoded, fired};
use crate::{invariants, prefetch};

pub const SECOND: u64 = 1_000;
pub const MINUTE: u64 = 60 * SECOND;
pub const HOUR: u64 = 60 * MINUTE;
pub const DAY: u64 = 24 * HOUR;
pub const PRICE: u64 = 4_500;
/// 2027-01-15T08:00:00Z.
pub const START: u64 = 1_800_000_000_000;

impl Work {
    pub fn purpose(&self) -> Purpose {
        triggers::parse_id(&self.id).expect("a trigger of a gift").purpose
    }

    pub fn notice(&self) -> Notice {
        notice_of(self.payload.clone())
    }

    /// Returns the round in the payload of a send trigger.
    pub fn round(&self) -> u32 {
        SendWork::decode(self.payload.clone()).expect("work").round
    }
}

/// A partition.
pub struct World {
    pub machine: Machine<AllBusinesses>,
    pub store: MemoryStore,
    pub now: u64,
    pub log: Vec<Bytes>,
    /// The feature level at which entries are written.
    pub level: u32,
    /// The topic of the product in new reservations.
    pub topic: &'static str,
    drawn: u64,
}

impl Default for World {
    fn default() -> Self {
        World::at_level(FEATURE_LEVEL)
    }
}

/// Returns a request id.
pub fn request(number: u8) -> Bytes {
    Bytes::from(vec![number; 16])
}

impl World {
    /// Returns a partition in which this level is in force.
    pub fn at_level(level: u32) -> World {
        let (machine, store) = (Machine::new(AllBusinesses), MemoryStore::default());
        World { machine, store, now: START, log: Vec::new(), level, topic: "", drawn: 0 }
    }

    /// Returns a partition in which `stage`, such as [`World::paid`], has created the gift `g1`.
    pub fn with_gift<T>(stage: fn(&mut World, &str) -> T) -> World {
        let mut world = World::default();
        stage(&mut world, "g1");
        world
    }

    /// Returns a copy of the partition.
    pub fn fork(&self) -> World {
        let machine = Machine::open(AllBusinesses, &self.store).expect("readable");
        World { machine, store: self.store.clone(), log: self.log.clone(), ..*self }
    }

    /// Applies the next entry, or returns why the replica halts.
    pub fn try_entry(&mut self, commands: Vec<Asked>) -> Result<ApplyOutput, Halt> {
        let commands = commands.into_iter().map(|kind| Stored { kind: Some(kind) }).collect();
        let entry = Bytes::from(Entry { time: self.now, commands, feature_level: self.level }.encode_to_vec());
        let index = self.machine.applied_index() + 1;
        let mut overlay = Overlay::new(&self.store);
        let applied = self.machine.apply(index, entry.clone(), &mut overlay)?;
        let writes = overlay.into_writes();
        prefetch::check(&self.store, index, &entry, &applied, &writes);
        let before = self.store.clone();
        self.store.write(writes);
        self.log.push(entry);
        invariants::check(&before, &self.store, self.now, applied.replies.len());
        Ok(applied)
    }

    pub fn entry(&mut self, commands: Vec<Asked>) -> Vec<Answer> {
        self.try_entry(commands).expect("no entry of these tests halts").replies
    }

    /// Advances the time.
    pub fn pass(&mut self, ms: u64) {
        self.now += ms;
        self.entry(Vec::new());
    }

    /// Advances the time to `moment`.
    pub fn pass_to(&mut self, moment: u64) {
        assert!(moment >= self.now, "time does not run backwards");
        self.pass(moment - self.now);
    }

    /// Applies a command in an entry of its own.
    pub fn ask(&mut self, kind: CommandKind) -> Result<Reply, Refusal> {
        decoded(self.entry(vec![business(kind)]).remove(0))
    }

    /// Returns the fired alerts about shops.
    pub fn alerts(&self) -> Vec<Notice> {
        let (alerts, _) = self.everything_fired().into_iter().partition::<Vec<_>, _>(|work| is_of_shop(&work.id));
        alerts.into_iter().map(|work| Message::decode(work.payload).expect("a notice")).collect()
    }

    /// Returns the fired triggers of gifts that are not completed, except notifications and events.
    pub fn fired(&self) -> Vec<Work> {
        self.all_fired()
            .into_iter()
            .filter(|work| !matches!(work.purpose(), Purpose::Notify | Purpose::GiftOrSaleEvent))
            .collect()
    }

    /// Returns the events that wait for an executor, oldest first.
    pub fn events(&self) -> Vec<Work> {
        self.all_fired().into_iter().filter(|work| work.purpose() == Purpose::GiftOrSaleEvent).collect()
    }

    /// Returns the notifications that wait for an executor.
    pub fn news(&self) -> Vec<Notice> {
        let notices = self.all_fired().into_iter().filter(|work| work.purpose() == Purpose::Notify);
        notices.map(|work| work.notice()).collect()
    }

    /// Returns the trigger of the only notification that waits for an executor.
    pub fn notify(&self) -> Work {
        let mut found: Vec<Work> =
            self.all_fired().into_iter().filter(|work| work.purpose() == Purpose::Notify).collect();
        assert_eq!(found.len(), 1, "{found:?}");
        found.remove(0)
    }

    pub fn notifications(&self, id: &str) -> Vec<commerce_rules::notification::Notification> {
        gift::list_notifications(&self.store, SHOP, id).expect("read")
    }

    /// Completes all waiting notifications, and returns their kinds in order.
    pub fn told(&mut self) -> Vec<NotificationKind> {
        let works: Vec<Work> = self.all_fired().into_iter().filter(|work| work.purpose() == Purpose::Notify).collect();
        let mut news = Vec::new();
        for work in works {
            news.push(work.notice().news());
            self.done(&work, None);
        }
        news
    }

    /// Returns the fired triggers of gifts that are not completed.
    pub fn all_fired(&self) -> Vec<Work> {
        self.everything_fired().into_iter().filter(|work| !is_of_shop(&work.id)).collect()
    }

    fn everything_fired(&self) -> Vec<Work> {
        fired(&self.store, Timestamp::MAX)
    }

    /// Returns the triggers that have not ended.
    pub fn live(&self) -> Vec<TriggerView> {
        invariants::live(&self.store)
    }

    /// Returns the only fired trigger with this purpose.
    pub fn work(&self, purpose: Purpose) -> Work {
        let mut found: Vec<Work> = self.fired().into_iter().filter(|work| work.purpose() == purpose).collect();
        assert_eq!(found.len(), 1, "{purpose:?}: {found:?}, live are {:?}", self.live_ids());
        found.remove(0)
    }

    pub fn live_ids(&self) -> Vec<(String, u64)> {
        self.live().into_iter().map(|view| (view.id, view.due.as_millis())).collect()
    }

    /// Advances the time until a trigger with this purpose fires, and returns it.
    pub fn wait_for(&mut self, purpose: Purpose) -> Work {
        let of = |view: &TriggerView| triggers::parse_id(&view.id).is_some_and(|named| named.purpose == purpose);
        let due = self.live().iter().filter(|view| of(view)).map(|view| view.retry_at.unwrap_or(view.due)).min();
        let due = due.unwrap_or_else(|| panic!("no {purpose:?} among {:?}", self.live_ids()));
        self.pass_to(self.now.max(due.as_millis()));
        self.work(purpose)
    }

    /// Completes a trigger with an optional result.
    pub fn done(&mut self, work: &Work, what: Option<CommandKind>) -> Answer {
        let business = what.map(encoded).unwrap_or_default();
        self.entry(vec![Asked::Complete(Complete {
            delivery: work.report(),
            business_command: business,
            output: Default::default(),
        })])
        .remove(0)
    }

    /// Lets the lease of a trigger expire, as if its executor had crashed.
    pub fn died(&mut self, work: &Work) -> Answer {
        let retry = Retry { delivery: work.report(), lease_expired: true, ..Retry::default() };
        self.entry(vec![Asked::Retry(retry)]).remove(0)
    }

    /// Fails a trigger permanently.
    pub fn failed(&mut self, work: &Work) -> Answer {
        self.entry(vec![fail(work)]).remove(0)
    }

    /// Lets every attempt at a trigger with this purpose crash, until it is a dead letter.
    pub fn all_die(&mut self, purpose: Purpose) {
        loop {
            let work = self.wait_for(purpose);
            match self.died(&work) {
                Answer::OutcomeDecided(receipt) if receipt.outcome == Ended::DeadLettered => return,
                Answer::OutcomeDecided(_) => {}
                other => panic!("answered {other:?}"),
            }
        }
    }

    /// Runs an internal trigger as the node does: its payload is the command.
    pub fn run_internal(&mut self, work: &Work) -> Answer {
        assert_eq!(work.topic, triggers::INTERNAL_TOPIC);
        let command = Command::decode(work.payload.clone()).expect("a command");
        self.done(work, command.kind)
    }

    pub fn gift(&self, id: &str) -> Gift {
        gift::get(&self.store, SHOP, id).expect("read").unwrap_or_else(|| panic!("no gift {id}"))
    }

    pub fn is_there(&self, id: &str) -> bool {
        gift::get(&self.store, SHOP, id).expect("read").is_some()
    }

    pub fn state(&self, id: &str) -> State {
        self.gift(id).state()
    }

    pub fn payment(&self, id: &str) -> Payment {
        payment::get(&self.store, SHOP, id).expect("read").unwrap_or_else(|| panic!("no payment {id}"))
    }

    pub fn report(&self) -> Report {
        report(&self.store, SHOP, Timestamp::from_millis(self.now)).expect("read")
    }

    /// Returns the balances held, in transit, delivered and refunded.
    pub fn money(&self) -> [i64; 4] {
        let report = self.report();
        [report.held, report.in_transit, report.delivered, report.refunded]
    }

    /// Returns a new link and code.
    pub fn draw(&mut self) -> GiftSecrets {
        self.drawn += 1;
        draw(self.drawn)
    }

    /// Reserves a gift for a day from now, without paying it. Returns its time.
    pub fn reserved(&mut self, id: &str) -> u64 {
        let command = self.reserve(id);
        let send_at = command.send_at;
        self.ask(CommandKind::Reserve(command)).expect("reserved");
        send_at
    }

    pub fn reserve(&self, id: &str) -> Reserve {
        Reserve { product: Some(Product { topic: self.topic.into(), ..coffee() }), ..reserve(id, self.now + DAY) }
    }

    /// Completes the payment's next trigger with a result from the provider.
    pub fn provider(&mut self, purpose: Purpose, outcome: Outcome, won: u64) -> Answer {
        let work = self.wait_for(purpose);
        let pay = PayWork::decode(work.payload.clone()).expect("work");
        self.done(&work, Some(settle(&pay.payment, outcome, won)))
    }

    /// Reserves and pays a gift, and returns its time.
    pub fn paid(&mut self, id: &str) -> u64 {
        let send_at = self.reserved(id);
        self.provider(Purpose::ConfirmPayment, Outcome::Captured, PRICE);
        assert_eq!(self.state(id), State::Reserved);
        send_at
    }

    /// Asks for a turn, as an executor does.
    pub fn begin(&mut self, id: &str, round: u32) -> SendTurn {
        let command = self.begin_send(id, round);
        self.ask(CommandKind::BeginSend(command)).expect("a turn").turn.expect("a turn")
    }

    pub fn begin_send(&mut self, id: &str, round: u32) -> BeginSend {
        let (expires_at, draw) = (self.now + 30 * DAY, Some(self.draw()));
        let remind_at = vec![expires_at - 3 * DAY, expires_at - DAY];
        BeginSend { gift_id: id.into(), round, secrets: draw, expires_at, remind_at, ..BeginSend::default() }
    }

    /// Reserves, pays and sends a gift.
    pub fn sent(&mut self, id: &str) {
        let send_at = self.paid(id);
        self.pass_to(send_at);
        let work = self.work(Purpose::Send);
        let turn = self.begin(id, work.round());
        self.done(&work, Some(sent(id, work.round(), turn.channel)));
        assert_eq!(self.state(id), State::Sent);
    }

    /// Returns the hash of the gift's current link.
    pub fn link(&self, id: &str) -> Bytes {
        self.gift(id).secrets.and_then(|draw| draw.link).expect("a link").hash
    }

    /// Returns the hash of the gift's current code.
    pub fn code(&self, id: &str) -> Bytes {
        self.gift(id).secrets.and_then(|draw| draw.code).expect("a code").hash
    }

    pub fn accepted(&mut self, id: &str) {
        self.sent(id);
        let link = self.link(id);
        self.ask(CommandKind::Accept(gift::Accept { link_hash: link, request_id: Bytes::new() })).expect("accepted");
    }

    /// Completes the refund's trigger with a result from the provider.
    pub fn refund(&mut self, id: &str, outcome: RefundOutcome) {
        let work = self.wait_for(Purpose::Refund);
        let told = RefundWork::decode(work.payload.clone()).expect("work");
        assert_eq!((told.payment.as_str(), told.amount_won), (id, self.payment(id).captured_won));
        assert_eq!(self.payment(id).refund(), RefundState::Requested);
        self.done(&work, Some(settle_refund(id, outcome)));
    }
}

/// Decodes the payload of a notification, with the kind that an executor of this release reads from it.
pub fn notice_of(payload: Bytes) -> Notice {
    let notice = Notice::decode(payload).expect("a notice");
    if notice.withdrawn { Notice { news: NotificationKind::Withdrawn.into(), ..notice } } else { notice }
}

fn is_of_shop(id: &str) -> bool {
    id.starts_with("bosingak.shop.")
}

pub fn fail(work: &Work) -> Asked {
    Asked::Fail(Fail { delivery: work.report(), error: "it cannot be done".into() })
}

pub fn settle(id: &str, outcome: Outcome, captured_won: u64) -> CommandKind {
    CommandKind::SettlePayment(SettlePayment {
        payment: id.into(),
        outcome: outcome.into(),
        captured_won,
        method: "CARD".into(),
        error: if outcome == Outcome::Captured { String::new() } else { "said the provider".into() },
        ..SettlePayment::default()
    })
}

/// Returns the result of a notification: sent, or else obsolete.
pub fn told(work: &Work, channel: i32, told: bool) -> CommandKind {
    let named = triggers::parse_id(&work.id).expect("a trigger of a gift");
    let provider_id = if told { "m-1".into() } else { String::new() };
    let (gift, number) = (named.subject, named.number);
    CommandKind::ReportNotification(commerce_rules::notification::NotificationReport {
        gift,
        trigger_number: number,
        channel,
        provider_id,
        is_obsolete: !told,
    })
}

pub fn settle_refund(id: &str, outcome: RefundOutcome) -> CommandKind {
    CommandKind::SettleRefund(SettleRefund {
        payment: id.into(),
        outcome: outcome.into(),
        error: "said the provider".into(),
        ..Default::default()
    })
}

/// Returns an operator's decision about a payment. A `won` of 0 stands for the price.
pub fn resolve(id: &str, captured: bool, won: u64) -> ResolvePayment {
    let payment_key = if captured { format!("key-{id}") } else { String::new() };
    let (payment, by) = (id.to_owned(), "lee".to_owned());
    ResolvePayment {
        payment,
        was_captured: captured,
        payment_key,
        captured_won: won,
        operator: by,
        request_id: Bytes::new(),
    }
}

/// Returns an operator's report of a manual refund.
pub fn resolve_refund(id: &str) -> ResolveRefund {
    let (payment, note, by) = (id.to_owned(), "transferred to an account".to_owned(), "lee".to_owned());
    ResolveRefund { payment, note, operator: by, request_id: Bytes::new() }
}

/// Returns an operator's request to retry a refund.
pub fn retry_refund(id: &str) -> RetryRefund {
    RetryRefund { payment: id.into(), operator: "lee".into(), request_id: Bytes::new() }
}

/// Returns a report of sending without a message id, so that no delivery check follows.
pub fn sent(id: &str, round: u32, channel: i32) -> CommandKind {
    CommandKind::Sent(ReportSent { gift: id.into(), round, channel, provider_id: String::new() })
}

/// Returns a report of sending with a message id, whose delivery can be checked.
pub fn taken(id: &str, round: u32, channel: i32) -> CommandKind {
    CommandKind::Sent(ReportSent { gift: id.into(), round, channel, provider_id: "m-1".into() })
}

pub fn draw(number: u64) -> GiftSecrets {
    let secret = |kind: u8| HashedAndEncryptedSecret {
        hash: [vec![kind; 24], number.to_be_bytes().to_vec()].concat().into(),
        ciphertext: vec![kind; 48].into(),
    };
    GiftSecrets { link: Some(secret(1)), code: Some(secret(2)) }
}

pub fn friend() -> Party {
    Party {
        name: "민지".into(),
        phone: "+821012345678".into(),
        email: "minji@example.com".into(),
        time_zone: "Asia/Seoul".into(),
        language: "ko".into(),
        ..Party::default()
    }
}

pub fn sender() -> Party {
    Party { id: "kim".into(), name: "Kim".into(), push_token: "p-1".into(), ..friend() }
}

pub fn coffee() -> Product {
    Product {
        id: "coffee".into(),
        version: 3,
        name: "아메리카노".into(),
        brand: "Bell Coffee".into(),
        price_won: PRICE,
        valid_days: 30,
        on_sale: true,
        remind_days: vec![3, 1],
        remind_hour: 10,
        ..Product::default()
    }
}

pub fn reserve(id: &str, send_at: u64) -> Reserve {
    let payment = PaymentAuthorization {
        provider: "toss".into(),
        payment_key: format!("key-{id}"),
        order_id: id.into(),
        amount_won: PRICE,
    };
    Reserve {
        gift_id: id.into(),
        sender: Some(sender()),
        recipient: Some(friend()),
        message: "생일 축하해 🎂".into(),
        product: Some(coffee()),
        send_at,
        send_at_local: None,
        reservation_fingerprint: 7,
        payment: Some(payment),
    }
}

/// Returns the live triggers of gifts.
pub fn list(store: &MemoryStore) -> Vec<TriggerView> {
    list_all(store).into_iter().filter(|view| !is_of_shop(&view.id)).collect()
}

/// Returns all live triggers of the namespace.
pub fn list_all(store: &MemoryStore) -> Vec<TriggerView> {
    let query = ListQuery {
        namespace: SHOP.into(),
        topic: None,
        states: vec![Ended::Scheduled, Ended::Fired, Ended::Retrying],
        due_from: None,
        due_to: None,
        labels: Vec::new(),
        limit: 500,
        page_bytes_max: 1 << 24,
        ..ListQuery::default()
    };
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let page = read::list(store, &query, after).expect("read");
        found.extend(page.items);
        after = page.next_cursor;
        if after.is_none() {
            return found;
        }
    }
}

/// Converts a state in a rejection.
pub fn gift_state(number: i32) -> State {
    State::try_from(number).expect("a state")
}
