//! `bosingak line`: manages a user's entry in the line (waiting room) of a sale.

use std::time::Duration;

use clap::{Args, Subcommand};
use proto::sale::v1::{EnterLineRequest, GetPlaceRequest, JoinLineRequest, LeaveLineRequest, Line, Place, PlaceState};

use crate::common::failure::Failure;
use crate::common::table::escape_controls;
use crate::common::{Context, duration, timestamp};

#[derive(Subcommand)]
pub enum LineSubcommand {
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

/// Runs the subcommand, and returns the exit code.
pub async fn run(context: &mut Context, subcommand: LineSubcommand) -> Result<u8, Failure> {
    let Context { client, out, .. } = context;
    let entry = match subcommand {
        LineSubcommand::Join { key: EntryKey { sale, user }, priority } => {
            let joined =
                client.send(JoinLineRequest { sale_id: sale, user_id: user, priority, ..Default::default() }).await?;
            let entry = describe(&joined.place.clone().unwrap_or_default());
            return out
                .print_json_or_line(&joined, &format!("{entry}\ntoken: {}", escape_controls(&joined.token)))
                .map(|()| 0);
        }
        LineSubcommand::Get(EntryKey { sale, user }) => {
            client.send(GetPlaceRequest { sale_id: sale, user_id: user, ..Default::default() }).await?.place
        }
        LineSubcommand::Enter(EntryKey { sale, user }) => {
            client.send(EnterLineRequest { sale_id: sale, user_id: user, ..Default::default() }).await?.place
        }
        LineSubcommand::Leave(EntryKey { sale, user }) => {
            client.send(LeaveLineRequest { sale_id: sale, user_id: user, ..Default::default() }).await?.place
        }
    };
    let entry = entry.unwrap_or_default();
    out.print_json_or_line(&entry, &describe(&entry))?;
    Ok(0)
}

/// Describes a user's entry in the line, and the sale's stock. Held units are reserved for pending orders.
fn describe(entry: &Place) -> String {
    let status = match entry.state() {
        PlaceState::Completed => "has bought, and is out of the line".to_owned(),
        PlaceState::Expired | PlaceState::Unspecified => "is out of the line".to_owned(),
        _ if entry.sale_closed => {
            return format!("{} is in the line, and the sale is closed", escape_controls(&entry.user_id));
        }
        PlaceState::Active => format!("can order until {}", timestamp::format_with_relative(entry.ends_at)),
        PlaceState::Waiting if entry.may_enter => "may enter now".to_owned(),
        PlaceState::Waiting => {
            let wait = duration::format(Duration::from_secs(entry.wait_seconds.into()));
            // A user rejoins at the end of the line when the time to order has expired.
            let again = if entry.rejoins > 0 { " again" } else { "" };
            format!("waits{again} at position {}, for about {wait}", entry.position)
        }
    };
    let units = if entry.free == 1 { "unit is" } else { "units are" };
    format!("{} {status}; {} {units} free, {} held", escape_controls(&entry.user_id), entry.free, entry.held)
}

/// Formats the number of users in a line, by state: `offered` users may enter, and `active` ones have entered and can
/// order.
pub(super) fn format_user_counts(line: &Line) -> String {
    format!("{} waiting, {} may enter, {} of {} inside", line.waiting, line.offered, line.active, line.active_max)
}
