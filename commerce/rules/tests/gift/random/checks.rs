//! Compares the partition with the model.

use std::collections::BTreeSet;

use commerce_rules::AllBusinesses;
use commerce_rules::gift::prepared::PreparedGift;
use commerce_rules::gift::{self, Gift, GiftSecrets, State};
use commerce_rules::ledger::report;
use commerce_rules::notification::NotificationKind;
use scheduler::machine::Machine;
use scheduler::memory::MemoryStore;
use scheduler::read;
use scheduler::time::Timestamp;
use scheduler::upgrade::LEVEL_0_4;

use super::model::{Case, markers};
use super::run::Run;
use crate::world::*;

impl Run {
    /// Checks what must hold after every step.
    pub fn check(&mut self) {
        let gifts = self.gifts();
        let expected = self.cases.iter().filter(|(_, case)| !case.is_deleted).map(|(id, _)| id);
        assert_eq!(gifts.iter().map(|gift| &gift.id).collect::<Vec<_>>(), expected.collect::<Vec<_>>());
        for gift in &gifts {
            self.reached.insert(gift.state().name());
            let case = self.cases.get_mut(&gift.id).expect("a gift of the model");
            if gift.state().is_held_by_recipient() && case.expires_at == 0 {
                assert!(gift.expires_at >= gift.send_at + 30 * DAY, "{gift:?}");
                case.expires_at = gift.expires_at;
            }
            if let Some(name) = &mut case.transferred_by {
                // The name does not come back with the return of a used gift.
                if !gift.state().is_held_by_recipient() {
                    name.clear();
                }
                assert_eq!((gift.giver_name(), gift.message_for_holder()), (name.as_str(), ""), "{}", gift.id);
                self.reached.extend((!name.is_empty()).then_some("a named former holder"));
            }
            links_work(&self.world, gift, case);
            nothing_is_sent_twice(&gift.id, case);
        }
        self.money_adds_up();
        if self.world.level >= LEVEL_0_4 {
            self.erased_data_is_gone(&gifts);
        }
    }

    fn money_adds_up(&self) {
        let (mut captured, mut refunded) = (0, 0);
        for (id, case) in &self.cases {
            let won = case.captured_won.unwrap_or(0);
            assert!(case.refunded_won + PRICE * u64::from(case.is_used) <= won, "{id} paid out too much: {case:?}");
            captured += if case.is_capture_reported { won as i64 } else { 0 };
            refunded += if case.is_refund_reported { case.refunded_won as i64 } else { 0 };
        }
        let money = self.world.money();
        assert_eq!((money.iter().sum::<i64>(), money[3]), (captured, refunded), "the ledger, and the provider");
    }

    /// Searches the bytes of all keys and rows for the markers that nothing needs any more.
    fn erased_data_is_gone(&mut self, gifts: &[Gift]) {
        let mut needed: BTreeSet<String> = self.people.accounts.values().flatten().cloned().collect();
        for gift in gifts {
            let case = &self.cases[&gift.id];
            let is_settled = !PreparedGift::exists(&self.world.store, SHOP, &gift.id).expect("read");
            let is_held = gift.state().is_held_by_recipient() && is_settled;
            let is_void = gift.has_ended() || matches!(gift.state(), State::Expired | State::Cancelled | State::Failed);
            let needs_sender = !(case.is_sender_erased && (is_held || gift.has_ended()));
            let needs_recipient = !(case.is_recipient_erased && is_void || case.is_sender_erased && gift.has_ended());
            needed.extend(markers(&case.sender).into_iter().filter(|_| needs_sender));
            needed.extend(markers(&case.recipient).into_iter().filter(|_| needs_recipient));
            needed.extend(case.transferred_by.clone());
            let needs_text = needs_sender && needs_recipient && !(case.is_former_recipient_erased && is_void);
            needed.extend(needs_text.then(|| case.text.clone()));
            self.reached.extend((is_held && !needs_sender).then_some("an erased sender of a held gift"));
            let is_recipient_gone = gift.has_ended() && case.is_recipient_erased;
            self.reached.extend(is_recipient_gone.then_some("an erased recipient of an ended gift"));
        }
        // Two notifications keep their addressee until they are sent: the only copy of a link, and its withdrawal.
        for view in self.world.live().iter().filter(|view| view.id.contains(".notify.")) {
            let stored =
                read::get_trigger(&self.world.store, SHOP, &view.id).expect("read").and_then(|view| view.content);
            let notice = notice_of(stored.expect("content").payload);
            let is_sent = gifts.iter().any(|gift| gift.id == notice.gift && gift.state() == State::Sent);
            let is_wanted = self.cases.get(&notice.gift).is_some_and(|case| !case.is_recipient_erased);
            if notice.news() == NotificationKind::PassOn && is_sent
                || notice.news() == NotificationKind::Withdrawn && is_wanted
            {
                needed.extend(notice.to.iter().flat_map(markers));
            }
        }
        let gone = &self.people.markers - &needed;
        let (earlier_rows, earlier_gone) = &self.searched;
        let newly_gone = &gone - earlier_gone;
        for (key, value) in self.world.store.rows() {
            let wanted = if earlier_rows.rows().get(key) == Some(value) { &newly_gone } else { &gone };
            if !wanted.is_empty() {
                let row = String::from_utf8_lossy(&[key, &value[..]].concat()).into_owned();
                let found = wanted.iter().find(|marker| row.contains(*marker));
                assert_eq!(found, None, "erased data is in table {:#x}: {row:?}", key[0]);
            }
        }
        self.searched = (self.world.store.clone(), gone);
    }

