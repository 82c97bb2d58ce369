//! The actions of senders, recipients and shops.

use business::BusinessCommand;
use bytes::Bytes;
use commerce_rules::CommandKind;
use commerce_rules::gift::{
    Accept, Cancel, Edit, Gift, Party, Redeem, Reserve, State, Transfer, UndoRedemption, UndoRedemptionBusiness,
};
use commerce_rules::product::PutProduct;
use commerce_rules::shop::{AddTerminal, CountAttempt, ForgetAttempt, PutShop, RevokeTerminal, UnlockTerminal};
use scheduler::command::LocalTime;
use scheduler::upgrade::{LEVEL_0_4, LEVEL_0_5, LEVEL_0_8};

use super::model::{Case, Holder};
use super::run::Run;
use crate::world::*;

/// The most gifts of a run that have not ended. With few of them, each gets many actions.
const OPEN_GIFTS_MAX: usize = 3;

impl Run {
    /// Returns a new person, or one who may be a sender or recipient of other gifts.
    fn person(&mut self) -> Party {
        let known = self.people.all.clone();
        match self.pick(&known) {
            Some(person) if self.one_in(4) => person,
            _ => {
                let addresses = self.pick(&[1, 1, 1, 3, 3, 2, 5, 15, 0]).expect("a choice");
                self.people.add(addresses)
            }
        }
    }

    /// Returns a person whose id the caller may not know.
    fn recipient(&mut self) -> Party {
        let person = self.person();
        if self.one_in(2) { person } else { Party { id: String::new(), ..person } }
    }

    pub fn reserve(&mut self) {
        if self.gifts().iter().filter(|gift| !gift.has_ended()).count() >= OPEN_GIFTS_MAX {
            return;
        }
        let id = format!("g{}", self.cases.len());
        let (sender, recipient, text) = (self.person(), self.recipient(), self.people.text());
        self.world.topic = if self.one_in(2) { "" } else { "gift-events" };
        let local = LocalTime { date_time: "2027-01-16T00:00".into(), zone: "Asia/Seoul".into(), ..Default::default() };
        let command = Reserve {
            sender: Some(sender.clone()),
            recipient: Some(recipient.clone()),
            message: text.clone(),
            send_at: self.world.now + 11 * MINUTE + self.below(3 * HOUR),
            send_at_local: Some(local),
            ..self.world.reserve(&id)
        };
        if self.ask_with_retry(&id, CommandKind::Reserve(command)) {
            // The server derives the first link and code from the gift, so every turn brings the same ones.
            let holder = Holder { secrets: draw(u64::MAX - self.cases.len() as u64), ..Holder::default() };
            self.cases.insert(id, Case { sender, recipient, text, holder, ..Case::default() });
        }
    }

    pub fn edit(&mut self) {
        let Some(gift) = self.pick_gift(|gift| gift.state() == State::Reserved || gift.needs_review) else { return };
        let (to, draw, is_held) = (self.recipient(), self.world.draw(), gift.state().is_held_by_recipient());
        let text = (!is_held && self.one_in(2)).then(|| self.people.text());
        let command = Edit {
            gift_id: gift.id.clone(),
            request_id: self.request(),
            expected_version: gift.version - u64::from(self.one_in(10)),
            recipient: Some(to.clone()),
            message: text.clone(),
            send_at: if !is_held && self.one_in(3) { self.world.now + 2 * HOUR } else { 0 },
            expected_sender_id: if self.one_in(2) { gift.sender().id.clone() } else { String::new() },
            secrets: Some(draw.clone()),
            ..Edit::default()
        };
        if !self.ask_with_retry(&gift.id, CommandKind::Edit(command)) {
            return;
        }
        let level = self.world.level;
        let case = self.case(&gift.id);
        if is_held {
            assert!(level < LEVEL_0_4 || !case.holder.must_keep_link(), "an edit took the gift away: {case:?}");
            case.hand_over(to, draw, level);
            self.reached.insert("a redirect");
        } else {
            case.replace_recipient(to, level);
            case.text = text.unwrap_or(case.text.clone());
        }
    }

    pub fn cancel(&mut self) {
        let is_early = |gift: &Gift| matches!(gift.state(), State::PendingPayment | State::Reserved);
        let Some(gift) = self.pick_gift(is_early) else { return };
        let (request, sender) = (self.request(), gift.sender().id.clone());
        let command =
            Cancel { gift_id: gift.id.clone(), request_id: request, expected_sender_id: sender, ..Cancel::default() };
        let is_cancelled = self.ask_with_retry(&gift.id, CommandKind::Cancel(command));
        assert!(!is_cancelled || self.case(&gift.id).first.is_none(), "a gift that was sent is cancelled");
        let is_restored = gift.restored_while_due_at != 0 || gift.restore_marks.is_some();
        if gift.state() == State::Reserved && !is_restored && self.world.level >= LEVEL_0_8 {
            assert!(is_cancelled, "a gift without a turn is not cancelled");
        }
    }

    /// Picks a gift whose holder has its link. Also returns the link, and whether the gift must be usable.
    fn opened(&mut self, suits: impl Fn(&Gift) -> bool) -> Option<(Gift, Bytes, bool)> {
        let gift = self.pick_gift(suits)?;
        let case = &self.cases[&gift.id];
        let is_proven_by_use =
            gift.state() == State::SendUnknown && self.world.level > LEVEL_0_4 && self.world.now < gift.expires_at;
        let is_usable = (gift.state().is_held_by_recipient() || is_proven_by_use) && !case.is_over(self.world.now);
        let link = case.holder.secrets.link.clone().filter(|_| case.holder.has_link())?.hash;
        Some((gift, link, is_usable))
    }

