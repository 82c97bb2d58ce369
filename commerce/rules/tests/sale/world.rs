//! One partition in virtual time. The tests play the users and the node.

use business::{BusinessCommand, CommandOutcome, Refusal};
use bytes::Bytes;
use commerce_rules::sale::{
    self, Answer, Command, CommandKind, Item, ItemCounts, ItemWithCounts, Order, PlaceOrder, PutSale, Sale,
    SaleBusiness, UseVoucher,
};
use commerce_rules::secret::HashedAndEncryptedSecret;
use commerce_rules::triggers::{self, Purpose};
use commerce_rules::{AllBusinesses, CommandKind as Asked, Reply};
use prost::Message;
use scheduler::command::{Command as Stored, CommandKind as Proposed, Complete, Entry, Fail};
use scheduler::machine::{FEATURE_LEVEL, Halt, Machine};
use scheduler::memory::MemoryStore;
use scheduler::reply::Reply as Replied;
use scheduler::time::Timestamp;

pub use crate::common::{SHOP, Work};
use crate::common::{business, decoded, encoded, fired};

/// 2027-03-01T03:00:00Z, noon in Seoul.
pub const OPENS: u64 = 1_803_870_000_000;
pub const DAY: u64 = 86_400_000;
pub const CLOSES: u64 = OPENS + 7 * DAY;

pub struct World {
    pub machine: Machine<AllBusinesses>,
    pub store: MemoryStore,
    pub now: u64,
    pub level: u32,
    drawn: u64,
}

impl Default for World {
    fn default() -> Self {
        World::at_level(FEATURE_LEVEL)
    }
}

pub fn coupon(stock: u32) -> Item {
    Item { id: "coupon".into(), stock, user_limit: 1, on_sale: true, valid_days: 30, ..Item::default() }
}

pub fn spring() -> Sale {
    Sale { id: "spring".into(), opens_at: OPENS, closes_at: CLOSES, ..Sale::default() }
}

pub fn order(id: &str, user: &str) -> PlaceOrder {
    let (sale, item) = ("spring".to_owned(), "coupon".to_owned());
    PlaceOrder { sale, id: id.into(), item, user: user.into(), units: 1, codes: Vec::new(), ..Default::default() }
}

impl World {
    /// Returns a partition whose entries are written at this feature level.
    pub fn at_level(level: u32) -> World {
        let (machine, store) = (Machine::new(AllBusinesses), MemoryStore::default());
        World { machine, store, now: OPENS - DAY, level, drawn: 0 }
    }

    /// Returns a partition with a sale of this item, at its opening time.
    pub fn open(item: Item) -> World {
        let mut world = World::default();
        world.put(vec![item]).expect("put");
        world.now = OPENS;
        world
    }

    pub fn put(&mut self, items: Vec<Item>) -> Result<CommandOutcome<Answer>, Refusal> {
        self.ask(CommandKind::Put(PutSale { sale: Some(spring()), items, ..Default::default() }))
    }

    /// Applies a command of sales in an entry of its own, at the current time.
    pub fn ask(&mut self, kind: CommandKind) -> Result<CommandOutcome<Answer>, Refusal> {
        self.entry(vec![kind]).expect("no entry of these tests halts").remove(0)
    }

    pub fn entry(&mut self, kinds: Vec<CommandKind>) -> Result<Vec<Result<CommandOutcome<Answer>, Refusal>>, Halt> {
        let own =
            |kind| business(Asked::Business(BusinessCommand::wrap::<SaleBusiness>(&Command { kind: Some(kind) })));
        let replies = self.apply(kinds.into_iter().map(own).collect())?;
        let answer = |reply: Reply| reply.decode_business_answer::<SaleBusiness>().expect("an answer");
        Ok(replies.into_iter().map(|reply| decoded(reply).map(answer)).collect())
    }

    /// Applies a command of any business.
    pub fn command(&mut self, kind: Asked) -> Result<Reply, Refusal> {
        decoded(self.apply(vec![business(kind)]).expect("no entry of these tests halts").remove(0))
    }

    /// Applies the next entry.
    pub fn apply(&mut self, commands: Vec<Proposed>) -> Result<Vec<Replied>, Halt> {
        let commands = commands.into_iter().map(|kind| Stored { kind: Some(kind) }).collect();
        let (index, entry) =
            (self.machine.applied_index() + 1, Entry { time: self.now, commands, feature_level: self.level });
        let applied = self.store.apply(&mut self.machine, index, entry.encode_to_vec().into())?;
        Ok(applied.replies)
    }

    /// Places an order with generated codes, as a node does.
    pub fn place(&mut self, mut order: PlaceOrder) -> Result<CommandOutcome<Answer>, Refusal> {
        order.codes = (0..order.units).map(|_| self.draw()).collect();
        self.ask(CommandKind::PlaceOrder(order))
    }

