//! The calls of customer support: resend a gift's link (the recipient's secret URL), correct the recipient's phone
//! number, and refund a gift.

use business::CommandOutcome;
use commerce_rules::gift::{self, GiftSupportBusiness, PhoneCorrection, SupportAction, SupportCommand};
use node::error::Error;
use node::validate::Violations;
use proto::gift::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use super::manage::{find_gift, require_valid_gift_id};
use super::receive::random_link_and_code;
use super::{GiftHandler, convert, people};
use crate::collisions;
use crate::times::proto_time;

impl LeaderHandler<v1::ResendGiftRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ResendGiftRequest,
    ) -> Result<v1::ResendGiftResponse, Error> {
        let phone = match people::parse_contact(&message.phone) {
            _ if message.phone.is_empty() => None,
            Some(people::Contact::Phone(phone)) => Some(phone),
            _ => return Err(Error::invalid("phone", people::EXPECTED_MOBILE)),
        };
        let command = support_command(SupportAction::Resend(()), message.gift_id, &message.request_id)?;
        let corrected = phone.is_some();
        let SupportResult { gift, receipt, replayed } = match phone {
            Some(phone) => self.correct_phone(leader, command, phone).await?,
            None => collisions::retry_on_secret_collision(|_| self.resend(leader, command.clone())).await?,
        };
        Ok(v1::ResendGiftResponse { gift: Some(gift), receipt: Some(receipt), replayed, corrected })
    }
}

impl GiftHandler {
    /// Commits a resend. The gift gets a new link and code if the key that encrypted its old ones was lost.
    async fn resend(&self, leader: LeaderContext<'_>, mut command: SupportCommand) -> Result<SupportResult, Error> {
        let stored = leader
            .replica
            .read_few_rows_linearizable(|rows| gift::get(rows, leader.namespace, &command.gift_id))
            .await?;
        if let Some(gift) = stored.filter(gift::Gift::is_link_lost_in_restore) {
            command.replacement_secrets =
                Some(random_link_and_code(self.node.require_commerce_vault()?, leader.namespace, &gift));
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
        let vault = self.node.require_commerce_vault()?;
        // The empty sender id matches every gift.
        let gift = find_gift(leader, &command.gift_id, "").await?;
        let hash = vault.keyed_hash(&["correct", leader.namespace, &gift.id], &phone);
        // The checksum detects a request id that is reused with another number. 16 bits are enough for that, and too
        // few to reveal the number.
        let checksum = u16::from_be_bytes([hash[0], hash[1]]).into();
        // If the random link or code is already in use, the command is tried again with new ones.
        let attempt = |_| {
            let correction = PhoneCorrection {
                phone: phone.clone(),
                secrets: Some(random_link_and_code(vault, leader.namespace, &gift)),
                phone_checksum: checksum,
            };
            commit(leader, SupportCommand { kind: Some(SupportAction::CorrectPhone(correction)), ..command.clone() })
        };
        collisions::retry_on_secret_collision(attempt).await
    }
}

impl LeaderHandler<v1::RefundGiftRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::RefundGiftRequest,
    ) -> Result<v1::RefundGiftResponse, Error> {
        let command = support_command(SupportAction::Refund(()), message.gift_id, &message.request_id)?;
        let command = SupportCommand { expected_version: message.expected_version, ..command };
        let SupportResult { gift, receipt, replayed } = commit(leader, command).await?;
        Ok(v1::RefundGiftResponse { gift: Some(gift), receipt: Some(receipt), replayed })
    }
}

fn support_command(kind: SupportAction, gift_id: String, request_id: &str) -> Result<SupportCommand, Error> {
    require_valid_gift_id(&gift_id)?;
    let request = Violations::run_checks(|v| v.parse_request_id("request_id", request_id))?;
    // The expected version 0 matches any version.
    Ok(SupportCommand {
        gift_id,
        request_id: request,
        expected_version: 0,
        kind: Some(kind),
        replacement_secrets: None,
    })
}

struct SupportResult {
    gift: v1::Gift,
    receipt: v1::GiftReceipt,
    /// Whether the request was a duplicate.
    replayed: bool,
}

async fn commit(leader: LeaderContext<'_>, command: SupportCommand) -> Result<SupportResult, Error> {
    let CommandOutcome { answer, replayed, log_index, decided_at_ms: time } =
        leader.replica.commit_business_command::<GiftSupportBusiness>(leader.namespace, command).await?;
    let decided = Some(proto_time(time));
    let receipt = v1::GiftReceipt { partition: leader.replica.number(), log_index, decided };
    Ok(SupportResult { gift: convert::gift_to_proto(answer), receipt, replayed })
}
