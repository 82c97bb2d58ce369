//! Commands that no honest caller sends. The model cannot predict them, so they go to a copy of the partition, where
//! they must not halt the replica or break an invariant.

use business::BusinessCommand;
use bytes::Bytes;
use commerce_rules::CommandKind;
use commerce_rules::gift::prepared::{self, Prepare};
use commerce_rules::gift::{
    Accept, BeginSend, Cancel, Edit, Expire, GiftSecrets, HashedAndEncryptedSecret, Party, PhoneCorrection, Redeem,
    Remind, ReportSent, Reserve, ResolveSend, SendAttempt, SendLater, SendUnknown, SupportAction, SupportCommand,
    Transfer,
};
use commerce_rules::notification::NotificationReport;
use commerce_rules::payment::{ResolvePayment, ResolveRefund, RetryRefund, SettlePayment, SettleRefund};
use commerce_rules::recovery::{self, BackupRestoreBusiness};
use scheduler::reply::{Refusal as Refused, Reply as Answer};

use super::run::Run;
use crate::world::*;

impl Run {
    pub fn noise(&mut self) {
        let mut world = self.world.fork();
        for _ in 0..40 {
            // The commands of one entry see each other's writes.
            let count = if self.one_in(4) { 3 } else { 1 };
            let commands: Vec<CommandKind> = (0..count).map(|_| self.stray(&mut world, count == 1)).collect();
            self.note(format!("noise: {:.300}", format!("{commands:?}")));
            for answer in world.entry(commands.into_iter().map(business).collect()) {
                assert!(matches!(answer, Answer::Business(_) | Answer::Refused(Refused::Business(_))), "{answer:?}");
            }
        }
    }

