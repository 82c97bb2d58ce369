//! `bosingak shop`: manages the shops and their point-of-sale terminals, which redeem gifts.

use clap::{Args, Subcommand};
use proto::shop::v1::{
    AddTerminalRequest, GetShopRequest, GetShopResponse, ListShopsRequest, PutShopRequest, RevokeTerminalRequest, Shop,
    Terminal, UnlockTerminalRequest,
};

use crate::common::failure::Failure;
use crate::common::output::print_note;
use crate::common::table::{Table, escape_controls, truncate_to_width};
use crate::common::{ConfirmOption, Context, paging, timestamp};

#[derive(Subcommand)]
pub enum ShopSubcommand {
    /// Creates or renames a shop.
    Put {
        /// The id of the shop: 1 to 64 characters of `[A-Za-z0-9._-]`.
        id: String,
        /// The display name, at most 60 characters.
        #[arg(long)]
        name: String,
        /// Fails if the stored version differs from this one.
        #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "VERSION")]
        expected: u64,
    },
    /// Shows a shop with its terminals.
    Get {
        /// The id of the shop.
        id: String,
    },
    /// Lists shops in order of partition and id.
    List {
        #[command(flatten)]
        limit: paging::LimitOption,
    },
    /// Registers a terminal and prints its secret. The secret is not stored and cannot be shown again.
    AddTerminal(ShopAndTerminalId),
    /// Revokes a terminal. Its secret stays invalid even if the terminal is registered again.
    RevokeTerminal {
        #[command(flatten)]
        key: ShopAndTerminalId,
        #[command(flatten)]
        confirm: ConfirmOption,
    },
    /// Unlocks a terminal that was locked after ten wrong codes or secrets within an hour.
    ///
    /// A lock also ends by itself after an hour.
    UnlockTerminal(ShopAndTerminalId),
}

/// The key of a terminal.
#[derive(Args)]
pub struct ShopAndTerminalId {
    /// The id of the shop.
    shop: String,
    /// The id of the terminal, unique in the shop: 1 to 64 characters of `[A-Za-z0-9._-]`.
    terminal: String,
}

impl ShopAndTerminalId {
    fn describe(&self) -> String {
        format!("{} of {}", escape_controls(&self.terminal), escape_controls(&self.shop))
    }
}

/// Runs the subcommand, and returns the exit code.
pub async fn run(context: &mut Context, subcommand: ShopSubcommand) -> Result<u8, Failure> {
    match subcommand {
        ShopSubcommand::Put { id, name, expected } => {
            // The server ignores `version` in a request.
            let shop = Some(Shop { id, name, version: 0 });
            let request = PutShopRequest { shop, expected_version: expected, ..Default::default() };
            let shop = context.client.put_shop(request).await?;
            let id = escape_controls(&shop.id);
            let name = escape_controls(&shop.name);
            context.out.print_json_or_line(&shop, &format!("{id} is {name}, version {}", shop.version))?;
        }
        ShopSubcommand::Get { id } => {
            let details = context.client.get_shop(GetShopRequest { id, ..Default::default() }).await?;
            print_shop(context, &details)?;
        }
        ShopSubcommand::List { limit } => {
            let limit = limit.for_output(&context.out);
            let request = ListShopsRequest { page_size: paging::page_size_for_limit(limit), ..Default::default() };
            let shops = context.client.list_all_shops(request);
            paging::print_stream(&mut context.out, "shops", shops, limit, table).await?;
        }
        ShopSubcommand::AddTerminal(key) => add_terminal(context, key).await?,
        ShopSubcommand::RevokeTerminal { key, confirm } => {
            confirm.require_confirmation(&format!("revoking {}", key.describe()))?;
            let shop_id = key.shop.clone();
            let terminal_id = key.terminal.clone();
            let request = RevokeTerminalRequest { shop_id, terminal_id, ..Default::default() };
            let response = context.client.revoke_terminal(request).await?;
            let since = timestamp::format(response.terminal.as_ref().and_then(|terminal| terminal.revoked));
            context.out.print_json_or_line(&response, &format!("{} is revoked since {since}", key.describe()))?;
        }
        ShopSubcommand::UnlockTerminal(key) => {
            let shop_id = key.shop.clone();
            let terminal_id = key.terminal.clone();
            let request = UnlockTerminalRequest { shop_id, terminal_id, ..Default::default() };
            let response = context.client.unlock_terminal(request).await?;
            // `replayed` means that the call changed nothing.
            let state = if response.replayed { "was not locked" } else { "is unlocked" };
            context.out.print_json_or_line(&response, &format!("{} {state}", key.describe()))?;
        }
    }
    Ok(0)
}

