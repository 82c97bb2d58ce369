//! A service that schedules, a worker, and a gift executor with providers of its own.

use std::error::Error;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use client::proto::v1::{
    CancelRequest, DebounceRequest, ForecastRequest, GetRequest, IfExists, ListRequest, LocalTimePolicy, Priority,
    RescheduleRequest, RetryPolicy, RunNowRequest, ScheduleRequest, ScheduleResponse, Trigger, WatchRequest,
};
use client::retry::{Backoff, Policy};
use client::zoned::ZonedDue;
use client::zoned::chrono::DateTime;
use client::zoned::chrono_tz::Tz;
use client::{Access, Client, Reason, Repeat, StreamOptions};
use executor::business::{MESSAGE_TOPICS, Messengers, PAYMENT_TOPICS, Payments, Services};
use executor::handlers::{Exec, Http};
use executor::options::{RunOptions, shutdown_signal};
use executor::providers::address::Address;
use executor::providers::message::{Channel, FindOutcome, Idempotency, Message, MessageProvider, SendOutcome};
use executor::providers::payment::{
    Cancel, CancelOutcome, Confirm, ConfirmOutcome, PaymentProvider, PaymentRef, QueryOutcome,
};
use executor::{Delivery, Executor, Handler, Outcome, Settled, Summary, Trouble};
use futures::future::{BoxFuture, ready};
use futures::{FutureExt, TryStreamExt};

const SECOND: Duration = Duration::from_secs(1);

async fn connect(access: &Path) -> Result<Client, Box<dyn Error>> {
    let backoff = Backoff { initial: SECOND, max: 5 * SECOND, multiplier_percent: 200 };
    let builder = Client::builder()
        .endpoints(["http://127.0.0.1:7300"])
        .access(Access::read(access)?)
        .api_key("orders.secret")
        .namespace("shop")
        .timeout(10 * SECOND)
        .attempt_timeout(SECOND)
        .connect_timeout(SECOND)
        .attempts_max(5)
        .backoff(backoff)
        .routing(true)
        .ids(client::new_id);
    let _lazy: Client = builder.clone().connect_lazy()?;
    let _plain: Client = Client::connect("127.0.0.1:7300").await?;
    let client = builder.connect().await?;
    Ok(client.with_policy(Policy { attempts_max: 1, ..client.policy() }))
}

async fn schedule(client: &Client) -> Result<(), client::Error> {
    let scheduled: ScheduleResponse = client
        .schedule("orders", "expiry-42")
        .after(300 * SECOND)
        .namespace("shop")
        .payload("order-42")
        .label("kind", "expiry")
        .shard_key("customer-7")
        .priority(Priority::High)
        .retry(RetryPolicy { max_attempts: 3, ..Default::default() })
        .skip_when_later_than(60 * SECOND)
        .if_exists(IfExists::Replace)
        .request_id(client::new_id())
        .traceparent("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")
        .send()
        .await?;
    let _generation: u64 = scheduled.generation;

    let midnight = client.schedule("gifts", "gift-1").at_local("2030-02-14T00:00", "Asia/Seoul");
    let request: ScheduleRequest = midnight.local_policy(LocalTimePolicy::default()).into_request()?;
    client.schedule_request(request.clone()).await?;
    client.batch_schedule(vec![request]).await?;
    let stream = client.stream_scheduler(StreamOptions { window: 100, per_partition: true }).await;
    stream.schedule("orders", "expiry-43").at(SystemTime::now()).send().await?;
    client.debounce(DebounceRequest::default()).await?;
    client.transact([]).await?;
    Ok(())
}

async fn manage(client: &Client, id: String) -> Result<(), client::Error> {
    let _trigger: Trigger = client.get(GetRequest { id: id.clone(), ..Default::default() }).await?;
    let _page: Vec<Trigger> = client.list(ListRequest::default()).await?.triggers;
    let _all: Vec<Trigger> = client.list_all(ListRequest::default()).try_collect().await?;
    client.reschedule(RescheduleRequest { id: id.clone(), ..Default::default() }).await?;
    client.run_now(RunNowRequest { id: id.clone(), ..Default::default() }).await?;
    client.forecast(ForecastRequest::default()).await?;
    client.send(client::proto::sale::v1::GetSaleRequest::default()).await?;
    let mut watch = client.watch(WatchRequest::default());
    watch.next().await?;
    let _cursor: &str = watch.cursor();
    match client.cancel(CancelRequest { id, ..Default::default() }).await {
        Err(error) if error.reason() == Some(&Reason::AlreadyFired) => println!("too late: {:?}", error.receipt()),
        Err(error) if error.is_retryable() && error.repeat() == Repeat::NotExecuted => {
            println!("try {:?} after {:?}", error.leader_endpoint(), error.retry_after());
        }
        Err(error) => println!("{:?} {:?}", error.refusal(), error.field_violations()),
        Ok(_) => {}
    }
    Ok(())
}

