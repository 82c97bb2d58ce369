//! `bosingak gift redeem`: redeems a code at a shop, optionally through an authenticated terminal.

use std::path::{Path, PathBuf};

use clap::Args;
use proto::gift::v1::RedeemGiftRequest;

use super::format_log_position;
use crate::common::failure::Failure;
use crate::common::table::escape_controls;
use crate::common::{Context, money};

/// The environment variable that holds the terminal's secret if no file is given.
const SECRET_VARIABLE: &str = "BOSINGAK_TERMINAL_SECRET";

#[derive(Args)]
pub struct RedeemOptions {
    /// The code, as it was typed or scanned.
    code: String,
    /// The name of the shop. With --terminal, the id of the shop.
    #[arg(long)]
    shop: String,
    /// The id of the shop's terminal, which numeric codes require. Its secret is read from --terminal-secret-file or
    /// BOSINGAK_TERMINAL_SECRET, because other users can see a command line.
    #[arg(long, value_name = "ID")]
    terminal: Option<String>,
    /// File with the secret of the terminal, as `shop add-terminal` printed it.
    #[arg(long, value_name = "FILE", requires = "terminal")]
    terminal_secret_file: Option<PathBuf>,
}

pub async fn run(context: &mut Context, options: RedeemOptions) -> Result<u8, Failure> {
    let terminal_secret = match &options.terminal {
        Some(_) => read_terminal_secret(options.terminal_secret_file.as_deref(), std::env::var(SECRET_VARIABLE).ok())?,
        None => String::new(),
    };
    let request = RedeemGiftRequest {
        code: options.code,
        shop: options.shop,
        terminal: options.terminal.unwrap_or_default(),
        terminal_secret,
        ..RedeemGiftRequest::default()
    };
    let response = context.client.redeem_gift(request).await?;
    let product = response.gift.clone().unwrap_or_default().product.unwrap_or_default();
    let product_name = escape_controls(&format!("{} {}", product.brand, product.name));
    let line =
        format!("{product_name} for {}{}", money::format_won(product.price_won), format_log_position(response.receipt));
    context.out.print_json_or_line(&response, &line)?;
    Ok(0)
}

/// Returns the terminal's secret from the file, or else from the environment variable.
fn read_terminal_secret(file: Option<&Path>, from_environment: Option<String>) -> Result<String, Failure> {
    let usage_error = |argument: &str, message: String| {
        Failure::usage(argument, message, "the secret that `bosingak shop add-terminal SHOP TERMINAL` printed")
    };
    let (argument, text) = match (file, from_environment.filter(|text| !text.is_empty())) {
        (Some(file), _) => {
            let argument = "--terminal-secret-file";
            let content = input::file::read_text(file);
            (argument, content.map_err(|error| usage_error(argument, format!("{}: {error}", file.display())))?)
        }
        (None, Some(text)) => (SECRET_VARIABLE, text),
        (None, None) => {
            let message = format!("its secret is needed too: --terminal-secret-file FILE, or {SECRET_VARIABLE}");
            return Err(usage_error("--terminal", message));
        }
    };
    match input::text::fold_lookalikes_and_trim(&text).as_str() {
        "" => Err(usage_error(argument, "there is no secret in it".to_owned())),
        secret => Ok(secret.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_overrides_the_environment_and_an_empty_secret_is_rejected() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "0123abcd\n").expect("written");
        let of = |file: Option<&Path>, variable: Option<&str>| read_terminal_secret(file, variable.map(str::to_owned));
        assert_eq!(of(Some(file.path()), Some("other")).ok().as_deref(), Some("0123abcd"));
        assert_eq!(of(None, Some(" 0123abcd ")).ok().as_deref(), Some("0123abcd"));
        std::fs::write(file.path(), "\n").expect("written");
        for (file, variable, expected) in [
            (None, None, "--terminal: its secret is needed"),
            (None, Some(""), "--terminal: its secret is needed"),
            (None, Some(" "), "BOSINGAK_TERMINAL_SECRET: there is no secret"),
            (Some(file.path()), Some("other"), "--terminal-secret-file: there is no secret"),
            (Some(Path::new("/nowhere/secret")), None, "--terminal-secret-file: /nowhere/secret: "),
        ] {
            let failure = of(file, variable).expect_err("refused");
            assert!(failure.message().starts_with(expected), "{}", failure.message());
        }
    }
}
