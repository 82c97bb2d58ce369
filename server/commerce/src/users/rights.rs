//! Restricts a user's requests to that user's own data. A call without a rule here is rejected, regardless of its
//! declaration.

use bytes::Bytes;
use node::error::Error;
use proto::calls::Request;
use proto::gift::v1 as gift;
use proto::notification::v1 as notification;
use proto::sale::v1 as sale;
use proto::user::v1 as user;
use proto::wallet::v1 as wallet;
use rpc::auth::caller::Caller;
use rpc::calls::decode_request;

use super::UserHandler;
use crate::sale::line::readers;

impl UserHandler {
    /// Authorizes the request of a signed-in user, or of an anonymous caller in a public namespace. Returns the request
    /// with the user's id filled in where needed.
    pub(crate) async fn confine(&self, caller: &Caller, method: &str, message: Bytes) -> Result<Bytes, Error> {
        let Caller::User(token) = caller else { return of_anybody(caller, method, message) };
        let (sale_id, order_id) = match method {
            "GetOrder" => decode_request(message.clone()).map(|it: sale::GetOrderRequest| (it.sale_id, it.order_id))?,
            "PayOrder" => decode_request(message.clone()).map(|it: sale::PayOrderRequest| (it.sale_id, it.order_id))?,
            "CancelOrder" => {
                let it: sale::CancelOrderRequest = decode_request(message.clone())?;
                for_services(it.in_full, "in_full")?;
                (it.sale_id, it.order_id)
            }
            "QuoteCancel" => {
                let it: sale::QuoteCancelRequest = decode_request(message.clone())?;
                for_services(it.in_full, "in_full")?;
                (it.sale_id, it.order_id)
            }
            _ => return of_user(caller, &token.text, method, message),
        };
        self.sales.check_buyer(caller, &sale_id, &order_id).await?;
        Ok(message)
    }
}

fn of_user(caller: &Caller, token: &str, method: &str, message: Bytes) -> Result<Bytes, Error> {
    match method {
        "Reserve" => edit(message, |it: &mut gift::ReserveRequest| {
            // Otherwise one payment could be presented for many gifts.
            let is_other =
                it.payment.as_ref().is_some_and(|paid| !paid.order_id.is_empty() && paid.order_id != it.gift_id);
            for_services(is_other, "a payment.order_id other than the id of the gift")?;
            caller.bind_user_id(&mut it.sender.get_or_insert_default().id)
        }),
        "GetGift" => edit(message, |it: &mut gift::GetGiftRequest| caller.bind_user_id(&mut it.sender_id)),
        "ListGifts" => edit(message, |it: &mut gift::ListGiftsRequest| caller.bind_user_id(&mut it.sender_id)),
        "EditGift" => edit(message, |it: &mut gift::EditGiftRequest| caller.bind_user_id(&mut it.sender_id)),
        "CancelGift" => edit(message, |it: &mut gift::CancelGiftRequest| caller.bind_user_id(&mut it.sender_id)),
        "ListNotifications" => {
            edit(message, |it: &mut notification::ListNotificationsRequest| caller.bind_user_id(&mut it.sender_id))
        }
        "PlaceOrder" => edit(message, |it: &mut sale::PlaceOrderRequest| {
            for_services(!it.given_by.is_empty(), "given_by")?;
            caller.bind_user_id(&mut it.user_id)
        }),
        "JoinLine" => edit(message, |it: &mut sale::JoinLineRequest| {
            for_services(it.priority, "priority")?;
            caller.bind_user_id(&mut it.user_id)
        }),
        "ListOrders" => edit(message, |it: &mut sale::ListOrdersRequest| caller.bind_user_id(&mut it.user_id)),
        "ListVouchers" => edit(message, |it: &mut sale::ListVouchersRequest| caller.bind_user_id(&mut it.user_id)),
        "GetPlace" => edit(message, |it: &mut sale::GetPlaceRequest| caller.bind_user_id(&mut it.user_id)),
        "EnterLine" => edit(message, |it: &mut sale::EnterLineRequest| caller.bind_user_id(&mut it.user_id)),
        "LeaveLine" => edit(message, |it: &mut sale::LeaveLineRequest| caller.bind_user_id(&mut it.user_id)),
        "GetWallet" => edit(message, |it: &mut wallet::GetWalletRequest| caller.bind_user_id(&mut it.user_id)),
        "ListMovements" => edit(message, |it: &mut wallet::ListMovementsRequest| caller.bind_user_id(&mut it.user_id)),
        "LogOut" => edit(message, |it: &mut user::LogOutRequest| {
            for_services(!it.token.is_empty() && it.token != token, "the token of another session")?;
            token.clone_into(&mut it.token);
            Ok(())
        }),
        _ => of_anybody(caller, method, message),
    }
}

fn of_anybody(caller: &Caller, method: &str, message: Bytes) -> Result<Bytes, Error> {
    match method {
        "GetProduct" | "ListProducts" | "ListSales" => Ok(message),
        "GetSale" => edit(message, |it: &mut sale::GetSaleRequest| readers::claim(caller, &mut it.user_id)),
        "ListSeats" => edit(message, |it: &mut sale::ListSeatsRequest| readers::claim(caller, &mut it.user_id)),
        "ListShows" => edit(message, |it: &mut sale::ListShowsRequest| readers::claim(caller, &mut it.user_id)),
        "SignUp" => edit(message, |it: &mut user::SignUpRequest| {
            // Reserve logins such as `kakao:4711` for services, so that another user cannot claim one before its owner
            // does.
            for_services(input::text::line(&it.login).contains(':'), "a login with a colon")?;
            for_services(it.without_password, "without_password")
        }),
        "LogIn" => edit(message, |it: &mut user::LogInRequest| for_services(it.without_password, "without_password")),
        _ => Err(Error::Forbidden { why: format!("{method} needs an API key") }),
    }
}

fn edit<R: Request>(message: Bytes, rule: impl FnOnce(&mut R) -> Result<(), Error>) -> Result<Bytes, Error> {
    let mut request = decode_request::<R>(message)?;
    rule(&mut request)?;
    Ok(request.encode_to_vec().into())
}

fn for_services(is_used: bool, what: &str) -> Result<(), Error> {
    if is_used { Err(Error::Forbidden { why: format!("{what} needs a service key") }) } else { Ok(()) }
}