    /// Checks what must hold when nothing is left to do.
    pub fn check_end(&self) {
        for (id, case) in &self.cases {
            assert!(case.is_deleted, "{id} has not ended: {:?}", self.world.gift(id));
            let spent = if case.is_used { PRICE } else { case.refunded_won };
            assert_eq!(spent, case.captured_won.unwrap_or(0), "{id} was neither used nor refunded");
            assert!(case.is_used || spent == 0 || case.is_refund_reported, "{id}: {case:?}");
        }
        for (as_of, then) in &self.reports {
            let again = report(&self.world.store, SHOP, Timestamp::from_millis(*as_of)).expect("read");
            assert_eq!(again, *then, "the report as of {as_of} has changed");
        }
        assert_eq!(read::digest(&replayed(&self.world)), read::digest(&self.world.store));
    }
}

/// Checks that a delivered link and its code work until the gift ends, and that replaced ones do not.
fn links_work(world: &World, gift: &Gift, case: &Case) {
    let works = |draw: &GiftSecrets| {
        let (link, code) = (draw.link.as_ref().expect("a link"), draw.code.as_ref().expect("a code"));
        let opened = gift::get_by_link_hash(&world.store, SHOP, &link.hash).expect("read");
        let redeemed = gift::get_by_code_hash(&world.store, SHOP, &code.hash).expect("read");
        let is_holder = opened.and_then(|found| found.secrets?.link).is_some_and(|current| current == *link);
        (is_holder, redeemed.is_some_and(|found| found.id == gift.id))
    };
    for draw in &case.replaced {
        assert_eq!(works(draw), (false, false), "{}: a replaced link or code works", gift.id);
    }
    // A restored cluster knows of the link only from its next turn on. Before feature level 4, it refunded a gift
    // that got no turn.
    let may_be_refunded = |level| level < LEVEL_0_4 && !gift.state().is_held_by_recipient() && case.expires_at == 0;
    let is_forgotten =
        case.forgotten_at_level.is_some_and(|level| gift.state() == State::Reserved || may_be_refunded(level));
    if case.holder.has_link() && !case.is_over(world.now) && !is_forgotten {
        let is_alive =
            gift.state().is_held_by_recipient() || matches!(gift.state(), State::Sending | State::SendUnknown);
        assert!(is_alive && works(&case.holder.secrets) == (true, true), "a delivered link is dead: {gift:?}");
    }
    assert!(!(case.holder.is_proven && gift.is_link_undelivered), "{} has arrived, and counts as undelivered", gift.id);
    assert!(
        !gift.state().is_held_by_recipient() || gift.expires_at == case.expires_at,
        "{}: its expiry has moved",
        gift.id
    );
}

fn nothing_is_sent_twice(id: &str, case: &Case) {
    let links = case.holder.messages.iter().filter(|message| !message.is_reminder).count();
    assert!(links <= 1 + case.holder.repeats, "{id}: its link was sent twice: {:?}", case.holder);
    for ((news, _), count) in &case.notified {
        let most = match news {
            // The links are counted above, and a gift can need review more than once.
            NotificationKind::Arrived | NotificationKind::PassOn | NotificationKind::Attention => u32::MAX,
            NotificationKind::ExpiresSoon => 2,
            NotificationKind::Reserved
            | NotificationKind::Sent
            | NotificationKind::Received
            | NotificationKind::Failed
            | NotificationKind::Refunded
            | NotificationKind::Declined => 1,
            NotificationKind::Withdrawn => 1,
            NotificationKind::Unspecified | NotificationKind::TerminalLocked => 0,
        };
        assert!(*count <= most, "{id}: {news:?} was sent {count} times");
    }
}

/// Applies the log on a replica that restarts in the middle of it.
fn replayed(world: &World) -> MemoryStore {
    let mut store = MemoryStore::default();
    let mut machine = Machine::new(AllBusinesses);
    for (place, entry) in world.log.iter().enumerate() {
        if place == world.log.len() / 2 {
            machine = Machine::open(AllBusinesses, &store).expect("opened");
        }
        store.apply(&mut machine, place as u64 + 1, entry.clone()).expect("applied");
    }
    store
}
