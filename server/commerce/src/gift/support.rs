//! The calls of customer support: resend a link, correct a number, and refund a gift.

use domain::CommandOutcome;
use domain::gift::{self, Correction, Support, SupportCommand, SupportKind};
use node::error::{Error, not_found};
use node::validate::Violations;
use node::wire::moment;
use proto::gift::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::time::Timestamp;

use super::manage::check_id;
use super::receive::drawn;
use super::{GiftHandler, convert, people};
use crate::collisions;

impl LeaderHandler<v1::ResendGiftRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::ResendGiftRequest,
    ) -> Result<v1::ResendGiftResponse, Error> {
        // The number is checked first. The CLI relies on that to recognize a node that would ignore it.
        let phone = match people::contact(&message.phone) {
            _ if message.phone.is_empty() => None,
            Some(people::Contact::Phone(phone)) => Some(phone),
            _ => return Err(Error::invalid("phone", "expected a Korean number, or one with + and its country code")),
        };
        let command = command(SupportKind::Resend(()), message.gift_id, &message.request_id)?;
        let corrected = phone.is_some();
        let (gift, receipt, replayed) = match phone {
            Some(phone) => self.correct(at, command, phone).await?,
            None => collisions::retry(|_| self.resend(at, command.clone())).await?,
        };
        Ok(v1::ResendGiftResponse { gift: Some(gift), receipt: Some(receipt), replayed, corrected })
    }
}

impl GiftHandler {
    /// Commits a resend, with a new link and code if those of the gift were lost with the gift key.
    async fn resend(&self, at: LeaderContext<'_>, mut command: SupportCommand) -> Result<Committed, Error> {
        let found = at.partition.find(|rows| gift::get(rows, at.namespace, &command.gift)).await?;
        if let Some(gift) = found.filter(gift::Gift::has_lost_link) {
            command.secrets = Some(drawn(self.node.gift_vault()?, at.namespace, &gift));
        }
        commit(at, command).await
    }

    /// Commits `command` as a correction of the recipient's number.
    async fn correct(&self, at: LeaderContext<'_>, command: SupportCommand, phone: String) -> Result<Committed, Error> {
        let vault = self.node.gift_vault()?;
        let found = at.partition.find(|rows| gift::get(rows, at.namespace, &command.gift)).await?;
        let gift = found.ok_or_else(|| not_found(at.partition.number(), "gift"))?;
        let hash = vault.hash(&["correct", at.namespace, &gift.id], &phone);
        let checksum = u16::from_be_bytes([hash[0], hash[1]]).into();
        let attempt = |_| {
            let to = Correction { phone: phone.clone(), secrets: Some(drawn(vault, at.namespace, &gift)), checksum };
            commit(at, SupportCommand { kind: Some(SupportKind::Correct(to)), ..command.clone() })
        };
        collisions::retry(attempt).await
    }
}

impl LeaderHandler<v1::RefundGiftRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::RefundGiftRequest,
    ) -> Result<v1::RefundGiftResponse, Error> {
        let command = command(SupportKind::Refund(()), message.gift_id, &message.request_id)?;
        let command = SupportCommand { expected_version: message.expected_version, ..command };
        let (gift, receipt, replayed) = commit(at, command).await?;
        Ok(v1::RefundGiftResponse { gift: Some(gift), receipt: Some(receipt), replayed })
    }
}

fn command(kind: SupportKind, gift: String, request_id: &str) -> Result<SupportCommand, Error> {
    check_id(&gift)?;
    let request = Violations::check(|v| v.request_id("request_id", request_id))?;
    Ok(SupportCommand { gift, request, expected_version: 0, kind: Some(kind), secrets: None })
}

/// The gift, the receipt, and whether the request was a duplicate.
type Committed = (v1::Gift, v1::GiftReceipt, bool);

async fn commit(at: LeaderContext<'_>, command: SupportCommand) -> Result<Committed, Error> {
    let CommandOutcome { answer, replayed, log_index, time } =
        at.partition.commit_as::<Support>(at.namespace, command).await?;
    let decided = Some(moment(Timestamp::from_millis(time)));
    Ok((convert::shown(answer), v1::GiftReceipt { partition: at.partition.number(), log_index, decided }, replayed))
}
