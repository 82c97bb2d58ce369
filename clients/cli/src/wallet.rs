//! `bosingak wallet`: prepaid money of users.

use clap::Subcommand;
use proto::wallet::v1::{ChargeWalletRequest, GetWalletRequest};

use crate::context::Context;
use crate::failure::Failure;
use crate::table::{Table, clean};
use crate::{moment, money};

/// What can be done with wallets.
#[derive(Subcommand)]
pub enum Verb {
    /// Adds money that the user has paid to you.
    Charge {
        /// Whose wallet.
        user: String,
        /// How much, in won.
        #[arg(long, value_name = "WON", value_parser = money::parse)]
        amount: u64,
        /// Your id of the charge: the same one again adds nothing. A new one is made unless said.
        #[arg(long)]
        id: Option<String>,
    },
    /// Shows the balance and the newest movements.
    Get {
        /// Whose wallet.
        user: String,
    },
}

pub async fn run(context: &mut Context, verb: Verb) -> Result<u8, Failure> {
    let wallet = match verb {
        Verb::Charge { user, amount, id } => {
            let charge_id = id.unwrap_or_else(client::new_id);
            let about = format!("charge {charge_id}");
            let request = ChargeWalletRequest { user_id: user, charge_id, amount_won: amount, ..Default::default() };
            // With its id it can be repeated safely.
            context.client.send(request).await.map_err(|error| Failure::from(error).about(&about))?.wallet
        }
        Verb::Get { user } => {
            context.client.send(GetWalletRequest { user_id: user, ..Default::default() }).await?.wallet
        }
    };
    let wallet = wallet.unwrap_or_default();
    if context.out.is_json() {
        return context.out.message(&wallet).map(|()| 0);
    }
    context.out.line(&format!("{} has {}", clean(&wallet.user_id), money::price(wallet.balance_won)))?;
    if !wallet.movements.is_empty() {
        let mut table = Table::new(&["AT", "WHAT", "FOR", "AMOUNT", "BALANCE"]);
        for one in &wallet.movements {
            let what = one.kind().as_str_name().trim_start_matches("MOVEMENT_KIND_").to_lowercase();
            table.row([
                moment::show(one.at),
                what,
                one.reference.clone(),
                money::price(one.amount_won),
                money::price(one.balance_won),
            ]);
        }
        context.out.line("")?;
        context.out.table(&table)?;
    }
    Ok(0)
}
