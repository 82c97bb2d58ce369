//! The calls with which recipients open, accept and transfer gifts, and shops redeem them.
//!
//! A recipient has a **link**, a secret URL with a token. Accepting the gift reveals its code. A **terminal** is a
//! shop's device with its own secret. The **nonce** is a signed token that opening a gift returns, and that accepting
//! or transferring it requires. It is derived from `holder_number`, which grows with each new link.

use bytes::Bytes;
use commerce_rules::CommandKind;
use commerce_rules::gift::{self, Gift, GiftSecrets, Party, State};
use commerce_rules::gifticon::Code;
use commerce_rules::product::CodeForm;
use node::call::CallContext;
use node::error::{Error, not_found};
use node::partition::Partition;
use node::replica::routing;
use node::security::api_keys::SHOP_CHARS_MAX;
use node::security::gift_vault::GiftVault;
use node::validate::Violations;
use node::wire::timestamp_to_proto;
use proto::gift::v1;
use rpc::calls::{AnyNodeHandler, LeaderContext, LeaderHandler};
use scheduler::time::Timestamp;

use super::derivation::key_of_gift;
use super::link::{self, LinkToken};
use super::{GiftHandler, convert, people, terminal};
use crate::collisions;
use crate::commands::EnumStyleCommands;
use crate::shop::api_key::{key_if_shop_role, shop_from_key_or_request};
use crate::times::proto_time;

impl LeaderHandler<v1::OpenGiftRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::OpenGiftRequest,
    ) -> Result<v1::OpenGiftResponse, Error> {
        let LeaderContext { replica: partition, namespace, .. } = leader;
        let vault = self.node.require_commerce_vault()?;
        let token = link::parse_token(vault, namespace, &message.token)?;
        let stored = partition.read_linearizable(|rows| {
            let gift = gift::get_by_link_hash(rows, namespace, &token.hash)?;
            Ok((gift, scheduler::read::meta(rows)?.watermark()))
        });
        let (Some(mut gift), now) = stored.await? else { return Err(not_found(partition.number(), "link")) };
        // The gift is in doubt, but the caller has its link, so it was sent. Only this response shows that: the stored
        // state changes when the gift is accepted or transferred.
        if gift.state() == State::SendUnknown && gift.is_unexpired_at(now) {
            gift.state = State::Sent.into();
        }
        let was_transferred = !gift.is_current_link(&token.hash);
        let code = match was_transferred || gift.state() != State::Accepted || !gift.is_unexpired_at(now) {
            true => String::new(),
            false => decrypt_code(vault, namespace, &gift)?,
        };
        let nonce = if was_transferred { String::new() } else { holder_nonce(vault, namespace, &gift) };
        let redemption = gift.events.iter().rev().take_while(|event| event.state() == State::Used).last();
        let used_at = redemption.map(|event| proto_time(event.at));
        let gift = Some(recipient_view_at(gift, now));
        let now = Some(timestamp_to_proto(now));
        Ok(v1::OpenGiftResponse { gift, passed_on: was_transferred, code, nonce, now, used_at })
    }
}

impl LeaderHandler<v1::AcceptGiftRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::AcceptGiftRequest,
    ) -> Result<v1::AcceptGiftResponse, Error> {
        let LeaderContext { replica: partition, namespace, .. } = leader;
        let vault = self.node.require_commerce_vault()?;
        let token = link::parse_token(vault, namespace, &message.token)?;
        let gift = self.read_as_holder(partition, namespace, &token, &message.nonce).await?;
        let accepted = match gift.state() {
            // A duplicate request, such as a double click.
            State::Accepted => gift,
            _ => {
                let command = CommandKind::Accept(gift::Accept { link_hash: token.hash, request_id: Bytes::new() });
                partition.commit_enum_style_command(namespace, command).await?.gift.unwrap_or_default()
            }
        };
        let code = decrypt_code(vault, namespace, &accepted)?;
        let nonce = holder_nonce(vault, namespace, &accepted);
        Ok(v1::AcceptGiftResponse { gift: Some(convert::recipient_view(accepted)), code, nonce })
    }
}

