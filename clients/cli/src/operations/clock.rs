//! `bosingak clock`: advances the virtual clock of a development server.

use std::time::Duration;

use clap::Subcommand;
use proto::admin::v1::{AdvanceClockRequest, advance_clock_request};

use crate::common::failure::Failure;
use crate::common::{Context, duration, timestamp, when};

#[derive(Subcommand)]
pub enum ClockSubcommand {
    /// Advances the virtual clock. At each due time, it waits until no delivery is in flight.
    Advance {
        /// The duration to advance by, as in 30d.
        #[arg(value_parser = duration::parse, required_unless_present = "to", value_name = "DURATION")]
        by: Option<Duration>,
        /// Advances to this date or time instead. The default time zone is Asia/Seoul.
        #[arg(long, value_name = "TIME", conflicts_with = "by")]
        to: Option<String>,
    },
}

pub async fn run(context: &mut Context, subcommand: ClockSubcommand) -> Result<u8, Failure> {
    let ClockSubcommand::Advance { by, to } = subcommand;
    let target = match (by, &to) {
        (Some(by), _) => Some(advance_clock_request::Target::By(duration::to_proto(by))),
        (None, Some(to)) => Some(advance_clock_request::Target::To(when::parse_as_timestamp("--to", to)?)),
        (None, None) => None,
    };
    let response = context.client_with_long_timeout().advance_clock(AdvanceClockRequest { target }).await?;
    context.out.print_json_or_line(
        &response,
        &format!("it is {}; {} fired", timestamp::format(response.now), response.fired),
    )?;
    Ok(0)
}
