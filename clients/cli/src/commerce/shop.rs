//! `bosingak shop`: manages the shops and terminals that redeem gifts.

use clap::{Args, Subcommand};
use futures::TryStreamExt;
use proto::shop::v1::{
    AddTerminalRequest, GetShopRequest, GetShopResponse, ListShopsRequest, PutShopRequest, RevokeTerminalRequest, Shop,
    Terminal, UnlockTerminalRequest,
};

use crate::common::confirm::Confirm;
use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::output::{Format, remark};
use crate::common::table::{Table, clean, cut};
use crate::common::{json, timestamp};

#[derive(Subcommand)]
pub enum Verb {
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
        /// The maximum number of results; 0 means no limit.
        #[arg(long, default_value_t = 1_000, value_name = "N")]
        limit: usize,
    },
    /// Registers a terminal and prints its secret. The secret is not stored and cannot be shown again.
    AddTerminal(TerminalKey),
    /// Revokes a terminal. Its secret stays invalid even if the terminal is registered again.
    RevokeTerminal {
        #[command(flatten)]
        at: TerminalKey,
        #[command(flatten)]
        confirm: Confirm,
    },
    /// Unlocks a terminal that was locked after ten wrong codes or secrets within an hour.
    ///
    /// A lock also ends by itself after an hour.
    UnlockTerminal(TerminalKey),
}

/// The key of a terminal.
#[derive(Args)]
pub struct TerminalKey {
    /// The id of the shop.
    shop: String,
    /// The id of the terminal, unique in the shop: 1 to 64 characters of `[A-Za-z0-9._-]`.
    terminal: String,
}

pub async fn run(context: &mut Context, verb: Verb) -> Result<u8, Failure> {
    match verb {
        Verb::Put { id, name, expected } => {
            let shop = Some(Shop { id, name, version: 0 });
            let request = PutShopRequest { shop, expected_version: expected, ..Default::default() };
            let shop = context.client.put_shop(request).await?;
            if context.out.is_json() {
                context.out.message(&shop)?;
            } else {
                let (id, name) = (clean(&shop.id), clean(&shop.name));
                context.out.line(&format!("{id} is {name}, version {}", shop.version))?;
            }
        }
        Verb::Get { id } => {
            let found = context.client.get_shop(GetShopRequest { id, ..Default::default() }).await?;
            if context.out.is_json() {
                context.out.message(&found)?;
            } else {
                show(context, &found)?;
            }
        }
        Verb::List { limit } => return list(context, limit).await,
        Verb::AddTerminal(at) => add(context, at).await?,
        Verb::RevokeTerminal { at, confirm } => {
            confirm.ask(&format!("revoking {} of {}", clean(&at.terminal), clean(&at.shop)))?;
            let (shop_id, terminal_id) = (at.shop.clone(), at.terminal.clone());
            let request = RevokeTerminalRequest { shop_id, terminal_id, ..Default::default() };
            let answer = context.client.revoke_terminal(request).await?;
            if context.out.is_json() {
                context.out.message(&answer)?;
            } else {
                let terminal = answer.terminal.unwrap_or_default();
                print_terminal(context, &at, &format!("is revoked since {}", timestamp::show(terminal.revoked)))?;
            }
        }
        Verb::UnlockTerminal(at) => {
            let (shop_id, terminal_id) = (at.shop.clone(), at.terminal.clone());
            let request = UnlockTerminalRequest { shop_id, terminal_id, ..Default::default() };
            let answer = context.client.unlock_terminal(request).await?;
            if context.out.is_json() {
                context.out.message(&answer)?;
            } else {
                print_terminal(context, &at, if answer.replayed { "was not locked" } else { "is unlocked" })?;
            }
        }
    }
    Ok(0)
}

