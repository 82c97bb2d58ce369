//! `bosingak line`: a user's place in the waiting line of a sale.

use std::time::Duration;

use clap::{Args, Subcommand};
use proto::sale::v1::{EnterLineRequest, GetPlaceRequest, JoinLineRequest, LeaveLineRequest, Line, Place, PlaceState};

use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::table::clean;
use crate::common::{duration, timestamp};

/// What can be done in a line.
#[derive(Subcommand)]
pub enum Verb {
    /// Puts a user into the line, and prints the token for the user's browser. A user who is in it keeps the place.
    Join {
        #[command(flatten)]
        whose: Whose,
        /// Into the queue that is admitted first.
        #[arg(long)]
        priority: bool,
    },
    /// Shows a user's position.
    Get(Whose),
    /// Lets a user in whose turn has come.
    Enter(Whose),
    /// Gives a user's place up.
    Leave(Whose),
}

/// Which place.
#[derive(Args)]
pub struct Whose {
    /// Of which sale.
    sale: String,
    /// Of which user.
    #[arg(long, value_name = "ID")]
    user: String,
}

pub async fn run(context: &mut Context, verb: Verb) -> Result<u8, Failure> {
    let Context { client, out, .. } = context;
    let place = match verb {
        Verb::Join { whose: Whose { sale, user }, priority } => {
            let joined =
                client.send(JoinLineRequest { sale_id: sale, user_id: user, priority, ..Default::default() }).await?;
            if out.is_json() {
                return out.message(&joined).map(|()| 0);
            }
            return out
                .line(&format!("{}\ntoken: {}", said(&joined.place.unwrap_or_default()), clean(&joined.token)))
                .map(|()| 0);
        }
        Verb::Get(Whose { sale, user }) => {
            client.send(GetPlaceRequest { sale_id: sale, user_id: user, ..Default::default() }).await?.place
        }
        Verb::Enter(Whose { sale, user }) => {
            client.send(EnterLineRequest { sale_id: sale, user_id: user, ..Default::default() }).await?.place
        }
        Verb::Leave(Whose { sale, user }) => {
            client.send(LeaveLineRequest { sale_id: sale, user_id: user, ..Default::default() }).await?.place
        }
    };
    let place = place.unwrap_or_default();
    if out.is_json() {
        out.message(&place)?
    } else {
        out.line(&said(&place))?
    }
    Ok(0)
}

fn said(place: &Place) -> String {
    let what = match place.state() {
        PlaceState::Completed => "has bought, and is out of the line".to_owned(),
        PlaceState::Expired | PlaceState::Unspecified => "is out of the line".to_owned(),
        _ if place.sale_closed => "is in the line, and the sale is closed".to_owned(),
        PlaceState::Active => format!("can order until {}", timestamp::both(place.ends_at)),
        PlaceState::Waiting if place.may_enter => "may enter now".to_owned(),
        PlaceState::Waiting => {
            let wait = duration::show(Duration::from_secs(place.wait_seconds.into()));
            format!("waits at position {}, for about {wait}", place.position)
        }
    };
    format!("{} {what}; {} units are free, {} held", clean(&place.user_id), place.free, place.held)
}

/// Who is in a line.
pub(super) fn counts(line: &Line) -> String {
    format!("{} waiting, {} may enter, {} of {} inside", line.waiting, line.offered, line.active, line.active_max)
}
