//! The calls with which senders and operators read, edit and cancel gifts, and resolve unknown send results.

use business::Reason;
use business::expectation::Expectation;
use commerce_rules::gift::{self, Gift, SendCheckResult};
use commerce_rules::{CommandKind, payment};
use node::error::{Error, not_found};
use node::partition::Partition;
use node::security::gift_vault::GiftVault;
use node::validate::Violations;
use node::wire::local_time_to_proto;
use prost::Message;
use proto::gift::v1;
use rpc::calls::{LeaderContext, LeaderHandler};

use super::receive::random_link_and_code;
use super::reserve::check_gift_id;
use super::{GiftHandler, convert, people, warnings};
use crate::commands::EnumStyleCommands;

impl LeaderHandler<v1::GetGiftRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::GetGiftRequest,
    ) -> Result<v1::GetGiftResponse, Error> {
        let gift = find_gift(leader, &message.gift_id, &message.sender_id).await?;
        Ok(v1::GetGiftResponse { gift: Some(convert::gift_to_proto(gift)) })
    }
}

impl LeaderHandler<v1::EditGiftRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::EditGiftRequest,
    ) -> Result<v1::EditGiftResponse, Error> {
        loop {
            match self.edit_gift_once(leader, message.clone()).await {
                // A concurrent change came first. The caller did not ask for a specific version (0), so retry on the
                // new one.
                Err(Error::BusinessRefused { refusal, .. })
                    if refusal.reason() == Reason::VersionMismatch && message.expected_version == 0 => {}
                answer => return answer,
            }
        }
    }
}

impl GiftHandler {
    /// Makes one attempt at an edit. Omitted fields are filled in from the stored gift, so the command applies only to
    /// the version that was read. Otherwise it could undo a concurrent edit.
    async fn edit_gift_once(
        &self,
        leader: LeaderContext<'_>,
        message: v1::EditGiftRequest,
    ) -> Result<v1::EditGiftResponse, Error> {
        let vault = self.node.require_commerce_vault()?;
        let stored = find_gift(leader, &message.gift_id, &message.sender_id).await?;
        let payment =
            leader.replica.read_few_rows_local(|rows| payment::get(rows, leader.namespace, &message.gift_id))?;
        let mut v = Violations::new();
        let request_id = v.parse_request_id("request_id", &message.request_id);
        let checksum = edit_checksum(vault, leader.namespace, &message);
        let zones = self.node.time_zones();
        let recipient = message.recipient.map(|given| {
            people::merge_party_changes(
                &mut v,
                "recipient",
                given,
                stored.recipient().clone(),
                zones,
                &self.kakao_address_directory,
            )
        });
        let greeting =
            message.message.map(|given| v.check_and_normalize_multiline("message", &given, gift::MESSAGE_CHARS_MAX));
        let zone =
            recipient.as_ref().map_or(stored.recipient().time_zone.clone(), |recipient| recipient.time_zone.clone());
        let (send_at, local) = match message.send.or_else(|| same_local_time_in_new_zone(&stored, &zone)) {
            Some(send) => convert::resolve_send_time(&mut v, Some(send), &zone, zones),
            // 0 leaves the send time unchanged.
            None => (0, None),
        };
        v.into_result(())?;
        // Apply cannot generate random values, so a new link (the recipient's secret URL) and code are made here. It
        // uses them only if the current link has not reached the recipient.
        let secrets =
            stored.state().is_held_by_recipient().then(|| random_link_and_code(vault, leader.namespace, &stored));
        let command = CommandKind::Edit(gift::Edit {
            secrets,
            gift_id: message.gift_id,
            request_id,
            expected_version: if message.expected_version == 0 { stored.version } else { message.expected_version },
            recipient,
            message: greeting,
            send_at,
            send_at_local: local,
            expected_sender_id: message.sender_id,
            request_checksum: checksum,
        });
        let reply = leader.replica.commit_enum_style_command(leader.namespace, command).await?;
        let receipt = Some(convert::commit_receipt(leader.replica.number(), &reply));
        // The gift may now be valid beyond the payment provider's deadline for refunds.
        let warning =
            reply.gift.as_ref().and_then(|gift| warnings::refund_deadline_warning(zones, gift, payment.as_ref()));
        Ok(v1::EditGiftResponse {
            gift: reply.gift.map(convert::gift_to_proto),
            receipt,
            warnings: Vec::from_iter(warning),
        })
    }
}

/// Returns a checksum of the changes in a request. It is kept when personal data is erased, so it is keyed and has only
/// 16 bits: enough to detect a reused request id, and too few to determine a phone number or a name.
fn edit_checksum(vault: &GiftVault, namespace: &str, request: &v1::EditGiftRequest) -> u32 {
    let v1::EditGiftRequest { recipient, message, send, .. } = request.clone();
    let changes = v1::EditGiftRequest { recipient, message, send, ..Default::default() }.encode_to_vec();
    let hash = vault.keyed_hash(&["edit", namespace, &request.gift_id], &hex::encode(&changes));
    u16::from_be_bytes([hash[0], hash[1]]).into()
}

