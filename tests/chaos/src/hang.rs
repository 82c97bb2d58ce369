//! Hangs one provider during the faults, and checks that the work of the others goes on.
//!
//! This workload has its own namespace, its own fakes and one executor with default capacity. The hung provider first
//! gets a backlog, and then each other provider gets a little work. Calls to the hung provider time out only after the
//! check has ended. So blocked work stays blocked, and the time limit can be long enough for any fault of the cluster.
//!
//! Then the provider recovers and the executor is killed. Its successor must send no gift twice.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use checkers::Violation;
use checkers::history::Key;
use fakes::inbox::OPERATORS;
use fakes::switches::{Mode, Switch};
use futures::{StreamExt, TryStreamExt};
use harness::{clock, wait};
use proto::gift::v1::{GiftState, Party, ReserveRequest, SendTime, send_time};
use rig::{Options, World};

use crate::gifts::{SENDABLE, SOLAPI_TIMEOUT, until};
use crate::providers::{self, Provider, Providers};

pub const ISOLATED: &str = "a hung provider blocks only its own work";
pub(crate) const SENT_ONCE: &str = checkers::gifts::PROMISES[3];

const NAMESPACE: &str = "hang";
const EXECUTORS: [&str; 2] = ["hang-1", "hang-2"];
const PRODUCT: &str = "coffee";
const WON: u64 = 4_500;
/// The number of jobs for the hung provider. It is well above the 16 handlers that topics without a pool share.
const BACKLOG: usize = 48;
/// The number of jobs for each other provider.
const PROBES: usize = 3;
/// The times from the start of the setup until the backlog is due, and until the other jobs are.
const BACKLOG_AFTER_MS: i64 = 4_000;
const PROBES_AFTER_MS: i64 = 8_000;
/// The time that the other jobs may take. It covers a fault of the cluster, a lease and a search for a message.
const DONE_WITHIN: Duration = Duration::from_secs(90);
/// The executor's timeout for the hung provider, which is the longest that the settings allow.
const HUNG_TIMEOUT_MS: i64 = 120_000;
/// The time that gifts may take to arrive after the hang.
const ARRIVED_WITHIN: Duration = Duration::from_secs(240);

/// The workload before its jobs are due.
pub struct Hang {
    world: World,
    providers: Providers,
    began_ms: i64,
    /// The executor's settings with ordinary timeouts.
    settings: String,
}

/// The workload after its checks. Its executor keeps working until this is dropped.
pub struct Recovered {
    pub violations: Vec<Violation>,
    _world: World,
}

/// One piece of work that needs only one provider.
#[derive(Clone, Copy, Debug)]
struct Job {
    provider: Provider,
    number: usize,
}

impl Hang {
    /// Starts the executor, schedules the jobs and hangs the provider. The nodes' clocks must still be behind, and must
    /// be advanced next.
    pub async fn prepare(addresses: Vec<SocketAddr>, providers: Providers, logs: &Path) -> Result<Hang> {
        let options = Options {
            executors: 0,
            namespace: Some(NAMESPACE.to_owned()),
            solapi_timeout: Some(SOLAPI_TIMEOUT),
            logs: Some(logs.to_owned()),
            ..Options::default()
        };
        let mut world = World::around(addresses, &options).await?;
        providers.configure(&world, 1)?;
        let settings = std::fs::read_to_string(world.gift_file())?;
        providers::edit(world.gift_file(), |settings| {
            if providers.hung == Provider::Solapi {
                // The default covers the timeout.
                settings.remove("settle_ms");
            }
            providers::section(settings, providers.hung)?.insert("timeout_ms".to_owned(), HUNG_TIMEOUT_MS.into());
            Ok(())
        })?;
        world.start_default_executor(EXECUTORS[0])?;
        world.put_on_sale(PRODUCT, "별다방", "아메리카노 Tall", WON).await?;
        world.at_work().await?;
        let hang = Hang { world, providers, began_ms: clock::now_ms(), settings };
        futures::stream::iter(hang.jobs()).map(Ok).try_for_each_concurrent(16, |job| hang.schedule(job)).await?;
        let mode = if hang.providers.hung_executes { Mode::Slow { ms: 3_600_000 } } else { Mode::Timeout };
        hang.world.fakes().switches().set(Switch::new(hang.providers.hung.name(), mode)).await?;
        Ok(hang)
    }

