//! The actions of support, of operators, and of the leader's background tasks.

use business::BusinessCommand;
use commerce_rules::CommandKind;
use commerce_rules::gift::prepared::{self, Prepare, PreparedGiftBusiness};
use commerce_rules::gift::{
    Gift, Party, PhoneCorrection, ResolveSend, SendCheckResult, State, SupportAction, SupportCommand, TimeZoneMove,
    TimeZoneMoveBusiness,
};
use commerce_rules::notification::NotificationKind;
use commerce_rules::payment::{RefundState, ResolvePayment, ResolveRefund, RetryRefund};
use commerce_rules::recovery::{self, BackupRestoreBusiness};
use commerce_rules::triggers::{self, Purpose};
use scheduler::command::{CommandKind as Asked, Requeue};
use scheduler::time::Timestamp;
use scheduler::upgrade::LEVEL_0_4;

use super::run::Run;
use crate::world::*;

impl Run {
    fn support(&mut self, gift: &Gift, kind: SupportAction) -> bool {
        let (request, kind) = (self.request(), Some(kind));
        let command =
            SupportCommand { gift_id: gift.id.clone(), request_id: request, kind, ..SupportCommand::default() };
        self.ask_with_retry(&gift.id, crate::support::kind(&command))
    }

    pub fn resend(&mut self) {
        let Some(gift) = self.pick_gift(|gift| gift.state().is_held_by_recipient()) else { return };
        self.case(&gift.id).holder.repeats += usize::from(self.support(&gift, SupportAction::Resend(())));
    }

    pub fn correct(&mut self) {
        let gift =
            self.pick_gift(|gift| matches!(gift.state(), State::Reserved | State::Sent) || gift.is_link_undelivered);
        let Some(gift) = gift.filter(|_| self.world.level >= LEVEL_0_4) else { return };
        let (phone, draw) = (self.people.add(1).phone, self.world.draw());
        let correction = PhoneCorrection { phone: phone.clone(), secrets: Some(draw.clone()), phone_checksum: 0 };
        if !self.support(&gift, SupportAction::CorrectPhone(correction)) {
            return;
        }
        if gift.state().is_held_by_recipient() {
            self.check_withdrawal(&gift);
        }
        let case = self.case(&gift.id);
        assert!(!case.holder.has_accepted, "the gift was taken from a holder who accepted it");
        let Party { id, name, .. } = case.recipient.clone();
        let to = Party { id, name, phone, ..Party::default() };
        if gift.state().is_held_by_recipient() {
            case.hand_over(to, draw, LEVEL_0_4);
        } else if gift.restored_while_due_at != 0 {
            // The gift is sent anew, with another link than the lost cluster may have sent.
            case.hand_over(to, draw, LEVEL_0_4);
            case.first = None;
        } else {
            assert!(case.first.is_none(), "the stranger keeps a link that works");
            case.replace_recipient(to, LEVEL_0_4);
        }
    }

    pub fn refund(&mut self) {
        let Some(gift) = self.pick_gift(|gift| gift.state().is_held_by_recipient()) else { return };
        if self.support(&gift, SupportAction::Refund(())) {
            self.check_withdrawal(&gift);
            self.case(&gift.id).is_withdrawn = true;
        }
    }

    /// Checks that the holder of `gift`, whose link has just stopped working, is notified if and only if that is due.
    fn check_withdrawal(&mut self, gift: &Gift) {
        let mut news = self.world.news();
        news.retain(|one| {
            one.news() == NotificationKind::Withdrawn && one.gift == gift.id && one.holder == gift.holder_number
        });
        let case = &self.cases[&gift.id];
        let to = &case.recipient;
        let has_address = [&to.phone, &to.email, &to.push_token].iter().any(|address| !address.is_empty());
        if case.is_recipient_erased || case.holder.messages.is_empty() || self.world.level < LEVEL_0_4 {
            assert_eq!(news, []);
        } else if case.holder.must_keep_link() && has_address {
            let numbers: Vec<_> = news.iter().filter_map(|one| Some(&one.to.as_ref()?.phone)).collect();
            assert_eq!(numbers, [&to.phone], "{}: its holder is not notified", gift.id);
            self.reached.insert("a withdrawal");
        }
    }

