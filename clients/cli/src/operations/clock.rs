//! `bosingak clock`: advances the virtual clock of a development server.

use std::time::Duration;

use clap::Subcommand;
use proto::admin::v1::{AdvanceClockRequest, advance_clock_request};

use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::{duration, timestamp, when};

#[derive(Subcommand)]
pub enum Verb {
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

pub async fn run(context: &mut Context, verb: Verb) -> Result<u8, Failure> {
    let Verb::Advance { by, to } = verb;
    let target = match (by, &to) {
        (Some(by), _) => Some(advance_clock_request::Target::By(duration::proto(by))),
        (None, Some(to)) => Some(advance_clock_request::Target::To(when::resolved("--to", to)?)),
        (None, None) => None,
    };
    let answer = context.patient().advance_clock(AdvanceClockRequest { target }).await?;
    context.out.print(&answer, &format!("it is {}; {} fired", timestamp::show(answer.now), answer.fired))?;
    Ok(0)
}
