//! Handles `ReturnVoucher` for the code of a gift: it undoes the gift's redemption. So a shop's cash register can void
//! a purchase with the same call, whether the code was that of a voucher or of a gift.

use business::Reason;
use commerce_rules::gift::{State, UndoRedemption, UndoRedemptionBusiness};
use commerce_rules::product::CodeForm;
use commerce_rules::sale::ReturnVoucher;
use node::error::{Error, not_found};
use proto::sale::v1::{self, VoucherState};
use rpc::calls::LeaderContext;

use super::unknown_use_error;
use crate::gift::code_hash;
use crate::sale::{SaleHandler, convert};
use crate::times::optional_proto_time;

impl SaleHandler {
    /// Applies a return for which no voucher was found to the gift that has this code.
    pub(super) async fn undo_gift_redemption(
        &self,
        leader: LeaderContext<'_>,
        code: &str,
        ReturnVoucher { use_request_id: request, shop_key, .. }: ReturnVoucher,
    ) -> Result<v1::ReturnVoucherResponse, Error> {
        let code = crate::codes::parse_code_field(code)?;
        // A shop's terminal is locked after too many wrong codes, but this call has no such limit. So it must not show
        // a shop whether a guessed numeric code exists. `shop_key` is set if the caller uses a shop's API key.
        let is_guessable = code.form == CodeForm::Digits && shop_key.is_some();
        let unknown_code = Err(not_found(leader.replica.number(), "voucher"));
        let has_redemption_request_id = !request.is_empty();
        let command = UndoRedemption {
            code_hash: code_hash(self.node.require_commerce_vault()?, leader.namespace, &code.text),
            redemption_request_id: request,
            shop_key,
        };
        let outcome =
            match leader.replica.commit_business_command::<UndoRedemptionBusiness>(leader.namespace, command).await {
                Err(Error::BusinessRefused { refusal, .. }) if is_guessable || refusal.reason() == Reason::NotFound => {
                    return unknown_code;
                }
                result => result?,
            };
        let receipt = Some(convert::commit_receipt(leader.replica.number(), &outcome));
        let gift = outcome.answer;
        // The gift has no such redemption yet. The command still succeeded, because a return that arrives before its
        // redemption must be stored, and a rejected command stores nothing.
        if gift.is_use_unknown {
            return if is_guessable { unknown_code } else { Err(unknown_use_error(leader, has_redemption_request_id)) };
        }
        let state = match gift.state() {
            State::Used => VoucherState::Used,
            _ if gift.expires_at <= outcome.decided_at_ms => VoucherState::Expired,
            State::Accepted => VoucherState::Issued,
            _ => VoucherState::Revoked,
        };
        let expires_at = optional_proto_time(gift.expires_at);
        let product = gift.product.unwrap_or_default();
        Ok(v1::ReturnVoucherResponse {
            voucher: Some(v1::Voucher { code: code.text, state: state.into(), expires_at, ..Default::default() }),
            sale_id: String::new(),
            item_id: product.id,
            item_name: product.name,
            receipt,
            replayed: outcome.replayed,
        })
    }
}