/// Registers a terminal. Only the secret goes to stdout, so that it can be redirected to a file.
async fn add_terminal(context: &mut Context, key: ShopAndTerminalId) -> Result<(), Failure> {
    let shop_id = key.shop.clone();
    let terminal_id = key.terminal.clone();
    let request = AddTerminalRequest { shop_id, terminal_id, ..Default::default() };
    let response = context.client.add_terminal(request).await?;
    let note = format!("{} is registered. Keep its secret in a private file; it is not shown again:", key.describe());
    print_note(context.out.format, &note);
    context.out.print_json_or_line(&response, &escape_controls(&response.secret))
}

fn table(shops: &[Shop]) -> Table {
    let mut table = Table::new(&["ID", "NAME", "VERSION"]);
    for shop in shops {
        table.add_row([shop.id.clone(), truncate_to_width(&escape_controls(&shop.name), 60), shop.version.to_string()]);
    }
    table
}

fn print_shop(context: &mut Context, details: &GetShopResponse) -> Result<(), Failure> {
    if context.out.is_json() {
        return context.out.write_as_json(details);
    }
    let shop = details.shop.clone().unwrap_or_default();
    for (name, text) in [
        ("ID", escape_controls(&shop.id)),
        ("NAME", escape_controls(&shop.name)),
        ("VERSION", shop.version.to_string()),
    ] {
        context.out.write_line(&format!("{name:<12} {text}"))?;
    }
    context.out.append_table_unless_empty(&terminal_table(&details.terminals))
}

fn terminal_table(terminals: &[Terminal]) -> Table {
    let mut table = Table::new(&["TERMINAL", "STATE", "WRONG", "ADDED"]);
    for terminal in terminals {
        let state = match (terminal.revoked, terminal.locked_until) {
            (Some(revoked), _) => format!("revoked {}", timestamp::format(Some(revoked))),
            (None, Some(until)) => format!("locked until {}", timestamp::format(Some(until))),
            (None, None) => "in use".to_owned(),
        };
        // `failures` are the recent wrong codes and secrets that count towards a lock.
        table.add_row([terminal.id.clone(), state, terminal.failures.to_string(), timestamp::format(terminal.added)]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locked_and_revoked_terminals_are_marked() {
        let key = |seconds| Some(prost_types::Timestamp { seconds, nanos: 0 });
        let till = |id: &str| Terminal { id: id.into(), added: key(1_802_487_600), ..Terminal::default() };
        let all = [
            till("till-1"),
            Terminal { failures: 10, locked_until: key(1_802_530_800), ..till("till-2") },
            Terminal { revoked: key(1_802_530_800), ..till("till-3") },
        ];
        let expected = "TERMINAL  STATE                              WRONG  ADDED\n\
                        till-1    in use                             0      2027-02-13T03:00:00Z\n\
                        till-2    locked until 2027-02-13T15:00:00Z  10     2027-02-13T03:00:00Z\n\
                        till-3    revoked 2027-02-13T15:00:00Z       0      2027-02-13T03:00:00Z\n";
        assert_eq!(terminal_table(&all).to_string(), expected);
    }
}
