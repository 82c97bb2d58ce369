//! The settings of the gift executors, as an operator would write them.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use fakes::Fakes;

use crate::texts;

/// The keys of `[solapi]` that lift the executor's limits on calls.
pub const UNLIMITED_CALLS: &str = "send_calls_per_5s = 1000000\nread_calls_per_5s = 1000000\n";

/// Returns the section for a fake Toss Payments, and writes the secret file that it names.
pub fn toss(directory: &Path, address: SocketAddr) -> Result<String> {
    fs::write(directory.join("toss.key"), fakes::toss::SECRET_KEY).context("write toss.key")?;
    Ok(format!("[toss]\nsecret_key_file = \"toss.key\"\nbase_url = \"http://{address}\"\n"))
}

/// Returns the section for a fake SOLAPI, and writes the secret file that it names. More keys can be appended.
pub fn solapi(directory: &Path, address: SocketAddr) -> Result<String> {
    use fakes::solapi::{API_KEY, API_SECRET, PF_ID, SENDER};
    fs::write(directory.join("solapi.secret"), API_SECRET).context("write solapi.secret")?;
    Ok(format!(
        r#"[solapi]
api_key = "{API_KEY}"
api_secret_file = "solapi.secret"
sender = "{SENDER}"
kakao_pf_id = "{PF_ID}"
base_url = "http://{address}"
"#
    ))
}

/// Returns the settings for all providers of `fakes`, and writes the secret files that they name.
/// [`Options::solapi_timeout`](crate::Options::solapi_timeout) explains the timeout.
pub(crate) fn all(directory: &Path, fakes: &Fakes, solapi_timeout: Option<Duration>) -> Result<String> {
    let toss = toss(directory, fakes.addr_of(fakes::toss::NAME))?;
    let solapi = solapi(directory, fakes.addr_of(fakes::solapi::NAME))?;
    let (fcm, smtp) = (fakes.url_of(fakes::fcm::NAME), fakes.addr_of(fakes::smtp::NAME));
    fs::write(directory.join("slack.url"), fakes.url_of(fakes::slack::NAME) + fakes::slack::PATH)?;
    fs::write(directory.join("firebase.json"), fakes::fcm::service_account_file(&format!("{fcm}/token")))?;
    let (timeout_ms, settle_ms) = match solapi_timeout {
        Some(timeout) => (timeout.as_millis(), timeout.as_millis()),
        None => (10_000, 100),
    };
    let templates: String = texts::APPROVED.iter().map(texts::Approved::setting).collect();
    Ok(format!(
        r#"# The fake lists a message as soon as it has accepted it.
settle_ms = {settle_ms}

{toss}
{solapi}timeout_ms = {timeout_ms}
# The fake has no call limits.
{UNLIMITED_CALLS}
[fcm]
service_account_file = "firebase.json"
base_url = "{fcm}"

[smtp]
host = "{smtp_host}"
port = {smtp_port}
tls = "none"
sender = "보신각 <gifts@example.com>"

[slack]
webhook_file = "slack.url"
{templates}"#,
        smtp_host = smtp.ip(),
        smtp_port = smtp.port(),
    ))
}