impl LeaderHandler<v1::TransferGiftRequest> for GiftHandler {
    async fn handle_on_leader(
        &self,
        leader: LeaderContext<'_>,
        message: v1::TransferGiftRequest,
    ) -> Result<v1::TransferGiftResponse, Error> {
        let LeaderContext { replica: partition, namespace, .. } = leader;
        let vault = self.node.require_commerce_vault()?;
        let token = link::parse_token(vault, namespace, &message.token)?;
        let to = Violations::run_checks(|v| {
            let to = people::check_and_normalize_party(
                v,
                "to",
                message.to.unwrap_or_default(),
                self.node.time_zones(),
                &self.kakao_address_directory,
            );
            people::check_recipient_phone(v, "to", &to);
            to
        })?;
        let gift = self.read_as_holder(partition, namespace, &token, &message.nonce).await?;
        if have_common_address(&to, gift.recipient()) {
            // The error names the whole person and not an address field. The page recognizes this case by that name.
            return Err(Error::invalid("to", "expected a person other than the gift's current holder"));
        }
        let attempt = |_| {
            let command = CommandKind::Transfer(gift::Transfer {
                link_hash: token.hash.clone(),
                request_id: Bytes::new(),
                to: Some(to.clone()),
                secrets: Some(random_link_and_code(vault, namespace, &gift)),
            });
            partition.commit_enum_style_command(namespace, command)
        };
        let gift = collisions::retry_on_secret_collision(attempt).await?.gift.unwrap_or_default();
        Ok(v1::TransferGiftResponse { gift: Some(convert::recipient_view(gift)) })
    }
}

/// Calls the leader of the shop's partition if the request comes from a terminal, and then the leader of the gift's
/// partition.
impl AnyNodeHandler<v1::RedeemGiftRequest> for GiftHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::RedeemGiftRequest,
        call: CallContext,
    ) -> Result<v1::RedeemGiftResponse, Error> {
        let vault = self.node.require_commerce_vault()?;
        let mut v = Violations::new();
        let request_id = v.parse_request_id("request_id", &message.request_id);
        let shop = shop_from_key_or_request(key_if_shop_role(&self.node, call.api_key_id())?.as_ref(), &message.shop)?;
        let shop = v.check_and_normalize_single_line("shop", &shop, 1..=SHOP_CHARS_MAX);
        let terminal_secret = input::text::fold_lookalikes_and_trim(&message.terminal_secret);
        let code = match crate::codes::parse(&message.code) {
            Ok(code) => code,
            Err(error) => {
                v.push("code", error.to_string());
                return v.into_result(v1::RedeemGiftResponse::default());
            }
        };
        let message = v1::RedeemGiftRequest {
            namespace: namespace.to_owned(),
            code: code.text.clone(),
            shop,
            terminal_secret,
            ..message
        };
        // A forwarded request may carry a node's proof that it has already authenticated the terminal.
        let is_terminal_authenticated = terminal::check_fields_and_proof(&mut v, vault, &message, &code);
        v.into_result(())?;
        let at_terminal = !message.terminal.is_empty();
        // A code of digits is short enough to guess, so it needs a terminal, whose attempts are limited.
        if !at_terminal && code.form == CodeForm::Digits {
            let partition = self.node.partition_of_hash_slot(code.hash_slot).number();
            return Err(Error::BusinessRefused { partition, refusal: business::Refusal::terminal_not_authenticated() });
        }
        match at_terminal && !is_terminal_authenticated {
            true => self.authenticate_terminal_and_redeem(message, namespace, request_id, code, call).await,
            false => self.redeem_code(message, namespace, request_id, code, call).await,
        }
    }
}

