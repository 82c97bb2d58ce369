//! The test fixture: fake providers, a fake cluster, and services that are configured from a file as in production.

use std::fmt::Debug;
use std::time::{Duration, SystemTime};

use commerce_handlers::Services;
use commerce_handlers::config::Config;
use executor_runtime::{Delivery, Handler, Outcome};
use fakes::inbox::Message as Received;
use fakes::switches::Switch;
use fakes::{Fakes, Options};
use prost::Message;
use proto::gift::v1::{Party, SendWork};
use tokio::task::JoinHandle;

use crate::cluster::Cluster;

pub const PHONE: &str = "+821012345678";
pub const EMAIL: &str = "kim@example.com";
pub const DEVICE: &str = "dQw4:APA91b-_x";

pub struct World {
    pub fakes: Fakes,
    pub cluster: Cluster,
    pub services: Services,
    settings: String,
    files: tempfile::TempDir,
}

/// A timeout that never expires in a test, and one that expires quickly.
pub const LONG_TIMEOUT_MS: u64 = 60_000;
pub const SHORT_TIMEOUT_MS: u64 = 400;

impl World {
    pub async fn open() -> World {
        World::with(LONG_TIMEOUT_MS).await
    }

    /// Returns a world whose cluster has the gift `g`.
    pub async fn with_gift_for(recipient: Party) -> World {
        let world = World::open().await;
        world.cluster.add("g", recipient);
        world
    }

    pub async fn with(timeout_ms: u64) -> World {
        let fakes = Fakes::start(Options::default()).await.expect("ports");
        let cluster = Cluster::start().await;
        let files = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: &str| std::fs::write(files.path().join(name), text).expect("written");
        write("toss.key", fakes::toss::SECRET_KEY);
        write("solapi.secret", fakes::solapi::API_SECRET);
        write("slack.url", &format!("{}{}", fakes.url_of(fakes::slack::NAME), fakes::slack::PATH));
        let token_uri = format!("{}/token", fakes.url_of(fakes::fcm::NAME));
        write("fcm.json", &fakes::fcm::service_account_file(&token_uri));
        let relay = fakes.addr_of(fakes::smtp::NAME);
        let settings = format!(
            r#"
            settle_ms = 0
            [toss]
            base_url = "{toss}"
            timeout_ms = {timeout_ms}
            secret_key_file = "toss.key"
            [solapi]
            base_url = "{solapi}"
            timeout_ms = {timeout_ms}
            api_key = "{api_key}"
            api_secret_file = "solapi.secret"
            sender = "{sender}"
            kakao_pf_id = "{pf_id}"
            send_calls_per_5s = 1000000
            read_calls_per_5s = 1000000
            [fcm]
            base_url = "{fcm}"
            timeout_ms = {timeout_ms}
            service_account_file = "fcm.json"
            [smtp]
            host = "{host}"
            port = {port}
            tls = "none"
            timeout_ms = {timeout_ms}
            sender = "보신각 <gifts@shop.example>"
            [slack]
            webhook_file = "slack.url"
            timeout_ms = {timeout_ms}
            [templates.gift.ko]
            id = "KA01TPgift"
            variables = {{ "보낸사람" = "sender", "상품" = "product", "내용" = "message" }}
            [templates.expires_soon.ko]
            id = "KA01TPexpires"
            variables = {{ "상품" = "product", "기한" = "expires_at" }}
            "#,
            toss = fakes.url_of(fakes::toss::NAME),
            solapi = fakes.url_of(fakes::solapi::NAME),
            fcm = fakes.url_of(fakes::fcm::NAME),
            api_key = fakes::solapi::API_KEY,
            sender = fakes::solapi::SENDER,
            pf_id = fakes::solapi::PF_ID,
            host = relay.ip(),
            port = relay.port(),
        );
        write("gift.toml", &settings);
        let config = Config::read(&files.path().join("gift.toml")).expect("settings");
        let (services, _) = config.services(cluster.client()).expect("settings are right");
        World { fakes, cluster, services, settings, files }
    }

    /// Replaces the services by those of an executor whose settings lack every line with one of these keys.
    pub fn restart_without(&mut self, keys: &[&str]) {
        let lines = self.settings.lines().filter(|line| !keys.iter().any(|key| line.contains(key)));
        self.restart(&lines.collect::<Vec<_>>().join("\n"));
    }

