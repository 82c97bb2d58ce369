//! `bosingak voucher`: what a shop does with the codes that users show.

use std::io::{BufRead, IsTerminal, Write};

use clap::Subcommand;
use proto::sale::v1::{GetVoucherRequest, ReturnVoucherRequest, UseVoucherRequest, Voucher, VoucherState};

use super::order::{state, worth};
use crate::context::Context;
use crate::failure::Failure;
use crate::table::clean;
use crate::{moment, money};

/// What can be done with vouchers. The code is read from standard input: on the command line everybody on this machine could read it.
#[derive(Subcommand)]
pub enum Verb {
    /// Says what a voucher is for and whether it can be used. Changes nothing.
    Get,
    /// Uses a voucher, which can be done once, or spends some of a gift card.
    Use {
        /// Where, as people read it.
        #[arg(long, default_value = "", hide_default_value = true)]
        shop: String,
        /// What is spent of a gift card, in won.
        #[arg(long, value_name = "WON", value_parser = money::parse)]
        amount: Option<u64>,
        /// Your id of the use: the same one again spends nothing. A new one is made unless said.
        #[arg(long)]
        id: Option<String>,
    },
    /// Undoes a use of a voucher, which can be used again then.
    Return {
        /// The id of the use; the newest use unless said. A gift card needs it.
        #[arg(long)]
        id: Option<String>,
    },
}

pub async fn run(context: &mut Context, verb: Verb) -> Result<u8, Failure> {
    let code = code(&mut std::io::stdin().lock())?;
    let (item, voucher) = match verb {
        Verb::Get => {
            let answer = context.client.send(GetVoucherRequest { code, ..Default::default() }).await?;
            if context.out.is_json() {
                return context.out.message(&answer).map(|()| 0);
            }
            (named(answer.item_name, answer.item_id), answer.voucher)
        }
        Verb::Use { shop, amount, id } => {
            let request_id = id.unwrap_or_else(client::new_id);
            let about = format!("use {request_id}");
            let answer = context
                .client
                .send(UseVoucherRequest {
                    code,
                    shop,
                    request_id,
                    amount_won: amount.unwrap_or_default(),
                    ..Default::default()
                })
                .await
                .map_err(|error| if amount.is_some() { Failure::from(error).about(&about) } else { error.into() })?;
            if context.out.is_json() {
                return context.out.message(&answer).map(|()| 0);
            }
            if amount.is_some() {
                context.out.line(&about)?;
            }
            (named(answer.item_name, answer.item_id), answer.voucher)
        }
        Verb::Return { id } => {
            let answer = context
                .client
                .send(ReturnVoucherRequest { code, use_id: id.unwrap_or_default(), ..Default::default() })
                .await?;
            if context.out.is_json() {
                return context.out.message(&answer).map(|()| 0);
            }
            (named(answer.item_name, answer.item_id), answer.voucher)
        }
    };
    context.out.line(&said(&item, &voucher.unwrap_or_default()))?;
    Ok(0)
}

fn named(name: String, id: String) -> String {
    if name.is_empty() { id } else { name }
}

fn said(item: &str, voucher: &Voucher) -> String {
    let times = match voucher.used_at.filter(|_| voucher.state() == VoucherState::Used) {
        Some(at) => format!("at {}", moment::show(Some(at))),
        None => format!("valid until {}", moment::show(voucher.expires_at)),
    };
    let parts: Vec<String> =
        [state(voucher), worth(voucher), times].into_iter().filter(|part| !part.is_empty()).collect();
    format!("{}: {}", clean(item), parts.join(", "))
}

/// The first line, asked for where somebody types it.
fn code(input: &mut impl BufRead) -> Result<String, Failure> {
    if std::io::stdin().is_terminal() {
        let mut stderr = std::io::stderr();
        write!(stderr, "code: ")?;
        stderr.flush()?;
    }
    let mut line = String::new();
    input.read_line(&mut line)?;
    match line.trim() {
        "" => Err(Failure::usage("standard input", "there is no code in it", "echo CODE | bosingak voucher get")),
        code => Ok(code.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_is_the_first_line_of_the_input() {
        assert_eq!(code(&mut &b" 7QK3 M9XA 20BC 5TRW\r\nmore\n"[..]).ok().as_deref(), Some("7QK3 M9XA 20BC 5TRW"));
        assert!(code(&mut &b"\n"[..]).is_err() && code(&mut &b""[..]).is_err());
    }
}
