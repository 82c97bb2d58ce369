//! `bosingak trigger run-again`: schedules a copy of a trigger that has ended.

use clap::builder::NonEmptyStringValueParser;
use proto::v1::IfExists;
use sha2::{Digest, Sha256};

use super::history;
use super::schedule::describe_scheduled;
use crate::common::Context;
use crate::common::failure::{EXIT_CONFLICT, Failure};

#[derive(clap::Args)]
pub struct RunAgainOptions {
    /// The id of the trigger.
    id: String,
    /// Your id for this request. A retry with the same id makes no second copy.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    request_id: Option<String>,
}

pub async fn run(context: &mut Context, options: RunAgainOptions) -> Result<u8, Failure> {
    let trigger = history::get(&context.client, options.id).await?;
    let request_id = options.request_id.unwrap_or_else(client::new_id);
    // The copy's id has only the tag of the original. The hash separates triggers that share a tag and a request id.
    let hash = Sha256::digest(format!("{} {request_id}", trigger.id));
    let suffix: String = hash.iter().take(8).map(|byte| format!("{byte:02x}")).collect();
    let request = tables::run_again::schedule_request(&trigger, &suffix)
        .map_err(|error| Failure::error(error.to_string()).with_prefix(&trigger.id).with_exit_code(EXIT_CONFLICT))?;

    let response = context.client.schedule_request(request).await?;
    context.out.print_json_or_line(&response, &describe_scheduled(&response, IfExists::Same))?;
    Ok(0)
}
