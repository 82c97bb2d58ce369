//! Encrypted (sealed) payloads on one node. Callers and executors see plain text as long as the key exists.

use std::os::unix::fs::OpenOptionsExt;
use std::time::Duration;

use bytes::Bytes;
use node::security::payload_keys::Keyring;
use proto::v1;
use proto::v1::dead_letter_service_client::DeadLetterServiceClient;
use proto::v1::namespace_service_client::NamespaceServiceClient;
use scheduler::command::encrypted_payload::{is_encrypted, plaintext_len};
use scheduler::read;

use super::{HOUR, update};
use crate::results::{complete, take, with_output};
use crate::support::{One, Work, after, reason, replica, until, within};

pub(super) const PHONE: &str = "010-3333-4444";

/// A node with one partition, and the directory of its keys.
pub(super) struct Site {
    pub one: One,
    keys: tempfile::TempDir,
}

impl Site {
    pub(super) async fn start() -> Site {
        let keys = tempfile::tempdir().unwrap();
        let one = One::start_with(|config| {
            config.partition_count = 1;
            config.payload_key_directory = Some(keys.path().into());
        });
        Site { one: one.await, keys }
    }

    /// Writes a key that repeats `digit` 64 times, with a byte order mark and CRLF as a Windows editor would.
    pub(super) fn write_key(&self, digit: &str) {
        self.write_keys(&[digit]);
    }

    /// Like [`Self::write_key`], with a line for each digit.
    pub(super) fn write_keys(&self, digits: &[&str]) {
        let lines: Vec<String> = digits.iter().map(|digit| digit.repeat(64)).collect();
        let path = self.keys.path().join("default.key");
        std::fs::OpenOptions::new().create(true).append(true).mode(0o600).open(&path).unwrap();
        std::fs::write(path, format!("\u{feff}{}\r\n", lines.join("\r\n"))).unwrap();
    }

    pub(super) async fn delete_key(&self) {
        std::fs::remove_file(self.keys.path().join("default.key")).unwrap();
        until(async || self.one.server.node().partitions()[0].payload_keyring().keys("default").err()).await;
    }

    pub(super) async fn seal(&self, sealed: bool) {
        assert_eq!(update(&self.one.channel, sealing(sealed)).await.sealed, sealed);
    }

    async fn schedule(&self, id: &str, payload: impl Into<Bytes>) -> Result<v1::ScheduleResponse, tonic::Status> {
        let request = v1::ScheduleRequest { payload: payload.into(), shard_key: "kim".into(), ..after(id, "t", HOUR) };
        self.one.scheduler().schedule(request).await.map(|answer| answer.into_inner())
    }

    pub(super) async fn get(&self, id: &str) -> v1::Trigger {
        let request = v1::GetRequest { id: id.into(), ..Default::default() };
        self.one.scheduler().get(request).await.unwrap().into_inner().trigger.unwrap()
    }

    /// Returns a trigger's payload as it is stored in its row.
    pub(super) fn stored(&self, id: &str) -> Bytes {
        let view =
            replica(&self.one.server.node().partitions()[0]).read_local(|rows| read::get_trigger(rows, "default", id));
        view.unwrap().expect(id).content.unwrap().payload
    }
}

