//! Sales, orders and vouchers: one of each.

use std::sync::atomic::{AtomicBool, Ordering};

use proto::sale::v1::sale_service_server::SaleService;
use proto::sale::v1::*;
use tonic::Request;

use super::{Answer, Fake, accepted, ok, refused, timestamp};

/// Whether another caller has changed the sale "contested". That happens just before the first put of it.
static WAS_CHANGED: AtomicBool = AtomicBool::new(false);

fn sale(id: &str) -> Sale {
    let results = Results {
        requests: 3,
        completed: 1,
        repeated: 1,
        refused: [("SOLD_OUT".to_owned(), 1)].into(),
        ..Results::default()
    };
    let item = Item {
        id: "coffee".into(),
        name: "아메리카노 \u{1b}[31m".into(),
        stock: 1,
        sold: 1,
        on_sale: Some(true),
        results: Some(results),
        ..Item::default()
    };
    Sale {
        id: id.into(),
        state: SaleState::Open.into(),
        opens_at: timestamp(1_802_487_600),
        closes_at: timestamp(1_802_530_800),
        items: vec![item, Item { id: "tea".into(), ..Item::default() }],
        version: 2,
        ..Sale::default()
    }
}

fn voucher() -> Option<Voucher> {
    let code = "G1GTKY5TWJDMJ51C".into();
    Some(Voucher {
        code,
        state: VoucherState::Issued.into(),
        expires_at: timestamp(1_802_530_800),
        ..Voucher::default()
    })
}

fn order(id: &str) -> Order {
    Order {
        id: id.into(),
        sale_id: "noon".into(),
        item_id: "coffee".into(),
        user_id: "kim".into(),
        units: 1,
        number: 1,
        vouchers: voucher().into_iter().collect(),
        ..Order::default()
    }
}

fn place(state: PlaceState) -> Option<Place> {
    Some(Place { user_id: "kim".into(), state: state.into(), position: 3, free: 1, ..Place::default() })
}

#[tonic::async_trait]
impl SaleService for Fake {
    async fn put_sale(&self, request: Request<PutSaleRequest>) -> Answer<PutSaleResponse> {
        let PutSaleRequest { sale, expected_version, .. } = request.into_inner();
        let given = sale.unwrap_or_default();
        refused(&given.id)?;
        if given.id == "contested" {
            WAS_CHANGED.store(true, Ordering::Relaxed);
        }
        if given.id == "busy" || (given.id == "contested" && expected_version == 2) {
            refused("moved")?;
        }
        ok(PutSaleResponse { sale: Some(Sale { version: 3, ..given }) })
    }

    async fn open_sale(&self, request: Request<OpenSaleRequest>) -> Answer<OpenSaleResponse> {
        ok(OpenSaleResponse { sale: Some(Sale { version: 4, ..sale(&request.into_inner().sale_id) }) })
    }

    async fn close_sale(&self, request: Request<CloseSaleRequest>) -> Answer<CloseSaleResponse> {
        let state = SaleState::Closed.into();
        ok(CloseSaleResponse { sale: Some(Sale { state, ..sale(&request.into_inner().sale_id) }) })
    }

    async fn get_sale(&self, request: Request<GetSaleRequest>) -> Answer<GetSaleResponse> {
        let id = accepted(request.into_inner().sale_id)?;
        if id == "contested" && WAS_CHANGED.load(Ordering::Relaxed) {
            return ok(GetSaleResponse { sale: Some(Sale { version: 3, title: "theirs".into(), ..sale(&id) }) });
        }
        ok(GetSaleResponse { sale: Some(sale(&id)) })
    }

    async fn list_sales(&self, request: Request<ListSalesRequest>) -> Answer<ListSalesResponse> {
        let first = request.into_inner().page_token.is_empty();
        let (id, next_page_token) = if first { ("noon", "more".to_owned()) } else { ("spring", String::new()) };
        ok(ListSalesResponse { sales: vec![sale(id)], next_page_token })
    }

    async fn place_order(&self, request: Request<PlaceOrderRequest>) -> Answer<PlaceOrderResponse> {
        let id = accepted(request.into_inner().id)?;
        ok(PlaceOrderResponse { order: Some(order(&id)), ..PlaceOrderResponse::default() })
    }

    async fn pay_order(&self, request: Request<PayOrderRequest>) -> Answer<PayOrderResponse> {
        let request = request.into_inner();
        if request.payment_key == "slow" {
            let order = Order { state: OrderState::Pending.into(), ..order(&request.order_id) };
            return ok(PayOrderResponse { order: Some(order), ..PayOrderResponse::default() });
        }
        let is_paid = request.amount_won == 4_500;
        let state = if is_paid { OrderState::Completed } else { OrderState::Failed };
        let what = if is_paid { "paid" } else { "not paid: \u{1b}[31mREJECT" };
        let event = OrderEvent { at: timestamp(1_802_487_600), state: state.into(), what: what.into() };
        let order = Order { state: state.into(), events: vec![event], ..order(&request.order_id) };
        ok(PayOrderResponse { order: Some(order), ..PayOrderResponse::default() })
    }

    async fn cancel_order(&self, request: Request<CancelOrderRequest>) -> Answer<CancelOrderResponse> {
        let state = OrderState::Cancelled.into();
        ok(CancelOrderResponse { order: Some(Order { state, ..order(&request.into_inner().order_id) }) })
    }

    async fn get_order(&self, request: Request<GetOrderRequest>) -> Answer<GetOrderResponse> {
        ok(GetOrderResponse { order: Some(order(&request.into_inner().order_id)) })
    }

