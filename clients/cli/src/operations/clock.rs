//! `bosingak clock`: the virtual clock of a development server.

use std::time::Duration;

use clap::Subcommand;
use proto::admin::v1::{AdvanceClockRequest, advance_clock_request};

use crate::common::context::Context;
use crate::common::failure::Failure;
use crate::common::{duration, timestamp, when};

/// What can be done with a virtual clock.
#[derive(Subcommand)]
pub enum Verb {
    /// Moves it, stopping at each due time until nothing is in flight.
    Advance {
        /// How far, as in 30d.
        #[arg(value_parser = duration::parse, required_unless_present = "to", value_name = "LENGTH")]
        by: Option<Duration>,
        /// To this day or time (Korean unless it names a zone) instead.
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
    if context.out.is_json() {
        context.out.message(&answer)?;
    } else {
        context.out.line(&format!("it is {}; {} fired", timestamp::show(answer.now), answer.fired))?;
    }
    Ok(0)
}
