//! `bosingak sale shows`: the dates of a concert with their free seats.

use proto::sale::v1::{ListShowsRequest, PriceClass};

use super::view;
use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::table::{Table, clean, cut};
use crate::common::{duration, money};

pub(super) async fn run(context: &mut Context, sale_id: String, available: bool) -> Result<u8, Failure> {
    let listed = context.client.send(ListShowsRequest { sale_id, available, ..Default::default() }).await?;
    if context.out.is_json() {
        return context.out.message(&listed).map(|()| 0);
    }
    if !listed.title.is_empty() {
        context.out.line(&format!("{}\n", clean(&listed.title)))?;
    }
    let mut table = Table::new(&["SHOW", "STARTS", "FREE", "HELD", "PRICE CLASSES", "DURATION", "DESCRIPTION"]);
    for show in &listed.shows {
        table.row([
            show.id.clone(),
            view::time(show.starts_at, show.starts_at_local.as_ref()),
            show.free.to_string(),
            show.held.to_string(),
            show.classes.iter().map(class).collect::<Vec<_>>().join(", "),
            duration::of_proto(show.duration).map(duration::show).unwrap_or_default(),
            cut(&show.description, 60),
        ]);
    }
    context.out.table(&table).map(|()| 0)
}

fn class(class: &PriceClass) -> String {
    let obstacle = view::obstacle(class.availability()).unwrap_or("off sale");
    let left = if class.on_sale { format!("{} free", class.free) } else { obstacle.to_owned() };
    format!("{} {} ({left})", class.item_id, money::price(class.price_won))
}
