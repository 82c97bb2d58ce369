//! Executors and providers. They are honest, but they crash, lose responses, and fail to deliver.

use commerce_rules::gift::prepared::{self, PreparedGiftBusiness};
use commerce_rules::gift::{
    BeginSend, ReportSent, ResolveSend, SendAttempt, SendCheckResult, SendLater, SendTurn, SendUnknown, SendWork,
};
use commerce_rules::notification::{Channel, NotificationKind, NotificationReport};
use commerce_rules::payment::{Outcome, RefundOutcome, RefundWork};
use commerce_rules::triggers::{self, Purpose};
use commerce_rules::{Command, CommandKind};
use prost::Message as _;
use scheduler::command::{CommandKind as Asked, Fail, Retry};
use scheduler::upgrade::LEVEL_0_4;

use super::model::{Message, error_about};
use super::run::Run;
use crate::world::*;

impl Run {
    /// Returns true once in `times`, while things may still go wrong.
    fn goes_wrong(&mut self, times: u64) -> bool {
        !self.is_healthy && self.one_in(times)
    }

    /// Lets an executor or the node handle one fired trigger.
    pub fn work(&mut self) {
        let fired = self.world.all_fired();
        let Some(work) = self.pick(&fired) else { return self.wait() };
        let id = triggers::parse_id(&work.id).expect("a trigger of a gift").subject;
        if self.case(&id).is_deleted {
            return self.complete(&work, None);
        }
        let is_link = work.purpose() == Purpose::Notify && work.notice().news().contains_gift_link();
        if self.goes_wrong(if is_link { 3 } else { 10 }) {
            return self.give_up(&work, &id);
        }
        match work.purpose() {
            Purpose::ConfirmPayment | Purpose::QueryPayment => self.pay(&work, &id),
            Purpose::Refund => self.pay_back(&work, &id),
            Purpose::Send => self.send(&work, &id),
            Purpose::CheckSend => self.find(&work, &id),
            Purpose::Notify => self.notify(&work, &id),
            Purpose::Remind | Purpose::Expire => {
                self.complete(&work, Command::decode(work.payload.clone()).expect("a command").kind);
            }
            Purpose::GiftOrSaleEvent => {
                let before = self.rows();
                self.complete(&work, None);
                assert_eq!(self.rows(), before, "the outcome of an event changes no gift");
            }
            Purpose::EndOrderHold
            | Purpose::Housekeeping
            | Purpose::ExpireOffers
            | Purpose::EndPlaceInLine
            | Purpose::ApproveOrder => {
                unreachable!("a trigger of a sale")
            }
        }
    }

    /// Ends an attempt without a result: the trigger is retried, or becomes a dead letter.
    fn give_up(&mut self, work: &Work, id: &str) {
        let error = match work.purpose() {
            Purpose::Notify => error_about(&work.notice().to.unwrap_or_default()),
            // An executor learns the address with its turn.
            Purpose::Send if self.world.gift(id).send_progress.is_some() => {
                error_about(self.world.gift(id).recipient())
            }
            _ => "no response".to_owned(),
        };
        let (report, is_final) = (work.report(), !self.one_in(3));
        self.note(format!("{} fails, for good: {is_final}", work.id));
        if !is_final {
            self.world.entry(vec![Asked::Retry(Retry { delivery: report, error, ..Retry::default() })]);
            return;
        }
        self.world.entry(vec![Asked::Fail(Fail { delivery: report, error })]);
        self.dead.push(work.clone());
        let is_link = work.purpose() == Purpose::Notify && work.notice().news() == NotificationKind::Arrived;
        if is_link && self.case(id).holder.is_proven {
            self.reached.insert("a failed message after the arrival");
        }
    }

    fn pay(&mut self, work: &Work, id: &str) {
        let is_first = self.case(id).captured_won.is_none() && work.purpose() == Purpose::ConfirmPayment;
        if is_first && work.attempt == 1 && self.goes_wrong(15) {
            self.complete(work, Some(settle(id, Outcome::NotReached, 0)));
            self.case(id).is_deleted = !self.world.is_there(id);
            return;
        }
        let is_wrong = self.goes_wrong(10);
        let won = if is_wrong { self.below(2) * (PRICE + 1) } else { PRICE };
        let won = *self.case(id).captured_won.get_or_insert(if is_first { won } else { 0 });
        if self.goes_wrong(5) {
            return self.complete(work, Some(settle(id, Outcome::Unknown, 0)));
        }
        self.complete(work, Some(settle(id, if won == 0 { Outcome::Declined } else { Outcome::Captured }, won)));
        self.case(id).is_capture_reported = true;
    }

