//! Named Slack channels: the routes of notifications, and the messages of `notify.slack`.

use std::time::Duration;

use commerce_handlers::{Notify, SendAlert, Services};
use executor_runtime::{Executor, Handler, Outcome};
use fakes::inbox::OPERATORS;
use fakes::slack;
use fakes::switches::{Failure, Mode, Reach, Switch};
use proto::gift::v1::Channel;
use proto::notification::v1::{News, Notice};
use proto::v1::delivery_outcome::Outcome as Report;
use proto::v1::{Deliveries, Delivery, FencingToken, SnoozeCause, work_response};
use serde_json::{Value, json};

use crate::runtime::fake::{Net, Session};
use crate::waits::{Wait, wait_of};
use crate::world::*;

const CHANNELS: &str = r#"
    rate_per_s = 1000
    channels = { review = "review.url", "마케팅" = "marketing.url" }
    routes = { attention = "review", alert = "review" }
"#;

async fn world() -> World {
    let mut world = World::open().await;
    world.fakes.rates().enforce(false);
    world.restart_with_slack(&["review", "marketing"], CHANNELS);
    world
}

fn notify(services: &Services) -> Notify {
    let Services { client, messengers, templates, operators, settle, .. } = services.clone();
    Notify::new(client, messengers, templates, operators, settle)
}

fn notice(news: News) -> executor_runtime::Delivery {
    let channels = vec![Channel::Operator.into()];
    delivery("notify.operator", &Notice { gift: "g".into(), news: news.into(), channels, ..Notice::default() }, 1)
}

fn revoked() -> Switch {
    Switch::new(slack::NAME, Mode::Fail(Failure::new(404, "no_service"))).reach(Reach::Next(1))
}

/// Returns the numbers of messages in the operators' channel, and in the two named ones.
fn counts(world: &World) -> [usize; 3] {
    [OPERATORS, "#review", "#marketing"].map(|channel| world.inbox(channel).len())
}

/// A whole executor, and its stream for `notify.slack`.
struct Running {
    session: Session,
    counter: u64,
    _others: (Net, Vec<Session>),
}

impl Running {
    async fn start(world: &World) -> Running {
        let mut net = Net::with_one_leader();
        let builder = world.services.register(Executor::builder(net.client(&["a:1"])), ["notify.operator"]);
        tokio::spawn(builder.build().expect("settings").run(std::future::pending()));
        let mut others = Vec::new();
        loop {
            let session = net.session().await;
            session.welcome_in_epoch(1);
            if session.hello.topics == ["notify.slack"] {
                return Running { session, counter: 0, _others: (net, others) };
            }
            others.push(session);
        }
    }

    fn deliver(&mut self, payload: &Value) {
        self.counter += 1;
        let delivery = Delivery {
            id: format!("message-{}", self.counter),
            idempotency_key: format!("default/message-{}/1", self.counter),
            topic: "notify.slack".into(),
            payload: payload.to_string().into(),
            token: Some(FencingToken { epoch: 1, term: 1, counter: self.counter }),
            lease: Some(prost_types::Duration { seconds: 600, nanos: 0 }),
            ..notice(News::Attention).as_proto().clone()
        };
        self.session.send(work_response::Message::Deliveries(Deliveries { deliveries: vec![delivery] }));
    }

    async fn reports(&mut self, count: usize) -> Vec<Report> {
        let mut reports = Vec::new();
        while reports.len() < count {
            let outcomes = self.session.outcomes().await;
            self.session.accept(&outcomes);
            reports.extend(outcomes.into_iter().filter_map(|one| one.outcome));
        }
        reports
    }

    async fn send(&mut self, payload: &Value) -> Report {
        self.deliver(payload);
        self.reports(1).await.remove(0)
    }
}