    /// Requeues dead letters, and resolves the gifts on the review list by the providers' records.
    pub fn review(&mut self) {
        for work in std::mem::take(&mut self.dead) {
            let is_wanted = triggers::check_dead_letter_drop(&work.id).is_err() || self.one_in(3);
            // A send trigger may be requeued only for a gift that a restore left in doubt.
            let is_in_doubt = |gift: &Gift| {
                gift.send_trigger_id == work.id
                    && gift.needs_review
                    && matches!(gift.state(), State::Reserved | State::Sending)
            };
            if is_wanted && triggers::check_dead_letter_requeue(&work.id).is_ok()
                || self.gifts().iter().any(is_in_doubt)
            {
                self.note(format!("{} is requeued", work.id));
                let requeue = Requeue { namespace: SHOP.into(), id: work.id, ..Requeue::default() };
                self.world.entry(vec![Asked::Requeue(requeue)]);
            }
        }
        for Gift { id, state, .. } in self.gifts().into_iter().filter(|gift| gift.needs_review) {
            let request = self.request();
            if state == State::SendUnknown as i32 {
                let found =
                    if self.case(&id).first.is_some() { SendCheckResult::Sent } else { SendCheckResult::NotSent }
                        .into();
                let command = ResolveSend {
                    gift: id.clone(),
                    check_result: found,
                    provider_id: String::new(),
                    reported_by: "lee".into(),
                    ..Default::default()
                };
                self.ask(&id, CommandKind::ResolveSend(command)).expect("resolved");
            } else if state == State::PendingPayment as i32 {
                let won = *self.case(&id).captured_won.get_or_insert(0);
                let command = ResolvePayment { request_id: request, ..resolve(&id, won > 0, won) };
                assert!(self.ask_with_retry(&id, CommandKind::ResolvePayment(command)));
                self.case(&id).is_capture_reported = true;
            } else if self.world.payment(&id).refund() != RefundState::Failed {
                continue;
            } else if self.case(&id).refunded_won > 0 || self.one_in(2) {
                assert!(self.ask_with_retry(
                    &id,
                    CommandKind::RetryRefund(RetryRefund { request_id: request, ..retry_refund(&id) })
                ));
            } else {
                let note = format!("transferred to {}", self.world.gift(&id).sender().name);
                let command = ResolveRefund { request_id: request, note, ..resolve_refund(&id) };
                assert!(self.ask_with_retry(&id, CommandKind::ResolveRefund(command)));
                let case = self.case(&id);
                (case.refunded_won, case.is_refund_reported) = (case.captured_won.expect("captured"), true);
            }
        }
    }

    pub fn prepare(&mut self) {
        let Some(Gift { id, .. }) = self.pick_gift(|gift| gift.state() == State::Reserved) else { return };
        let prepare = vec![Prepare { gift_id: id.clone(), secrets: Some(self.case(&id).holder.secrets.clone()) }];
        self.own::<PreparedGiftBusiness>(&id, &prepared::Command { gifts_to_prepare: prepare, ..Default::default() });
    }

    pub fn settle(&mut self) {
        let waiting = prepared::list_unsettled(&self.world.store, 0, 100).expect("read");
        let settle: Vec<String> = waiting.into_iter().map(|(_, one)| one.gift_id).collect();
        if !settle.is_empty() {
            self.own::<PreparedGiftBusiness>(
                "",
                &prepared::Command { gift_ids_to_settle: settle, ..Default::default() },
            );
        }
    }

    pub fn move_zone(&mut self) {
        let Some(gift) = self.pick_gift(|gift| gift.state() == State::Reserved) else { return };
        let command = TimeZoneMove {
            gift_id: gift.id.clone(),
            old_send_at: gift.send_at,
            new_send_at: gift.send_at + HOUR,
            send_at_local: gift.send_at_local,
        };
        self.own::<TimeZoneMoveBusiness>(&gift.id, &command);
    }

    /// Makes a backup, sends the gifts that become due, and then loses the cluster and restores the backup.
    pub fn restore(&mut self) {
        let backup = recovery::Command { completed_backup_time: self.world.now, ..Default::default() };
        self.own::<BackupRestoreBusiness>("", &backup);
        let mut restored = self.world.fork();
        let waiting = self.gifts().into_iter().filter(|gift| gift.state() == State::Reserved);
        self.world.pass_to(waiting.map(|gift| gift.send_at).min().unwrap_or(0).max(self.world.now));
        for work in self.world.fired().iter().filter(|work| work.purpose() == Purpose::Send) {
            let id = triggers::parse_id(&work.id).expect("a trigger of a gift").subject;
            if self.case(&id).is_deleted {
                continue;
            }
            let was_sent = self.case(&id).first.is_some();
            self.send(work, &id);
            if !was_sent && self.case(&id).first.is_some() {
                self.case(&id).forgotten_at_level = Some(self.world.level);
                self.reached.insert("a message that a restore lost");
            }
        }
        restored.pass_to(self.world.now);
        self.world = restored;
        let restored_at = self.world.now;
        for (_, gift) in
            recovery::due_unsent_gifts(&self.world.store, Timestamp::from_millis(restored_at)).expect("read")
        {
            let command = recovery::Command { gift_id: gift.clone(), restored_at, ..Default::default() };
            self.ask(&gift, CommandKind::Business(BusinessCommand::wrap::<BackupRestoreBusiness>(&command)))
                .expect("marked");
        }
    }
}