struct Reminder;

impl Handler for Reminder {
    fn handle(&self, delivery: Delivery) -> BoxFuture<'static, Outcome> {
        let _text: [&str; 4] = [delivery.namespace(), delivery.id(), delivery.topic(), delivery.shard_key()];
        let _times: [SystemTime; 2] = [delivery.due(), delivery.fired()];
        let _lease: (Duration, Duration) = (delivery.lease(), delivery.time_left());
        let _deadline: Instant = delivery.deadline().into_std();
        let _attempt: (u64, u32, bool) = (delivery.generation(), delivery.attempt(), delivery.is_first());
        let _context: (String, Option<&str>) = (delivery.idempotency_key(), delivery.traceparent());
        println!("{:?} {:?} {:?}", delivery.payload(), delivery.labels(), delivery.fencing_token());
        ready(if delivery.is_first() { Outcome::retry("busy") } else { Outcome::fail("gone") }).boxed()
    }
}

async fn work(client: Client) -> Result<Summary, Box<dyn Error>> {
    let executor = Executor::builder(client)
        .handler("orders", |_: Delivery| async { Outcome::Success })
        .handler("reminders", Reminder)
        .handler("reports", Exec::new("report", ["--daily"]))
        .handler("cleanup", Exec::shell("cat"))
        .handler("hooks", Http::new("http://127.0.0.1:8080/")?.header("x-team", "shop")?.signed_with(b"key"))
        .name("worker-1")
        .namespace("shop")
        .concurrency(8)
        .max_in_flight(64)
        .lease_margin(SECOND)
        .extend_leases(600 * SECOND)
        .drain_timeout(30 * SECOND)
        .observe(|settled: &Settled| println!("{:?}", settled.verdict))
        .observe_trouble(|trouble: Option<&Trouble>| println!("{trouble:?}"))
        .build()?;
    println!("{} serves {:?}", executor.name(), executor.topics());
    // Callers move the executor into a task, so its future must stay `Send`.
    Ok(tokio::spawn(executor.run(shutdown_signal())).await?)
}

#[expect(deprecated, reason = "the manual of the last release shows it")]
fn opt_into_renewal(builder: executor::Builder) -> executor::Builder {
    builder.renew_to_max_run_time()
}

fn from_command_line(options: &RunOptions, client: Client) -> Result<Option<executor::Builder>, executor::Error> {
    options.with_handlers(options.builder(client, "default"))
}

/// Implements only the methods that the last release requires: a new method needs a default.
struct Provider;

impl PaymentProvider for Provider {
    fn name(&self) -> &'static str {
        "own"
    }

    fn confirm(&self, request: Confirm) -> BoxFuture<'static, ConfirmOutcome> {
        ready(ConfirmOutcome::Declined { code: "LIMIT".into(), message: request.order_id }).boxed()
    }

    fn query(&self, _: PaymentRef) -> BoxFuture<'static, QueryOutcome> {
        ready(QueryOutcome::NotFound).boxed()
    }

    fn cancel(&self, _: Cancel) -> BoxFuture<'static, CancelOutcome> {
        ready(CancelOutcome::AlreadyDone).boxed()
    }
}

impl MessageProvider for Provider {
    fn name(&self) -> &'static str {
        "own"
    }

    fn channel(&self) -> Channel {
        Channel::Sms
    }

    fn idempotency(&self) -> Idempotency {
        Idempotency::None
    }

    fn send<'a>(&'a self, message: &'a Message) -> BoxFuture<'a, SendOutcome> {
        ready(SendOutcome::Accepted { provider_id: message.idempotency_key.clone() }).boxed()
    }

    fn query<'a>(&'a self, _: &'a str, _: &'a Address, _: SystemTime) -> BoxFuture<'a, FindOutcome> {
        ready(FindOutcome::NotFound).boxed()
    }
}

/// Implements only the method that the last release requires.
impl ZonedDue for Reminder {
    fn zoned_due(&self) -> Option<DateTime<Tz>> {
        None
    }
}

fn gift_executor(client: Client) -> Result<Executor, executor::Error> {
    let services = Services {
        payments: Payments::new().with(Provider, Some(100)),
        messengers: Messengers::new().with(Provider, None),
        ..Services::new(client.clone())
    };
    services.register(Executor::builder(client), PAYMENT_TOPICS.iter().chain(&MESSAGE_TOPICS)).build()
}
