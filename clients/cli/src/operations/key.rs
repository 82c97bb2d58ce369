//! `bosingak key`: rotates the keys that encrypt payloads and gifts.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use input::key_file::{parse_gift_keys, parse_payload_keys};
use serde_json::json;
use tls::new_secret;

use crate::common::duration;
use crate::common::failure::Failure;
use crate::common::output::{Output, warn};

/// Leaves time to copy the file, and for the alarm about a node that lacks it.
const START_DELAY_MIN: Duration = Duration::from_mins(5);
const START_DELAY_MAX: Duration = Duration::from_hours(365 * 24);

#[derive(Subcommand)]
pub enum KeySubcommand {
    /// Appends a new key to a key file. Run it once, and copy the file to every node. Works offline.
    #[command(group(clap::ArgGroup::new("kind").args(["payload", "gift"]).required(true)))]
    Add {
        /// A copy of the file that the nodes use.
        file: PathBuf,
        /// The file is a NAMESPACE.key of payload.key_directory.
        #[arg(long)]
        payload: bool,
        /// The file is the gift.key_file.
        #[arg(long)]
        gift: bool,
        /// The delay until the nodes use the new gift key, from 5m to 365d.
        #[arg(long = "in", value_name = "DURATION", value_parser = duration::parse)]
        #[arg(default_value = "15m", conflicts_with = "payload")]
        delay: Duration,
    },
}

/// Runs the command without a server.
pub fn run(out: &mut Output, KeySubcommand::Add { file, gift, delay, .. }: KeySubcommand) -> Result<(), Failure> {
    if !(START_DELAY_MIN..=START_DELAY_MAX).contains(&delay) {
        return Err(Failure::usage("--in", "expected 5m to 365d", "--in 1h"));
    }
    let start = gift.then(|| format!("{:.0}", jiff::Timestamp::now() + delay));
    let key_count = match &start {
        Some(start) => append_line(&file, &format!("{} {start}", new_secret()), parse_gift_keys),
        None => append_line(&file, &new_secret(), parse_payload_keys),
    };
    let name = file.display();
    let key_count = key_count.map_err(|error| Failure::error(format!("cannot add a key to {name}: {error}")))?;
    // With one key, both kinds of file have the same form. Only the usual name shows the kind.
    if key_count == 2 && gift != name.to_string().ends_with("gift.key") {
        warn(out.format, "the file's name suggests the other kind of key; if so, remove the new line");
    }
    if out.is_json() {
        return out.write_json(&json!({ "keys": key_count, "startTime": start }));
    }
    let deadline = start.as_deref().unwrap_or("you run `bosingak namespace update NAMESPACE --sealed`");
    out.write_line(&format!("added key {key_count} to {name}\nback it up, and copy it to every node before {deadline}"))
}

/// Appends a line if the file is valid with and without it, and returns the number of keys. The file keeps its owner
/// and mode. A missing file is not created: copying that to the nodes would destroy their keys.
fn append_line<T>(path: &Path, line: &str, parse: fn(&str) -> Result<Vec<T>, String>) -> io::Result<usize> {
    let mut file = OpenOptions::new().read(true).append(true).open(path)?;
    let text = io::read_to_string(&file)?;
    parse(&text).map_err(io::Error::other)?;
    let addition = format!("{}{line}\n", if text.ends_with('\n') { "" } else { "\n" });
    // Only the order of the start times can be wrong now.
    let keys = parse(&format!("{text}{addition}"))
        .map_err(|_| io::Error::other("its last key starts later; remove that line, or choose a longer --in"))?;
    file.write_all(addition.as_bytes())?;
    file.sync_all()?;
    Ok(keys.len())
}
