//! Tests the counts, gauges, warnings and console pages of links.

use proto::admin::v1::{StatusRequest, StatusResponse};
use proto::v1;
use reqwest::Method;
use serde_json::{Value, json};

use super::support::{Http, until, within};
use crate::world::World;

const API: &str = "/v1/namespaces/default";
const HOUR_S: i64 = 3_600;

struct Scene {
    world: World,
    http: Http,
}

impl Scene {
    async fn start() -> Scene {
        let (world, http) = World::without_executors(|config| config.console_enabled = true).await.with_http().await;
        Scene { world, http }
    }

    /// Makes a call that must succeed. It skips the check against the OpenAPI document, which is slow.
    async fn post(&self, path: &str, body: Value) -> Value {
        let response = within(self.http.posting(&format!("{API}/{path}"), body).send()).await.unwrap();
        let (status, text) = (response.status(), within(response.text()).await.unwrap());
        assert!(status.is_success(), "{status} {text}");
        serde_json::from_str(&text).unwrap()
    }

    /// Schedules a trigger with these further fields. It is due now, unless they have a time.
    async fn schedule(&self, id: &str, topic: &str, mut fields: Value) {
        (fields["id"], fields["topic"]) = (id.into(), topic.into());
        if fields["when"].is_null() {
            fields["when"] = json!({ "after": "0s" });
        }
        self.post("triggers", fields).await;
    }

    /// Waits for the next delivery of a topic, which must be that of `id`. Returns its lease.
    async fn take(&self, topic: &str, id: &str) -> Value {
        let poll = json!({ "executor": "test", "topics": [topic], "max": 1 });
        let it = until(async || self.post("work/poll", poll.clone()).await["deliveries"].get(0).cloned()).await;
        assert_eq!(it["id"], id);
        json!({ "id": id, "generation": it["generation"], "attempt": it["attempt"], "token": it["token"] })
    }

    async fn report(&self, mut lease: Value, outcome: &str, fields: Value) {
        lease["partition"] = self.world.one.partition_of(lease["id"].as_str().unwrap()).number().into();
        lease[outcome] = fields;
        self.post("work/complete", json!({ "executor": "test", "outcomes": [lease] })).await;
    }

    async fn give_up(&self, topic: &str, id: &str) {
        self.report(self.take(topic, id).await, "fail", json!({ "error": "no luck" })).await;
    }

    async fn page(&self, screen: &str, params: &[(&str, &str)]) -> String {
        let mut request = self.http.request(Method::GET, &format!("/console/{screen}?lang=en")).build().unwrap();
        request.url_mut().query_pairs_mut().extend_pairs(params);
        let response = within(self.http.client.execute(request)).await.unwrap();
        let (status, page) = (response.status(), within(response.text()).await.unwrap());
        assert!(status == 200 && !page.contains("data-failed"), "{status} {page}");
        page
    }

    async fn trigger_page(&self, id: &str) -> String {
        self.page("trigger", &[("id", id)]).await
    }

    /// Returns the values of a metric's series that have this label.
    async fn series(&self, name: &str, label: &str) -> Vec<f64> {
        let page = self.world.one.metrics().await;
        let lines = page.lines().filter(|line| line.starts_with(&format!("{name}{{")) && line.contains(label));
        lines.map(|line| line.rsplit(' ').next().unwrap().parse().unwrap()).collect()
    }

    async fn status(&self) -> StatusResponse {
        self.world.one.admin().status(StatusRequest::default()).await.unwrap().into_inner()
    }

    async fn warnings(&self) -> Vec<String> {
        self.status().await.warnings.into_iter().filter(|warning| warning.contains("blocked")).collect()
    }
}