    pub fn accept(&mut self) {
        let Some((gift, link, is_usable)) =
            self.opened(|gift| matches!(gift.state(), State::Sent | State::SendUnknown))
        else {
            return;
        };
        let is_accepted =
            self.ask_with_retry(&gift.id, CommandKind::Accept(Accept { link_hash: link, request_id: self.request() }));
        if gift.state() != State::Accepted {
            assert_eq!(is_accepted, is_usable);
            let has_level = self.world.level >= LEVEL_0_4;
            let case = self.case(&gift.id);
            case.is_accepted |= is_accepted;
            case.holder.has_accepted |= is_accepted;
            case.holder.is_proven |= is_accepted && has_level;
        }
    }

    pub fn transfer(&mut self) {
        let Some((gift, link, is_usable)) = self.opened(|gift| gift.state().is_held_by_recipient()) else { return };
        let (to, draw) = (self.recipient(), self.world.draw());
        let command =
            Transfer { link_hash: link, request_id: self.request(), to: Some(to.clone()), secrets: Some(draw.clone()) };
        let is_transferred = self.ask_with_retry(&gift.id, CommandKind::Transfer(command));
        assert_eq!(is_transferred, is_usable && !gift.transferred && !to.gift_delivery_channels().is_empty());
        if is_transferred {
            let level = self.world.level;
            let case = self.case(&gift.id);
            let is_named = level >= LEVEL_0_8 && !case.is_recipient_erased;
            case.transferred_by = Some(if is_named { case.recipient.name.clone() } else { String::new() });
            case.hand_over(to, draw, level);
        }
    }

    pub fn redeem(&mut self) {
        let Some((gift, _, is_usable)) = self.opened(|gift| gift.state() == State::Accepted) else { return };
        let case = &self.cases[&gift.id];
        let (code, expected) = (case.holder.secrets.code.clone().expect("a code").hash, is_usable && case.is_accepted);
        let command =
            Redeem { code_hash: code, request_id: self.request(), shop: "jongno".into(), ..Redeem::default() };
        assert_eq!(self.ask_with_retry(&gift.id, CommandKind::Redeem(command.clone())), expected);
        self.case(&gift.id).is_used |= expected;
        self.case(&gift.id).redemptions.extend(expected.then_some(command));
    }

    /// Returns any redemption of a gift. Only the one in effect frees the gift, and none can be repeated afterwards.
    pub fn return_use(&mut self) {
        let Some(gift) = self.pick_gift(|gift| gift.state() == State::Used) else { return };
        let redemptions = self.case(&gift.id).redemptions.clone();
        let Some(chosen) = self.pick(&redemptions).filter(|_| self.world.level >= LEVEL_0_5) else { return };
        let is_in_effect = self.case(&gift.id).is_used && redemptions.last() == Some(&chosen);
        let request = if is_in_effect && self.one_in(3) { Bytes::new() } else { chosen.request_id.clone() };
        let command =
            UndoRedemption { code_hash: chosen.code_hash.clone(), redemption_request_id: request, shop_key: None };
        self.ask_with_retry(&gift.id, CommandKind::Business(BusinessCommand::wrap::<UndoRedemptionBusiness>(&command)));
        assert_eq!(self.world.state(&gift.id), if is_in_effect { State::Accepted } else { gift.state() });
        assert!(self.ask(&gift.id, CommandKind::Redeem(chosen)).is_err(), "a returned redemption counts as a success");
        if is_in_effect {
            self.reached.insert("a returned gift");
            let case = self.case(&gift.id);
            case.is_used = false;
            case.holder.is_proven = true;
            // The end of the gift has completed an erasure, which a return does not undo.
            if case.is_sender_erased || case.is_recipient_erased {
                case.recipient = Party::default();
            }
        }
    }

    /// Changes the product, a shop or a terminal, or tries a code at the terminal. No gift may notice.
    pub fn manage_shop(&mut self) {
        let (shop, terminal) = (String::from("jongno"), String::from("till-1"));
        let (secret, request, before) = (Bytes::from_static(&[7; 16]), self.request(), self.gifts());
        let named = PutShop { id: shop.clone(), name: format!("{} Jongno", self.below(2)), expected_version: 0 };
        self.ask("", CommandKind::PutShop(named)).expect("a shop");
        let command = match self.below(10) {
            0 => CommandKind::PutProduct(PutProduct { product: Some(coffee()), ..PutProduct::default() }),
            1..=3 => CommandKind::AddTerminal(AddTerminal { shop, terminal, secret_hash: secret, request_id: request }),
            4 => CommandKind::RevokeTerminal(RevokeTerminal { shop, terminal }),
            _ => {
                let code = request.clone();
                let count = CountAttempt {
                    shop: shop.clone(),
                    terminal: terminal.clone(),
                    secret_hash: secret,
                    code_hash: code,
                    request_id: request,
                };
                let verdict = self
                    .ask("", CommandKind::CountTerminalAttempt(count))
                    .ok()
                    .and_then(|reply| reply.terminal_decision);
                match verdict.filter(|_| self.one_in(2)) {
                    Some(verdict) => CommandKind::ForgetTerminalAttempt(ForgetAttempt {
                        shop,
                        terminal,
                        attempt_number: verdict.attempt_number,
                    }),
                    None => CommandKind::UnlockTerminal(UnlockTerminal { shop, terminal }),
                }
            }
        };
        let _ = self.ask("", command);
        assert_eq!(self.gifts(), before);
    }
}
