//! The conformance driver of the Rust client. `tests/conformance/runner/drivers.py` describes its commands.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use client::proto::v1;
use client::{Access, Client, Error, Repeat, Schedule};
use executor::{Delivery, Executor, Outcome, Summary};
use futures::TryStreamExt;
use futures::future::try_join_all;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

/// The fields of all commands. Those that a command lacks are empty or 0.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Command {
    op: String,
    access: Option<String>,
    addresses: Vec<String>,
    api_key: String,
    namespace: String,
    timeout: u64,
    topic: String,
    id: String,
    after: Option<u64>,
    at: Option<u64>,
    allow_past: bool,
    if_exists: Option<String>,
    payload: String,
    traceparent: String,
    max_attempts: u32,
    generation: Option<String>,
    handler: String,
    scripts: HashMap<String, Vec<String>>,
    concurrency: usize,
    drain_timeout: u64,
    extend_leases: u64,
    depends_on: Vec<String>,
    ignore_failed_dependencies: bool,
    parent: Option<String>,
    children: bool,
    wait_for_dead_letters: bool,
    concurrency_key: Option<String>,
    concurrency_limit: u32,
    strict: bool,
    items: Vec<Command>,
    ids: Vec<String>,
    blocked: bool,
    labels: HashMap<String, String>,
    state: Option<String>,
}

struct Worker {
    deliveries: Arc<Mutex<Vec<Value>>>,
    released: watch::Sender<bool>,
    stop: Option<oneshot::Sender<()>>,
    running: JoinHandle<Summary>,
}

#[derive(Default)]
struct Driver {
    client: Option<Client>,
    namespace: String,
    worker: Option<Worker>,
}

#[tokio::main(worker_threads = 2)]
async fn main() {
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_ansi(false).with_env_filter("warn").init();
    let mut driver = Driver::default();
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await.expect("standard input is readable") {
        let command = serde_json::from_str(&line).expect("the line is a command");
        println!("{}", driver.execute(command).await.unwrap_or_else(|error| describe(&error)));
    }
}

impl Driver {
    async fn execute(&mut self, command: Command) -> Result<Value, Error> {
        match command.op.as_str() {
            "connect" => self.connect(command)?,
            "work" => self.work(command),
            "deliveries" => {
                let deliveries = self.worker().deliveries.lock().unwrap().clone();
                return Ok(json!({"deliveries": deliveries}));
            }
            "release" => self.worker().released.send_modify(|released| *released = true),
            // Dropping the sender ends the future that the executor waits for.
            "stop" => self.worker().stop = None,
            "join" => {
                (&mut self.worker().running).await.expect("the executor does not panic");
            }
            _ => return call(self.client(), command).await,
        }
        Ok(json!({}))
    }

    fn client(&self) -> &Client {
        self.client.as_ref().expect("connect comes first")
    }

    fn worker(&mut self) -> &mut Worker {
        self.worker.as_mut().expect("work comes first")
    }

    fn connect(&mut self, command: Command) -> Result<(), Error> {
        let builder = Client::builder().namespace(&command.namespace).timeout(Duration::from_secs(command.timeout));
        let builder = match command.access {
            Some(file) => builder.access(Access::read(file).expect("the access file is valid")),
            None => builder.endpoints(command.addresses).api_key(command.api_key),
        };
        self.client = Some(builder.connect_lazy()?);
        self.namespace = command.namespace;
        Ok(())
    }