    /// Runs the checks. Fails if the hung provider is never called.
    pub async fn run(mut self) -> Result<Recovered> {
        let mut violations = tokio::select! {
            blocked = self.blocked() => blocked?,
            never = self.pay_backlog() => never,
        };
        self.world.kill_executor(EXECUTORS[0])?;
        self.world.fakes().switches().reset(self.providers.hung.name()).await?;
        std::fs::write(self.world.gift_file(), &self.settings)?;
        self.world.start_default_executor(EXECUTORS[1])?;
        violations.extend(self.not_sent_once().await);
        Ok(Recovered { violations, _world: self.world })
    }

    fn jobs(&self) -> Vec<Job> {
        let count = |provider| if provider == self.providers.hung { BACKLOG } else { PROBES };
        let jobs = |&provider: &Provider| (0..count(provider)).map(move |number| Job { provider, number });
        self.providers.configured.iter().flat_map(jobs).collect()
    }

    fn jobs_of(&self, provider: Provider) -> Vec<Job> {
        self.jobs().into_iter().filter(|job| job.provider == provider).collect()
    }

    fn due_ms(&self, provider: Provider) -> i64 {
        self.began_ms + if provider == self.providers.hung { BACKLOG_AFTER_MS } else { PROBES_AFTER_MS }
    }

    async fn schedule(&self, job: Job) -> Result<()> {
        let due_ms = self.due_ms(job.provider);
        match job.provider {
            // A payment cannot be scheduled.
            Provider::Toss => {}
            Provider::Solapi | Provider::Smtp | Provider::Fcm => {
                self.world.reserve(job.reservation(&self.world, due_ms)?).await?;
            }
            Provider::Slack => {
                let text = serde_json::json!({ "text": job.id() }).to_string();
                let alert = self.world.client().schedule("operator.alert", job.id());
                alert.at(clock::timestamp(due_ms)).payload(text).send().await?;
            }
        }
        Ok(())
    }

