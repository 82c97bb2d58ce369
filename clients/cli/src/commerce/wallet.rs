//! `bosingak wallet`: manages the prepaid balances of users. A charge is a top-up, and a movement is any change of a
//! balance.

use clap::{Args, Subcommand};
use proto::wallet::v1::{
    ChargeWalletRequest, DebitWalletRequest, GetWalletRequest, ListMovementsRequest, Movement, Wallet,
};

use crate::common::failure::Failure;
use crate::common::operation_id::{RequestIdOption, warn_of_reused_id};
use crate::common::table::{Table, escape_controls};
use crate::common::{ConfirmOption, Context, money, paging, timestamp};

#[derive(Subcommand)]
pub enum WalletSubcommand {
    /// Adds money that the user has paid to you to a wallet.
    Charge {
        /// The user id.
        user: String,
        /// The amount in won.
        #[arg(long, value_name = "WON", value_parser = money::parse)]
        amount: u64,
        #[command(flatten)]
        id: RequestIdOption,
    },
    /// Shows the balance and the latest movements of a wallet.
    Get {
        /// The user id.
        user: String,
    },
    /// Lists the movements of a wallet, the newest first.
    Movements {
        /// The user id.
        user: String,
        #[command(flatten)]
        limit: paging::LimitOption,
    },
    /// Takes money out of a wallet to undo a mistaken top-up.
    Debit(DebitOptions),
    /// Records a payout to the user and reduces the balance. You transfer the real money yourself.
    Payout(DebitOptions),
}

/// The options of `wallet debit` and `wallet payout`.
#[derive(Args, Debug)]
pub struct DebitOptions {
    /// The user id.
    user: String,
    /// The amount in won, at most the balance.
    #[arg(long, value_name = "WON", value_parser = money::parse)]
    amount: u64,
    /// The reason, for the audit log: at most 200 characters without personal data.
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Your name, for the audit log.
    #[arg(long, value_name = "NAME")]
    operator: Option<String>,
    #[command(flatten)]
    id: RequestIdOption,
    #[command(flatten)]
    confirm: ConfirmOption,
}

/// Runs a subcommand, and returns the exit code.
pub async fn run(context: &mut Context, subcommand: WalletSubcommand) -> Result<u8, Failure> {
    let wallet = match subcommand {
        WalletSubcommand::Charge { user, amount, id } => {
            let request = ChargeWalletRequest {
                user_id: user,
                charge_id: id.request_id.clone(),
                amount_won: amount,
                ..Default::default()
            };
            let response = context.client.send(request).await?;
            if response.replayed {
                // "added" is what the first request with this id did.
                warn_of_reused_id(context.out.format, &id.request_id, "added");
            }
            response.wallet
        }
        WalletSubcommand::Get { user } => {
            context.client.send(GetWalletRequest { user_id: user, ..Default::default() }).await?.wallet
        }
        WalletSubcommand::Movements { user, limit } => return list_movements(context, user, limit).await,
        // The last argument is `is_payout`.
        WalletSubcommand::Debit(options) => debit(context, options, false).await?,
        WalletSubcommand::Payout(options) => debit(context, options, true).await?,
    };
    let wallet = wallet.unwrap_or_default();
    context.out.print_json_or_line(
        &wallet,
        &format!("{} has {}", escape_controls(&wallet.user_id), money::format_won(wallet.balance_won)),
    )?;
    if !context.out.is_json() {
        context.out.append_table_unless_empty(&table(&wallet.movements))?;
    }
    Ok(0)
}

async fn debit(context: &mut Context, options: DebitOptions, is_payout: bool) -> Result<Option<Wallet>, Failure> {
    let DebitOptions { user: user_id, amount: amount_won, reason, operator, id, confirm } = options;
    confirm.require_confirmation(&format!(
        "debiting {} from the wallet of {}",
        money::format_won(amount_won),
        escape_controls(&user_id)
    ))?;
    let request_id = id.request_id.clone();
    let operator = operator.unwrap_or_default();
    let request = DebitWalletRequest {
        user_id,
        amount_won,
        payout: is_payout,
        reason,
        operator,
        request_id,
        ..Default::default()
    };
    let response = context.client.send(request).await?;
    if response.replayed {
        warn_of_reused_id(context.out.format, &id.request_id, "debited");
    }
    Ok(response.wallet)
}

async fn list_movements(context: &mut Context, user_id: String, limit: paging::LimitOption) -> Result<u8, Failure> {
    let limit = limit.for_output(&context.out);
    let request = ListMovementsRequest { user_id, page_size: 1_000, ..Default::default() };
    let listing = paging::collect_pages(limit, async |_, page_token| {
        let page = context.client.send(ListMovementsRequest { page_token, ..request.clone() }).await?;
        Ok((page.movements, page.next_page_token))
    });
    let (movements, is_truncated) = listing.await?;
    context.out.print_json_or_table("movements", &movements, table)?;
    paging::warn_if_truncated(&context.out, is_truncated);
    Ok(0)
}

fn table(movements: &[Movement]) -> Table {
    let mut table = Table::new(&["AT", "WHAT", "FOR", "AMOUNT", "BALANCE"]);
    for movement in movements {
        let kind = movement.kind().as_str_name().trim_start_matches("MOVEMENT_KIND_").to_lowercase();
        table.add_row([
            timestamp::format(movement.at),
            kind,
            // The id of the charge, order or debit.
            movement.reference.clone(),
            money::format_won(movement.amount_won),
            money::format_won(movement.balance_won),
        ]);
    }
    table
}