/// Registers a terminal. Only the secret goes to stdout, so that it can be redirected to a file.
async fn add(context: &mut Context, at: TerminalKey) -> Result<(), Failure> {
    let (shop_id, terminal_id) = (at.shop.clone(), at.terminal.clone());
    let request = AddTerminalRequest { shop_id, terminal_id, ..Default::default() };
    let answer = context.client.add_terminal(request).await?;
    if context.out.is_json() {
        return context.out.message(&answer);
    }
    let (shop, terminal) = (clean(&at.shop), clean(&at.terminal));
    remark(
        context.out.format,
        &format!("{terminal} of {shop} is registered. Keep its secret in a private file; it is not shown again:"),
    );
    context.out.line(&clean(&answer.secret))
}

fn print_terminal(context: &mut Context, at: &TerminalKey, what: &str) -> Result<(), Failure> {
    context.out.line(&format!("{} of {} {what}", clean(&at.terminal), clean(&at.shop)))
}

async fn list(context: &mut Context, limit: usize) -> Result<u8, Failure> {
    let page_size = if limit == 0 { 1_000 } else { u32::try_from(limit).unwrap_or(1_000).min(1_000) };
    let limit = if limit == 0 { usize::MAX } else { limit };
    let mut found =
        Box::pin(context.client.list_all_shops(ListShopsRequest { page_size, ..ListShopsRequest::default() }));
    let mut shops: Vec<Shop> = Vec::new();
    let mut cut_off = false;
    while let Some(shop) = found.try_next().await? {
        if shops.len() == limit {
            cut_off = true;
            break;
        }
        shops.push(shop);
    }
    if context.out.format == Format::Table {
        let mut table = Table::new(&["ID", "NAME", "VERSION"]);
        for shop in &shops {
            table.row([shop.id.clone(), cut(&clean(&shop.name), 60), shop.version.to_string()]);
        }
        context.out.table(&table)?;
    } else {
        let values: Result<Vec<_>, _> = shops.iter().map(json::value).collect();
        context.out.list("shops", values?, None)?;
    }
    if cut_off {
        remark(context.out.format, "there are more: --limit 0 for all");
    }
    Ok(0)
}

fn show(context: &mut Context, found: &GetShopResponse) -> Result<(), Failure> {
    let shop = found.shop.clone().unwrap_or_default();
    for (name, text) in [("ID", clean(&shop.id)), ("NAME", clean(&shop.name)), ("VERSION", shop.version.to_string())] {
        context.out.line(&format!("{name:<12} {text}"))?;
    }
    if !found.terminals.is_empty() {
        context.out.line("")?;
        context.out.table(&terminals(&found.terminals))?;
    }
    Ok(())
}

fn terminals(terminals: &[Terminal]) -> Table {
    let mut table = Table::new(&["TERMINAL", "STATE", "WRONG", "ADDED"]);
    for terminal in terminals {
        let state = match (terminal.revoked, terminal.locked_until) {
            (Some(revoked), _) => format!("revoked {}", timestamp::show(Some(revoked))),
            (None, Some(until)) => format!("locked until {}", timestamp::show(Some(until))),
            (None, None) => "in use".to_owned(),
        };
        table.row([terminal.id.clone(), state, terminal.failures.to_string(), timestamp::show(terminal.added)]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locked_and_revoked_terminals_are_marked() {
        let at = |seconds| Some(prost_types::Timestamp { seconds, nanos: 0 });
        let till = |id: &str| Terminal { id: id.into(), added: at(1_802_487_600), ..Terminal::default() };
        let all = [
            till("till-1"),
            Terminal { failures: 10, locked_until: at(1_802_530_800), ..till("till-2") },
            Terminal { revoked: at(1_802_530_800), ..till("till-3") },
        ];
        let expected = "TERMINAL  STATE                              WRONG  ADDED\n\
                        till-1    in use                             0      2027-02-13T03:00:00Z\n\
                        till-2    locked until 2027-02-13T15:00:00Z  10     2027-02-13T03:00:00Z\n\
                        till-3    revoked 2027-02-13T15:00:00Z       0      2027-02-13T03:00:00Z\n";
        assert_eq!(terminals(&all).to_string(), expected);
    }
}
