//! `bosingak order export`: the orders of a sale as CSV for Excel, without the codes of their vouchers.

use futures::TryStreamExt;
use tables::csv_file::{self, lines};
use tables::orders::{HEADER, cells};

use crate::common::Context;
use crate::common::failure::Failure;

pub(super) async fn run(context: &mut Context, sale: &str) -> Result<u8, Failure> {
    // A mistyped sale id must be an error, not an empty file.
    super::get(&context.client, sale).await?;
    context.out.bytes(csv_file::START)?;
    context.out.bytes(&lines([HEADER.map(str::to_owned)])?)?;
    let mut pages = std::pin::pin!(super::order_pages(&context.client, sale));
    while let Some(page) = pages.try_next().await? {
        context.out.bytes(&lines(page.iter().map(cells))?)?;
    }
    Ok(0)
}
