//! E-mail through an SMTP relay.
//!
//! The adapter relies on these parts of RFC 5321, and on the enhanced status codes of RFC 3463:
//!
//! - The relay has accepted a message when it replies 250 to the end of the content. If the session fails before that
//!   end is sent, the message was not accepted. If it fails afterwards, the outcome is unknown, and SMTP has no way to
//!   look it up.
//! - 4xx is a temporary failure and 5xx a permanent one. A 5xx for the recipient with 5.1.1, 5.1.6, 5.1.10 or 5.2.1
//!   means that the address does not exist. Any 5xx that is not clearly about the recipient or the message counts as a
//!   rejection of the sender's account at the relay.
//! - `Message-ID` contains the [`tag`](super::message::tag), the hash of the idempotency key, so it is the same for
//!   every attempt. Large mail providers usually hide such a duplicate, but none promises to, hence
//!   [`Idempotency::None`].
//! - The timeouts are those of section 4.5.3.2: minutes for a command, because a relay may first query DNS and other
//!   servers, and ten minutes for the reply to the content. A client that disconnects earlier cannot learn whether its
//!   message was accepted.
//! - A mailbox may use greylisting (RFC 6647): it rejects an unknown sender temporarily, and accepts a retry some
//!   minutes later.
//!
//! A few connections are kept open for later messages, and checked with NOOP before they are reused.

mod content;
mod session;

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use lettre::message::Mailbox;
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::{AsyncSmtpConnection, TlsParameters};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::ClientId;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::address::Address;
use super::message::{Channel, FindOutcome, Idempotency, InvalidMessage, Message, MessageProvider, SendOutcome};
use super::{Error, Secret};
use content::FormattedEmail;
use session::{ACCOUNT_REJECTED_CODE, SessionError, SessionStage, failure_outcome};

/// The timeout that RFC 5321 gives each command (4.5.3.2.2, 4.5.3.2.3). Here it covers all commands together.
const COMMAND_TIMEOUT_MAX: Duration = Duration::from_secs(300);
/// The timeout for the reply to the content (RFC 5321, 4.5.3.2.6).
const CONTENT_TIMEOUT_MAX: Duration = Duration::from_secs(600);
/// The time limit for connecting, and for waiting for a free connection. A handler that waits cannot do other work.
const CONNECT_WAIT_MAX: Duration = Duration::from_secs(30);

/// The encryption of the connection to the relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tls {
    /// TLS from the first byte, usually on port 465.
    Implicit,
    /// TLS after STARTTLS, which the relay must offer, usually on port 587.
    StartTls,
    /// No encryption. This is allowed only for a loopback host.
    None,
}

/// The settings of an SMTP relay.
#[derive(Clone, Debug)]
pub struct Config {
    /// The host name or IP address of the relay.
    pub host: String,
    /// The port of the relay.
    pub port: u16,
    /// The encryption of the connection.
    pub tls: Tls,
    /// The user to log in as, if any. It requires `password_file`.
    pub user: Option<String>,
    /// A file that contains only the password.
    pub password_file: Option<PathBuf>,
    /// The From address: `gifts@example.com` or `보신각 <gifts@example.com>`.
    pub sender: String,
    /// The time limit for all steps before the content, 100 ms to 5 min. Connecting and waiting for a free connection
    /// are each limited to 30 s, or to this value if it is lower.
    pub timeout: Duration,
    /// The time limit for the relay to accept the content, 100 ms to 10 min. After it, the outcome is unknown and
    /// cannot be looked up.
    pub content_timeout: Duration,
    /// The maximum number of connections, 1 to 100. Further messages wait for a free one.
    pub connections_max: usize,
}

impl Config {
    /// Creates settings with implicit TLS on port 465, no login, 4 connections, and the timeouts of RFC 5321.
    pub fn new(host: impl Into<String>, sender: impl Into<String>) -> Self {
        Config {
            host: host.into(),
            port: 465,
            tls: Tls::Implicit,
            user: None,
            password_file: None,
            sender: sender.into(),
            timeout: COMMAND_TIMEOUT_MAX,
            content_timeout: CONTENT_TIMEOUT_MAX,
            connections_max: 4,
        }
    }
}

/// A provider that sends e-mail through one relay. It is cheap to clone.
#[derive(Clone)]
pub struct Smtp(Arc<Relay>);

struct Relay {
    host: String,
    port: u16,
    tls: Tls,
    tls_parameters: Option<TlsParameters>,
    credentials: Option<Credentials>,
    sender: Mailbox,
    client_id: ClientId,
    timeout: Duration,
    content_timeout: Duration,
    connections_max: usize,
    connection_permits: Semaphore,
    /// The connections that can be reused. There are never more than `connections_max`.
    idle_connections: Mutex<Vec<AsyncSmtpConnection>>,
}

