//! Tests the message adapters over real sockets, with fakes that follow each provider's documentation.

mod bursts;
mod mail_push_slack;
mod phone;
mod shared;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use fakes::switches::{Failure, Mode, Reach, Switch};
use fakes::{Fakes, Options};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::address::Address;
use crate::message::{
    Channel, FindOutcome, Idempotency, Language, Link, Message, MessageProvider, SendOutcome, Template, tag,
};
use crate::{EndpointConfig, fcm, slack, smtp, solapi};

/// A timeout that never expires if the provider responds.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);
/// A short timeout, for a provider that does not respond.
const SHORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The fake providers, and the files that the adapters read.
struct Outside {
    fakes: Fakes,
    files: tempfile::TempDir,
}

/// An adapter, with its provider's errors for the shared cases.
struct Case {
    adapter: Box<dyn MessageProvider>,
    /// The provider's name in switches.
    fake: &'static str,
    to: Address,
    /// The inbox in which the messages arrive.
    inbox: String,
    /// A permanent rejection, and the code that the adapter must report.
    never: (Failure, &'static str),
    /// A temporary rejection, and the delay that the adapter must report.
    not_now: (Failure, Option<Duration>),
    /// The error for an address that no longer exists, if the provider has one.
    gone: Option<Failure>,
    supports_queries: bool,
}

impl Outside {
    async fn start() -> Outside {
        let fakes = Fakes::start(Options::default()).await.expect("the fakes start");
        Outside { fakes, files: tempfile::tempdir().expect("a directory") }
    }

    fn file(&self, name: &str, content: &str) -> PathBuf {
        let path = self.files.path().join(name);
        std::fs::write(&path, content).expect("written");
        path
    }

    fn endpoint(&self, provider: &str, timeout: Duration) -> EndpointConfig {
        EndpointConfig { timeout, ..EndpointConfig::new(self.fakes.url_of(provider)) }
    }

    fn solapi(&self, timeout: Duration, secret: &str) -> solapi::Solapi {
        let unpaced = solapi::Limits::new(1_000_000, 1_000_000);
        solapi::Solapi::with_limits(self.solapi_config(timeout, secret), unpaced).expect("an account")
    }

    fn solapi_config(&self, timeout: Duration, secret: &str) -> solapi::Config {
        let secret = self.file("solapi", secret);
        let mut config = solapi::Config::new(fakes::solapi::API_KEY, secret, fakes::solapi::SENDER);
        config.endpoint = self.endpoint(fakes::solapi::NAME, timeout);
        config
    }

    fn fcm(&self, timeout: Duration) -> fcm::Fcm {
        let token_uri = format!("{}/token", self.fakes.url_of(fakes::fcm::NAME));
        let account = self.file("fcm.json", &fakes::fcm::service_account_file(&token_uri));
        let mut config = fcm::Config::new(account);
        config.endpoint = self.endpoint(fakes::fcm::NAME, timeout);
        fcm::Fcm::new(config).expect("a project")
    }

    fn slack(&self, timeout: Duration) -> slack::Slack {
        let address = format!("{}{}\n", self.fakes.url_of(fakes::slack::NAME), fakes::slack::PATH);
        let mut config = slack::Config::new(self.file("slack", &address));
        config.timeout = timeout;
        slack::Slack::new(config).expect("a channel")
    }

    fn smtp(&self, timeout: Duration, password: Option<&str>) -> smtp::Smtp {
        let config = smtp::Config { content_timeout: timeout, ..self.smtp_config(timeout, password) };
        smtp::Smtp::new(config).expect("a relay")
    }

    fn smtp_config(&self, timeout: Duration, password: Option<&str>) -> smtp::Config {
        let address = self.fakes.addr_of(fakes::smtp::NAME);
        let mut config = smtp::Config::new(address.ip().to_string(), "보신각 <gifts@shop.example>");
        (config.port, config.tls, config.timeout) = (address.port(), smtp::Tls::None, timeout);
        if let Some(password) = password {
            config.user = Some(fakes::smtp::USER.to_owned());
            config.password_file = Some(self.file("smtp", password));
        }
        config
    }