#[tokio::test]
async fn each_kind_of_notification_goes_to_its_one_channel_also_after_a_failure() {
    let world = world().await;
    let handler = notify(&world.services);
    handler.handle(notice(News::TerminalLocked)).await;
    assert_eq!(counts(&world), [1, 0, 0]);
    let down = Mode::Fail(Failure::new(500, "rollup_error"));
    world.switch(Switch::new(slack::NAME, down).reach(Reach::Next(1))).await;
    retry(handler.handle(notice(News::Attention)).await);
    handler.handle(notice(News::Attention)).await;
    assert_eq!(counts(&world), [1, 1, 0]);

    // Alerts ignore other fields.
    let payload = json!({ "text": "node 2 is down", "channel": "마케팅" }).to_string().into();
    let idempotency_key = "default/alert-1/1".into();
    let alert = executor_runtime::Delivery::from_proto(Delivery { idempotency_key, payload, ..Default::default() });
    let alerts = SendAlert::new(&world.services.messengers).expect("a handler");
    assert_eq!((alerts.handle(alert).await, counts(&world)), (Outcome::Success, [1, 2, 0]));
    assert_eq!(world.inbox("#review")[1].title.as_deref(), Some("Bosingak alert"));

    world.switch(revoked()).await;
    handler.handle(notice(News::Attention)).await;
    assert_eq!(counts(&world), [2, 2, 0], "the operators' channel replaces one that is gone");
}

#[tokio::test]
async fn a_message_reaches_the_named_channel_as_text_and_a_bad_one_names_its_field() {
    let world = world().await;
    let mut executor = Running::start(&world).await;
    let text = "*50 %*\n<!channel> @here & more <https://a.example|click> https://b.example";
    let report = executor.send(&json!({ "channel": "#마케팅", "text": text })).await;
    assert!(matches!(report, Report::Success(_)), "{report:?}");
    let [received] = world.inbox("#marketing").try_into().expect("one message");
    assert_eq!((received.title, received.body.as_str(), received.links.len()), (None, text, 0));

    world.switch(revoked()).await;
    let report = format!("{:?}", executor.send(&json!({ "channel": "Review", "text": "a" })).await);
    assert!(report.contains("no_service (from Slack, for the channel review)"), "{report}");

    for (payload, is_retried, expected) in [
        (json!({ "channel": "reviews", "text": "a" }), true, "payload.channel: expected a name"),
        (json!({ "text": "a" }), true, "missing field `channel`"),
        (json!({ "channel": "review", "text": "a", "blocks": [] }), true, "unknown field `blocks`"),
        (json!({ "channel": "review", "text": " \u{200b}" }), false, "payload.text: expected 1 to 2000 characters"),
        (json!({ "channel": "review", "text": "가".repeat(2_001) }), false, "not 2001"),
    ] {
        let report = executor.send(&payload).await;
        assert!(format!("{report:?}").contains(expected), "{expected}: {report:?}");
        assert_eq!(matches!(report, Report::Retry(_)), is_retried, "{report:?}");
    }
    assert_eq!(counts(&world), [0, 0, 1]);
}

/// Fails if the backlog of a channel that hangs occupies all handlers, or uses up attempts.
#[tokio::test]
async fn a_channel_that_hangs_delays_no_other() {
    let world = world().await;
    let hang = || Switch::new(slack::NAME, Mode::Slow { ms: 600_000 }).reach(Reach::Next(4));
    world.switch(hang()).await;
    let mut executor = Running::start(&world).await;
    (0..24).for_each(|_| executor.deliver(&json!({ "channel": "마케팅", "text": "a" })));
    for report in executor.reports(20).await {
        assert!(matches!(&report, Report::Snooze(it) if it.cause() == SnoozeCause::Throttled), "{report:?}");
    }
    world.until_received("#marketing", 4).await;
    assert!(matches!(executor.send(&json!({ "channel": "review", "text": "b" })).await, Report::Success(_)));

    world.switch(hang()).await;
    let handler = notify(&world.services);
    let _hung: Vec<_> = (0..4).map(|_| working(&handler, notice(News::Attention))).collect();
    world.until_received("#review", 5).await;
    let fifth = tokio::time::timeout(Duration::from_secs(30), wait_of(&handler, notice(News::Attention)));
    assert_eq!(fifth.await.expect("it does not wait").0, Wait::Throttled(1));
    handler.handle(notice(News::TerminalLocked)).await;
    assert_eq!(counts(&world), [1, 5, 4]);
}
