//! `bosingak order export`: the orders of a sale as CSV for Excel, without the codes of their vouchers.

use futures::TryStreamExt;
use tables::csv_file::{self, encode_rows};
use tables::orders::{HEADER, to_csv_row};

use crate::common::Context;
use crate::common::failure::Failure;

/// Writes the CSV, and returns the exit code.
pub(super) async fn run(context: &mut Context, sale: &str, reason: &str) -> Result<u8, Failure> {
    // A mistyped sale id must be an error, not an empty file.
    super::get_sale(&context.client, sale).await?;
    context.out.write_bytes(csv_file::BYTE_ORDER_MARK)?;
    context.out.write_bytes(&encode_rows([HEADER.map(str::to_owned)])?)?;
    let mut pages = std::pin::pin!(super::order_pages(&context.client, sale, reason));
    while let Some(page) = pages.try_next().await? {
        context.out.write_bytes(&encode_rows(page.iter().map(to_csv_row))?)?;
    }
    Ok(0)
}
