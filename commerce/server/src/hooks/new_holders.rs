//! Hides the new holder of a transferred gift from its sender, who has not chosen that person. This applies to
//! signed-in users. A caller with an API key is the seller, and sees the holder.

use bytes::Bytes;
use node::error::Error;
use prost::Message;
use proto::calls::Request;
use proto::gift::v1::{CancelGiftRequest, EditGiftRequest, GetGiftRequest, ListGiftsRequest, ReserveRequest};
use proto::notification::v1::{ListNotificationsRequest, News, Notification};

use crate::gift::hide_new_holder;

/// Edits the encoded response to a user's call. A retry of an old change also returns the gift as it is now.
pub(super) fn hide_in_response(method: &str, response: Bytes) -> Result<Bytes, Error> {
    match method {
        ReserveRequest::METHOD => {
            edit::<ReserveRequest>(response, |body| body.gift.iter_mut().for_each(hide_new_holder))
        }
        GetGiftRequest::METHOD => {
            edit::<GetGiftRequest>(response, |body| body.gift.iter_mut().for_each(hide_new_holder))
        }
        EditGiftRequest::METHOD => {
            edit::<EditGiftRequest>(response, |body| body.gift.iter_mut().for_each(hide_new_holder))
        }
        CancelGiftRequest::METHOD => {
            edit::<CancelGiftRequest>(response, |body| body.gift.iter_mut().for_each(hide_new_holder))
        }
        ListGiftsRequest::METHOD => {
            edit::<ListGiftsRequest>(response, |body| body.gifts.iter_mut().for_each(hide_new_holder))
        }
        ListNotificationsRequest::METHOD => {
            edit::<ListNotificationsRequest>(response, |body| body.notifications.iter_mut().for_each(hide_recipient))
        }
        _ => Ok(response),
    }
}

/// Removes the addressee of a notification to any recipient. A masked name and number can still identify a person, and
/// a provider's error may quote the address.
fn hide_recipient(notification: &mut Notification) {
    if matches!(notification.news(), News::Arrived | News::ExpiresSoon | News::Withdrawn) {
        notification.to.clear();
        notification.ways.clear();
        notification.last_error.clear();
    }
}

fn edit<R: Request>(response: Bytes, change: impl FnOnce(&mut R::Response)) -> Result<Bytes, Error> {
    let mut body = R::Response::decode(response).map_err(|error| Error::Internal(error.to_string()))?;
    change(&mut body);
    Ok(body.encode_to_vec().into())
}

#[cfg(test)]
mod tests {
    use proto::gift::v1::{
        CancelGiftResponse, EditGiftResponse, GetGiftResponse, Gift, ListGiftsResponse, Party, ReserveResponse,
    };
    use proto::notification::v1::{ListNotificationsResponse, Way};

    use super::*;

    fn shows_park(method: &str, response: Vec<u8>) -> bool {
        let shown = hide_in_response(method, response.into()).expect("a response");
        String::from_utf8_lossy(&shown).contains("Park")
    }

    #[test]
    fn a_user_sees_the_recipient_only_until_a_transfer() {
        for transferred in [false, true] {
            let recipient = Some(Party { name: "Park".into(), ..Party::default() });
            let gift = || {
                Some(Gift { recipient: recipient.clone(), shop: "Park Cafe".into(), transferred, ..Gift::default() })
            };
            for (method, response) in [
                (ReserveRequest::METHOD, ReserveResponse { gift: gift(), ..Default::default() }.encode_to_vec()),
                (GetGiftRequest::METHOD, GetGiftResponse { gift: gift() }.encode_to_vec()),
                (EditGiftRequest::METHOD, EditGiftResponse { gift: gift(), ..Default::default() }.encode_to_vec()),
                (CancelGiftRequest::METHOD, CancelGiftResponse { gift: gift(), ..Default::default() }.encode_to_vec()),
                (
                    ListGiftsRequest::METHOD,
                    ListGiftsResponse { gifts: Vec::from_iter(gift()), ..Default::default() }.encode_to_vec(),
                ),
            ] {
                assert_eq!(shows_park(method, response), !transferred, "{method}");
            }
        }
    }

    #[test]
    fn a_user_sees_no_addressee_of_a_notification_to_a_recipient() {
        for (news, is_shown) in
            [(News::Sent, true), (News::Arrived, false), (News::ExpiresSoon, false), (News::Withdrawn, false)]
        {
            let notification = Notification {
                news: news.into(),
                to: "Park".into(),
                ways: vec![Way { address: "Park@example.com".into(), ..Way::default() }],
                last_error: "cannot reach Park".into(),
                ..Notification::default()
            };
            let response = ListNotificationsResponse { notifications: vec![notification] }.encode_to_vec();
            assert_eq!(shows_park(ListNotificationsRequest::METHOD, response), is_shown, "{news:?}");
        }
    }
}
