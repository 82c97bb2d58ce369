//! The client and the output that every command receives.

use std::path::Path;
use std::time::Duration;

use client::Client;
use client::retry::Policy;
use proto::admin::v1::StatusResponse;

use crate::common::failure::Failure;
use crate::common::global::GlobalOptions;
use crate::common::output::Output;

/// The default of `--timeout`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// The default timeout of calls that wait for a long operation.
const LONG_OPERATION_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The connection to the cluster, and the output.
pub struct Context {
    pub client: Client,
    /// The addresses as the user gave them, separated by commas.
    pub addresses: String,
    /// The path of the file with the cluster's addresses and this client's credentials.
    pub access_file: Option<std::path::PathBuf>,
    pub namespace: String,
    pub out: Output,
    /// The time limit of a long operation.
    long_timeout: Duration,
}

impl Context {
    pub fn new(global: &GlobalOptions, out: Output) -> Result<Self, Failure> {
        let timeout = global.timeout.unwrap_or(DEFAULT_TIMEOUT);
        // Limit each attempt, so that a mistyped address does not use up the whole timeout.
        let attempt_timeout = (timeout / 3).max(Duration::from_millis(200));
        let mut builder = match &global.access {
            Some(path) => {
                let usage_error = |error: client::AccessError| {
                    Failure::usage("--access", error.to_string(), "--access shop/operator.access")
                };
                Client::builder().access(client::Access::read(path).map_err(usage_error)?).endpoints(&global.address)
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
            .timeout(timeout)
            .attempt_timeout(attempt_timeout.min(timeout))
            .connect_lazy()
            .map_err(|error| Failure::from(error).with_hint_if_missing(hint))?;
        let addresses = global.address.clone().unwrap_or_else(|| client.endpoints().join(","));
        let long_timeout = global.timeout.unwrap_or(LONG_OPERATION_TIMEOUT);
        Ok(Context {
            client,
            addresses,
            access_file: global.access.clone(),
            namespace: global.namespace.clone(),
            out,
            long_timeout,
        })
    }

    /// Returns the status of the cluster from a member. Fails if only nodes that are not members respond.
    pub async fn cluster_status_from_member(&self) -> Result<StatusResponse, Failure> {
        let status = self.client.cluster_status().await?;
        if status.not_member { Err(Failure::not_member(status.node)) } else { Ok(status) }
    }

    /// Returns a client for long operations, such as advancing a virtual clock or adding a node. A single attempt may
    /// use the whole timeout, and the default timeout is replaced by [`LONG_OPERATION_TIMEOUT`].
    pub fn client_with_long_timeout(&self) -> Client {
        // `total` is the timeout of a call with all its retries, and `attempt` that of one attempt.
        self.client.with_policy(Policy { total: self.long_timeout, attempt: self.long_timeout, ..self.client.policy() })
    }
}

fn read_api_key(path: &Path) -> Result<String, Failure> {
    input::file::read_text(path).map(|text| input::text::fold_lookalikes_and_trim(&text)).map_err(|error| {
        let message = format!("{}: {error}", path.display());
        Failure::usage("--api-key-file", message, "bosingak api-key new orders --role service")
    })
}

#[cfg(test)]
mod tests {

    use super::*;

    #[tokio::test]
    async fn a_long_operation_obeys_a_timeout_that_equals_the_default() {
        for (words, expected) in
            [(&["bosingak"][..], LONG_OPERATION_TIMEOUT), (&["bosingak", "--timeout", "10s"], DEFAULT_TIMEOUT)]
        {
            let global = crate::common::option_names::parse_options::<GlobalOptions>(words);
            let Ok(context) = Context::new(&global, Output::new(global.output)) else { panic!("{words:?}") };
            assert_eq!(context.client_with_long_timeout().policy().total, expected);
        }
    }
}
