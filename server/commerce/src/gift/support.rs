//! The calls of customer support: resend a gift's link (the recipient's secret URL), correct the recipient's phone
//! number, and refund a gift.

use domain::CommandOutcome;
use domain::gift::{self, Correction, Support, SupportCommand, SupportKind};
use node::error::Error;
use node::validate::Violations;
use proto::gift::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use super::manage::{check_id, find_gift};
use super::receive::random_secrets;
use super::{GiftHandler, convert, people};
use crate::collisions;
use crate::times::proto_time;

impl LeaderHandler<v1::ResendGiftRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ResendGiftRequest,
    ) -> Result<v1::ResendGiftResponse, Error> {
        // The number is checked first, so that a client can detect an older node, which would ignore it.
        let phone = match people::contact(&message.phone) {
            _ if message.phone.is_empty() => None,
            Some(people::Contact::Phone(phone)) => Some(phone),
            _ => return Err(Error::invalid("phone", "expected a Korean number, or one with + and its country code")),
        };
        let command = support_command(SupportKind::Resend(()), message.gift_id, &message.request_id)?;
        let corrected = phone.is_some();
        let SupportResult { gift, receipt, replayed } = match phone {
            Some(phone) => self.correct_phone(leader, command, phone).await?,
            None => collisions::retry(|_| self.resend(leader, command.clone())).await?,
        };
        Ok(v1::ResendGiftResponse { gift: Some(gift), receipt: Some(receipt), replayed, corrected })
    }
}

impl GiftHandler {
    /// Commits a resend. The gift gets a new link and code if the key that encrypted its old ones was lost.
    async fn resend(&self, leader: LeaderContext<'_>, mut command: SupportCommand) -> Result<SupportResult, Error> {
        let stored = leader.partition.find(|rows| gift::get(rows, leader.namespace, &command.gift)).await?;
        if let Some(gift) = stored.filter(gift::Gift::has_lost_link) {
            command.secrets = Some(random_secrets(self.node.gift_vault()?, leader.namespace, &gift));
        }
        commit(leader, command).await
    }

    /// Commits `command` as a correction of the recipient's number.
    async fn correct_phone(
        &self,
        leader: LeaderContext<'_>,
        command: SupportCommand,
        phone: String,
    ) -> Result<SupportResult, Error> {
        let vault = self.node.gift_vault()?;
        // The empty sender id matches every gift.
        let gift = find_gift(leader, &command.gift, "").await?;
        let hash = vault.hash(&["correct", leader.namespace, &gift.id], &phone);
        // 16 bits are enough to detect a reused request id, and too few to reveal the number.
        let checksum = u16::from_be_bytes([hash[0], hash[1]]).into();
        let attempt = |_| {
            let correction = Correction {
                phone: phone.clone(),
                secrets: Some(random_secrets(vault, leader.namespace, &gift)),
                checksum,
            };
            commit(leader, SupportCommand { kind: Some(SupportKind::Correct(correction)), ..command.clone() })
        };
        collisions::retry(attempt).await
    }
}

impl LeaderHandler<v1::RefundGiftRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::RefundGiftRequest,
    ) -> Result<v1::RefundGiftResponse, Error> {
        let command = support_command(SupportKind::Refund(()), message.gift_id, &message.request_id)?;
        let command = SupportCommand { expected_version: message.expected_version, ..command };
        let SupportResult { gift, receipt, replayed } = commit(leader, command).await?;
        Ok(v1::RefundGiftResponse { gift: Some(gift), receipt: Some(receipt), replayed })
    }
}

fn support_command(kind: SupportKind, gift: String, request_id: &str) -> Result<SupportCommand, Error> {
    check_id(&gift)?;
    let request = Violations::check(|v| v.request_id("request_id", request_id))?;
    Ok(SupportCommand { gift, request, expected_version: 0, kind: Some(kind), secrets: None })
}

struct SupportResult {
    gift: v1::Gift,
    receipt: v1::GiftReceipt,
    /// Whether the request was a duplicate.
    replayed: bool,
}

async fn commit(leader: LeaderContext<'_>, command: SupportCommand) -> Result<SupportResult, Error> {
    let CommandOutcome { answer, replayed, log_index, time } =
        leader.partition.commit_as::<Support>(leader.namespace, command).await?;
    let decided = Some(proto_time(time));
    let receipt = v1::GiftReceipt { partition: leader.partition.number(), log_index, decided };
    Ok(SupportResult { gift: convert::gift_to_proto(answer), receipt, replayed })
}
