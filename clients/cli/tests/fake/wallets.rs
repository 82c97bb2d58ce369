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
}
