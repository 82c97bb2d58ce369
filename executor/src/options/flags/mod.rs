//! The command-line flags that `bosingak-executor` and `bosingak executor run` share.

mod worker;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use client::Client;
use commerce_handlers::config::{self, Config};
use executor_runtime::handlers::{Exec, Http};
use executor_runtime::internal::parse_signing_keys;
use executor_runtime::{Builder, Error, Executor, Handler};
use input::environment::unless_empty;
use providers::Secret;

pub use worker::WorkerOptions;

/// The value of [`RunOptions::drain_timeout`] that stands for "auto".
const DRAIN_AUTO: u64 = u64::MAX;

/// The flags that select a built-in handler and limit its work. [`WorkerOptions`] has these and some more.
#[derive(Clone, Debug, clap::Args)]
pub struct RunOptions {
    /// Topic to process; can be repeated. With --gift, the file selects the topics instead.
    #[arg(long = "topic", required_unless_present = "gift", conflicts_with = "gift", value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Run this shell command for each trigger. It gets the payload on standard input, and the trigger's metadata in
    /// BOSINGAK_* variables. Exit code 0 is success, 65 is a permanent failure, and any other code is retried. To
    /// postpone the job without using an attempt, write "retry-after: SECONDS" as the last line of standard error and
    /// exit with 75. A command that must stop gets SIGTERM, then SIGKILL. See docs/guides/commands.md.
    #[arg(long, value_name = "COMMAND", value_parser = parse_command, group = "work", conflicts_with = "headers")]
    pub exec: Option<String>,
    /// POST the payload of each trigger to this URL, as application/json if it is JSON. 2xx is success. No response,
    /// 5xx, 401, 403, 404, 405, 407, 408, 413, 415, 421, 422 and 425 are retried. So are 429, and 409 with Retry-After,
    /// which use no attempt. Any other 4xx, such as 400 or 410, is a permanent failure unless --retry-status lists it.
    /// See docs/guides/http-delivery.md.
    #[arg(long, value_name = "URL", group = "work")]
    pub http: Option<String>,
    /// With --http: add this header to each request; can be repeated. @FILE reads headers from a file, one per line,
    /// which keeps secrets out of the process list.
    #[arg(long = "header", value_name = "NAME: VALUE", requires = "http")]
    pub headers: Vec<String>,
    /// With --http: sign each request with the key in this file, as the Standard Webhooks specification defines. During
    /// a rotation the file has a second key, on a line that starts with "whsec_". See docs/guides/http-delivery.md.
    #[arg(long, requires = "http", value_name = "FILE")]
    pub sign_key_file: Option<PathBuf>,
    /// Process the payments of gifts and orders and the messages of gifts, with the providers that this TOML file
    /// configures.
    #[arg(long, value_name = "FILE", group = "work", conflicts_with = "headers")]
    pub gift: Option<PathBuf>,
    /// Serve Prometheus metrics at http://ADDRESS/metrics, for example on 127.0.0.1:7303. They count the messages and
    /// payments of --gift.
    #[arg(long, value_name = "ADDRESS")]
    pub metrics: Option<SocketAddr>,
    /// Stable name of this executor, which determines the shards it gets. No other running executor may have it. By
    /// default, each start generates a new name.
    #[arg(long, env = unless_empty("BOSINGAK_EXECUTOR"), value_name = "NAME")]
    pub name: Option<String>,
    /// Maximum number of jobs that run at the same time. With --gift it applies to each topic and provider separately,
    /// and the default is large enough for the providers' default limits.
    #[arg(long, default_value_t = 16, value_name = "N")]
    pub concurrency: usize,
    /// Stop a job after this many seconds, but not before one lease or after the topic's maximum run time. Leases are
    /// renewed without this option too. If neither limit is set, --http gets 10 minutes, --gift gets 20 minutes, and
    /// --exec has no limit.
    #[arg(long, value_parser = parse_seconds, value_name = "SECONDS")]
    pub extend_leases: Option<u64>,
    /// How many seconds a shutdown waits for running jobs. It then stops them, and they are delivered again without
    /// using an attempt. "auto" is an hour, or longer if a running job's time limit ends later.
    #[arg(long, default_value = "auto", value_parser = parse_drain_timeout, value_name = "SECONDS")]
    pub drain_timeout: u64,
}

impl RunOptions {
    /// Returns a builder that has these settings but no handlers.
    pub fn builder(&self, client: Client, namespace: &str) -> Builder {
        WorkerOptions::from(self.clone()).builder(client, namespace)
    }

    /// Adds the selected handlers to `builder`, and starts the metrics server if `metrics` is set. Returns `None` if
    /// none of `exec`, `http` and `gift` is set.
    pub fn with_handlers(&self, builder: Builder) -> Result<Option<Builder>, Error> {
        WorkerOptions::from(self.clone()).with_handlers(builder)
    }
}

impl WorkerOptions {
    /// Like [`RunOptions::builder`], but with `--gift` each pool keeps its own size unless `--concurrency` was given.
    pub fn builder(&self, client: Client, namespace: &str) -> Builder {
        let run = &self.run;
        let mut builder = Executor::builder(client).namespace(namespace);
        if run.gift.is_none() || self.concurrency.is_explicit {
            builder = builder.concurrency(run.concurrency);
        }
        if run.drain_timeout != DRAIN_AUTO {
            builder = builder.drain_timeout(Duration::from_secs(run.drain_timeout));
        }
        if let Some(name) = &run.name {
            builder = builder.name(name);
        }
        if let Some(longest) = run.extend_leases {
            builder = builder.extend_leases(Duration::from_secs(longest));
        }
        builder
    }

