//! The invariants that hold after every log entry, whatever its commands.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use business::stored;
use commerce_rules::gift::prepared::PreparedGift;
use commerce_rules::gift::{Gift, State};
use commerce_rules::keys;
use commerce_rules::ledger::{KoreanDay, report};
use commerce_rules::notification::{self, NotificationStatus};
use commerce_rules::payment::{Payment, PaymentState, RefundState};
use commerce_rules::shop::{LOCKOUT_FAILURE_COUNT, Shop, Terminal};
use commerce_rules::triggers::{self, Purpose};
use prost::Message;
use scheduler::memory::MemoryStore;
use scheduler::read::{self, TriggerView};
use scheduler::reply::TriggerStatus;
use scheduler::store::Read;
use scheduler::time::Timestamp;
use scheduler::upgrade::LEVEL_0_3;
use serde_json::{Value, json};

use crate::world::{SHOP, list, list_all};

/// Returns the rows of a table: the key after the namespace, and the value.
fn rows(store: &MemoryStore, tag: u8) -> Vec<(Vec<u8>, Vec<u8>)> {
    let (from, to) = keys::namespace_range(tag, SHOP);
    let mut rows = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        rows.push((key[from.len()..].to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    };
    store.scan(&from, &to, &mut visit).expect("read");
    rows
}

fn records<M: Message + Default>(store: &MemoryStore, tag: u8) -> BTreeMap<String, M> {
    let named = |(key, value): (Vec<u8>, Vec<u8>)| {
        (String::from_utf8(key).expect("an id"), stored::decode("record", &value).expect("a record"))
    };
    rows(store, tag).into_iter().map(named).collect()
}

pub fn gifts(store: &MemoryStore) -> BTreeMap<String, Gift> {
    let gifts = commerce_rules::gift::list(store, SHOP, "", usize::MAX).expect("read");
    gifts.into_iter().map(|gift| (gift.id.clone(), gift)).collect()
}

pub fn live(store: &MemoryStore) -> Vec<TriggerView> {
    list(store)
}

/// Checks all invariants. `store` is the result of applying an entry with `commands` commands to `before`.
pub fn check(before: &MemoryStore, store: &MemoryStore, now: u64, commands: usize) {
    let (earlier, gifts) = (gifts(before), gifts(store));
    let payments: BTreeMap<String, Payment> = records(store, keys::PAYMENT);
    transitions(&earlier, &gifts, commands);
    if commands <= 1 {
        events(before, store);
    }
    let prepared = preparations(store);
    money(store, &gifts, &payments, now);
    secrets(store, &gifts, &prepared);
    lists(store, &gifts);
    send_times(before, store, &earlier, &gifts);
    phones(before, store, &earlier, &gifts);
    progress(store, &gifts, &payments, &prepared);
    news(store, &gifts);
    shops(store, now);
}

/// Checks that every transition is a return or one of [`State::next`], and that a command makes at most one, unless it
/// records a use that a restore has lost, or accepts a gift in SEND_UNKNOWN.
fn transitions(before: &BTreeMap<String, Gift>, after: &BTreeMap<String, Gift>, commands: usize) {
    if commands > 1 {
        return;
    }
    for (id, gift) in after {
        let from = before.get(id).map_or(State::Unspecified, Gift::state);
        // These two catch up on the transitions that they prove, each with its event.
        let proves_sending = from == State::SendUnknown && gift.state() == State::Accepted;
        let last = gift
            .events
            .last()
            .filter(|event| proves_sending || event.description.ends_with("was used before the restore"));
        let caught_up = last.filter(|_| from != gift.state()).into_iter().flat_map(|last| {
            gift.events.iter().filter(move |event| event.log_index == last.log_index).map(|event| event.state())
        });
        let path: Vec<State> = [from].into_iter().chain(caught_up).chain([gift.state()]).collect();
        let is_returned = path == [State::Used, State::Accepted]
            && gift.events.last().is_some_and(|event| event.description == "its use was returned");
        assert!(
            is_returned || path.windows(2).all(|step| step[0] == step[1] || step[0].can_transition_to(step[1])),
            "{id}: {path:?}"
        );
        let version = before.get(id).map_or(0, |gift| gift.version);
        assert!(gift.version >= version, "{id}: version {version} → {}", gift.version);
        // Settling a prepared gift gives it its first timer.
        let settled = |old: &Gift| {
            old.reminder_or_expiry_trigger_id.is_empty()
                && Gift { reminder_or_expiry_trigger_id: String::new(), next_reminder_index: 0, ..gift.clone() } == *old
        };
        let is_same = before.get(id).is_some_and(|old| old == gift || settled(old));
        assert!(is_same || gift.version > version, "{id} changed and kept its version");
    }
    for (id, gift) in before {
        let may_go = gift.state() == State::PendingPayment || gift.has_ended() && !gift.needs_review;
        assert!(after.contains_key(id) || may_go, "{id} is gone, it was {gift:?}");
    }
}

/// Returns the gifts in the state of their last event. That is their own row, unless they are announced.
fn announced_gifts(store: &MemoryStore) -> BTreeMap<String, Gift> {
    let mut gifts = records::<Gift>(store, keys::GIFT);
    for (id, _) in records::<PreparedGift>(store, keys::PREPARED_GIFT).into_iter().filter(|(_, row)| row.is_announced) {
        let gift = commerce_rules::gift::get(store, SHOP, &id).expect("read").expect("a gift");
        gifts.insert(id, gift);
    }
    gifts
}

/// Checks that a command has scheduled an event exactly if it transferred a gift with a topic or gave it a reported
/// state, and that the event has the gift's new state.
fn events(earlier: &MemoryStore, store: &MemoryStore) {
    let before = &announced_gifts(earlier);
    let after = &announced_gifts(store);
    // Listing the triggers is slow, and most entries change no gift with a topic.
    if after.iter().all(|(id, gift)| gift.product().topic.is_empty() || before.get(id) == Some(gift)) {
        return;
    }
    let live = live(store);
    for (id, gift) in after {
        let old = before.get(id).cloned().unwrap_or_default();
        // A command that settles a prepared gift, or uses the link of one in SEND_UNKNOWN, may make two transitions.
        let mut new_states = gift.events.iter().skip(old.events.len()).map(|event| event.state());
        let was_unsettled = matches!(old.state(), State::Reserved | State::SendUnknown);
        let settles = was_unsettled && new_states.any(|state| state == State::Sent);
        let is_sent_alone = gift.state() == State::Sent && !gift.transferred;
        let name = match gift.state() {
            _ if gift.product().topic.is_empty() => None,
            _ if gift.transferred != old.transferred => Some("transferred"),
            State::PendingPayment | State::Sending => None,
            State::Accepted if old.state() == State::Used => Some("returned"),
            state => (state != old.state()).then(|| state.name()),
        };
        let is_new = |view: &&TriggerView| {
            let named = triggers::parse_id(&view.id).expect("a trigger of a gift");
            named.purpose == Purpose::GiftOrSaleEvent
                && named.subject == *id
                && read::get_trigger(earlier, SHOP, &view.id) == Ok(None)
        };
        let reported = |view: &TriggerView| {
            let content = read::get_trigger(store, SHOP, &view.id).expect("read").and_then(|view| view.content);
            let json: Value = serde_json::from_slice(&content.expect("content").payload).expect("JSON");
            let version: u64 = json["version"].as_str().expect("a string").parse().expect("a number");
            assert!(old.version < version && version <= gift.version, "{json} after version {}", old.version);
            json!([json["event"], json["state"]])
        };
        let state = format!("GIFT_STATE_{}", gift.state().name());
        let expected = name.map(|name| json!([format!("gift.{}", name.to_lowercase()), state]));
        let first = (settles && !is_sent_alone && name.is_some()).then(|| json!(["gift.sent", "GIFT_STATE_SENT"]));
        let expected = Vec::from_iter(first.into_iter().chain(expected));
        assert_eq!(live.iter().filter(is_new).map(reported).collect::<Vec<_>>(), expected, "{id}");
    }
}

/// Checks that the ledger agrees with the gifts and payments.
fn money(store: &MemoryStore, gifts: &BTreeMap<String, Gift>, payments: &BTreeMap<String, Payment>, now: u64) {
    let report = report(store, SHOP, Timestamp::from_millis(now)).expect("read");
    assert_eq!(report.imbalance(), 0, "{report:?}");
    let (mut held, mut in_transit, mut delivered, mut refunded) = (0, 0, 0, 0);
    assert_eq!(gifts.keys().collect::<Vec<_>>(), payments.keys().collect::<Vec<_>>());
    for (id, payment) in payments {
        let (gift, won) = (&gifts[id], payment.captured_won as i64);
        let account = match (payment.refund(), gift.state()) {
            (RefundState::Done, State::Refunded) => &mut refunded,
            (RefundState::Requested | RefundState::Failed, State::Failed | State::Cancelled | State::Expired) => {
                &mut in_transit
            }
            (RefundState::None, State::Reserved) => &mut held,
            (RefundState::None, State::Sending | State::SendUnknown) => &mut in_transit,
            (RefundState::None, State::Sent | State::Accepted | State::Used) => &mut delivered,
            (RefundState::None, State::PendingPayment | State::Failed) if won == 0 => continue,
            other => panic!("{id}: {other:?} with {won} won"),
        };
        *account += won;
        assert!(payment.refund() != RefundState::Failed || gift.needs_review, "{id}: nobody sees to {payment:?}");
        let paid = payment.state() == PaymentState::Done;
        assert!(!paid || payment.captured_won == payment.amount_won, "{payment:?}");
        assert_eq!(payment.awaits_capture_result(), gift.state() == State::PendingPayment, "{payment:?}");
    }
    for deleted in records::<Payment>(store, keys::ARCHIVED_PAYMENT).values() {
        refunded += deleted.refunded_won() as i64;
        delivered += (deleted.captured_won - deleted.refunded_won()) as i64;
    }
    let said = [report.held, report.in_transit, report.delivered, report.refunded];
    assert_eq!(said, [held, in_transit, delivered, refunded], "the ledger, and the sum over gifts");
}

/// Checks that prepared gifts are stored as RESERVED, and that exactly the sent ones wait to be settled.
fn preparations(store: &MemoryStore) -> BTreeMap<String, PreparedGift> {
    let prepared: BTreeMap<String, PreparedGift> = records(store, keys::PREPARED_GIFT);
    for (id, row) in &prepared {
        let gift: Gift = stored::read(store, "gift", &keys::gift(SHOP, id)).expect("read").expect("a gift");
        assert_eq!((gift.state(), gift.send_at), (State::Reserved, row.send_at), "{id}");
        assert_eq!(row.first_turn_start.is_none(), row.version == gift.version, "{id}");
        if !row.gift_copy.is_empty() {
            let copy: Gift = stored::decode("copy", &row.gift_copy).expect("a gift");
            let Gift { events, recent_requests, send_trigger_id, send_at_local, .. } = gift.clone();
            assert_eq!(Gift { events, recent_requests, send_trigger_id, send_at_local, ..copy }, gift, "a stale copy");
        }
    }
    let waiting = commerce_rules::gift::prepared::list_unsettled(store, 0, usize::MAX).expect("read");
    let sent = prepared.iter().filter(|(_, row)| row.sent_entry.is_some()).map(|(id, row)| (row.version, id.clone()));
    assert_eq!(BTreeMap::from_iter(waiting.into_iter().map(|(number, one)| (number, one.gift_id))), sent.collect());
    prepared
}

/// Checks that a gift has one live code and one current link, and that index rows point to existing gifts.
fn secrets(store: &MemoryStore, gifts: &BTreeMap<String, Gift>, prepared: &BTreeMap<String, PreparedGift>) {
    let mut gifts = gifts.clone();
    for (id, row) in prepared {
        gifts.get_mut(id).expect("a gift").secrets.clone_from(&row.secrets);
    }
    let gifts = &gifts;
    let owner = |value: Vec<u8>| String::from_utf8(value).expect("an id");
    // A restore can give a gift a second link and code.
    let is_former = |(hash, id): &(Vec<u8>, Vec<u8>)| {
        let restored = gifts[&owner(id.clone())].restore_marks.as_ref();
        restored
            .is_some_and(|restored| restored.pre_restore_link_hash == *hash || restored.pre_restore_code_hash == *hash)
    };
    let mut with_code = BTreeSet::new();
    for (hash, id) in rows(store, keys::GIFT_OF_CODE).into_iter().filter(|row| !is_former(row)) {
        let id = owner(id);
        let code = gifts[&id].secrets.as_ref().and_then(|draw| draw.code.as_ref()).expect("a code");
        assert_eq!(code.hash, hash, "{id}: a code that is not its own");
        assert!(with_code.insert(id.clone()), "{id} has two codes");
    }
    let mut with_link = BTreeSet::new();
    let mut links: BTreeMap<String, usize> = BTreeMap::new();
    for (hash, id) in rows(store, keys::GIFT_OF_LINK).into_iter().filter(|row| !is_former(row)) {
        let id = owner(id);
        let link = gifts[&id].secrets.as_ref().and_then(|draw| draw.link.as_ref()).expect("a link");
        if link.hash == hash {
            with_link.insert(id.clone());
        }
        *links.entry(id).or_default() += 1;
    }
    for (id, gift) in gifts {
        // A gift that could not be sent has lost both. One that was sent keeps them, so that its page still opens.
        let may_have_none = matches!(gift.state(), State::Failed | State::Refunded);
        let has = gift.secrets.is_some() && (with_code.contains(id) || !may_have_none);
        assert_eq!(with_code.contains(id), has, "{id}: its code");
        assert_eq!(with_link.contains(id), has, "{id}: its link");
        let expected = if has { 1 + usize::from(gift.transferred) } else { 0 };
        assert_eq!(links.get(id).copied().unwrap_or(0), expected, "{id}: links");
        let drawn = match gift.state() {
            State::PendingPayment | State::Reserved => false,
            State::Cancelled => {
                gift.send_progress.as_ref().is_some_and(|sending| sending.attempt_accepted_by_provider.is_some())
            }
            _ => true,
        };
        assert!(gift.secrets.is_none() || drawn || prepared.contains_key(id), "{id} has a code in {:?}", gift.state());
        let usable = matches!(gift.state(), State::Sending | State::SendUnknown | State::Sent | State::Accepted);
        assert!(!usable || has, "{id} has no code in {:?}", gift.state());
    }
}

/// Checks that the indexes match the gifts, and that records stay small.
fn lists(store: &MemoryStore, gifts: &BTreeMap<String, Gift>) {
    let waiting: BTreeSet<String> = rows(store, keys::GIFT_NEEDING_REVIEW)
        .into_iter()
        .map(|(id, _)| String::from_utf8(id).expect("an id"))
        .collect();
    let flagged: BTreeSet<String> =
        gifts.values().filter(|gift| gift.needs_review).map(|gift| gift.id.clone()).collect();
    assert_eq!(waiting, flagged, "the list of what waits for a human, and the gifts");
    assert_eq!(rows(store, keys::GIFT_OF_SENDER).len(), gifts.len(), "the lists of senders");
    for gift in gifts.values() {
        assert!(
            gift.events.len() <= 48 && gift.recent_requests.len() <= 8 && gift.recent_resend_times.len() <= 3,
            "{gift:?}"
        );
        assert!(gift.send_progress.as_ref().is_none_or(|sending| sending.rejected_attempts.len() <= 3), "{gift:?}");
    }
}

/// Checks that the index of send times has no stale row, and lacks only gifts from before feature level 3.
fn send_times(before: &MemoryStore, store: &MemoryStore, old: &BTreeMap<String, Gift>, gifts: &BTreeMap<String, Gift>) {
    let indexed = |store| -> BTreeMap<String, Vec<u8>> {
        let by_id = |(key, value): (Vec<u8>, Vec<u8>)| {
            (String::from_utf8(key[4..].to_vec()).expect("an id"), [&key[..4], &value].concat())
        };
        rows(store, keys::GIFT_OF_DAY).into_iter().map(by_id).collect()
    };
    let (earlier, index) = (indexed(before), indexed(store));
    assert_eq!(index.len(), rows(store, keys::GIFT_OF_DAY).len(), "a gift is indexed on two days");
    for (id, row) in &index {
        let send_at = gifts[id].send_at;
        let day = KoreanDay::containing(Timestamp::from_millis(send_at)).0;
        assert_eq!(*row, [&day.to_be_bytes()[..], &stored::encode(&send_at)].concat(), "{id}");
    }
    let has_level = read::meta(store).expect("read").feature_level >= LEVEL_0_3;
    let is_complete = commerce_rules::gift::is_index_backfill_complete(store).expect("read");
    assert!(has_level || index.is_empty());
    for id in gifts.keys().filter(|id| has_level && !index.contains_key(*id)) {
        assert!(old.contains_key(id) && !earlier.contains_key(id) && !is_complete, "{id} is not indexed");
    }
}

/// Checks that the index of phone numbers has no stale row, and lacks only rows from before feature level 3.
fn phones(before: &MemoryStore, store: &MemoryStore, old: &BTreeMap<String, Gift>, gifts: &BTreeMap<String, Gift>) {
    let prefix = keys::namespace_range(keys::GIFT_OF_PHONE, SHOP).0;
    let indexed = |store| -> BTreeSet<Vec<u8>> {
        rows(store, keys::GIFT_OF_PHONE).into_iter().map(|(key, _)| [&prefix[..], &key].concat()).collect()
    };
    let expected = |gifts: &BTreeMap<String, Gift>| -> BTreeSet<Vec<u8>> {
        let all = gifts.iter().flat_map(|(id, gift)| [(id, &gift.sender().phone), (id, &gift.recipient().phone)]);
        let key = |(id, phone): (&String, &String)| keys::gift_phone_index(SHOP, &phone.replace("+820", "+82"), id);
        all.filter(|(_, phone)| !phone.is_empty()).map(key).collect()
    };
    // Feature level 4 adds the recipient's id and the numbers of Kakao accounts.
    let mut newer = BTreeSet::new();
    for (id, gift) in gifts {
        let kakao = [gift.sender(), gift.recipient()].map(|party| party.kakao.replace('-', ""));
        let numbers = kakao.iter().filter_map(|kakao| Some(format!("+82{}", kakao.strip_prefix('0')?)));
        let of_id = Some(&gift.recipient().id).filter(|id| !id.is_empty()).map(|id| format!("id {id}"));
        newer.extend(numbers.chain(of_id).map(|term| keys::gift_phone_index(SHOP, &term, id)));
    }
    let (all, wanted) = (indexed(store), expected(gifts));
    assert!(
        newer.is_subset(&all) || commerce_rules::gift::is_level_4_cleanup_complete(store) == Ok(false),
        "a term is not indexed"
    );
    let index = &all - &(&newer - &wanted);
    assert!(index.is_subset(&wanted), "a number is indexed that its gift does not have");
    if read::meta(store).expect("read").feature_level < LEVEL_0_3 {
        assert!(all.is_empty());
    } else if index != wanted {
        assert_eq!(commerce_rules::gift::is_index_backfill_complete(store), Ok(false), "a number is not indexed");
        assert!((&wanted - &index).is_subset(&(&expected(old) - &indexed(before))), "a new number is not indexed");
    }
}

/// Checks that no gift is stuck: it has a live trigger or is marked for review. Also limits its number of triggers.
fn progress(
    store: &MemoryStore,
    gifts: &BTreeMap<String, Gift>,
    payments: &BTreeMap<String, Payment>,
    prepared: &BTreeMap<String, PreparedGift>,
) {
    let live = live(store);
    let ids: BTreeSet<&str> = live.iter().map(|view| view.id.as_str()).collect();
    let mut of: BTreeMap<String, Vec<(Purpose, TriggerStatus)>> = BTreeMap::new();
    for view in &live {
        let named = triggers::parse_id(&view.id).expect("a trigger of a gift");
        of.entry(named.subject).or_default().push((named.purpose, view.state));
    }
    for (id, gift) in gifts {
        let payment = &payments[id];
        let own = of.get(id).map_or(&[][..], Vec::as_slice);
        let any = |wanted: Purpose| own.iter().any(|(purpose, _)| *purpose == wanted);
        let moved = match gift.state() {
            State::PendingPayment => ids.contains(payment.confirm_or_query_trigger_id.as_str()),
            State::Reserved | State::Sending => ids.contains(gift.send_trigger_id.as_str()),
            State::SendUnknown => any(Purpose::CheckSend),
            State::Sent if prepared.contains_key(id) => true,
            State::Sent | State::Accepted => ids.contains(gift.reminder_or_expiry_trigger_id.as_str()),
            State::Failed | State::Cancelled | State::Expired => {
                payment.refund() == RefundState::None || any(Purpose::Refund)
            }
            State::Used | State::Refunded | State::Unspecified => true,
        };
        assert!(moved || gift.needs_review, "{id} is stuck in {:?}: {own:?}", gift.state());
        // Notifications, delivery checks and events grow with the channels and changes, so they are not limited here.
        let waiting = |(purpose, state): &&(Purpose, TriggerStatus)| {
            !matches!(purpose, Purpose::Notify | Purpose::CheckSend | Purpose::GiftOrSaleEvent)
                && *state == TriggerStatus::Scheduled
        };
        assert!(own.iter().filter(waiting).count() <= 2, "{id} holds {own:?}");
        let clocks = own.iter().filter(|(purpose, state)| {
            matches!(purpose, Purpose::Remind | Purpose::Expire) && *state == TriggerStatus::Scheduled
        });
        assert!(clocks.count() <= 1, "{id} holds {own:?}");
    }
}

/// Checks that every live notification is stored unless the list is full, and that deleted gifts have none.
fn news(store: &MemoryStore, gifts: &BTreeMap<String, Gift>) {
    for (id, _) in rows(store, keys::NOTIFICATIONS) {
        let id = String::from_utf8(id).expect("an id");
        assert!(gifts.contains_key(&id), "news about {id}, which is gone");
        let kept = commerce_rules::gift::list_notifications(store, SHOP, &id).expect("read");
        assert!(
            (1..=notification::NOTIFICATIONS_PER_GIFT_MAX).contains(&kept.len()),
            "{id}: {} pieces of news",
            kept.len()
        );
        assert!(kept.is_sorted_by(|a, b| a.trigger_number < b.trigger_number), "{kept:?}");
        for one in &kept {
            assert_eq!(one.status() == NotificationStatus::Pending, one.ended_at == 0, "{one:?}");
            assert!(one.status() == NotificationStatus::Sent || one.provider_id.is_empty(), "{one:?}");
            assert!(
                !one.addresses.is_empty() && one.addresses.iter().all(|way| !way.address.contains("1234")),
                "{one:?}"
            );
        }
    }
    for view in live(store) {
        let named = triggers::parse_id(&view.id).expect("a trigger of a gift");
        if named.purpose == Purpose::Notify && gifts.contains_key(&named.subject) {
            let kept = commerce_rules::gift::list_notifications(store, SHOP, &named.subject).expect("read");
            let known = kept.iter().any(|one| one.trigger_number == named.number);
            assert!(
                known || kept.len() == notification::NOTIFICATIONS_PER_GIFT_MAX,
                "nobody knows of {}: {kept:?}",
                view.id
            );
        }
    }
}

/// Checks the terminal counts of shops, the limit on counted attempts, and that every lock has an alert.
fn shops(store: &MemoryStore, now: u64) {
    let shops: BTreeMap<String, Shop> = records(store, keys::SHOP);
    let mut of: BTreeMap<String, u32> = BTreeMap::new();
    for (_, value) in rows(store, keys::TERMINAL) {
        let terminal: Terminal = stored::decode("terminal", &value).expect("a record");
        *of.entry(terminal.shop.clone()).or_default() += 1;
        assert_eq!(terminal.revoked_at == 0, !terminal.secret_hash.is_empty(), "{terminal:?}");
        assert!(terminal.counted_attempts.len() <= LOCKOUT_FAILURE_COUNT, "{terminal:?}");
        assert!(terminal.counted_attempts.is_sorted_by(|a, b| a.number < b.number && a.at <= b.at), "{terminal:?}");
        assert_eq!(
            terminal.alert_trigger_id.is_empty(),
            terminal.counted_attempts.len() < LOCKOUT_FAILURE_COUNT,
            "{terminal:?}"
        );
        let now = Timestamp::from_millis(now);
        let locked = terminal.locked_until(now).is_some();
        assert_eq!(locked, terminal.recent_failed_attempts(now) == LOCKOUT_FAILURE_COUNT, "{terminal:?}");
    }
    let said: BTreeMap<String, u32> =
        shops.iter().map(|(id, shop)| (id.clone(), shop.terminal_count)).filter(|(_, count)| *count > 0).collect();
    assert_eq!(of, said, "terminals of each shop");
    for view in list_all(store) {
        let id = view.id.strip_prefix("bosingak.shop.{").and_then(|rest| rest.split_once('}')).map(|(id, _)| id);
        assert!(id.is_none_or(|id| shops.contains_key(id)), "{} is about no shop", view.id);
    }
}
