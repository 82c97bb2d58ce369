//! The workload of links. Each round has its own tag, and schedules a diamond of dependencies with outputs, a chain
//! that is cancelled, and a parent whose children share a concurrency key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use checkers::links::receipts::{self, Life};
use checkers::links::{self, WITH_OUTPUT};
use checkers::{Violation, convert};
use futures::{StreamExt, TryStreamExt, stream};
use harness::call::Problem;
use harness::caller::Caller;
use harness::worker::Act;
use harness::{Error, Result, clock, record};
use parking_lot::Mutex;
use proto::calls::Request;
use proto::v1::{self, TriggerState};

/// The topics of this workload. Every key and most dependencies span both.
pub const TOPICS: [&str; 2] = ["linked-0", "linked-1"];
const NAMESPACE: &str = "default";
/// The end of an id whose first attempt fails, and of one that becomes a dead letter.
const RETRIED: &str = "-retried";
const FAILING: &str = "-failing";
/// The delay of a retry, during which other triggers are blocked.
const RETRY_AFTER: Duration = Duration::from_millis(900);
const PAUSE: Duration = Duration::from_secs(1);
/// The time for which a call is repeated. It outlasts any fault, so that the outcome of every call is known.
const CALL_WITHIN: Duration = Duration::from_secs(600);

/// The records of the workload. Clones share them.
#[derive(Clone, Default)]
pub struct Links(Arc<Mutex<Records>>);

#[derive(Default)]
struct Records {
    /// The accepted requests, in order.
    requests: Vec<v1::ScheduleRequest>,
    deliveries: BTreeMap<String, Vec<v1::Delivery>>,
    /// The error that stopped the caller.
    failure: Option<String>,
}

impl Links {
    /// Records a delivery, and chooses its outcome.
    #[must_use]
    pub fn act(&self, delivery: &v1::Delivery) -> Act {
        self.0.lock().deliveries.entry(delivery.id.clone()).or_default().push(delivery.clone());
        match &delivery.id {
            id if id.ends_with(FAILING) => Act::Fail,
            id if id.ends_with(RETRIED) && delivery.attempt == 1 => Act::Retry(Some(RETRY_AFTER)),
            id => Act::Output(links::output(id, convert::token(delivery.token.as_ref()))),
        }
    }

    /// Schedules rounds until it is stopped. It always finishes a round, so that every trigger can end.
    pub async fn call(self, caller: Caller, stop: Arc<AtomicBool>) {
        for round in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
            if let Err(problem) = self.round(&caller, round).await {
                self.0.lock().failure = Some(format!("round {round} of links: {problem}"));
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn round(&self, caller: &Caller, round: u32) -> Result<(), Problem> {
        let id = |name: &str| format!("{{links-{round}}}{name}");
        let fate = if round.is_multiple_of(3) { FAILING } else { "" };
        let names = [format!("a{WITH_OUTPUT}{RETRIED}"), format!("b{WITH_OUTPUT}"), format!("c{WITH_OUTPUT}{fate}")];
        let [a, b, c] = names.map(|name| id(&name));
        let plain = |id: &str| record::request(id, TOPICS[0], clock::now_ms() - 86_400_000);
        let after = |id: &str, on: &[&String]| v1::ScheduleRequest {
            depends_on: on.iter().copied().cloned().collect(),
            when: None,
            ..plain(id)
        };
        let (first, second, parent) = (id("first"), id("second"), id("parent"));
        let mut requests = vec![
            plain(&a),
            after(&b, &[&a]),
            after(&c, &[&a]),
            v1::ScheduleRequest { ignore_failed_dependencies: true, ..after(&id("d"), &[&b, &c]) },
            record::request(&first, TOPICS[0], clock::now_ms() + 86_400_000),
            after(&second, &[&first]),
            after(&id("third"), &[&b, &second]),
            v1::ScheduleRequest { children: Some(v1::Children::default()), ..after(&parent, &[]) },
        ];
        let concurrency = Some(v1::Concurrency { key: id("key"), limit: 1 + round % 2, strict: false });
        for (number, fate) in [RETRIED, RETRIED, "", fate, ""].into_iter().enumerate() {
            let child = after(&id(&format!("child-{number}{fate}")), &[]);
            requests.push(v1::ScheduleRequest { parent: parent.clone(), concurrency: concurrency.clone(), ..child });
        }
        for (request, topic) in requests.into_iter().zip(TOPICS.into_iter().cycle()) {
            let request = v1::ScheduleRequest { topic: topic.into(), ..request };
            insist(caller, request.clone()).await?;
            self.0.lock().requests.push(request);
        }
        insist(caller, v1::CloseChildrenRequest { namespace: NAMESPACE.into(), id: parent, ..Default::default() })
            .await?;
        match insist(caller, v1::CancelRequest { namespace: NAMESPACE.into(), id: first, ..Default::default() }).await {
            Err(problem) if problem.reason != "ALREADY_ENDED" => Err(problem),
            _ => Ok(()),
        }
    }

    /// Waits up to `within` until all triggers have ended, and returns their number and the violations. Fails if a call
    /// was rejected or got no response.
    pub async fn judge(&self, caller: &Caller, within: Duration) -> Result<(usize, Vec<Violation>)> {
        let (requests, failure) = {
            let records = self.0.lock();
            (records.requests.clone(), records.failure.clone())
        };
        failure.map_or(Ok(()), |failure| Err(Error(failure)))?;
        let until = Instant::now() + within;
        let reads = stream::iter(requests).map(|request| async move {
            loop {
                let end = record::get(caller, NAMESPACE, &request.id).await?;
                if !matches!(end.state(), TriggerState::Scheduled | TriggerState::Fired) || Instant::now() > until {
                    let deliveries = self.0.lock().deliveries.remove(&request.id).unwrap_or_default();
                    return Ok(Life { request, deliveries, end });
                }
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        });
        let lives: Result<Vec<Life>, Problem> = reads.buffered(64).try_collect().await;
        let lives = lives.map_err(|problem| Error(format!("read a linked trigger: {problem}")))?;
        Ok((lives.len(), receipts::check(&lives)))
    }
}

/// Repeats a call until its outcome is known. A new cluster accepts links only once it has reached their feature level.
async fn insist<R: Request>(caller: &Caller, request: R) -> Result<(), Problem> {
    let until = Instant::now() + CALL_WITHIN;
    loop {
        let Err(problem) = caller.send(request.clone()).await else { return Ok(()) };
        let is_final = problem.certain && !problem.may_retry() && problem.reason != "UPGRADE_UNFINISHED";
        if is_final || Instant::now() > until {
            return Err(problem);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
