//! `bosingak apply` and `bosingak namespace export`: the configuration of a namespace as one TOML file.
//!
//! The server validates and normalizes each object, so this module knows no rule about their values. It keeps no state
//! either: each run compares the file with the cluster, and so continues an interrupted one.
//!
//! - `source` is the text of the file, and finds the line of a field. `file` converts it to messages.
//! - `fields` converts messages back to the keys and values of the file, for `difference` and for `export`.
//! - `stored_series` reads the series of the namespace, and `ownership` tells who manages one.
//! - `compare` builds the `plan`, `show` prints it, and `write` carries it out. `progress` counts their calls.

mod compare;
mod difference;
pub mod export;
mod fields;
mod file;
mod ownership;
mod plan;
mod progress;
mod show;
mod source;
mod stored_series;
mod write;

use std::path::PathBuf;

use crate::common::failure::{EXIT_PARTIAL_OR_UNHEALTHY, Failure};
use crate::common::output::print_note;
use crate::common::{Context, plural};
use file::ConfigurationFile;
use source::Source;

/// The most calls in flight.
const CONCURRENT_CALLS: usize = 8;

#[derive(clap::Args)]
pub struct ApplyOptions {
    /// A TOML file of at most 16 MiB, or - for standard input. `bosingak namespace export` writes one.
    file: PathBuf,
    /// Prints the plan, and changes nothing.
    #[arg(long)]
    dry_run: bool,
    /// Like --dry-run, but exits with code 5 if the plan has a change, or the file's owner has an unlisted series.
    #[arg(long, conflicts_with = "dry_run")]
    check: bool,
    /// Deletes the series of the file's owner that the file does not list.
    #[arg(long)]
    prune: bool,
    /// Takes over listed series that belong to another owner, or to a Spring application.
    #[arg(long)]
    adopt: bool,
}

/// Runs `bosingak apply`, and returns its exit code.
pub async fn apply(context: &mut Context, options: ApplyOptions) -> Result<u8, Failure> {
    let file = ConfigurationFile::parse(Source::read(&options.file)?, &context.namespace)?;
    let scope = compare::Scope { prunes: options.prune, adopts: options.adopt };
    let plan = compare::make_plan(context, &file, scope).await?;
    match show::print_plan(&mut context.out, &plan) {
        // A reader that stops early, such as `head`, must not turn the run into a success that did nothing.
        Err(closed_pipe) if closed_pipe.exit_code() == 0 => {}
        printed => printed?,
    }
    if options.check && !plan.is_match() {
        let message = format!("namespace {} differs from {}", plan.namespace, file.source.name);
        return Err(Failure::error(message).with_exit_code(EXIT_PARTIAL_OR_UNHEALTHY));
    }
    if options.check || options.dry_run {
        return Ok(0);
    }
    write::make_changes(context, &plan).await?;
    let count = plan.change_count();
    if count > 0 {
        print_note(context.out.format, &format!("applied {}", plural(count, "change")));
    }
    Ok(0)
}