    fn work(&mut self, command: Command) {
        let deliveries: Arc<Mutex<Vec<Value>>> = Arc::default();
        let (released, gate) = watch::channel(false);
        let (seen, default, scripts) = (deliveries.clone(), command.handler, command.scripts);
        let counts: Arc<Mutex<HashMap<String, usize>>> = Arc::default();
        let handler = move |delivery: Delivery| {
            let (id, mut seen) = (delivery.id(), seen.lock().unwrap());
            let earlier = *counts.lock().unwrap().entry(id.to_owned()).and_modify(|count| *count += 1).or_default();
            eprintln!("delivery {} of {id} starts", earlier + 1);
            let dependency = |one: &v1::Dependency| {
                let output = delivery.dependency_output(&one.id).ok().map(|output| BASE64.encode(output));
                json!({"id": one.id, "state": state(one.state()), "output": output})
            };
            seen.push(json!({
                "id": id,
                "attempt": delivery.attempt(),
                "payload": BASE64.encode(delivery.payload()),
                "traceparent": delivery.traceparent().unwrap_or_default(),
                "generation": delivery.generation().to_string(),
                "child_counts": delivery.child_counts().map(child_counts),
                "dependencies": Vec::from_iter(delivery.dependencies().iter().map(dependency)),
            }));
            let behaviour = scripts.get(id).and_then(|script| script.get(earlier)).unwrap_or(&default);
            handle(behaviour.clone(), delivery, gate.clone())
        };
        let mut builder =
            Executor::builder(self.client().clone()).namespace(&self.namespace).concurrency(command.concurrency);
        for topic in command.topic.split(',') {
            builder = builder.handler(topic, handler.clone());
        }
        if command.extend_leases > 0 {
            builder = builder.extend_leases(Duration::from_secs(command.extend_leases));
        }
        if command.drain_timeout > 0 {
            builder = builder.drain_timeout(Duration::from_secs(command.drain_timeout));
        }
        let executor = builder.build().expect("the settings are valid");
        let (stop, stopped) = oneshot::channel::<()>();
        let running = tokio::spawn(executor.run(async move { stopped.await.unwrap_or(()) }));
        self.worker = Some(Worker { deliveries, released, stop: Some(stop), running });
    }
}

/// A panic payload that has no text, and panics again when it is dropped.
struct Unprintable;

impl Drop for Unprintable {
    fn drop(&mut self) {
        panic!("broken again");
    }
}

/// Logs the end of a handler, also of one that panics.
struct Running(String);

impl Drop for Running {
    fn drop(&mut self) {
        eprintln!("a delivery of {} ends", self.0);
    }
}

async fn handle(behaviour: String, delivery: Delivery, mut gate: watch::Receiver<bool>) -> Outcome {
    let _running = Running(delivery.id().to_owned());
    let all: Vec<&str> = behaviour.split(' ').collect();
    let number = |text: &str| text.parse::<u64>().expect("it is a number");
    let seconds = |text: &str| Duration::from_secs(number(text));
    let mut words = &all[..];
    loop {
        words = match words {
            ["hold", rest @ ..] => {
                let _ = gate.wait_for(|released| *released).await;
                rest
            }
            // A handler cannot be dropped while it blocks its thread.
            ["hang", rest @ ..] => {
                let _ = tokio::task::block_in_place(|| Handle::current().block_on(gate.wait_for(|released| *released)));
                rest
            }
            [kind @ ("output" | "output_bytes"), value, rest @ ..] => {
                let output: Vec<u8> = match *kind {
                    "output" => value.as_bytes().into(),
                    _ => (0..number(value)).map(|index| index as u8).collect(),
                };
                if let Err(error) = delivery.set_output(output) {
                    return Outcome::retry(error);
                }
                rest
            }
            ["progress", total, rest @ ..] => {
                (1..=number(total)).for_each(|done| delivery.progress(done, number(total), "copying"));
                rest
            }
            ["sleep", millis, rest @ ..] => {
                tokio::time::sleep(Duration::from_millis(number(millis))).await;
                rest
            }
            _ => break,
        };
    }
    match words {
        [] | ["succeed"] => Outcome::Success,
        ["retry", after] => Outcome::Retry { error: "busy".into(), after: Some(seconds(after)) },
        ["at_least", after] => delivery.retry_at_least(seconds(after), "busy"),
        ["snooze", after] => delivery.snooze(seconds(after), "busy"),
        ["throttle", after] => delivery.throttled(Some(seconds(after)), "busy"),
        ["give_up"] => Outcome::fail("hopeless"),
        ["throw"] => panic!("broken"),
        ["garbled"] => Outcome::retry(format!("broken\0{}", "🔔".repeat(100_000))),
        ["unprintable"] => std::panic::panic_any(Unprintable),
        // Only the triggers of gifts, orders and payments can have a result.
        ["invalid"] => Outcome::Result(Default::default()),
        _ => panic!("unknown behaviour {behaviour:?}"),
    }
}

