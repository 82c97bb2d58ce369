//! One wallet.

use proto::wallet::v1::wallet_service_server::WalletService;
use proto::wallet::v1::*;
use tonic::Request;

use super::{Answer, Fake, ok};

fn wallet(balance_won: u64) -> Option<Wallet> {
    let movements = vec![Movement { reference: "top-up\u{1b}[31m".into(), ..Movement::default() }];
    Some(Wallet { user_id: "kim".into(), balance_won, movements })
}

#[tonic::async_trait]
impl WalletService for Fake {
    async fn charge_wallet(&self, request: Request<ChargeWalletRequest>) -> Answer<ChargeWalletResponse> {
        ok(ChargeWalletResponse { wallet: wallet(request.into_inner().amount_won), replayed: false })
    }

    async fn get_wallet(&self, _: Request<GetWalletRequest>) -> Answer<GetWalletResponse> {
        ok(GetWalletResponse { wallet: wallet(500) })
    }

    async fn list_movements(&self, request: Request<ListMovementsRequest>) -> Answer<ListMovementsResponse> {
        let next_page_token = if request.into_inner().page_token.is_empty() { "more" } else { "" }.to_owned();
        ok(ListMovementsResponse { movements: wallet(0).unwrap_or_default().movements, next_page_token })
    }

    async fn debit_wallet(&self, request: Request<DebitWalletRequest>) -> Answer<DebitWalletResponse> {
        let given = request.into_inner();
        let is_whole = !given.request_id.is_empty() && given.payout == (given.reason == "account closed");
        ok(DebitWalletResponse { wallet: wallet(500 - given.amount_won).filter(|_| is_whole), replayed: false })
    }
}