    /// Writes the file `NAME.url` for each of these channels of the fake, and adds settings to the section `[slack]`.
    pub fn restart_with_slack(&mut self, channels: &[&str], settings: &str) {
        for name in channels {
            let url = format!("{}{}/{name}", self.fakes.url_of(fakes::slack::NAME), fakes::slack::PATH);
            std::fs::write(self.files.path().join(format!("{name}.url")), url).expect("written");
        }
        self.restart(&self.settings.replace("[slack]", &format!("[slack]{settings}")));
    }

    /// Adds a line to the section `[solapi]`.
    pub fn restart_with_solapi(&mut self, line: &str) {
        self.restart(&self.settings.replace("[solapi]", &format!("[solapi]\n{line}")));
    }

    /// Replaces the sections of all KakaoTalk templates.
    pub fn restart_with_templates(&mut self, templates: &str) {
        let (providers, _) = self.settings.split_once("[templates.").expect("templates");
        self.restart(&format!("{providers}\n{templates}"));
    }

    fn restart(&mut self, settings: &str) {
        let path = self.files.path().join("gift.toml");
        std::fs::write(&path, settings).expect("written");
        let config = Config::read(&path).expect("settings");
        (self.services, _) = config.services(self.cluster.client()).expect("settings are right");
    }

    pub async fn switch(&self, switch: Switch) {
        self.fakes.switches().set(switch).await.expect("a switch");
    }

    /// Returns the messages that have arrived at an address.
    pub fn inbox(&self, address: &str) -> Vec<Received> {
        self.fakes.inbox().at(address)
    }

    /// Waits until this many messages have arrived at an address.
    pub async fn until_received(&self, address: &str, messages: usize) {
        until("the message arrives", || self.inbox(address).len() == messages).await;
    }
}

/// Waits up to 60 s for a condition.
pub async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let met = async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), met).await.expect(what);
}

/// Returns a delivery whose first attempt is known to be the first delivery.
pub fn delivery(topic: &str, work: &impl Message, attempt: u32) -> Delivery {
    delivery_by(topic, work, attempt, attempt == 1)
}

/// Returns a delivery with an explicit `first` flag.
pub fn delivery_by(topic: &str, work: &impl Message, attempt: u32, first: bool) -> Delivery {
    let now: prost_types::Timestamp = SystemTime::now().into();
    let id = format!("bosingak.gift.{{g}}.{topic}.7");
    Delivery::from_proto(proto::v1::Delivery {
        namespace: "default".into(),
        idempotency_key: format!("default/{id}/7"),
        id,
        topic: topic.into(),
        payload: work.encode_to_vec().into(),
        generation: 7,
        attempt,
        first,
        due: Some(now),
        fired: Some(now),
        lease: Some(prost_types::Duration { seconds: 30, nanos: 0 }),
        ..Default::default()
    })
}

/// Returns the payload of a gift's send trigger.
pub fn send_work(gift: &str, round: u32) -> SendWork {
    SendWork { gift: gift.to_owned(), round, ..SendWork::default() }
}

/// Runs a handler in its own task, so that `die` can abort it.
pub fn working(handler: &impl Handler, delivery: Delivery) -> JoinHandle<Outcome> {
    tokio::spawn(handler.handle(delivery))
}

/// Aborts a running handler, as a crash would.
pub async fn die(working: JoinHandle<Outcome>) {
    working.abort();
    assert!(working.await.is_err_and(|error| error.is_cancelled()), "it was still at work");
}

/// Decodes the result in an outcome.
pub fn result<M: Message + Default + Debug>(outcome: &Outcome) -> M {
    let Outcome::Result(any) = outcome else { panic!("not a result: {outcome:?}") };
    let name = std::any::type_name::<M>().rsplit("::").next().expect("a name");
    assert!(any.type_url.ends_with(&format!(".{name}")), "{} is no {name}", any.type_url);
    M::decode(any.value.as_slice()).expect("its bytes")
}

/// Returns the delay and the error of a retry.
pub fn retry(outcome: Outcome) -> (Option<Duration>, String) {
    match outcome {
        Outcome::Retry { error, after } => (after, error),
        other => panic!("not a retry: {other:?}"),
    }
}

/// Returns the error of a permanent failure.
pub fn failure(outcome: Outcome) -> String {
    match outcome {
        Outcome::Fail { error } => error,
        other => panic!("not a failure: {other:?}"),
    }
}

/// Returns a recipient with a phone number and an e-mail address.
pub fn person() -> Party {
    Party { name: "김받음".into(), phone: PHONE.into(), email: EMAIL.into(), ..Party::default() }
}

/// Returns a recipient with only an e-mail address.
pub fn correspondent() -> Party {
    Party { phone: String::new(), ..person() }
}