impl Smtp {
    /// Validates the settings and reads the password. It makes no network call.
    pub fn new(config: Config) -> Result<Self, Error> {
        let Config { host, port, tls, user, password_file, sender, timeout, content_timeout, connections_max } = config;
        let is_host_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-.:".contains(&byte);
        if host.is_empty() || !host.bytes().all(is_host_byte) {
            return Err(Error::invalid_setting("host", "a name or an address is expected"));
        }
        if tls == Tls::None && !is_loopback(&host) {
            return Err(Error::invalid_setting("tls", "\"none\" is allowed only for a loopback host"));
        }
        for (field, value, max) in
            [("timeout", timeout, COMMAND_TIMEOUT_MAX), ("content_timeout", content_timeout, CONTENT_TIMEOUT_MAX)]
        {
            if !(Duration::from_millis(100)..=max).contains(&value) {
                return Err(Error::invalid_setting(
                    field,
                    format!("100 ms to {} s are expected, not {value:?}", max.as_secs()),
                ));
            }
        }
        if !(1..=100).contains(&connections_max) {
            return Err(Error::invalid_setting(
                "connections_max",
                format!("1 to 100 are expected, not {connections_max}"),
            ));
        }
        let sender: Mailbox = sender
            .parse()
            .map_err(|_| Error::invalid_setting("sender", "an e-mail address is expected, or `name <address>`"))?;
        let credentials = match (user, password_file) {
            (Some(user), Some(file)) => {
                Some(Credentials::new(user, Secret::from_file("password_file", &file)?.expose().to_owned()))
            }
            (None, None) => None,
            (Some(_), None) => {
                return Err(Error::invalid_setting("password_file", "required when user is set"));
            }
            (None, Some(_)) => return Err(Error::invalid_setting("user", "required when password_file is set")),
        };
        let tls_parameters = match tls {
            Tls::Implicit | Tls::StartTls => Some(
                TlsParameters::new_rustls(host.clone())
                    .map_err(|error| Error::invalid_setting("tls", error.to_string()))?,
            ),
            Tls::None => None,
        };
        let client_id = ClientId::Domain(sender.email.domain().to_owned());
        Ok(Smtp(Arc::new(Relay {
            host,
            port,
            tls,
            tls_parameters,
            credentials,
            sender,
            client_id,
            timeout,
            content_timeout,
            connections_max,
            connection_permits: Semaphore::new(connections_max),
            idle_connections: Mutex::default(),
        })))
    }

    /// Makes one attempt. Calls `on_handover` at the point from which the relay may have accepted the message.
    async fn send_once(&self, message: &Message, on_handover: &(dyn Fn() + Sync)) -> SendOutcome {
        let relay = &self.0;
        let content = match FormattedEmail::new(&relay.sender, message) {
            Ok(content) => content,
            Err(invalid) => return invalid.into(),
        };
        let permit = timeout(relay.timeout.min(CONNECT_WAIT_MAX), relay.connection_permits.acquire()).await;
        let Ok(Ok(_permit)) = permit else {
            // A throttled call uses no attempt. `None`: no particular delay is requested before the retry.
            return SendOutcome::throttled(None, "no connection was free in time");
        };
        match relay.run_session(&content, on_handover).await {
            // `provider_id` identifies the message at the provider.
            Ok(()) => SendOutcome::Accepted { provider_id: content.message_id },
            Err(failure) => failure_outcome(failure, &message.to),
        }
    }
}

impl std::fmt::Debug for Smtp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Relay { host, port, tls, .. } = &*self.0;
        f.debug_struct("Smtp").field("host", host).field("port", port).field("tls", tls).finish_non_exhaustive()
    }
}

impl MessageProvider for Smtp {
    fn name(&self) -> &'static str {
        "smtp"
    }

    fn channel(&self) -> Channel {
        Channel::Email
    }

    fn idempotency(&self) -> Idempotency {
        Idempotency::None
    }

    fn concurrency(&self) -> usize {
        self.0.connections_max
    }

    fn send<'a>(&'a self, message: &'a Message) -> BoxFuture<'a, SendOutcome> {
        self.send_with_handover(message, &|| ())
    }

    fn send_with_handover<'a>(
        &'a self,
        message: &'a Message,
        on_handover: &'a (dyn Fn() + Sync),
    ) -> BoxFuture<'a, SendOutcome> {
        Box::pin(self.send_once(message, on_handover))
    }

    fn query<'a>(&'a self, _: &'a str, _: &'a Address, _: SystemTime) -> BoxFuture<'a, FindOutcome> {
        Box::pin(async { FindOutcome::CannotTell { reason: "SMTP cannot look up messages".into() } })
    }

    fn is_about_account(&self, code: &str) -> bool {
        code == ACCOUNT_REJECTED_CODE
    }
}

