//! Reserves gifts. The gift is committed before its payment starts, and the call waits for the payment's result.

use business::Reason;
use business::expectation::{Expectation, RangeUnit};
use commerce_rules::gift::{self, Gift, State};
use commerce_rules::payment::{self, Payment};
use commerce_rules::{CommandKind, Reply};
use node::admission::NamespaceAdmission;
use node::error::Error;
use node::partition::Replica;
use node::validate::Violations;
use prost::Message;
use proto::gift::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use sha2::{Digest, Sha256};

use super::{GiftHandler, convert, people, warnings};
use crate::commands::EnumStyleCommands;
use crate::payment::{TOSS_PROVIDER, await_payment};

impl LeaderHandler<v1::ReserveRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::ReserveRequest,
    ) -> Result<v1::ReserveResponse, Error> {
        let LeaderContext { replica: partition, namespace, call } = leader;
        // Without the gift key, the gift could never be sent, so fail before it is paid.
        self.node.require_commerce_vault()?;
        let mut v = Violations::new();
        check_id_with_min_length(&mut v, &message.gift_id, self.node.config().gift_id_length_min);
        // The ids of products and senders have the same syntax as those of triggers.
        v.check_trigger_id("product_id", &message.product_id);
        let sender = message.sender.clone().unwrap_or_default();
        v.check_trigger_id("sender.id", &sender.id);
        let sender = people::check_and_normalize_party(
            &mut v,
            "sender",
            sender,
            self.node.time_zones(),
            &self.kakao_address_directory,
        );
        let recipient = message.recipient.clone().unwrap_or_default();
        let recipient = people::check_and_normalize_party(
            &mut v,
            "recipient",
            recipient,
            self.node.time_zones(),
            &self.kakao_address_directory,
        );
        people::check_recipient_phone(&mut v, "recipient", &recipient);
        let greeting = v.check_and_normalize_multiline("message", &message.message, gift::MESSAGE_CHARS_MAX);
        let (send_at, send_at_local) =
            convert::resolve_send_time(&mut v, message.send.clone(), &recipient.time_zone, self.node.time_zones());
        let authorization = message.payment.clone().unwrap_or_default();
        v.require(!authorization.payment_key.is_empty(), "payment.payment_key", || {
            "expected the payment key that the provider returned".into()
        });
        v.require(
            authorization.provider.is_empty() || authorization.provider == TOSS_PROVIDER,
            "payment.provider",
            || format!("expected {TOSS_PROVIDER}, or none"),
        );
        // Without a link base, the gift could not be sent either.
        if let Err(error) = v.into_result(()).and_then(|()| self.require_link_base()) {
            // This may be a retry of a request that was accepted, and paid, before a validation rule was added or by a
            // node that has a link base.
            let stored = partition.read_few_rows_local(|rows| gift::get(rows, namespace, &message.gift_id))?;
            stored.filter(|gift| gift.reservation_fingerprint == request_fingerprint(&message)).ok_or(error)?;
        }
        let product = self.products.product_for_gift(namespace, &message.product_id, call).await?;
        let payment = payment::PaymentAuthorization {
            provider: TOSS_PROVIDER.to_owned(),
            order_id: if authorization.order_id.is_empty() { message.gift_id.clone() } else { authorization.order_id },
            payment_key: authorization.payment_key,
            amount_won: authorization.amount_won,
        };
        let command = gift::Reserve {
            gift_id: message.gift_id.clone(),
            sender: Some(sender),
            recipient: Some(recipient),
            message: greeting,
            product: Some(product),
            send_at,
            send_at_local,
            reservation_fingerprint: request_fingerprint(&message),
            payment: Some(payment),
        };
        // Subscribe before proposing, so that no change is missed.
        let changes =
            partition.published_state().business_record_watchers().watch(namespace, &gift::watch_id(&message.gift_id));
        let reply = self.commit_reservation(leader, command).await?;
        let receipt = convert::commit_receipt(partition.number(), &reply);
        let read = || read_gift_and_payment(partition, namespace, &message.gift_id);
        let is_unpaid = |gift: &Option<Gift>| gift.as_ref().is_some_and(|gift| gift.state() == State::PendingPayment);
        // If the provider could not be reached, apply has deleted the unpaid gift.
        let (Some(gift), payment) = await_payment(partition, call, changes, read, is_unpaid).await? else {
            return Err(Error::PaymentProviderNotReached { partition: partition.number() });
        };
        Ok(v1::ReserveResponse {
            warnings: Vec::from_iter(warnings::refund_deadline_warning(
                self.node.time_zones(),
                &gift,
                payment.as_ref(),
            )),
            gift: Some(convert::gift_to_proto(gift)),
            payment: payment.map(crate::payment::payment_to_proto),
            receipt: Some(receipt),
            replayed: reply.replayed,
        })
    }
}

