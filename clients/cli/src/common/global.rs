//! The options that every command takes.

use std::path::PathBuf;
use std::time::Duration;

use crate::common::duration;
use crate::common::format::Format;

/// Options every command takes.
#[derive(clap::Args)]
pub struct Global {
    /// Nodes of the cluster, separated by commas [default: those of --access, or `http://127.0.0.1:7300`].
    #[arg(long, global = true, env = "BOSINGAK_ADDRESS")]
    pub address: Option<String>,
    /// Access file with addresses, CA, certificate and API key; see `bosingak setup`.
    #[arg(long, global = true, env = "BOSINGAK_ACCESS", value_name = "FILE")]
    pub access: Option<PathBuf>,
    /// Tenant boundary.
    #[arg(short, long, global = true, env = "BOSINGAK_NAMESPACE", default_value = "default")]
    pub namespace: String,
    /// File with the API key to show, ID.SECRET in one line; see `api-key new`.
    #[arg(long, global = true, env = "BOSINGAK_API_KEY_FILE", value_name = "FILE")]
    pub api_key_file: Option<PathBuf>,
    /// Form of what is printed.
    #[arg(short, long, global = true, value_enum, default_value_t = Format::Table)]
    pub output: Format,
    /// How long a call may take over all its tries, as in 10s or 1m.
    #[arg(long, global = true, value_parser = duration::parse, default_value = "10s")]
    pub timeout: Duration,
    /// More about what is going on, on stderr.
    #[arg(short, long, global = true)]
    pub verbose: bool,
}

impl Global {
    /// Filter of the logs when the environment says nothing.
    pub fn quiet_logs(&self) -> &'static str {
        // Of an executor, that its trouble is over. The verifier would repeat the error of the command with every try.
        if self.verbose {
            "info,client=debug,executor=debug"
        } else {
            "warn,executor::runtime=info,rustls_platform_verifier=off"
        }
    }
}