#[track_caller]
fn assert_shows(page: &str, present: &[&str], absent: &[&str]) {
    present.iter().for_each(|text| assert!(page.contains(text), "{text} is missing in {page}"));
    absent.iter().for_each(|text| assert!(!page.contains(text), "{text} is in {page}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_strict_dead_letter_is_named_as_the_cause_and_raises_no_lateness_alarm() {
    let scene = Scene::start().await;
    let strict = json!({ "concurrency": { "key": "k", "strict": true } });
    for (id, topic) in [("{k}-1", "sync"), ("{k}-2", "sync"), ("{k}-3", "last")] {
        scene.schedule(id, topic, strict.clone()).await;
    }
    scene.schedule("{k}-4", "last", json!({ "dependsOn": ["{k}-3"], "when": { "after": "1800s" } })).await;
    scene.schedule("plain", "plain", json!({ "when": { "after": "720h" } })).await;
    scene.report(scene.take("sync", "{k}-1").await, "success", json!({})).await;
    scene.give_up("sync", "{k}-2").await;
    scene.world.advance(600).await;

    // One trigger of the topic is past due, and the other is due within the hour.
    let counts = scene.http.get(&format!("{API}/topics/last")).await.json["counts"].clone();
    assert_eq!([&counts["scheduled"], &counts["blocked"], &counts["fired"]], ["2", "2", "0"]);
    let status = scene.status().await;
    assert_eq!(
        status.partitions.iter().map(|it| (it.scheduled, it.fired)).fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1)),
        (3, 0)
    );
    assert_eq!(scene.series("bosingak_topic_blocked_triggers", "").await, [2.0]);
    assert_eq!(scene.series("bosingak_topic_blocked_seconds", "topic=\"last\"").await, [600.0]);
    for name in [
        "overdue_triggers",
        "oldest_overdue_seconds",
        "oldest_waiting_seconds",
        "past_target_seconds",
        "waiting_triggers",
    ] {
        let values = scene.series(&format!("bosingak_{name}"), "").await;
        assert!(!values.is_empty() && values.iter().all(|value| *value == 0.0), "{name}: {values:?}");
    }
    assert_eq!(scene.series("bosingak_unserved_triggers", "").await, [0.0; 0]);
    assert_eq!(scene.series("bosingak_topic_triggers", "topic=\"last\"").await, [0.0; 3]);
    let tonight = scene.page("tonight", &[]).await;
    assert_shows(
        &tonight,
        &["triggers?ns=default&#38;topic=last&#38;blocked=yes"],
        &["and has no executor", "blocked for a day"],
    );
    assert_eq!(tonight.matches(">No executor<").count(), 1, "only the topic `plain` needs one: {tonight}");
    let delete = v1::DeleteTopicRequest { name: "last".into(), ..Default::default() };
    let refusal = scene.world.one.topics().delete_topic(delete).await.unwrap_err();
    assert!(refusal.message().contains("2 scheduled"), "{refusal}");

    let cause = "{k}-2 is a dead letter";
    let absent = ["Run now", "has no executor"];
    assert_shows(&scene.trigger_page("{k}-3").await, &[cause, "Holds the concurrency key", "1 at a time"], &absent);
    assert_shows(&scene.trigger_page("{k}-4").await, &[cause, "href=\"trigger?ns=default&#38;id=%7Bk%7D-3\""], &absent);
    assert_shows(&scene.page("dead-letters", &[]).await, &["Blocks others"], &[]);
    let change = async |id, action| scene.page("trigger-change", &[("id", id), ("action", action)]).await;
    assert_shows(&change("{k}-3", "move").await, &["it still waits"], &[]);
    assert_shows(&change("{k}-2", "drop").await, &["depend on it are cancelled"], &[]);
    assert_shows(&change("{k}-3", "cancel").await, &["depend on it are cancelled"], &[]);
    let drop_all = scene.page("bulk", &[("topic", "sync"), ("action", "drop")]).await;
    assert_shows(&drop_all, &["depend on them are cancelled"], &[]);
    let list = scene.page("triggers", &[("blocked", "yes")]).await;
    assert_shows(&list, &[">{k}-3<", ">{k}-4<"], &["trigger?ns=default&#38;id=plain"]);
    let of_topic = scene.page("triggers", &[("topic", "last"), ("blocked", "yes")]).await;
    assert_shows(&of_topic, &["bulk?ns=default&#38;topic=last&#38;blocked=yes"], &[]);
    assert_shows(&scene.page("triggers", &[("label", "concurrency-key=k")]).await, &[">{k}-3<"], &[">{k}-4<"]);

    scene.world.advance(24 * HOUR_S - 601).await;
    assert_eq!(scene.warnings().await, [""; 0]);
    scene.world.advance(2).await;
    let warnings = scene.warnings().await;
    let expected = "default/last is 24 hours past its due time; see `bosingak trigger explain -n default '{k}-3'`";
    assert!(matches!(&warnings[..], [only] if only.ends_with(expected)), "{warnings:?}");
    // The console shares a response between requests for a moment.
    until(async || scene.page("tonight", &[]).await.contains("blocked, the oldest for 1 day").then_some(())).await;

    // The age moves on to the next trigger, and the series end with the last one.
    scene.post("dead-letters/{k}-2/requeue", json!({})).await;
    scene.report(scene.take("sync", "{k}-2").await, "success", json!({})).await;
    let third = scene.take("last", "{k}-3").await;
    assert_eq!(scene.warnings().await, [""; 0]);
    assert_eq!(scene.series("bosingak_topic_blocked_seconds", "").await, [(24 * HOUR_S + 1 - 1_800) as f64]);
    assert_shows(&scene.trigger_page("{k}-4").await, &["{k}-3 is running"], &["dead letter"]);
    scene.report(third, "success", json!({})).await;
    assert_eq!(scene.series("bosingak_topic_blocked_triggers", "").await, [0.0; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_shows_parents_progress_and_outputs() {
    let scene = Scene::start().await;
    scene.schedule("{p}-open", "report", json!({ "children": {} })).await;
    scene.schedule("{q}-closed", "report", json!({ "children": { "waitForDeadLetters": true } })).await;
    scene.schedule("{q}-child", "mail", json!({ "parent": "{q}-closed" })).await;
    scene.post("triggers/{q}-closed/close-children", json!({})).await;
    scene.give_up("mail", "{q}-child").await;
    let elsewhere = json!({ "id": "{p}-elsewhere", "topic": "report", "children": {} });
    assert!(scene.http.post("/v1/namespaces/other/triggers", elsewhere).await.status < 300);
    scene.world.advance(HOUR_S - 1).await;
    scene.schedule("{p}-young", "report", json!({ "children": {} })).await;
    assert_shows(&scene.page("attention", &[]).await, &["No parent has been open"], &[]);
    scene.world.advance(2).await;
    let unlisted = ["{q}-closed", "{p}-young", "{p}-elsewhere"];
    assert_shows(&scene.page("attention", &[]).await, &[">{p}-open<", "action=close"], &unlisted);
    let open = ["is not closed yet", "action=close", "triggers?ns=default&#38;label=parent%3D%7Bp%7D-open"];
    assert_shows(&scene.trigger_page("{p}-open").await, &open, &[]);
    let closed = ["{q}-child is a dead letter", "waits for 1 of 1 children"];
    assert_shows(&scene.trigger_page("{q}-closed").await, &closed, &["action=close"]);

    scene.schedule("text", "copy", json!({})).await;
    let lease = scene.take("copy", "text").await;
    for (total, bar) in [(0, "1,200 · &#60;b&#62;<progress>"), (2_000, "<progress value=\"1200\" max=\"2000\">")] {
        let mut renewal = lease.clone();
        renewal["progress"] = json!({ "done": 1_200, "total": total, "message": "<b>" });
        scene.post("work/extend", json!({ "executor": "test", "leases": [renewal] })).await;
        assert_shows(&scene.trigger_page("text").await, &[bar], &[]);
    }
    scene.report(lease, "success", json!({ "outputText": "<script>" })).await;
    assert_shows(&scene.trigger_page("text").await, &["Output", "&#60;script&#62;</pre>"], &["<progress"]);
    scene.schedule("binary", "copy", json!({})).await;
    // This is the Base64 form of 65,536 bytes of 0xff.
    let output = format!("{}/w==", "////".repeat(21_845));
    scene.report(scene.take("copy", "binary").await, "success", json!({ "output": output })).await;
    assert_shows(&scene.trigger_page("binary").await, &[&format!("hex: {}</pre>", "ff".repeat(65_536))], &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_chain_is_followed_in_parts() {
    let scene = Scene::start().await;
    let item = |number: usize| match number {
        0 => json!({ "id": "{c}-0", "topic": "step", "when": { "after": "1h" } }),
        _ => {
            json!({ "id": format!("{{c}}-{number}"), "topic": "step", "dependsOn": [format!("{{c}}-{}", number - 1)] })
        }
    };
    scene.post("batch/schedule", json!({ "items": Vec::from_iter((0..=210).map(item)) })).await;
    assert_shows(&scene.trigger_page("{c}-210").await, &["The chain continues beyond {c}-11."], &["{c}-0 "]);
    assert_shows(
        &scene.trigger_page("{c}-11").await,
        &["{c}-0 is waiting to run (due in 1 hour)", "step has no executor"],
        &["continues"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blocked_trigger_shows_that_its_dependency_fails() {
    let scene = Scene::start().await;
    scene.schedule("{o}.label", "carrier", json!({})).await;
    scene.schedule("{o}.ship", "ship", json!({ "dependsOn": ["{o}.label"] })).await;
    let failure = json!({ "error": "HTTP 401\n\tat Carrier.java", "retryAfter": "1h" });
    scene.report(scene.take("carrier", "{o}.label").await, "retry", failure).await;
    let cause = "{o}.label is waiting for a retry (due in 1 hour). Its last error: HTTP 401";
    assert_shows(&scene.trigger_page("{o}.ship").await, &[cause], &["Carrier.java"]);
}