    fn pay_back(&mut self, work: &Work, id: &str) {
        let asked = RefundWork::decode(work.payload.clone()).expect("work");
        assert!(!self.case(id).is_refund_reported, "{id} is refunded twice");
        if self.case(id).refunded_won == 0 && self.goes_wrong(3) {
            return self.complete(work, Some(settle_refund(id, RefundOutcome::Refused)));
        }
        // The provider recognizes a repeated refund.
        self.case(id).refunded_won = asked.amount_won;
        if self.goes_wrong(8) {
            return self.give_up(work, id);
        }
        self.complete(work, Some(settle_refund(id, RefundOutcome::Done)));
        self.case(id).is_refund_reported = true;
    }

    /// Lets a provider accept a message with the gift's current link.
    fn submit(&mut self, id: &str, channel: Channel, is_reminder: bool) -> Message {
        assert_eq!(self.world.gift(id).secrets.as_ref(), Some(&self.case(id).holder.secrets), "{id}: an unknown link");
        let arrives = !(matches!(channel, Channel::Kakao | Channel::Sms) && self.goes_wrong(3));
        // The time makes the id unique across a restore.
        let message_id = format!("m-{}-{}", self.world.log.len(), self.world.now);
        let message = Message { id: message_id, channel, is_reminder, arrives, report: None };
        self.note(format!("{id}: {message:?}"));
        self.case(id).holder.messages.push(message.clone());
        message
    }

    fn turn(&mut self, id: &str, round: u32, rejected: Vec<SendAttempt>, turn: u32) -> SendTurn {
        if round == 1 && turn == 0 && prepared::PreparedGift::exists(&self.world.store, SHOP, id).expect("read") {
            let begin = vec![crate::prepared::begin_command(&self.world, id, self.world.gift(id).version)];
            let answer = self
                .own::<PreparedGiftBusiness>(id, &prepared::Command { turns_to_begin: begin, ..Default::default() });
            if let Some(granted) = answer.granted_turns.first() {
                return granted.to_send_turn();
            }
        }
        let draw = Some(self.case(id).holder.secrets.clone());
        let command = BeginSend { secrets: draw, rejected, turn, ..self.world.begin_send(id, round) };
        self.ask(id, CommandKind::BeginSend(command)).expect("a turn").turn.expect("a turn")
    }

    pub fn send(&mut self, work: &Work, id: &str) {
        let (gift, round) = (id.to_owned(), work.round());
        let mut turn = self.turn(id, round, Vec::new(), 0);
        let sent = |Message { id: provider_id, channel, .. }| {
            CommandKind::Sent(ReportSent { gift: id.into(), round, channel: channel.into(), provider_id })
        };
        let result = loop {
            let stored = self.world.gift(id);
            let error = error_about(stored.recipient());
            // An executor searches at the provider only if the turn tells it to.
            let found = self.case(id).first.clone().filter(|_| turn.resumed || stored.restored_while_due_at != 0);
            if turn.over {
                return self.complete(work, None);
            } else if let Some(message) = found {
                break sent(message);
            } else if turn.later || self.goes_wrong(8) {
                let outage = self.one_in(2);
                break CommandKind::SendLater(SendLater { gift, round, error, outage, after_ms: 0, turn: turn.number });
            } else if turn.channel() == Channel::Unspecified {
                break crate::world::sent(id, round, turn.channel);
            } else if self.goes_wrong(6) {
                let rejected = SendAttempt {
                    channel: turn.channel,
                    error,
                    is_account_error: self.one_in(4),
                    ..SendAttempt::default()
                };
                turn = self.turn(id, round, vec![rejected], turn.number);
                continue;
            }
            let is_cut_off = self.goes_wrong(4);
            if !is_cut_off || self.one_in(2) {
                let message = self.submit(id, turn.channel(), false);
                assert!(self.case(id).first.replace(message.clone()).is_none(), "{id} is sent twice");
                if !is_cut_off {
                    break sent(message);
                }
            }
            if self.one_in(2) {
                return self.give_up(work, id);
            }
            break CommandKind::SendUnknown(SendUnknown { gift, round, error, turn: turn.number });
        };
        self.complete(work, Some(result));
    }