/// Returns the new send time if the recipient of a reserved gift moves to another zone. A gift that was scheduled for
/// the recipient's midnight is still sent at their midnight.
fn same_local_time_in_new_zone(gift: &Gift, zone: &str) -> Option<v1::SendTime> {
    let local =
        gift.send_at_local.clone().filter(|local| local.zone == gift.recipient().time_zone && local.zone != zone)?;
    let local = proto::v1::LocalTime { time_zone: zone.to_owned(), ..local_time_to_proto(local) };
    (gift.state() == gift::State::Reserved).then_some(v1::SendTime { when: Some(v1::send_time::When::Local(local)) })
}

impl LeaderHandler<v1::CancelGiftRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::CancelGiftRequest,
    ) -> Result<v1::CancelGiftResponse, Error> {
        require_valid_gift_id(&message.gift_id)?;
        let request_id = Violations::run_checks(|v| v.parse_request_id("request_id", &message.request_id))?;
        let command = CommandKind::Cancel(gift::Cancel {
            gift_id: message.gift_id,
            request_id,
            expected_version: message.expected_version,
            // `by_seller` means that the seller's staff cancels. A missing sender id does not prove that, because an
            // application may omit it too. But only staff give a reason for the audit log.
            by_seller: message.sender_id.is_empty() && !message.reason.is_empty(),
            expected_sender_id: message.sender_id,
        });
        let reply = leader.replica.commit_enum_style_command(leader.namespace, command).await?;
        Ok(v1::CancelGiftResponse {
            receipt: Some(convert::commit_receipt(leader.replica.number(), &reply)),
            replayed: reply.replayed,
            gift: reply.gift.map(convert::gift_to_proto),
        })
    }
}

impl LeaderHandler<v1::ResolveGiftRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ResolveGiftRequest,
    ) -> Result<v1::ResolveGiftResponse, Error> {
        require_valid_gift_id(&message.gift_id)?;
        let mut v = Violations::new();
        let operator = v.check_and_normalize_single_line("operator", &message.operator, 1..=64);
        if operator == "provider" {
            v.push_unmet("operator", Expectation::NotReserved, "expected the operator's name; `provider` is reserved");
        }
        // With a shop, the operator reports a redemption that was lost in a restore from a backup.
        if !message.shop.is_empty() {
            return super::after_restore::record_redemption_lost_in_restore(leader, v, operator, message).await;
        }
        v.into_result(())?;
        let result = if message.was_sent { SendCheckResult::Sent } else { SendCheckResult::NotSent };
        let command = CommandKind::ResolveSend(gift::ResolveSend {
            gift: message.gift_id,
            check_result: result.into(),
            // The provider's id of the message is not known here.
            provider_id: String::new(),
            reported_by: operator,
            ..Default::default()
        });
        let reply = leader.replica.commit_enum_style_command(leader.namespace, command).await?;
        Ok(v1::ResolveGiftResponse { gift: reply.gift.map(convert::gift_to_proto) })
    }
}

impl GiftHandler {
    /// Validates a gift's namespace and id, and returns the namespace and the gift's partition.
    pub(crate) fn validate_and_find_partition(
        &self,
        namespace: &str,
        gift_id: &str,
    ) -> Result<(String, &Partition), Error> {
        let mut v = Violations::new();
        let namespace = v.check_namespace_or_default("namespace", namespace.to_owned());
        check_gift_id(&mut v, gift_id);
        v.into_result(())?;
        let partition = self.node.partition_of(&namespace, gift_id);
        Ok((namespace, partition))
    }
}

pub(super) fn require_valid_gift_id(gift_id: &str) -> Result<(), Error> {
    Violations::run_checks(|v| check_gift_id(v, gift_id))
}

/// Validates the id, and returns the gift with a linearizable read. An empty `sender_id` matches every gift.
pub(super) async fn find_gift(leader: LeaderContext<'_>, id: &str, sender_id: &str) -> Result<Gift, Error> {
    require_valid_gift_id(id)?;
    let stored = leader.replica.read_few_rows_linearizable(|rows| gift::get(rows, leader.namespace, id)).await?;
    require_gift_of_sender(leader.replica, stored, sender_id)
}

/// Returns the gift, or NOT_FOUND if it is missing or belongs to another sender. An empty `sender_id` matches every
/// gift.
pub(super) fn require_gift_of_sender(
    partition: &Partition,
    gift: Option<Gift>,
    sender_id: &str,
) -> Result<Gift, Error> {
    gift.filter(|gift| sender_id.is_empty() || gift.sender().id == sender_id)
        .ok_or_else(|| not_found(partition.number(), "gift"))
}
