//! What every command has at hand.

use std::path::Path;
use std::time::Duration;

use client::Client;
use client::retry::Policy;

use crate::common::failure::Failure;
use crate::common::global::Global;
use crate::common::output::Output;

/// How long a call may take when nothing is said: the default of `--timeout`.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a call may take that waits for what it set going, when nothing is said.
const PATIENCE: Duration = Duration::from_secs(3_600);

/// The connection, and where results go.
pub struct Context {
    pub client: Client,
    /// As they were given.
    pub addresses: String,
    pub namespace: String,
    pub out: Output,
}

impl Context {
    pub fn new(global: &Global, out: Output) -> Result<Self, Failure> {
        // A name that is off by a comma should not take ten seconds to be told.
        let attempt = (global.timeout / 3).max(Duration::from_millis(200));
        let mut builder = match &global.access {
            Some(path) => {
                let wrong = |error: client::AccessError| {
                    Failure::usage("--access", error.to_string(), "--access shop/operator.access")
                };
                Client::builder().access(client::Access::read(path).map_err(wrong)?).endpoints(&global.address)
            }
            None => Client::builder().endpoints([global.address.as_deref().unwrap_or("http://127.0.0.1:7300")]),
        };
        if let Some(path) = &global.api_key_file {
            builder = builder.api_key(read_api_key(path)?);
        }
        let hint = match global.access {
            Some(_) => "the access file as it was written, without --address and BOSINGAK_ADDRESS",
            None => "--address http://127.0.0.1:7300",
        };
        let client = builder
            .namespace(&global.namespace)
            .timeout(global.timeout)
            .attempt_timeout(attempt.min(global.timeout))
            .connect_lazy()
            .map_err(|error| Failure::from(error).or_hint(hint))?;
        let addresses = global.address.clone().unwrap_or_else(|| client.endpoints().join(","));
        Ok(Context { client, addresses, namespace: global.namespace.clone(), out })
    }

    /// A client for calls that take as long as what they set going: to move a virtual clock, to bring a node up to date. One
    /// attempt has all the time there is, and the default time-out, which is for calls that answer at once, is not meant.
    pub fn patient(&self) -> Client {
        let policy = self.client.policy();
        let total = if policy.total == TIMEOUT { PATIENCE } else { policy.total };
        self.client.with_policy(Policy { total, attempt: total, ..policy })
    }
}

/// The key in a file.
fn read_api_key(path: &Path) -> Result<String, Failure> {
    input::file::read(path).map(|text| input::text::plain(&text)).map_err(|error| {
        let message = format!("{}: {error}", path.display());
        Failure::usage("--api-key-file", message, "bosingak api-key new orders --role service")
    })
}