    /// Returns a command about one of the gifts, in which each field is plausible or extreme.
    fn stray(&mut self, world: &mut World, is_alone: bool) -> CommandKind {
        let found = self.pick_gift(|gift| !gift.has_ended()).unwrap_or_default();
        let text = self.pick(&["", "provider", "+821000000000", "안녕\u{0}👨‍👩‍👧"]).expect("a text").to_owned();
        let long = text.repeat(self.below(99) as usize);
        let number = self.pick(&[0, 1, PRICE, world.now, world.now + DAY, u64::MAX]).expect("a number");
        let short = self.pick(&[0, 1, 1, 2, u32::MAX]).expect("a number");
        let choice = self.below(7) as i32 - 1;
        let bytes = Bytes::from(vec![7; self.pick(&[0, 0, 3, 16, 70]).expect("a length")]);
        let secret = Some(HashedAndEncryptedSecret { hash: bytes.clone(), ciphertext: bytes.clone() });
        let (fresh, taken) = (world.draw(), found.secrets.unwrap_or_default());
        let draw =
            self.pick(&[fresh.clone(), fresh, taken.clone(), GiftSecrets { link: secret.clone(), code: secret }]);
        let [link, code] = [taken.link, taken.code].map(|secret| secret.map_or(bytes.clone(), |secret| secret.hash));
        let party = Some(Party { id: text.clone(), name: long.clone(), phone: text.clone(), ..Party::default() });
        let (gift, request, flag) = (found.id, bytes, self.one_in(2));
        let support = |gift, request, kind| {
            crate::support::kind(&SupportCommand {
                gift_id: gift,
                request_id: request,
                kind: Some(kind),
                ..SupportCommand::default()
            })
        };
        match self.below(25) {
            0 => CommandKind::Reserve(Reserve { recipient: party, send_at: number, ..world.reserve(&text) }),
            1 => {
                let (payment, method, error) = (gift, long.clone(), long);
                let (captured_won, refundable_until) = (number, u64::from(short));
                let settle =
                    SettlePayment { payment, captured_won, method, error, refundable_until, ..Default::default() };
                CommandKind::SettlePayment(SettlePayment { outcome: choice, ..settle })
            }
            2 => CommandKind::SettleRefund(SettleRefund { payment: gift, outcome: choice, error: long, part: short }),
            3 => {
                let message = flag.then_some(long);
                CommandKind::Edit(Edit {
                    gift_id: gift,
                    request_id: request,
                    recipient: party,
                    message,
                    send_at: number,
                    secrets: draw,
                    ..Edit::default()
                })
            }
            4 => CommandKind::Cancel(Cancel {
                gift_id: gift,
                request_id: request,
                expected_version: number,
                by_seller: text.is_empty(),
                expected_sender_id: text,
            }),
            5 | 6 => {
                let rejected = SendAttempt {
                    channel: choice,
                    at: number,
                    error: long,
                    is_account_error: flag,
                    ..Default::default()
                };
                let (rejected, without_provider) = (vec![rejected; 3], vec![choice]);
                let remind_at = vec![world.now; self.below(10) as usize];
                let begin = BeginSend {
                    gift_id: gift,
                    round: short,
                    rejected,
                    secrets: draw,
                    without_provider,
                    ..Default::default()
                };
                CommandKind::BeginSend(BeginSend { expires_at: number, remind_at, turn: short, nonce: number, ..begin })
            }
            7 => CommandKind::Sent(ReportSent { gift, round: short, channel: choice, provider_id: long }),
            8 => {
                let (outage, after_ms) = (flag, number);
                CommandKind::SendLater(SendLater { gift, round: short, error: long, outage, after_ms, turn: short })
            }
            9 => CommandKind::SendUnknown(SendUnknown { gift, round: short, error: long, turn: short }),
            10 => CommandKind::ResolveSend(ResolveSend {
                gift,
                check_result: choice,
                provider_id: long,
                reported_by: text,
                ..Default::default()
            }),
            11 => CommandKind::Accept(Accept { link_hash: link, request_id: request }),
            12 => CommandKind::Transfer(Transfer { link_hash: link, request_id: request, to: party, secrets: draw }),
            13 => CommandKind::Redeem(Redeem {
                code_hash: code,
                request_id: request,
                shop: long,
                terminal: text,
                shop_key: None,
            }),
            14 => CommandKind::Remind(Remind { gift_id: gift, reminder_index: short }),
            15 => CommandKind::Expire(Expire { gift_id: gift }),
            16 => {
                let number = self.pick(&world.notifications(&gift)).map_or(number, |one| one.trigger_number);
                let provider_id = if flag { String::new() } else { long };
                CommandKind::ReportNotification(NotificationReport {
                    gift,
                    trigger_number: number,
                    channel: choice,
                    provider_id,
                    is_obsolete: flag,
                })
            }
            17 => CommandKind::ResolvePayment(ResolvePayment {
                request_id: request,
                operator: long,
                ..resolve(&gift, flag, number)
            }),
            18 => CommandKind::ResolveRefund(ResolveRefund {
                payment: gift,
                note: long,
                operator: text,
                request_id: request,
            }),
            19 => CommandKind::RetryRefund(RetryRefund { payment: gift, operator: long, request_id: request }),
            20 => support(gift, request, SupportAction::Resend(())),
            21 => support(gift, request, SupportAction::Refund(())),
            22 => support(
                gift,
                request,
                SupportAction::CorrectPhone(PhoneCorrection { phone: text, secrets: draw, phone_checksum: short }),
            ),
            23 => {
                // A lost use makes up for several transitions, but has one event. The check of events would expect
                // more.
                let lost_use = (!is_alone && short.is_multiple_of(3)).then(recovery::LostRedemption::default);
                let command = recovery::Command {
                    gift_id: gift,
                    restored_at: world.now,
                    is_gift_key_lost: flag,
                    lost_redemption: lost_use,
                    ..Default::default()
                };
                CommandKind::Business(BusinessCommand::wrap::<BackupRestoreBusiness>(&command))
            }
            _ => {
                let prepare = vec![Prepare { gift_id: gift.clone(), secrets: draw }];
                crate::prepared::kind(prepared::Command {
                    gifts_to_prepare: prepare,
                    turns_to_begin: Vec::new(),
                    gift_ids_to_settle: vec![gift],
                })
            }
        }
    }
}
