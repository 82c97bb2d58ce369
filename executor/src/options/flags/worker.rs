//! All flags of an executor. [`RunOptions`] is part of the released API and cannot get new fields, so later flags are
//! in [`WorkerOptions`].

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};
use executor_runtime::internal::ErrorStatusSet;

use super::RunOptions;

/// All flags of `bosingak-executor` that concern its work: [`RunOptions`], and the flags that were added later.
#[derive(Clone, Debug, clap::Args)]
#[non_exhaustive]
pub struct WorkerOptions {
    // This comes before `run`, whose parser removes the value from the matches.
    #[command(flatten)]
    pub(super) concurrency: ConcurrencySource,
    /// The flags that select a handler and limit its work.
    #[command(flatten)]
    pub run: RunOptions,
    /// With --http: also retry these statuses, such as 409,410 or 409-412 or 4xx; can be repeated.
    #[arg(long, value_name = "STATUS", num_args = 1.., requires = "http", conflicts_with_all = ["exec", "gift"])]
    pub(super) retry_status: Vec<ErrorStatusSet>,
    /// Store the standard output of --exec, or the response body of --http, as the trigger's output. More than 64 KiB
    /// is a permanent failure.
    #[arg(long, conflicts_with = "gift")]
    pub(super) keep_output: bool,
}

impl From<RunOptions> for WorkerOptions {
    /// The concurrency counts as explicit, because `run` does not record where its value came from.
    fn from(run: RunOptions) -> Self {
        WorkerOptions {
            concurrency: ConcurrencySource { is_explicit: true },
            run,
            retry_status: Vec::new(),
            keep_output: false,
        }
    }
}

/// The origin of the value of `--concurrency`. This adds no flag: it looks at that of [`RunOptions`].
#[derive(Clone, Copy, Debug)]
pub(super) struct ConcurrencySource {
    pub is_explicit: bool,
}

impl clap::FromArgMatches for ConcurrencySource {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(ConcurrencySource { is_explicit: matches.value_source("concurrency") == Some(ValueSource::CommandLine) })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.is_explicit |= Self::from_arg_matches(matches)?.is_explicit;
        Ok(())
    }
}

impl clap::Args for ConcurrencySource {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

#[cfg(test)]
impl WorkerOptions {
    pub(crate) fn parse(line: &str) -> Result<Self, clap::Error> {
        let command = <Self as clap::Args>::augment_args(Command::new("executor").no_binary_name(true));
        clap::FromArgMatches::from_arg_matches(&command.try_get_matches_from(line.split(' '))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_an_explicit_concurrency_limits_the_pools_of_gifts() {
        let client = client::Client::builder().endpoints(["http://127.0.0.1:1"]).connect_lazy().expect("a client");
        for (line, expected) in [
            ("--gift f", None),
            ("--gift f --concurrency 16", Some(16)),
            ("--gift f --concurrency=2", Some(2)),
            ("--topic t --exec true", Some(16)),
        ] {
            let builder = WorkerOptions::parse(line).expect(line).builder(client.clone(), "default");
            assert_eq!(builder.explicit_concurrency(), expected, "{line}");
        }
    }

    #[test]
    fn statuses_can_be_spread_over_words_and_flags() {
        for list in ["409,410", "409, 410", "409 410", "409 --retry-status=410"] {
            let options = WorkerOptions::parse(&format!("--retry-status {list} --topic t --http u")).expect(list);
            let has =
                |status: u16| options.retry_status.iter().any(|set| set.contains(status.try_into().expect("valid")));
            assert_eq!([409, 410, 411].map(has), [true, true, false], "{list}");
        }
    }

    #[test]
    fn an_empty_command_is_rejected() {
        for line in ["--topic t --exec=", "--topic t --exec \n"] {
            let error = WorkerOptions::parse(line).expect_err(line);
            assert!(error.to_string().contains("expected a command"), "{error}");
        }
    }

    #[test]
    fn statuses_need_a_url() {
        for handler in ["--topic t", "--topic t --exec true", "--gift f"] {
            WorkerOptions::parse(&format!("{handler} --retry-status 409")).expect_err(handler);
        }
    }
}