fn sealing(sealed: bool) -> v1::UpdateNamespaceRequest {
    v1::UpdateNamespaceRequest { sealed: Some(sealed), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn encryption_is_transparent_to_callers_and_executors() {
    let site = Site::start().await;
    let without_key = NamespaceServiceClient::new(site.one.channel.clone()).update_namespace(sealing(true)).await;
    assert_eq!(reason(without_key).1, "NOT_CONFIGURED");
    site.schedule("before", PHONE).await.unwrap();
    site.write_key("a");
    site.seal(true).await;

    let largest = Bytes::from(vec![7; 64 << 10]);
    site.schedule("sealed", PHONE).await.unwrap();
    site.schedule("largest", largest.clone()).await.unwrap();
    let items = vec![v1::ScheduleRequest { payload: PHONE.into(), ..after("batch", "t", HOUR) }];
    site.one.scheduler().batch_schedule(v1::BatchScheduleRequest { items }).await.unwrap();
    assert_eq!(
        ["before", "sealed", "largest", "batch"].map(|id| is_encrypted(&site.stored(id))),
        [false, true, true, true]
    );
    assert_ne!(site.stored("sealed"), site.stored("batch"), "equal payloads cannot be told from others");
    assert_eq!(reason(site.schedule("copy", site.stored("sealed")).await).1, "INVALID_FIELD");

    let sent = v1::ScheduleRequest { payload: PHONE.into(), ..after("batch", "t", HOUR) };
    let first = replica(&site.one.server.node().partitions()[0])
        .read_local(|rows| read::original_fingerprint_and_reply(rows, "default", "batch"));
    assert_ne!(
        first.unwrap().unwrap().0,
        services::convert::CanonicalScheduleBytes::of(&sent).fingerprint(),
        "it would confirm a guess"
    );
    for sealed in [true, false] {
        site.seal(sealed).await;
        for id in ["before", "sealed"] {
            assert!(site.schedule(id, PHONE).await.unwrap().replayed, "{id}");
            assert_eq!(reason(site.schedule(id, "other").await).1, "ALREADY_EXISTS");
        }
    }

    assert_eq!(site.get("sealed").await.payload, PHONE);
    let listed = site.one.scheduler().list(v1::ListRequest::default()).await.unwrap().into_inner().triggers;
    assert!(listed.len() == 4 && listed.iter().all(|it| it.payload == PHONE || it.payload == largest));
    let mut watch = site.one.scheduler().watch(v1::WatchRequest::default()).await.unwrap().into_inner();
    assert_eq!(within(watch.message()).await.unwrap().unwrap().trigger.unwrap().payload, listed[0].payload);
    let mut work = Work::open(site.one.executor(), "e", "t", 0, Vec::new()).await;
    for (id, payload) in [("batch", PHONE.into()), ("largest", largest)] {
        site.one.scheduler().run_now(v1::RunNowRequest { id: id.into(), ..Default::default() }).await.unwrap();
        assert!(work.deliveries().await[0].payload == payload, "{id}");
    }
    site.one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn work_without_its_key_waits_among_the_dead_letters() {
    let site = Site::start().await;
    site.write_key("a");
    site.seal(true).await;
    // Schedule more triggers than the executor has credit for.
    let item =
        |number| v1::ScheduleRequest { payload: PHONE.into(), ..after(&format!("w-{number}"), "t", Duration::ZERO) };
    let items = (0..150).map(item).collect();
    site.one.scheduler().batch_schedule(v1::BatchScheduleRequest { items }).await.unwrap();
    site.delete_key().await;
    assert_eq!(reason(site.schedule("new", PHONE).await).1, "NOT_CONFIGURED");
    let empty = v1::ScheduleRequest { payload: Bytes::new(), ..after("empty", "t", Duration::ZERO) };
    site.one.scheduler().schedule(empty).await.unwrap();

    let mut work = Work::open(site.one.executor(), "e", "t", 0, Vec::new()).await;
    assert_eq!(work.deliveries().await.iter().map(|it| it.id.as_str()).collect::<Vec<_>>(), ["empty"]);
    let mut letters = DeadLetterServiceClient::new(site.one.channel.clone());
    let all = v1::ListDeadLettersRequest { page_size: 200, ..Default::default() };
    let dead = until(async || {
        Some(letters.list_dead_letters(all.clone()).await.unwrap().into_inner().triggers).filter(|it| it.len() == 150)
    })
    .await;
    assert!(dead.iter().all(|it| it.unreadable && it.payload.is_empty() && it.last_error.contains("default.key")));

    site.write_key("b");
    assert!(site.get("w-0").await.unreadable);
    assert!(site.schedule("new", PHONE).await.unwrap_err().message().contains("is not the key"));
    assert!(
        node::health::warnings::for_cluster(site.one.server.node()).iter().any(|text| text.contains("default.key"))
    );

    site.write_key("a");
    letters.requeue_dead_letter(v1::RequeueDeadLetterRequest { id: "w-0".into(), ..Default::default() }).await.unwrap();
    assert_eq!(work.deliveries().await[0].payload, PHONE);
    assert!(
        node::health::warnings::for_cluster(site.one.server.node()).iter().all(|text| !text.contains("default.key"))
    );

    // After a key is destroyed, the namespace can continue with a new one.
    site.write_key("b");
    site.seal(true).await;
    site.schedule("new", PHONE).await.unwrap();
    assert_eq!((site.get("new").await.payload, site.get("w-1").await.unreadable), (PHONE.into(), true));
    site.one.stop().await;
}

/// Returns whether any file below a path contains this text.
fn is_on_disk(path: &std::path::Path, text: &str) -> bool {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| is_on_disk(&entry.path(), text)),
        Err(_) => String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).contains(text),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn outputs_are_encrypted_like_payloads() {
    let site = Site::start().await;
    let channel = &site.one.channel;
    let schedule = async |id: &str, depends_on: &[&str]| {
        let (payload, depends_on) = (Bytes::new(), depends_on.iter().map(|&id| id.to_owned()).collect());
        let request = v1::ScheduleRequest { payload, depends_on, ..after(id, "t", Duration::ZERO) };
        site.one.scheduler().schedule(request).await.unwrap();
    };
    for id in ["{t}a", "{t}b", "{t}c"] {
        schedule(id, &[]).await;
    }
    let [a, b, c] = &take(channel, 3).await[..] else { unreachable!() };
    assert_eq!(complete(channel, vec![with_output(a, "before the seal")]).await, ["Accepted"]);
    site.write_key("a");
    site.seal(true).await;
    schedule("{t}d", &["{t}a", "{t}b"]).await;
    let mut work = Work::open(site.one.executor(), "stream", "t", 0, Vec::new()).await;
    work.report(vec![with_output(b, PHONE)]).await;
    let received = until(async || match within(work.next()).await {
        v1::work_response::Message::Deliveries(mut found) => found.deliveries.pop(),
        _ => None,
    })
    .await;
    assert_eq!(received.dependencies.iter().map(|it| &it.output).collect::<Vec<_>>(), ["before the seal", PHONE]);
    assert_eq!(site.get("{t}b").await.output, PHONE);

    site.delete_key().await;
    let largest = Bytes::from(vec![7; 64 << 10]);
    assert_eq!(complete(channel, vec![with_output(c, largest.clone())]).await, ["NOT_CONFIGURED"]);
    let unreadable = site.get("{t}b").await;
    assert!(unreadable.unreadable && unreadable.output.is_empty());
    schedule("{t}e", &["{t}b"]).await;
    let dead = until(async || Some(site.get("{t}e").await).filter(|it| !it.last_error.is_empty())).await;
    assert_eq!(dead.state(), v1::TriggerState::DeadLettered);
    assert!(dead.last_error.starts_with("the output of a dependency is sealed"), "{}", dead.last_error);

    site.write_key("a");
    assert_eq!(complete(channel, vec![with_output(c, largest.clone())]).await, ["Accepted"]);
    assert!(site.get("{t}c").await.output == largest);
    assert!(is_on_disk(site.one.dir.path(), "before the seal") && !is_on_disk(site.one.dir.path(), PHONE));
    site.one.stop().await;
}

/// Fails if the stored form of an encrypted payload, a key hash or a keyed fingerprint changes.
#[test]
fn encrypted_payloads_stay_readable_in_their_namespace() {
    let keys = tempfile::tempdir().unwrap();
    for name in ["shop.key", "mall.key"] {
        std::fs::write(keys.path().join(name), "0123456789abcdef".repeat(4)).unwrap();
    }
    let keyring = Keyring::from_directory(Some(keys.path())).unwrap();
    let key = keyring.keys("shop").unwrap()[0].clone();
    let mut golden = golden::Golden::of(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/sealed"));
    let kept = Bytes::from(golden.assert_matches_and_read("payload", &key.encrypt("order-1", PHONE.as_bytes())));
    golden.assert_matches_and_read("key-hash", key.hash());
    golden.assert_matches_and_read("fingerprint", &key.keyed_fingerprint(7).to_be_bytes());
    golden.assert_all_files_used();
    assert_eq!(plaintext_len(&kept), PHONE.len());
    assert_eq!(keyring.decrypt_if_encrypted("shop", kept.clone()), Ok(PHONE.into()));
    assert!(keyring.decrypt_if_encrypted("mall", kept).is_err());
}

/// Release 0.3.0 stored `1.1` for a `payloadJson` of `1.10`.
#[tokio::test(flavor = "multi_thread")]
async fn the_retry_of_a_rounded_payload_is_recognized_with_either_fingerprint() {
    let site = Site::start().await;
    site.write_key("a");
    let schedule = async |id: &str, if_exists: v1::IfExists, payload: &'static str| {
        let (payload, if_exists, request_id) = (payload.into(), if_exists.into(), "r".into());
        let request = v1::ScheduleRequest { payload, if_exists, request_id, ..after(id, "t", HOUR) };
        site.one.scheduler().schedule(request).await.expect(id).into_inner().replayed
    };
    assert!(!schedule("plain", v1::IfExists::Replace, "1.1").await);
    site.seal(true).await;
    assert!(schedule("plain", v1::IfExists::Replace, "1.10").await);
    for (id, if_exists) in [("same", v1::IfExists::Same), ("replaced", v1::IfExists::Replace)] {
        assert_eq!([schedule(id, if_exists, "1.1").await, schedule(id, if_exists, "1.10").await], [false, true]);
    }
    site.one.stop().await;
}
