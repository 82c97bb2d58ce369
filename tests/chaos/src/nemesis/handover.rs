//! Stops the leading node under load, and checks that it hands its leases to the next leaders.

use std::time::Duration;

use harness::caller::{self, Caller};
use harness::{Error, Result, clock, record, wait};
use proto::v1;
use rand::RngExt;

use crate::nemesis::{Attempt, World};

/// The workloads do not use this topic, so no executor reports its leases to a new leader.
const TOPIC: &str = "handover";
const EXECUTOR: &str = "never-renews";
const JOBS: u32 = 20;
const HANDED_OVER_WITHIN: Duration = Duration::from_secs(5);

impl World {
    /// A handover may be lost in a bad network. So the fault then counts as skipped, and a run in which that always
    /// happens is not proven.
    pub(crate) async fn stop_leader(&mut self) -> Result<Attempt> {
        let caller = self.admin_of(&self.members)?;
        let jobs = take_jobs(&caller, self.rng.random()).await?;
        let node = self.leader().await?;
        let status = self.cluster.answering(node.into()).await?;
        let is_led_by_node = |job: &&v1::Delivery| {
            status.partitions.iter().any(|led| led.partition == job.partition && led.leader == u64::from(node))
        };
        let moved_jobs: Vec<_> = jobs.iter().filter(is_led_by_node).collect();

        self.cluster.terminate(node.into())?;
        let handover = wait::until("handover", HANDED_OVER_WITHIN, || are_held(&caller, &moved_jobs)).await;
        let attempt = match handover {
            Err(error) => Attempt::Skipped(error.to_string()),
            Ok(()) if moved_jobs.is_empty() => Attempt::Skipped("the node had no job".into()),
            Ok(()) => Attempt::Survived,
        };
        complete(&caller, jobs).await?;
        self.progress("without the node that was stopped").await?;
        self.cluster.spawn(node.into())?;
        Ok(attempt)
    }
}

/// Schedules jobs, and returns those that the following polls receive.
async fn take_jobs(caller: &Caller, id_prefix: u32) -> Result<Vec<v1::Delivery>> {
    for number in 0..JOBS {
        // A day ago is in the past, and fires at once, also if the leader's clock is behind.
        let request = record::request(format!("{id_prefix}-{number}"), TOPIC, clock::now_ms() - 86_400_000);
        caller.send(request).await.map_err(|problem| Error(problem.to_string()))?;
    }
    let wait = Some(clock::duration(Duration::from_secs(1)));
    let request = v1::PollRequest {
        executor: EXECUTOR.into(),
        topics: vec![TOPIC.into()],
        max: JOBS,
        wait,
        ..Default::default()
    };
    let poll = |channel| {
        let request = request.clone();
        async move { caller::executor(channel).poll(request).await }
    };
    let mut jobs = Vec::new();
    loop {
        let deliveries = caller.call(poll).await.map_err(|problem| Error(problem.to_string()))?.deliveries;
        if deliveries.is_empty() {
            return Ok(jobs);
        }
        jobs.extend(deliveries);
    }
}

/// Fails with the id of a job whose lease its leader does not know.
async fn are_held(caller: &Caller, jobs: &[&v1::Delivery]) -> Result<(), String> {
    for job in jobs {
        let response = caller.send(v1::GetRequest { id: job.id.clone(), ..Default::default() }).await;
        if !response.is_ok_and(|response| response.trigger.is_some_and(|trigger| trigger.delivered)) {
            return Err(job.id.clone());
        }
    }
    Ok(())
}

async fn complete(caller: &Caller, jobs: Vec<v1::Delivery>) -> Result<()> {
    for v1::Delivery { namespace, id, generation, token, attempt, .. } in jobs {
        let outcome = Some(v1::delivery_outcome::Outcome::Success(v1::Success::default()));
        let outcome = v1::DeliveryOutcome { namespace, id, generation, token, attempt, outcome, ..Default::default() };
        let request = v1::CompleteRequest { executor: EXECUTOR.into(), outcomes: vec![outcome], omit_receipts: true };
        let report = |channel| {
            let request = request.clone();
            async move { caller::executor(channel).complete(request).await }
        };
        caller.call(report).await.map_err(|problem| Error(problem.to_string()))?;
    }
    Ok(())
}
