//! The options that every command takes.

use std::path::PathBuf;
use std::time::Duration;

use input::environment::unless_empty;

use crate::common::duration;
use crate::common::format::Format;

#[derive(clap::Args)]
#[command(next_help_heading = "Global options")]
pub struct GlobalOptions {
    /// The nodes of the cluster, separated by commas (default: those of --access, or `http://127.0.0.1:7300`).
    #[arg(long, global = true, env = unless_empty("BOSINGAK_ADDRESS"))]
    pub address: Option<String>,
    /// An access file with addresses, CA, certificate and API key; see `bosingak setup`.
    #[arg(long, global = true, env = unless_empty("BOSINGAK_ACCESS"), value_name = "FILE")]
    pub access: Option<PathBuf>,
    /// The namespace (tenant) to work in.
    #[arg(short, long, global = true, env = unless_empty("BOSINGAK_NAMESPACE"), default_value = "default")]
    pub namespace: String,
    /// A file with the API key, as ID.SECRET on one line; see `bosingak api-key new`.
    #[arg(long, global = true, env = unless_empty("BOSINGAK_API_KEY_FILE"), value_name = "FILE")]
    pub api_key_file: Option<PathBuf>,
    /// The output format.
    #[arg(short, long, global = true, value_enum, value_name = "FORMAT", default_value_t = Format::Table)]
    pub output: Format,
    /// The time limit of a call, including its retries, as in 30s or 1m (default: 10s, or 1h for long operations).
    #[arg(long, global = true, value_name = "DURATION", value_parser = duration::parse)]
    pub timeout: Option<Duration>,
    /// Logs more details to standard error.
    #[arg(short, long, global = true)]
    pub verbose: bool,
}

impl GlobalOptions {
    /// Returns the log filter that applies if `BOSINGAK_LOG` is not set.
    pub fn log_filter(&self) -> &'static str {
        // A target is a prefix, so `executor` includes `executor_runtime`. Its `runner` stays at info, the level at
        // which an executor reports that it has recovered. The TLS verifier is silenced, because it would repeat the
        // command's error on every attempt.
        if self.verbose {
            "info,client=debug,executor=debug,commerce_handlers=debug,providers=debug"
        } else {
            "warn,executor_runtime::runner=info,rustls_platform_verifier=off"
        }
    }
}

#[cfg(test)]
mod tests {
    use std::any::type_name;

    use clap::{Args, Command, FromArgMatches};
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    use super::*;

    fn filter_of(arguments: &[&str]) -> Targets {
        let command = GlobalOptions::augment_args(Command::new("bosingak").no_binary_name(true));
        let options = GlobalOptions::from_arg_matches(&command.get_matches_from(arguments)).expect("valid options");
        options.log_filter().parse().expect("a filter")
    }

    /// A log target is a module path, like the name of a type. A filter would silently miss a module that has moved.
    #[test]
    fn only_the_running_executor_logs_information_by_default() {
        let filter = filter_of(&[]);
        assert!(filter.would_enable(type_name::<executor::Executor>(), &Level::INFO));
        for target in [
            type_name::<executor::handlers::Exec>(),
            type_name::<executor::business::Services>(),
            type_name::<client::Client>(),
        ] {
            assert!(!filter.would_enable(target, &Level::INFO), "{target}");
        }
    }

    #[test]
    fn verbose_shows_the_details_of_the_client_and_of_every_part_of_an_executor() {
        let filter = filter_of(&["--verbose"]);
        for target in [
            type_name::<client::Client>(),
            type_name::<executor::Executor>(),
            type_name::<executor::Reloader>(),
            type_name::<executor::handlers::Exec>(),
            type_name::<executor::business::Services>(),
            type_name::<executor::providers::toss::Toss>(),
        ] {
            assert!(filter.would_enable(target, &Level::DEBUG), "{target}");
        }
        assert!(!filter.would_enable("h2::codec", &Level::DEBUG));
    }
}