    /// Starts the backlog of payments, if their provider is the hung one. Never returns.
    async fn pay_backlog(&self) -> Vec<Violation> {
        if self.providers.hung == Provider::Toss {
            until(self.due_ms(Provider::Toss)).await;
            // The responses do not matter, but a fault must not keep the requests from the cluster.
            let mut jobs = (0..).map(|number| Job { provider: Provider::Toss, number });
            while !self.is_hung_provider_called() {
                let payments: Vec<_> = jobs.by_ref().take(BACKLOG).map(|job| self.pay(job)).collect();
                futures::future::join_all(payments).await;
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
        std::future::pending().await
    }

    /// Reserves a gift for tomorrow. Fails unless its payment is captured in time for the response.
    async fn pay(&self, job: Job) -> Result<()> {
        let request = job.reservation(&self.world, self.began_ms + 86_400_000)?;
        let state = self.world.client().reserve_gift(request).await?.gift.unwrap_or_default().state();
        ensure!(state == GiftState::Reserved, "it is {state:?}");
        Ok(())
    }

    fn is_hung_provider_called(&self) -> bool {
        let switches = self.world.fakes().switches().list();
        switches.iter().any(|status| status.switch.provider == self.providers.hung.name() && status.hit > 0)
    }

    /// Returns a violation for each healthy provider whose jobs are not done during the hang.
    async fn blocked(&self) -> Result<Vec<Violation>> {
        let hung = self.providers.hung;
        let healthy = self.providers.configured.iter().filter(|provider| **provider != hung);
        until(self.began_ms + PROBES_AFTER_MS).await;
        let is_called = || async { self.is_hung_provider_called().then_some(()).ok_or("none") };
        wait::until(&format!("call to {}", hung.name()), DONE_WITHIN, is_called).await?;
        let checks = healthy.map(|&provider| async move {
            let error = self.done(provider).await.err()?;
            let detail = format!("its work was not done within {DONE_WITHIN:?} while {} hung: {error:#}", hung.name());
            Some(Violation { promise: ISOLATED, trigger: Key::new(NAMESPACE, provider.name()), detail })
        });
        Ok(futures::future::join_all(checks).await.into_iter().flatten().collect())
    }

    /// Waits until the jobs of a healthy provider are done. Fails after [`DONE_WITHIN`].
    async fn done(&self, provider: Provider) -> Result<()> {
        let deadline = Instant::now() + DONE_WITHIN;
        for mut job in self.jobs_of(provider) {
            while let Err(error) = self.check_done(job).await {
                if Instant::now() > deadline {
                    return Err(error.context(job.id()));
                }
                tokio::time::sleep(Duration::from_millis(250)).await;
                if provider == Provider::Toss {
                    // A fault of the cluster can leave a payment open for minutes, so try another.
                    job.number += PROBES;
                }
            }
        }
        Ok(())
    }

    async fn check_done(&self, job: Job) -> Result<()> {
        let is_done = match job.provider {
            Provider::Toss => return self.pay(job).await,
            Provider::Solapi | Provider::Fcm => self.messages(job) > 0,
            // If a fault interrupts the sending of an e-mail, the executor must give up on it.
            Provider::Smtp => {
                self.messages(job) > 0 || self.world.gift(&job.id()).await?.state() == GiftState::SendUnknown
            }
            Provider::Slack => self.world.fakes().inbox().at(OPERATORS).iter().any(|one| one.body.contains(&job.id())),
        };
        ensure!(is_done, "it has not arrived");
        Ok(())
    }

    /// Counts the messages that have brought the link of a job's gift.
    fn messages(&self, job: Job) -> usize {
        let messages = self.world.fakes().inbox().at(&job.address());
        messages.iter().filter(|message| !rig::links(message).is_empty()).count()
    }

    /// Waits until the gifts to phones are SENT. Returns a violation for each that is not, and for each duplicate.
    async fn not_sent_once(&self) -> Vec<Violation> {
        let mut violations = Vec::new();
        let deadline = Instant::now() + ARRIVED_WITHIN;
        for job in self.jobs_of(Provider::Solapi) {
            let is_sent = || async {
                let gift = self.world.gift(&job.id()).await.map_err(|error| error.to_string())?;
                let is_sent = gift.state() == GiftState::Sent && self.messages(job) > 0;
                is_sent.then_some(()).ok_or_else(|| format!("{:?}: {}", gift.state(), gift.trouble))
            };
            let left = deadline.saturating_duration_since(Instant::now()).max(Duration::from_secs(1));
            if let Err(error) = wait::until("message", left, is_sent).await {
                violations.push(job.violation(SENDABLE, error.to_string()));
            }
        }
        for job in [Provider::Solapi, Provider::Smtp].into_iter().flat_map(|provider| self.jobs_of(provider)) {
            if let count @ 2.. = self.messages(job) {
                violations.push(job.violation(SENT_ONCE, format!("it was sent {count} times")));
            }
        }
        violations
    }
}

impl Job {
    fn id(self) -> String {
        format!("{}-job-{:04}", self.provider.name(), self.number)
    }

    fn address(self) -> String {
        match self.provider {
            Provider::Solapi => format!("010-8000-{:04}", self.number),
            Provider::Toss => format!("010-8001-{:04}", self.number),
            Provider::Smtp => format!("{}@example.com", self.id()),
            Provider::Fcm | Provider::Slack => self.id(),
        }
    }

    /// Pays for a gift, and returns its reservation. During the run, the gift needs only the job's provider.
    fn reservation(self, world: &World, due_ms: i64) -> Result<ReserveRequest> {
        let mut sender = Party { id: self.id(), name: "김보신".into(), ..Party::default() };
        let mut recipient = Party { name: "이민지".into(), ..Party::default() };
        match self.provider {
            Provider::Solapi | Provider::Toss => recipient.phone = self.address(),
            Provider::Smtp => recipient.email = self.address(),
            // The recipient has no address, so the sender gets the link in a notification.
            Provider::Fcm => sender.push_token = self.address(),
            Provider::Slack => {}
        }
        Ok(ReserveRequest {
            gift_id: self.id(),
            product_id: PRODUCT.into(),
            sender: Some(sender),
            recipient: Some(recipient),
            message: "자정에 열어 봐".into(),
            send: Some(SendTime { when: Some(send_time::When::At(clock::timestamp(due_ms))) }),
            payment: Some(world.pay(&self.id(), WON).context("pay at the provider")?),
            ..ReserveRequest::default()
        })
    }

    fn violation(self, promise: &'static str, detail: String) -> Violation {
        Violation { promise, trigger: Key::new(NAMESPACE, self.id()), detail }
    }
}
