//! `bosingak sale shows`: the dates of a concert with their free seats.

use proto::sale::v1::{ListShowsRequest, PriceClass};

use super::view;
use crate::common::failure::Failure;
use crate::common::table::{Table, sanitize, truncate};
use crate::common::{Context, duration, money};

pub(super) async fn run(context: &mut Context, sale_id: String, available: bool) -> Result<u8, Failure> {
    let response = context.client.send(ListShowsRequest { sale_id, available, ..Default::default() }).await?;
    if context.out.is_json() {
        return context.out.message(&response).map(|()| 0);
    }
    if !response.title.is_empty() {
        context.out.line(&format!("{}\n", sanitize(&response.title)))?;
    }
    let mut table = Table::new(&["SHOW", "STARTS", "FREE", "HELD", "PRICE CLASSES", "DURATION", "DESCRIPTION"]);
    for show in &response.shows {
        table.row([
            show.id.clone(),
            view::format_time(show.starts_at, show.starts_at_local.as_ref()),
            show.free.to_string(),
            show.held.to_string(),
            show.classes.iter().map(describe_class).collect::<Vec<_>>().join(", "),
            duration::from_proto(show.duration).map(duration::show).unwrap_or_default(),
            truncate(&show.description, 60),
        ]);
    }
    context.out.table(&table).map(|()| 0)
}

fn describe_class(class: &PriceClass) -> String {
    let obstacle = view::unavailable_reason(class.availability()).unwrap_or("off sale");
    let availability = if class.on_sale { format!("{} free", class.free) } else { obstacle.to_owned() };
    format!("{} {} ({availability})", class.item_id, money::price(class.price_won))
}