fn schedule<'a>(client: &'a Client, command: &Command) -> Schedule<'a> {
    let payload = BASE64.decode(&command.payload).expect("the payload is base64");
    let mut schedule = client.schedule(&command.topic, &command.id).payload(payload);
    schedule = schedule.traceparent(&command.traceparent).depends_on(&command.depends_on);
    if let Some(after) = command.after {
        schedule = schedule.after(Duration::from_secs(after));
    }
    if let Some(at) = command.at {
        schedule = schedule.at(std::time::UNIX_EPOCH + Duration::from_secs(at));
    }
    if let Some(rule) = &command.if_exists {
        let name = format!("IF_EXISTS_{}", rule.to_uppercase());
        schedule = schedule.if_exists(v1::IfExists::from_str_name(&name).expect("a rule"));
    }
    if command.max_attempts > 0 {
        schedule = schedule.retry(v1::RetryPolicy { max_attempts: command.max_attempts, ..Default::default() });
    }
    if let Some(parent) = &command.parent {
        schedule = schedule.parent(parent);
    }
    if let Some(key) = &command.concurrency_key {
        schedule = schedule.concurrency(key, command.concurrency_limit);
    }
    let flags: [(bool, fn(_) -> _); 5] = [
        (command.allow_past, Schedule::allow_past),
        (command.ignore_failed_dependencies, Schedule::ignore_failed_dependencies),
        (command.children, Schedule::children),
        (command.wait_for_dead_letters, Schedule::wait_for_dead_letters),
        (command.strict, Schedule::strict),
    ];
    flags.into_iter().fold(schedule, |schedule, (is_set, set)| if is_set { set(schedule) } else { schedule })
}

async fn schedule_all(client: &Client, command: &Command) -> Result<Value, Error> {
    let items = command.items.iter().map(|item| schedule(client, item).into_request());
    let items = items.collect::<Result<Vec<_>, _>>()?;
    let mut made = Vec::new();
    if command.op == "transact" {
        for result in client.transact(items.into_iter().map(Into::into)).await?.results {
            let Some(v1::operation_result::Result::Schedule(one)) = result.result else { panic!("not a schedule") };
            made.push(one);
        }
    } else {
        for chunk in items.chunks(1_000) {
            match client.batch_schedule(chunk.to_vec()).await {
                Ok(scheduled) => made.extend(scheduled),
                Err(error) => return Ok(describe_batch(error)),
            }
        }
    }
    let (ids, generations): (Vec<_>, Vec<_>) = made.into_iter().map(|one| (one.id, one.generation.to_string())).unzip();
    Ok(json!({"ids": ids, "generations": generations}))
}