    pub fn draw(&mut self) -> HashedAndEncryptedSecret {
        self.drawn += 1;
        let code = Bytes::copy_from_slice(&self.drawn.to_be_bytes());
        HashedAndEncryptedSecret { hash: code.clone(), ciphertext: code }
    }

    pub fn stocked(&self) -> Vec<ItemWithCounts> {
        sale::get_with_items(&self.store, SHOP, "spring").expect("read").expect("there").items
    }

    /// Returns the due triggers with this purpose that are not completed.
    pub fn due(&mut self, purpose: Purpose) -> Vec<Work> {
        let mut found = self.all_due();
        found.retain(|work| triggers::parse_id(&work.id).expect("a trigger of an order").purpose == purpose);
        found
    }

    /// Returns the due triggers that are not completed.
    pub fn all_due(&mut self) -> Vec<Work> {
        self.apply(Vec::new()).expect("time passes");
        fired(&self.store, Timestamp::from_millis(self.now))
    }

    /// Completes a trigger with an optional result.
    pub fn done(&mut self, work: &Work, what: Option<Asked>) {
        let complete = Complete {
            delivery: work.report(),
            business_command: what.map(encoded).unwrap_or_default(),
            output: Default::default(),
        };
        let replies = self.apply(vec![Proposed::Complete(complete)]).expect("no entry of these tests halts");
        assert!(matches!(replies[0], Replied::OutcomeDecided(_)), "{replies:?}");
    }

    /// Fails a trigger permanently, which makes it a dead letter.
    pub fn fail(&mut self, work: &Work) {
        let fail = Fail { delivery: work.report(), error: "no".into() };
        self.apply(vec![Proposed::Fail(fail)]).expect("no entry of these tests halts");
    }

    /// Runs the internal triggers of sales that are due, as the node does.
    pub fn run_internal(&mut self) {
        for work in [Purpose::Housekeeping, Purpose::EndOrderHold, Purpose::EndPlaceInLine, Purpose::ExpireOffers]
            .map(|purpose| self.due(purpose))
            .concat()
        {
            assert_eq!(work.topic, triggers::INTERNAL_TOPIC);
            let command = commerce_rules::Command::decode(work.payload.clone()).expect("a command");
            self.done(&work, command.kind);
        }
    }

    /// Advances the time, second by second, until `seconds` after the opening.
    pub fn until(&mut self, seconds: u64) {
        while self.now < OPENS + seconds * 1_000 {
            self.now = (self.now + 1_000).max(OPENS);
            self.run_internal();
        }
    }

    pub fn put_sale(&mut self, sale: Sale, item: Item) -> Result<CommandOutcome<Answer>, Refusal> {
        self.ask(CommandKind::Put(PutSale { sale: Some(sale), items: vec![item], ..Default::default() }))
    }

    /// Returns the counters of the only item.
    pub fn counts(&self) -> ItemCounts {
        self.stocked()[0].counts.clone().expect("counted")
    }

    pub fn order(&self, id: &str) -> Order {
        sale::get_order(&self.store, SHOP, "spring", id).expect("read").expect("there")
    }

    /// Returns the balances held, in transit, delivered and refunded.
    pub fn money(&self) -> [i64; 4] {
        let report = commerce_rules::ledger::report(&self.store, SHOP, Timestamp::from_millis(self.now)).expect("read");
        assert_eq!(report.imbalance(), 0);
        [report.held, report.in_transit, report.delivered, report.refunded]
    }

    /// Returns the sold units of the only item.
    pub fn sold(&self) -> u32 {
        self.stocked()[0].counts.as_ref().expect("counted").sold_units
    }
}

/// Returns the order in an answer.
pub fn placed(answered: &CommandOutcome<Answer>) -> &Order {
    answered.answer.order.as_ref().expect("an order")
}

/// Returns a command that uses the first voucher of an order.
pub fn using(order: &Order, request: u8) -> CommandKind {
    let code = order.vouchers[0].code.as_ref().expect("a code").hash.clone();
    let request = if request == 0 { Bytes::new() } else { Bytes::from(vec![request; 16]) };
    CommandKind::UseVoucher(UseVoucher {
        code_hash: code,
        request_id: request,
        shop: "종로점".into(),
        ..Default::default()
    })
}

/// Returns the public reason of a rejection, and the value of one of its details.
pub fn reason<'a>(refusal: &'a Refusal, detail: &str) -> (&'a str, String) {
    let detail = refusal.details.iter().find(|one| one.name == detail);
    let value = detail.map(|one| if one.at == 0 { one.text.clone() } else { one.at.to_string() });
    (&refusal.reason_name, value.unwrap_or_default())
}

/// Returns the public reason of a rejection, or else its field.
pub fn refused<T: std::fmt::Debug>(answer: Result<T, Refusal>) -> String {
    let refusal = answer.expect_err("refused");
    if refusal.reason_name.is_empty() { refusal.field } else { refusal.reason_name }
}