    /// Returns one case for each adapter.
    fn cases(&self, timeout: Duration) -> Vec<Case> {
        let phone = || Address::phone("010-1234-5678").expect("a number");
        let solapi = self.solapi(timeout, fakes::solapi::API_SECRET);
        let seven = Some(Duration::from_secs(7));
        let of_solapi = |adapter| Case {
            adapter,
            fake: fakes::solapi::NAME,
            to: phone(),
            inbox: "01012345678".into(),
            never: (Failure::new(400, "ValidationError"), "ValidationError"),
            not_now: (Failure::new(429, "TooManyRequests").retry_after(7), seven),
            gone: None,
            supports_queries: true,
        };
        vec![
            of_solapi(Box::new(solapi.kakao(fakes::solapi::PF_ID).expect("a channel"))),
            of_solapi(Box::new(solapi.sms())),
            Case {
                adapter: Box::new(self.fcm(timeout)),
                fake: fakes::fcm::NAME,
                to: Address::device("dQw4:APA91b-_x").expect("a token"),
                inbox: "dQw4:APA91b-_x".into(),
                never: (Failure::new(403, "SENDER_ID_MISMATCH"), "SENDER_ID_MISMATCH"),
                not_now: (Failure::new(429, "QUOTA_EXCEEDED").retry_after(7), seven),
                gone: Some(Failure::new(404, "UNREGISTERED")),
                supports_queries: false,
            },
            Case {
                adapter: Box::new(self.slack(timeout)),
                fake: fakes::slack::NAME,
                to: Address::operators(),
                inbox: fakes::inbox::OPERATORS.into(),
                never: (Failure::new(404, "no_service"), "no_service"),
                // The adapter holds back the next message for this long.
                not_now: (Failure::new(429, "rate_limited").retry_after(1), Some(Duration::from_secs(1))),
                gone: None,
                supports_queries: false,
            },
            Case {
                adapter: Box::new(self.smtp(timeout, Some(fakes::smtp::PASSWORD))),
                fake: fakes::smtp::NAME,
                to: Address::email("kim@example.com").expect("an address"),
                inbox: "kim@example.com".into(),
                never: (Failure::new(552, "5.2.2"), "552"),
                // SMTP cannot state a delay.
                not_now: (Failure::new(451, "4.3.0").retry_after(7), None),
                gone: Some(Failure::new(550, "5.1.1")),
                supports_queries: false,
            },
        ]
    }

    async fn switch(&self, case: &Case, mode: Mode, reach: Reach) {
        let switch = match mode {
            Mode::Refuse => Switch::new(case.fake, mode),
            // The token request before the send is not affected.
            _ => Switch::new(case.fake, mode).call("send").reach(reach),
        };
        self.fakes.switches().set(switch).await.expect("a switch");
    }

    /// Returns the number of calls that the switch of a provider has seen.
    fn calls(&self, provider: &str) -> u64 {
        self.fakes.switches().list().into_iter().find(|status| status.switch.provider == provider).expect("there").seen
    }

    /// Counts the copies of a message that have arrived, by its tag if the channel carries one.
    fn arrived(&self, case: &Case, message: &Message) -> usize {
        let tag = tag(&message.idempotency_key);
        let of_message = |arrived: &&fakes::inbox::Message| arrived.tag.as_ref().is_none_or(|arrived| *arrived == tag);
        let all = self.fakes.inbox().at(&case.inbox);
        all.iter().filter(|arrived| arrived.channel == case.adapter.channel().as_str()).filter(of_message).count()
    }

    /// Waits until this many copies have arrived.
    async fn until_arrived(&self, case: &Case, message: &Message, count: usize) {
        while self.arrived(case, message) < count {
            tokio::task::yield_now().await;
        }
    }
}

impl Case {
    fn message(&self, key: &str) -> Message {
        Message {
            to: self.to.clone(),
            title: "선물이 도착했어요 <1>".into(),
            body: "보신각님이 선물을 보냈어요 & 기다려요".into(),
            link: Some(Link { label: "선물 받기".into(), url: "https://gift.example/g/abc?x=1&y=2".into() }),
            template: Some(Template { id: "GIFT01".into(), variables: [("name".into(), "보신각".into())].into() }),
            idempotency_key: format!("shop/{key}/{}", self.adapter.name()),
            language: Language::Korean,
        }
    }

    async fn find(&self, message: &Message, since: SystemTime) -> FindOutcome {
        self.adapter.query(&message.idempotency_key, &message.to, since).await
    }

    /// Checks the result of a query for a message that is known to have been accepted, or not.
    async fn check_query(&self, message: &Message, since: SystemTime, accepted: bool) {
        let found = self.find(message, since).await;
        match (&found, self.supports_queries, accepted) {
            (FindOutcome::Found { provider_id, delivered: Some(true) }, true, true) => assert!(!provider_id.is_empty()),
            (FindOutcome::NotFound, true, false) | (FindOutcome::CannotTell { .. }, false, _) => {}
            _ => panic!("{}: {found:?}, and it was accepted: {accepted}", self.adapter.name()),
        }
    }

    /// Like `check_query`, with an adapter that has a long timeout.
    async fn check_with_long_timeout(&self, outside: &Outside, message: &Message, since: SystemTime, accepted: bool) {
        let patient = outside.cases(LONG_TIMEOUT).into_iter().find(|case| case.adapter.name() == self.adapter.name());
        patient.expect("the same table").check_query(message, since, accepted).await;
    }

    /// Sends a message, and checks that the provider accepts it.
    async fn send_accepted(&self, message: &Message) {
        let outcome = self.adapter.send(message).await;
        assert!(matches!(outcome, SendOutcome::Accepted { .. }), "{}: {outcome:?}", self.adapter.name());
    }
}

async fn post(outside: &Outside, path: &str, body: &str) {
    let mut stream = TcpStream::connect(outside.fakes.addr()).await.expect("a connection");
    let head =
        format!("POST {path} HTTP/1.1\r\nhost: fakes\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", body.len());
    stream.write_all(format!("{head}{body}").as_bytes()).await.expect("written");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.expect("read");
    assert!(answer.starts_with("HTTP/1.1 2"), "{answer}");
}