    /// Like [`RunOptions::with_handlers`], with all flags.
    pub fn with_handlers(&self, mut builder: Builder) -> Result<Option<Builder>, Error> {
        let run = &self.run;
        if let Some(address) = run.metrics {
            let flag_error = |error: std::io::Error| Error { field: "metrics", message: format!("{address}: {error}") };
            crate::metrics::serve(address).map_err(flag_error)?;
        }
        if let Some(command) = &run.exec {
            // `keep_output` stores the command's standard output as the trigger's output.
            let exec = Exec::shell(command);
            builder = self.handle_all_topics(builder, if self.keep_output { exec.keep_output() } else { exec });
        } else if let Some(url) = &run.http {
            builder = self.handle_all_topics(builder, self.http_handler(url)?);
        } else if let Some(file) = &run.gift {
            let flag_error = |error: config::Error| Error { field: "gift", message: error.to_string() };
            let config = Config::read(file).map_err(flag_error)?;
            // The services are the payment and message providers. `register` adds the handlers that use them.
            let (services, topics) = config.services(builder.client()).map_err(flag_error)?;
            builder = services.register(builder, topics);
        } else {
            return Ok(None);
        }
        Ok(Some(builder))
    }

    fn handle_all_topics(&self, builder: Builder, handler: impl Handler + Clone) -> Builder {
        self.run.topics.iter().fold(builder, |builder, topic| builder.handler(topic, handler.clone()))
    }

    fn http_handler(&self, url: &str) -> Result<Http, Error> {
        let http = Http::new(url).map_err(|error| Error { field: "http", message: error.to_string() })?;
        let mut http = with_headers(http, &self.run.headers).map_err(|message| Error { field: "header", message })?;
        if let Some(file) = &self.run.sign_key_file {
            let key = Secret::from_file("sign_key_file", file);
            let key = key.map_err(|error| Error { field: "sign_key_file", message: error.message })?;
            let keys = parse_signing_keys(key.expose()).map_err(|message| Error { field: "sign_key_file", message })?;
            http = keys.iter().fold(http, |http, key| http.also_signed_with(key.as_bytes()));
        }
        let http = if self.keep_output { http.keep_output() } else { http };
        Ok(self.retry_status.iter().fold(http, Http::retry_statuses))
    }
}

/// Rejects an empty command, as from an unset shell variable. It would complete every job.
fn parse_command(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() { Err("expected a command") } else { Ok(text.to_owned()) }
}

fn parse_drain_timeout(text: &str) -> Result<u64, &'static str> {
    if text == "auto" {
        Ok(DRAIN_AUTO)
    } else {
        parse_seconds(text).map_err(|_| "expected whole seconds, such as 90 or 1m30s, or auto")
    }
}

/// Parses a bare number of seconds, or a duration with units that comes to whole seconds.
fn parse_seconds(text: &str) -> Result<u64, &'static str> {
    let duration = input::duration::parse(text).filter(|duration| duration.subsec_nanos() == 0);
    let seconds = duration.map(|duration| duration.as_secs()).or_else(|| text.parse().ok());
    seconds.ok_or("expected whole seconds, such as 90 or 1m30s")
}

/// Adds the headers of `--header`. Errors never contain a header's value, which may be a secret.
fn with_headers(mut http: Http, arguments: &[String]) -> Result<Http, String> {
    let add_header = |http: Http, line: &str| {
        let (name, value) = line.split_once(':').ok_or("a colon expected, as in 'Authorization: Bearer TOKEN'")?;
        http.header(name, value).map_err(|error| error.to_string())
    };
    for argument in arguments {
        let Some(file) = argument.strip_prefix('@') else {
            http = add_header(http, argument)?;
            continue;
        };
        let text = input::file::read_text(file).map_err(|error| format!("{file}: {error}"))?;
        for (number, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
            http = add_header(http, line).map_err(|error| format!("{file}, line {}: {error}", number + 1))?;
        }
    }
    Ok(http)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn headers_come_from_the_command_line_and_from_files() {
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        let path = format!("@{}", file.path().display());
        let with = |given: &[&str]| {
            let given: Vec<String> = given.iter().map(|&one| one.to_owned()).collect();
            with_headers(Http::new("http://127.0.0.1:1").expect("a URL"), &given).map(|_| ())
        };
        writeln!(file, "Authorization: Bearer hush\n\nX-Tenant: shop").expect("written");
        assert_eq!(with(&["X-Key: a:b", &path]), Ok(()));
        writeln!(file, "hush").expect("written");
        for (given, expected) in [
            ("Bearer hush", "a colon expected, as in 'Authorization: Bearer TOKEN'"),
            (&path, ", line 4: a colon expected"),
            ("@/no/such/file", "/no/such/file: No such file"),
            ("Host : hush\u{7}", "the value of host has a line break or another control character"),
        ] {
            let error = with(&[given]).expect_err(given);
            assert!(error.contains(expected) && !error.contains("hush"), "{error}");
        }
    }
}
