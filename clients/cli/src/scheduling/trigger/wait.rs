//! `bosingak trigger wait`: waits for the end of a trigger, and prints its output.

use std::io::IsTerminal;
use std::time::Duration;

use client::Error;
use proto::v1::{TriggerState, WaitRequest};

use super::state;
use crate::common::context::Context;
use crate::common::duration;
use crate::common::failure::{CONFLICT, Failure, UNAVAILABLE};
use crate::common::table::clean;

#[derive(clap::Args)]
pub struct Options {
    /// The id of the trigger.
    id: String,
    /// How long to wait, also through outages of the cluster.
    #[arg(long = "for", value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    longest: Duration,
}

pub async fn run(context: &mut Context, Options { id, longest }: Options) -> Result<u8, Failure> {
    let name = clean(&id);
    let trigger = match context.client.wait(WaitRequest { id, ..Default::default() }, longest).await {
        Err(Error::TimedOut { after }) if after == longest => {
            let failure = Failure::error(format!("{name} has not ended within {}", duration::show(longest)));
            return Err(failure.with_code(UNAVAILABLE).or_hint("a longer --for, or `bosingak trigger explain ID`"));
        }
        other => other?,
    };
    if context.out.is_json() {
        context.out.message(&trigger)?;
    } else if std::io::stdout().is_terminal() {
        for_terminal(&trigger.output).iter().try_for_each(|line| context.out.line(line))?;
    } else {
        context.out.bytes(&trigger.output)?;
    }
    if trigger.state() != TriggerState::Completed {
        let cause = if trigger.last_error.is_empty() { String::new() } else { format!(": {}", trigger.last_error) };
        return Err(Failure::error(format!("{name} is {}{}", state(&trigger), clean(&cause))).with_code(CONFLICT));
    }
    if trigger.unreadable {
        return Err(Failure::error(format!("{name} is COMPLETED, but its output is sealed, and the key is missing")));
    }
    Ok(0)
}

/// Returns the lines of an output with escaped control characters, or a description if it is not text.
fn for_terminal(output: &[u8]) -> Vec<String> {
    let line = |line: &str| line.split('\t').map(clean).collect::<Vec<_>>().join("\t");
    match std::str::from_utf8(output) {
        Ok(text) => text.lines().map(line).collect(),
        Err(_) => vec![format!("({} bytes that are not text: redirect the output to a file)", output.len())],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_output_cannot_control_the_terminal() {
        assert_eq!(for_terminal("종\t1\r\n\x1b[2Jb\rc\n".as_bytes()), ["종\t1", "\\u{1b}[2Jb\\rc"]);
        assert_eq!(for_terminal(b"\xff\x1b"), ["(2 bytes that are not text: redirect the output to a file)"]);
        assert!(for_terminal(b"").is_empty());
    }
}
