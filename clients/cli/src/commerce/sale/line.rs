//! `bosingak line`: manages a user's entry in the line (waiting room) of a sale.

use std::time::Duration;

use clap::{Args, Subcommand};
use proto::sale::v1::{EnterLineRequest, GetPlaceRequest, JoinLineRequest, LeaveLineRequest, Line, Place, PlaceState};

use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::table::clean;
use crate::common::{duration, timestamp};

#[derive(Subcommand)]
pub enum Verb {
    /// Adds a user to the line, and prints the token for the user's browser. Joining again keeps the position.
    Join {
        #[command(flatten)]
        key: EntryKey,
        /// Joins the priority queue, which is admitted first.
        #[arg(long)]
        priority: bool,
    },
    /// Shows a user's position in the line.
    Get(EntryKey),
    /// Admits a user who has reached the front of the line.
    Enter(EntryKey),
    /// Removes a user from the line.
    Leave(EntryKey),
}

/// The key of an entry in a line.
#[derive(Args)]
pub struct EntryKey {
    /// The id of the sale.
    sale: String,
    /// The id of the user.
    #[arg(long, value_name = "ID")]
    user: String,
}

pub async fn run(context: &mut Context, verb: Verb) -> Result<u8, Failure> {
    let Context { client, out, .. } = context;
    let place = match verb {
        Verb::Join { key: EntryKey { sale, user }, priority } => {
            let joined =
                client.send(JoinLineRequest { sale_id: sale, user_id: user, priority, ..Default::default() }).await?;
            let place = describe(&joined.place.clone().unwrap_or_default());
            return out.print(&joined, &format!("{place}\ntoken: {}", clean(&joined.token))).map(|()| 0);
        }
        Verb::Get(EntryKey { sale, user }) => {
            client.send(GetPlaceRequest { sale_id: sale, user_id: user, ..Default::default() }).await?.place
        }
        Verb::Enter(EntryKey { sale, user }) => {
            client.send(EnterLineRequest { sale_id: sale, user_id: user, ..Default::default() }).await?.place
        }
        Verb::Leave(EntryKey { sale, user }) => {
            client.send(LeaveLineRequest { sale_id: sale, user_id: user, ..Default::default() }).await?.place
        }
    };
    let place = place.unwrap_or_default();
    out.print(&place, &describe(&place))?;
    Ok(0)
}

fn describe(place: &Place) -> String {
    let what = match place.state() {
        PlaceState::Completed => "has bought, and is out of the line".to_owned(),
        PlaceState::Expired | PlaceState::Unspecified => "is out of the line".to_owned(),
        _ if place.sale_closed => return format!("{} is in the line, and the sale is closed", clean(&place.user_id)),
        PlaceState::Active => format!("can order until {}", timestamp::both(place.ends_at)),
        PlaceState::Waiting if place.may_enter => "may enter now".to_owned(),
        PlaceState::Waiting => {
            let wait = duration::show(Duration::from_secs(place.wait_seconds.into()));
            let again = if place.rejoins > 0 { " again" } else { "" };
            format!("waits{again} at position {}, for about {wait}", place.position)
        }
    };
    let units = if place.free == 1 { "unit is" } else { "units are" };
    format!("{} {what}; {} {units} free, {} held", clean(&place.user_id), place.free, place.held)
}

/// Formats the number of users in a line, by state.
pub(super) fn counts(line: &Line) -> String {
    format!("{} waiting, {} may enter, {} of {} inside", line.waiting, line.offered, line.active, line.active_max)
}
