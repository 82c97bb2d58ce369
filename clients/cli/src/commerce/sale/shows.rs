//! `bosingak sale shows`: the performances of a concert with their free seats.

use proto::sale::v1::{ListShowsRequest, PriceClass};

use super::view;
use crate::common::failure::Failure;
use crate::common::table::{Table, escape_controls, truncate_to_width};
use crate::common::{Context, duration, money};

/// Prints the shows, and returns the exit code. With `only_available`, it leaves out those of which nothing can be
/// ordered.
pub(super) async fn run(context: &mut Context, sale_id: String, only_available: bool) -> Result<u8, Failure> {
    let response =
        context.client.send(ListShowsRequest { sale_id, available: only_available, ..Default::default() }).await?;
    if context.out.is_json() {
        return context.out.write_as_json(&response).map(|()| 0);
    }
    if !response.title.is_empty() {
        context.out.write_line(&format!("{}\n", escape_controls(&response.title)))?;
    }
    let mut table = Table::new(&["SHOW", "STARTS", "FREE", "HELD", "PRICE CLASSES", "DURATION", "DESCRIPTION"]);
    for show in &response.shows {
        table.add_row([
            show.id.clone(),
            view::format_absolute_and_relative_time(show.starts_at, show.starts_at_local.as_ref()),
            show.free.to_string(),
            show.held.to_string(),
            show.classes.iter().map(describe_class).collect::<Vec<_>>().join(", "),
            duration::from_proto(show.duration).map(duration::format).unwrap_or_default(),
            truncate_to_width(&show.description, 60),
        ]);
    }
    context.out.write_table(&table).map(|()| 0)
}

fn describe_class(class: &PriceClass) -> String {
    let availability =
        view::unavailable_reason(class.availability()).map_or_else(|| format!("{} free", class.free), str::to_owned);
    format!("{} {} ({availability})", class.item_id, money::format_won(class.price_won))
}