impl GiftHandler {
    /// Proposes the reservation. Apply recognizes a retry by the hash of the request as it was sent. A retry that is
    /// equal only after normalization has another hash. It is recognized here by comparing it with the stored gift, and
    /// proposed again with the stored hash.
    async fn commit_reservation(&self, leader: LeaderContext<'_>, mut command: gift::Reserve) -> Result<Reply, Error> {
        let admission = NamespaceAdmission::for_namespace(&self.node, leader.replica, leader.namespace).await?;
        // A new gift counts as one trigger against the namespace's quota, and a retry as none.
        let _quota_reservation = admission
            .reserve_quota(|rows| Ok(gift::get(rows, leader.namespace, &command.gift_id)?.is_none().into()))
            .await?;
        let result =
            leader.replica.commit_enum_style_command(leader.namespace, CommandKind::Reserve(command.clone())).await;
        if matches!(&result, Err(Error::BusinessRefused { refusal, .. }) if refusal.reason() == Reason::AlreadyExists)
            && let (Some(gift), Some(payment)) =
                read_gift_and_payment(leader.replica, leader.namespace, &command.gift_id)?
            && matches_stored(&command, &gift, &payment)
        {
            command.reservation_fingerprint = gift.reservation_fingerprint;
            return leader.replica.commit_enum_style_command(leader.namespace, CommandKind::Reserve(command)).await;
        }
        result
    }
}

fn matches_stored(command: &gift::Reserve, gift: &Gift, payment: &Payment) -> bool {
    let paid = (&payment.payment_key, &payment.order_id, payment.amount_won);
    (&command.sender, &command.recipient, &command.message, command.send_at)
        == (&gift.sender, &gift.recipient, &gift.message, gift.send_at)
        && command.product.as_ref().is_some_and(|product| product.id == gift.product().id)
        && command
            .payment
            .as_ref()
            .is_some_and(|requested| (&requested.payment_key, &requested.order_id, requested.amount_won) == paid)
}

fn read_gift_and_payment(
    partition: &Replica,
    namespace: &str,
    id: &str,
) -> Result<(Option<Gift>, Option<Payment>), Error> {
    partition.read_few_rows_local(|rows| Ok((gift::get(rows, namespace, id)?, payment::get(rows, namespace, id)?)))
}

/// Returns the hash of a request as it was sent, by which retries are recognized.
fn request_fingerprint(request: &v1::ReserveRequest) -> u64 {
    let digest = Sha256::digest(request.encode_to_vec());
    u64::from_le_bytes(digest[..8].try_into().expect("8 of 32 bytes"))
}

/// Validates the id of a gift.
pub(crate) fn check_gift_id(v: &mut Violations, id: &str) {
    check_id_with_min_length(v, id, 1);
}

fn check_id_with_min_length(v: &mut Violations, id: &str, min: usize) {
    let allowed = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if !allowed || !(min..=64).contains(&id.len()) {
        let bounds = RangeUnit::RecordIdChars.within(min..=64);
        v.push_unmet("gift_id", Expectation::Within(bounds), format!("expected {bounds}"));
    }
}