async fn call(client: &Client, command: Command) -> Result<Value, Error> {
    let (id, after) = (command.id.clone(), Duration::from_secs(command.after.unwrap_or_default()));
    let expected_generation: u64 = command.generation.as_ref().map_or(0, |text| text.parse().expect("it is a number"));
    Ok(match command.op.as_str() {
        "schedule" => {
            let made = schedule(client, &command).send().await?;
            json!({"id": made.id, "generation": made.generation.to_string(), "replayed": made.replayed})
        }
        "transact" | "schedule_many" => schedule_all(client, &command).await?,
        "close_children" => {
            let closed = client.close_children(v1::CloseChildrenRequest { id, ..Default::default() }).await?;
            json!({"child_counts": closed.child_counts.map(child_counts)})
        }
        "wait" => {
            let wait =
                |id| client.wait(v1::WaitRequest { id, ..Default::default() }, Duration::from_secs(command.timeout));
            match try_join_all(command.ids.into_iter().map(wait)).await {
                Err(error @ Error::TimedOut { .. }) => json!({"error": "WAIT_TIMEOUT", "message": error.to_string()}),
                ended => json!({"triggers": Vec::from_iter(ended?.into_iter().map(trigger))}),
            }
        }
        "reschedule" => {
            let when = Some(v1::When { when: Some(v1::when::When::After(after.try_into().expect("it fits"))) });
            let request = v1::RescheduleRequest { id, when, expected_generation, ..Default::default() };
            let moved = client.reschedule(request).await?;
            json!({"generation": moved.generation.to_string()})
        }
        "cancel" => {
            let cancelled = client.cancel(v1::CancelRequest { id, expected_generation, ..Default::default() }).await?;
            json!({"receipt": cancelled.receipt.as_ref().map(receipt)})
        }
        "abort" => {
            let aborted = client.abort(v1::AbortRequest { id, ..Default::default() }).await?;
            json!({"receipt": aborted.receipt.as_ref().map(receipt)})
        }
        "get" => trigger(client.get(v1::GetRequest { id, ..Default::default() }).await?),
        "list" => {
            let state = command.state.map(|name| {
                let name = format!("TRIGGER_STATE_{}", name.to_uppercase());
                i32::from(v1::TriggerState::from_str_name(&name).expect("it is a state"))
            });
            let filter = Some(v1::TriggerFilter {
                topic: command.topic,
                blocked: command.blocked,
                labels: command.labels.into_iter().collect(),
                states: Vec::from_iter(state),
                ..Default::default()
            });
            let triggers = client.list_all(v1::ListRequest { filter, ..Default::default() });
            let ids: Vec<String> = triggers.map_ok(|trigger| trigger.id).try_collect().await?;
            json!({"ids": ids})
        }
        op => panic!("unknown command {op:?}"),
    })
}

fn trigger(found: v1::Trigger) -> Value {
    json!({
        "id": found.id,
        "state": state(found.state()),
        "payload": BASE64.encode(&found.payload),
        "output": BASE64.encode(&found.output),
        "progress": found.progress.map(|it| json!({"done": it.done, "total": it.total, "message": it.message})),
        "blocked": found.blocked.map(|it| {
            json!({"dependencies": it.dependencies, "children": it.children, "key_holders": it.key_holders})
        }),
        "child_counts": found.child_counts.map(child_counts),
    })
}

fn state(state: v1::TriggerState) -> &'static str {
    state.as_str_name().trim_start_matches("TRIGGER_STATE_")
}

fn child_counts(v1::ChildCounts { closed, total, pending, completed, failed, cancelled }: v1::ChildCounts) -> Value {
    json!({
        "closed": closed, "total": total, "pending": pending, "completed": completed, "failed": failed,
        "cancelled": cancelled,
    })
}

fn receipt(receipt: &v1::Receipt) -> Value {
    let outcome = receipt.outcome().as_str_name().trim_start_matches("OUTCOME_");
    json!({"outcome": outcome, "generation": receipt.generation.to_string()})
}

fn describe_batch(error: client::BatchError<v1::ScheduleResponse>) -> Value {
    let id_or_error = |result: &Result<v1::ScheduleResponse, Error>| match result {
        Ok(made) => json!(made.id),
        Err(error) => describe(error)["error"].take(),
    };
    let results: Value = error.results().iter().map(id_or_error).collect();
    let mut reply = describe(&error.into());
    reply["results"] = results;
    reply
}

fn describe(error: &Error) -> Value {
    let name = match error.reason() {
        _ if error.is_retryable() => "UNAVAILABLE",
        Some(reason) => reason.as_str(),
        None => "",
    };
    let fields: Vec<&str> = error.field_violations().iter().map(|violation| violation.field.as_str()).collect();
    json!({
        "error": name,
        "message": error.to_string(),
        "fields": fields,
        "receipt": error.receipt().map(receipt),
        "outcome_unknown": error.repeat() == Repeat::MaybeExecuted,
    })
}