    async fn list_orders(&self, request: Request<ListOrdersRequest>) -> Answer<ListOrdersResponse> {
        let first = request.into_inner().page_token.is_empty();
        let (id, next_page_token) = if first { ("order-1", "more".to_owned()) } else { ("order-2", String::new()) };
        ok(ListOrdersResponse { orders: vec![order(id)], next_page_token })
    }

    async fn watch_order(
        &self,
        _: Request<WatchOrderRequest>,
    ) -> Answer<tonic::codegen::BoxStream<WatchOrderResponse>> {
        let order = Some(Order { state: OrderState::Completed.into(), ..order("order-1") });
        ok(Box::pin(futures::stream::iter([Ok(WatchOrderResponse { order })])))
    }

    async fn list_seats(&self, _: Request<ListSeatsRequest>) -> Answer<ListSeatsResponse> {
        let blocks = vec![SeatBlock { section: "A".into(), rows: 2, seats_per_row: 2, first_row: 1 }];
        ok(ListSeatsResponse { blocks, seats: ".hs.".into(), etag: "1".into(), ..Default::default() })
    }

    async fn list_shows(&self, _: Request<ListShowsRequest>) -> Answer<ListShowsResponse> {
        let show = Show { id: "sat".into(), classes: vec![PriceClass::default()], ..Show::default() };
        ok(ListShowsResponse { title: "Tour \u{1b}[31m".into(), shows: vec![show] })
    }

    async fn quote_cancel(&self, _: Request<QuoteCancelRequest>) -> Answer<QuoteCancelResponse> {
        ok(QuoteCancelResponse { refund_won: 4_000, fee_won: 500, vouchers: vec![1], ..Default::default() })
    }

    async fn refund_order(&self, request: Request<RefundOrderRequest>) -> Answer<RefundOrderResponse> {
        let request = request.into_inner();
        ok(RefundOrderResponse { order: Some(Order { refund_won: request.amount_won, ..order(&request.order_id) }) })
    }

    async fn extend_voucher(&self, request: Request<ExtendVoucherRequest>) -> Answer<ExtendVoucherResponse> {
        let extended = voucher().map(|voucher| Voucher { expires_at: timestamp(1_830_265_200), ..voucher });
        let vouchers = extended.into_iter().collect();
        ok(ExtendVoucherResponse { order: Some(Order { vouchers, ..order(&request.into_inner().order_id) }) })
    }

    async fn reissue_voucher(&self, request: Request<ReissueVoucherRequest>) -> Answer<ReissueVoucherResponse> {
        let ReissueVoucherRequest { order_id, user_id: holder_id, .. } = request.into_inner();
        let passed = voucher().map(|voucher| Voucher { holder_id, code: String::new(), ..voucher });
        ok(ReissueVoucherResponse { order: Some(Order { vouchers: passed.into_iter().collect(), ..order(&order_id) }) })
    }

    async fn list_voucher_uses(&self, request: Request<ListVoucherUsesRequest>) -> Answer<ListVoucherUsesResponse> {
        let first = request.into_inner().page_token.is_empty();
        let (number, next_page_token) = if first { (2, "more".to_owned()) } else { (1, String::new()) };
        let uses = vec![VoucherUse { number, shop: "종로점 \u{1b}[31m".into(), ..VoucherUse::default() }];
        ok(ListVoucherUsesResponse { uses, next_page_token })
    }

    async fn list_vouchers(&self, _: Request<ListVouchersRequest>) -> Answer<ListVouchersResponse> {
        let one =
            UserVoucher { voucher: voucher(), item_name: "아메리카노 \u{1b}[31m".into(), ..Default::default() };
        ok(ListVouchersResponse { vouchers: vec![one], next_page_token: String::new() })
    }

    async fn join_line(&self, _: Request<JoinLineRequest>) -> Answer<JoinLineResponse> {
        ok(JoinLineResponse { place: place(PlaceState::Waiting), token: "token".into(), replayed: false })
    }

    async fn get_place(&self, _: Request<GetPlaceRequest>) -> Answer<GetPlaceResponse> {
        ok(GetPlaceResponse { place: place(PlaceState::Waiting) })
    }

    async fn enter_line(&self, _: Request<EnterLineRequest>) -> Answer<EnterLineResponse> {
        ok(EnterLineResponse { place: place(PlaceState::Active) })
    }

    async fn leave_line(&self, _: Request<LeaveLineRequest>) -> Answer<LeaveLineResponse> {
        ok(LeaveLineResponse { place: place(PlaceState::Expired) })
    }

    async fn get_voucher(&self, _: Request<GetVoucherRequest>) -> Answer<GetVoucherResponse> {
        ok(GetVoucherResponse { voucher: voucher(), item_id: "coffee".into(), ..GetVoucherResponse::default() })
    }

    async fn use_voucher(&self, _: Request<UseVoucherRequest>) -> Answer<UseVoucherResponse> {
        let voucher = voucher().map(|voucher| Voucher { state: VoucherState::Used.into(), ..voucher });
        ok(UseVoucherResponse { voucher, item_id: "coffee".into(), ..UseVoucherResponse::default() })
    }

    async fn return_voucher(&self, _: Request<ReturnVoucherRequest>) -> Answer<ReturnVoucherResponse> {
        ok(ReturnVoucherResponse {
            voucher: voucher(),
            item_id: "returned-coffee".into(),
            ..ReturnVoucherResponse::default()
        })
    }
}
