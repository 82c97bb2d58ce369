//! Vouchers: shown, used and returned by their codes.

use domain::Answered;
use domain::sale::{self, Answer, Kind, ReturnVoucher, UseVoucher};
use proto::sale::v1;

use super::codes::hash;
use super::convert;
use crate::calls::{At, Lead};
use crate::error::Error;
use crate::product::not_found;
use crate::services::Services;
use crate::validate::Violations;

/// Longest name of a place where vouchers are used, in characters.
const SHOP_CHARS_MAX: usize = 64;

impl Services {
    /// The hash of a code that somebody typed.
    fn voucher_hash(&self, namespace: &str, code: &str) -> Result<bytes::Bytes, Error> {
        let code = crate::codes::read(code)?;
        Ok(hash(&self.gifts()?.vault, namespace, &code.text))
    }

    /// What a voucher is for, and itself.
    fn shown_voucher(&self, at: At<'_>, answer: Answer) -> Result<v1::GetVoucherResponse, Error> {
        let (order, item) = (answer.order.unwrap_or_default(), answer.item.unwrap_or_default());
        let vault = &self.gifts()?.vault;
        let voucher =
            convert::voucher(&order, answer.voucher as usize, at.partition.present(), at.namespace, Some(vault))?;
        Ok(v1::GetVoucherResponse {
            voucher: Some(voucher),
            sale_id: order.sale,
            item_id: item.id,
            item_name: item.name,
        })
    }

    async fn change_voucher(
        &self,
        at: At<'_>,
        kind: Kind,
    ) -> Result<(v1::GetVoucherResponse, v1::Receipt, bool), Error> {
        let Answered { answer, replayed, log_index, time } = self.sale(at, kind).await?;
        let receipt = convert::receipt(at.partition.number(), &Answered { answer: (), replayed, log_index, time });
        Ok((self.shown_voucher(at, answer)?, receipt, replayed))
    }
}

impl Lead<v1::GetVoucherRequest> for Services {
    async fn lead(&self, at: At<'_>, message: v1::GetVoucherRequest) -> Result<v1::GetVoucherResponse, Error> {
        let code = self.voucher_hash(at.namespace, &message.code)?;
        let found = at.partition.find(|rows| sale::voucher(rows, at.namespace, &code)).await?;
        let found = found.ok_or_else(|| not_found(at.partition.number(), "voucher"))?;
        self.shown_voucher(at, found.answer())
    }
}

impl Lead<v1::UseVoucherRequest> for Services {
    async fn lead(&self, at: At<'_>, message: v1::UseVoucherRequest) -> Result<v1::UseVoucherResponse, Error> {
        let mut v = Violations::new();
        let request = v.request_id("request_id", &message.request_id);
        v.require(message.amount_won == 0 || !message.request_id.is_empty(), "request_id", || {
            "expected one with an amount: a repeat would spend more".into()
        });
        let shop = v.name("shop", &message.shop, 0..=SHOP_CHARS_MAX);
        v.finish(())?;
        let code = self.voucher_hash(at.namespace, &message.code)?;
        let command = Kind::UseVoucher(UseVoucher { code, request, shop, amount_won: message.amount_won });
        let (shown, receipt, replayed) = self.change_voucher(at, command).await?;
        let v1::GetVoucherResponse { voucher, sale_id, item_id, item_name } = shown;
        Ok(v1::UseVoucherResponse { voucher, sale_id, item_id, item_name, receipt: Some(receipt), replayed })
    }
}

impl Lead<v1::ReturnVoucherRequest> for Services {
    async fn lead(&self, at: At<'_>, message: v1::ReturnVoucherRequest) -> Result<v1::ReturnVoucherResponse, Error> {
        let mut v = Violations::new();
        let request = v.request_id("use_id", &message.use_id);
        v.finish(())?;
        let code = self.voucher_hash(at.namespace, &message.code)?;
        let (shown, receipt, replayed) =
            self.change_voucher(at, Kind::ReturnVoucher(ReturnVoucher { code, request })).await?;
        let v1::GetVoucherResponse { voucher, sale_id, item_id, item_name } = shown;
        Ok(v1::ReturnVoucherResponse { voucher, sale_id, item_id, item_name, receipt: Some(receipt), replayed })
    }
}