    /// Asks the provider whether the gift was sent, or whether a message was delivered.
    fn find(&mut self, work: &Work, id: &str) {
        let asked = SendWork::decode(work.payload.clone()).expect("work").provider_id;
        let is_unknown = self.goes_wrong(4);
        let case = self.case(id);
        let message = match asked.as_str() {
            "" => case.first.as_ref(),
            asked => case.holder.messages.iter().find(|message| message.id == asked),
        };
        let (found, provider_id) = match message {
            _ if is_unknown => (SendCheckResult::Unknown, asked.clone()),
            Some(message) => {
                (if message.arrives { SendCheckResult::Sent } else { SendCheckResult::NotSent }, message.id.clone())
            }
            // The gift was not sent, or the message had an earlier link.
            None => (
                if asked.is_empty() || self.one_in(2) { SendCheckResult::NotSent } else { SendCheckResult::Sent },
                asked.clone(),
            ),
        };
        let report = self.report(id, found, provider_id, !asked.is_empty());
        self.complete(work, Some(report));
    }

    /// Repeats a delivery report, or contradicts one that confirmed a delivery.
    pub fn repeat_report(&mut self) {
        let Some(gift) = self.pick_gift(|gift| gift.state().is_held_by_recipient()) else { return };
        let holder = &self.cases[&gift.id].holder;
        let is_reported = |message: &&Message| message.report == Some(SendCheckResult::NotSent) || holder.is_proven;
        let reported: Vec<Message> = holder.messages.iter().filter(is_reported).cloned().collect();
        if let Some(message) = self.pick(&reported) {
            let report = self.report(&gift.id, SendCheckResult::NotSent, message.id, false);
            self.ask(&gift.id, report).expect("applied");
        }
    }

    /// Records a provider's report in the model, and returns its command. `is_check` is true for a delivery check.
    fn report(&mut self, id: &str, found: SendCheckResult, provider_id: String, is_check: bool) -> CommandKind {
        let can_prove = is_check && self.world.level >= LEVEL_0_4 && self.world.state(id).is_held_by_recipient();
        let holder = &mut self.case(id).holder;
        let message = holder.messages.iter_mut().find(|message| message.id == provider_id);
        // The first report of a failure stands.
        if let Some(message) = message.filter(|message| message.report != Some(SendCheckResult::NotSent)) {
            message.report = Some(found);
            holder.repeats += usize::from(found == SendCheckResult::NotSent);
            holder.is_proven |= found == SendCheckResult::Sent && can_prove;
        }
        CommandKind::ResolveSend(ResolveSend {
            gift: id.into(),
            check_result: found.into(),
            provider_id,
            reported_by: "provider".into(),
            ..Default::default()
        })
    }

    fn notify(&mut self, work: &Work, id: &str) {
        let (notice, gift) = (work.notice(), self.world.gift(id));
        let news = notice.news();
        if news.contains_gift_link() && !(gift.state().is_held_by_recipient() && gift.holder_number == notice.holder) {
            return self.complete(work, Some(told(work, 0, false)));
        }
        let channel = self.pick(&notice.channels().collect::<Vec<_>>()).expect("a channel");
        let mut provider_id = String::new();
        if news.contains_gift_link() {
            let case = self.case(id);
            let reader = if news == NotificationKind::PassOn { &case.sender } else { &case.recipient };
            assert_eq!(notice.to.as_ref().map(|to| &to.phone), Some(&reader.phone), "{id}: its link goes astray");
            provider_id = self.submit(id, channel, news == NotificationKind::ExpiresSoon).id;
        }
        *self.case(id).notified.entry((news, notice.holder)).or_default() += 1;
        let number = triggers::parse_id(&work.id).expect("a trigger of a gift").number;
        let told = NotificationReport {
            gift: id.into(),
            trigger_number: number,
            channel: channel.into(),
            provider_id,
            is_obsolete: false,
        };
        self.complete(work, Some(CommandKind::ReportNotification(told)));
    }
}