impl GiftHandler {
    /// Redeems a code without authenticating a terminal.
    pub(crate) async fn redeem_code(
        &self,
        message: v1::RedeemGiftRequest,
        namespace: &str,
        request_id: Bytes,
        code: Code,
        call: CallContext,
    ) -> Result<v1::RedeemGiftResponse, Error> {
        let vault = self.node.require_commerce_vault()?;
        let partition = self.node.partition_of_hash_slot(code.hash_slot);
        if let Some(response) = self.node.forward_unless_leader(partition, &message, call).await? {
            return Ok(response);
        }
        let hash = link::code_hash(vault, namespace, &code.text);
        let shop = message.shop;
        let terminal = message.terminal;
        let shop_key = key_if_shop_role(&self.node, call.api_key_id())?;
        let command = gift::Redeem { code_hash: hash, request_id, shop, terminal, shop_key };
        // A restore from backup may have lost the recipient's acceptance, which is then repeated first.
        let reply = super::after_restore::redeem_accepting_if_restored(partition, namespace, command).await?;
        Ok(v1::RedeemGiftResponse {
            receipt: Some(convert::commit_receipt(partition.number(), &reply)),
            replayed: reply.replayed,
            gift: reply.gift.map(convert::shop_view),
        })
    }

    /// Returns the gift of a link, if both the link and the nonce belong to its current holder.
    async fn read_as_holder(
        &self,
        partition: &Partition,
        namespace: &str,
        token: &LinkToken,
        nonce: &str,
    ) -> Result<Gift, Error> {
        let stored = partition.read_linearizable(|rows| gift::get_by_link_hash(rows, namespace, &token.hash)).await?;
        let gift = stored.ok_or_else(|| not_found(partition.number(), "link"))?;
        let stale = |what| Error::BusinessRefused {
            partition: partition.number(),
            refusal: business::Refusal::stale_link_or_nonce(what),
        };
        if !gift.is_current_link(&token.hash) {
            return Err(stale("link"));
        }
        if !key_of_gift(self.node.require_commerce_vault()?, &gift).is_valid_signature(
            &signed_parts_of_nonce(namespace, &gift.id, gift.holder_number.to_string().as_str()),
            nonce,
        ) {
            return Err(stale("nonce"));
        }
        Ok(gift)
    }
}

fn have_common_address(one: &Party, other: &Party) -> bool {
    let same = |one: &str, other: &str| !one.is_empty() && one.eq_ignore_ascii_case(other);
    same(&one.phone, &other.phone) || same(&one.kakao, &other.kakao) || same(&one.email, &other.email)
}

/// Returns the recipient's view at `now`. A gift past its expiry is shown as expired even if its expiry trigger has not
/// fired yet.
fn recipient_view_at(gift: Gift, now: Timestamp) -> v1::Gift {
    let expired = gift.state().is_held_by_recipient() && !gift.is_unexpired_at(now);
    let mut view = convert::recipient_view(gift);
    if expired {
        view.state = v1::GiftState::Expired.into();
    }
    view
}

fn decrypt_code(vault: &GiftVault, namespace: &str, gift: &Gift) -> Result<String, Error> {
    let code = gift.secrets.as_ref().and_then(|secrets| secrets.code.as_ref());
    // "code" is the purpose for which the secret was encrypted.
    link::decrypt_secret(vault, "code", namespace, &gift.id, code)
}

fn signed_parts_of_nonce<'a>(namespace: &'a str, gift_id: &'a str, holder_number: &'a str) -> [&'a str; 3] {
    [namespace, gift_id, holder_number]
}

/// Returns the nonce of the gift's current holder. A transfer changes it, so the pages of an earlier holder stop
/// working. A rotation of the gift key does not.
fn holder_nonce(vault: &GiftVault, namespace: &str, gift: &Gift) -> String {
    key_of_gift(vault, gift).signature_of(&signed_parts_of_nonce(namespace, &gift.id, &gift.holder_number.to_string()))
}

/// Generates a random link and code for a gift. Both contain the gift's hash slot.
pub(super) fn random_link_and_code(vault: &GiftVault, namespace: &str, gift: &Gift) -> GiftSecrets {
    let slot = routing::hash_slot(namespace, &gift.id);
    let form = gift.product.as_ref().map_or(CodeForm::Base32, |product| product.code_form());
    let code = crate::codes::generate(form, slot);
    GiftSecrets {
        link: Some(link::encrypt_token(vault, namespace, &gift.id, &link::generate_token(slot))),
        code: Some(link::encrypt_code(vault, namespace, &gift.id, &code)),
    }
}
