//! The shop's own triggers, and a worker for them.

use std::time::Duration;

use anyhow::Result;
use client::Client;
use jiff::Timestamp;
use proto::series::v1::{PutSeriesRequest, Series, Template, series::Rule};
use proto::v1::delivery_outcome::Outcome;
use proto::v1::{
    CompleteRequest, Delivery, DeliveryOutcome, Failure, PollRequest, ScheduleRequest, Success, When, when,
};

use super::at;

const WORKER: &str = "shop-worker";
const TOPICS: [&str; 4] = ["cart.reminder", "points.expire", "partner.webhook", "report.daily"];

/// Completes every job, except that a partner rejects every fifth webhook.
pub async fn run_worker(client: Client) {
    let (topics, wait) = (TOPICS.map(String::from).into(), Duration::from_secs(20).try_into().ok());
    let request = PollRequest { executor: WORKER.into(), topics, max: 100, wait, ..Default::default() };
    let outcome = |job: Delivery| {
        let outcome = match job.topic == "partner.webhook" && job.id.ends_with(['0', '5']) {
            true => {
                Outcome::Fail(Failure { error: "410 Gone: the partner removed this hook".into(), ..Default::default() })
            }
            false => Outcome::Success(Success::default()),
        };
        let Delivery { namespace, id, generation, token, partition, attempt, .. } = job;
        DeliveryOutcome { namespace, id, generation, token, partition, attempt, outcome: Some(outcome), sequence: 0 }
    };
    loop {
        // The client has already retried. A job whose outcome is lost is delivered again.
        let Ok(polled) = client.poll(request.clone()).await else {
            tokio::time::sleep(Duration::from_secs(1)).await;
            continue;
        };
        let outcomes: Vec<_> = polled.deliveries.into_iter().map(outcome).collect();
        if !outcomes.is_empty() {
            let _ = client.complete(CompleteRequest { executor: WORKER.into(), outcomes, omit_receipts: true }).await;
        }
    }
}

pub async fn schedule(client: &Client, midnight: Timestamp) -> Result<()> {
    let trigger = |topic: &str, number: i64, minutes: i64| ScheduleRequest {
        id: format!("{}-{number:04}", topic.replace('.', "-")),
        topic: topic.into(),
        when: Some(When { when: at(midnight, minutes).map(when::When::At) }),
        payload: format!(r#"{{"user":"user-{number}"}}"#).into(),
        labels: [("source".to_owned(), "app".to_owned())].into(),
        ..Default::default()
    };
    let webhooks = (1..=20).map(|number| trigger("partner.webhook", number, -60));
    let points = (0..400).map(|number| trigger("points.expire", number, 6 * 60));
    // Reminders go out every ten minutes of the day, and most of them at noon and in the evening.
    let times = (48..138).flat_map(|slot: i64| {
        let count = 4 + (60 - 9 * (slot - 72).abs()).max(0) + (110 - 11 * (slot - 120).abs()).max(0);
        std::iter::repeat_n(slot * 10, count as usize)
    });
    let reminders = (0..).zip(times).map(|(number, minutes)| trigger("cart.reminder", number, minutes));
    for batch in webhooks.chain(points).chain(reminders).collect::<Vec<_>>().chunks(1_000) {
        client.batch_schedule(batch.to_vec()).await?;
    }
    let series = Series {
        id: "daily-report".into(),
        rule: Some(Rule::Cron("30 7 * * *".into())),
        time_zone: "Asia/Seoul".into(),
        trigger: Some(Template { topic: "report.daily".into(), ..Default::default() }),
        ..Default::default()
    };
    client.send(PutSeriesRequest { series: Some(series), ..Default::default() }).await?;
    Ok(())
}
