//! The calls of customer support: find gifts by a phone number, resend a link, and refund a gift that was sent.

use std::fmt;

use domain::Answered;
use domain::gift::{self, Support, SupportCommand, SupportKind};
use node::call::Call;
use node::error::Error;
use node::validate::Violations;
use node::wire::moment;
use proto::gift::v1;
use rpc::calls::{Anywhere, At, Lead};
use rpc::pagination::{self, List, Rows, Source};
use scheduler::store::StoreError;
use scheduler::time::Timestamp;

use super::manage::check_id;
use super::person::phone_to_search;
use super::{GiftHandler, convert};

impl Anywhere<v1::FindGiftsRequest> for GiftHandler {
    async fn anywhere(
        &self,
        namespace: &str,
        message: v1::FindGiftsRequest,
        call: Call,
    ) -> Result<v1::FindGiftsResponse, Error> {
        // The error must not quote the input.
        let phone = phone_to_search(&message.phone)
            .ok_or_else(|| Error::invalid("phone", "expected a Korean number, or one with + and its country code"))?;
        let list = OfPhone { namespace: namespace.to_owned(), phone };
        let (gifts, next_page_token) =
            pagination::list(&self.node, list, None, call, message.page_size, &message.page_token).await?;
        Ok(v1::FindGiftsResponse { gifts, next_page_token })
    }
}

/// The gifts whose sender or recipient has a phone number.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub(super) struct OfPhone {
    #[prost(string, tag = "1")]
    namespace: String,
    /// In E.164.
    #[prost(string, tag = "2")]
    phone: String,
}

/// Leaves out the number, so that it cannot reach a log.
impl fmt::Debug for OfPhone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OfPhone").field("namespace", &self.namespace).finish_non_exhaustive()
    }
}

impl List for OfPhone {
    const NAME: &'static str = "gifts.find";
    type Item = v1::Gift;

    fn read(&self, from: Source<'_>, after: &str, most: usize) -> Result<Rows<v1::Gift>, StoreError> {
        let found = gift::list_of_phone(from.rows, &self.namespace, &self.phone, after, most)?;
        Ok(found.into_iter().map(|(id, gift)| (id, gift.map(convert::shown))).collect())
    }
}

impl Lead<v1::ResendGiftRequest> for GiftHandler {
    async fn lead(&self, at: At<'_>, message: v1::ResendGiftRequest) -> Result<v1::ResendGiftResponse, Error> {
        let command = command(SupportKind::Resend(()), message.gift_id, &message.request_id)?;
        let (gift, receipt, replayed) = commit(at, command).await?;
        Ok(v1::ResendGiftResponse { gift: Some(gift), receipt: Some(receipt), replayed })
    }
}

impl Lead<v1::RefundGiftRequest> for GiftHandler {
    async fn lead(&self, at: At<'_>, message: v1::RefundGiftRequest) -> Result<v1::RefundGiftResponse, Error> {
        let command = command(SupportKind::Refund(()), message.gift_id, &message.request_id)?;
        let command = SupportCommand { expected_version: message.expected_version, ..command };
        let (gift, receipt, replayed) = commit(at, command).await?;
        Ok(v1::RefundGiftResponse { gift: Some(gift), receipt: Some(receipt), replayed })
    }
}

fn command(kind: SupportKind, gift: String, request_id: &str) -> Result<SupportCommand, Error> {
    check_id(&gift)?;
    let request = Violations::check(|v| v.request_id("request_id", request_id))?;
    Ok(SupportCommand { gift, request, expected_version: 0, kind: Some(kind) })
}

/// Returns the gift, the receipt, and whether the request was a duplicate.
async fn commit(at: At<'_>, command: SupportCommand) -> Result<(v1::Gift, v1::GiftReceipt, bool), Error> {
    let Answered { answer, replayed, log_index, time } =
        at.partition.commit_as::<Support>(at.namespace, command).await?;
    let decided = Some(moment(Timestamp::from_millis(time)));
    Ok((convert::shown(answer), v1::GiftReceipt { partition: at.partition.number(), log_index, decided }, replayed))
}