impl Relay {
    /// Sends one message, and calls `on_handover` just before the content, after which the relay may have accepted it.
    /// The connection is kept for reuse only after a success.
    async fn run_session(&self, content: &FormattedEmail, on_handover: &(dyn Fn() + Sync)) -> Result<(), SessionError> {
        let mut stage = SessionStage::Connect;
        let prepared = timeout(self.timeout, self.send_envelope(content, &mut stage)).await;
        let mut connection = match prepared {
            Ok(connection) => connection.map_err(|error| SessionError::from_smtp(stage, &error))?,
            Err(_) => return Err(SessionError::timed_out(stage)),
        };
        on_handover();
        let result = timeout(self.content_timeout, connection.message(&content.bytes)).await;
        match result {
            Ok(reply) => reply.map_err(|error| SessionError::from_smtp(SessionStage::Content, &error))?,
            Err(_) => return Err(SessionError::timed_out(SessionStage::Content)),
        };
        self.idle_connections.lock().push(connection);
        Ok(())
    }

    /// Gets a connection and sends MAIL, RCPT and DATA. `stage` records the progress, for errors.
    async fn send_envelope(
        &self,
        content: &FormattedEmail,
        stage: &mut SessionStage,
    ) -> Result<AsyncSmtpConnection, lettre::transport::smtp::Error> {
        let mut connection = match self.take_idle_connection().await {
            Some(connection) => connection,
            None => self.connect(stage).await?,
        };
        *stage = SessionStage::Sender;
        connection.command(Mail::new(Some(self.sender.email.clone()), vec![])).await?;
        *stage = SessionStage::Recipient;
        connection.command(Rcpt::new(content.to.clone(), vec![])).await?;
        *stage = SessionStage::DataCommand;
        connection.command(Data).await?;
        Ok(connection)
    }

    /// Returns an idle connection that still responds.
    async fn take_idle_connection(&self) -> Option<AsyncSmtpConnection> {
        loop {
            let mut connection = self.idle_connections.lock().pop()?;
            if connection.test_connected().await {
                return Some(connection);
            }
        }
    }

    async fn connect(&self, stage: &mut SessionStage) -> Result<AsyncSmtpConnection, lettre::transport::smtp::Error> {
        let implicit_tls = self.tls_parameters.clone().filter(|_| self.tls == Tls::Implicit);
        let server = (self.host.as_str(), self.port);
        let mut connection = AsyncSmtpConnection::connect_tokio1(
            server,
            Some(self.timeout.min(CONNECT_WAIT_MAX)),
            &self.client_id,
            implicit_tls,
            // No local address: the system chooses it.
            None,
        )
        .await?;
        if let (Tls::StartTls, Some(tls_parameters)) = (self.tls, &self.tls_parameters) {
            connection.starttls(tls_parameters.clone(), &self.client_id).await?;
        }
        if let Some(credentials) = &self.credentials {
            *stage = SessionStage::LogIn;
            connection.auth(DEFAULT_MECHANISMS, credentials).await?;
        }
        Ok(connection)
    }
}

/// Returns whether the host is a loopback address or `localhost`.
fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

fn recipient_address(message: &Message) -> Result<lettre::Address, InvalidMessage> {
    let expected =
        || InvalidMessage::new("to", format!("an e-mail address is expected, not {}", message.to.describe_kind()));
    message.to.as_email().and_then(|address| address.parse().ok()).ok_or_else(expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_invalid_setting() {
        let field = |change: fn(&mut Config)| {
            let mut config = Config::new("mail.example.com", "보신각 <gifts@example.com>");
            change(&mut config);
            Smtp::new(config).map(|_| "").unwrap_or_else(|error| error.field)
        };
        assert_eq!(field(|_| ()), "");
        assert_eq!(field(|c| c.host = "mail example".into()), "host");
        assert_eq!(field(|c| c.tls = Tls::None), "tls");
        assert_eq!(field(|c| (c.tls, c.host) = (Tls::None, "127.0.0.1".into())), "");
        assert_eq!(field(|c| c.sender = "gifts".into()), "sender");
        assert_eq!(field(|c| c.user = Some("u".into())), "password_file");
        assert_eq!(field(|c| c.password_file = Some("/nowhere".into())), "user");
        assert_eq!(field(|c| c.timeout = Duration::ZERO), "timeout");
        assert_eq!(field(|c| c.content_timeout = Duration::from_secs(601)), "content_timeout");
        assert_eq!(field(|c| c.connections_max = 0), "connections_max");
    }
}
