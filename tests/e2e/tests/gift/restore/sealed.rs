//! Encrypted (sealed) payloads on real nodes, in their files and in their backups.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use client::Client;
use harness::Cluster;
use harness::cluster::Options;
use proto::v1::GetRequest;

use super::{PATIENCE, Site};

const SEALED: &str = "010-3333-4444";
/// A payload in an unencrypted namespace. Finding it proves that the search reads the right files.
const PLAIN: &str = "Qz7#kW2!xV9$mB";

/// Returns the files under `path` that contain `text`.
fn files_with(text: &str, path: &Path) -> Vec<PathBuf> {
    if let Ok(entries) = std::fs::read_dir(path) {
        return entries.flatten().flat_map(|entry| files_with(text, &entry.path())).collect();
    }
    let has = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).contains(text);
    std::fs::read(path).is_ok_and(has).then(|| path.to_owned()).into_iter().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_readable_on_disk_and_no_payload_is_plain_by_mistake() {
    // The path is relative to each node's configuration.
    let options = Options::default().sharing_cores().with("payload.key_directory", "\"payload-keys\"");
    let mut cluster = Cluster::prepare(options).unwrap();
    let keys: Vec<_> = cluster.nodes().iter().map(|node| node.directory.join("payload-keys/default.key")).collect();
    let operators_copy = cluster.root().join("default.key");
    std::fs::write(&operators_copy, "5e".repeat(32)).unwrap();
    let write_key = |node: u64| _ = std::fs::copy(&operators_copy, &keys[node as usize - 1]).unwrap();
    let delete_key = |node: u64| std::fs::remove_file(&keys[node as usize - 1]).unwrap();
    for id in cluster.ids() {
        std::fs::create_dir_all(keys[id as usize - 1].parent().unwrap()).unwrap();
        write_key(id);
        cluster.spawn(id).unwrap();
    }
    cluster.ready().await.unwrap();
    let client = Client::builder().endpoints(cluster.endpoints()).timeout(PATIENCE).connect().await.unwrap();
    let mut site = Site { cluster, client: client.clone(), dir: tempfile::tempdir().unwrap() };
    let schedule =
        async |id: &str| client.schedule("sms", id).after(Duration::from_secs(3_600)).payload(SEALED).send().await;
    let get = async || client.get(GetRequest { id: "first".into(), ..Default::default() }).await.unwrap();
    site.exits(0, "bosingak namespace update default --sealed --pending-max 100000").await;
    site.exits(0, &format!("bosingak -n open trigger schedule --topic sms --in 1h --payload {PLAIN}")).await;
    schedule("first").await.unwrap();

    let lacking = site.cluster.busiest_leader().await.unwrap();
    delete_key(lacking);
    let warning = format!("node {lacking}: new payloads of the sealed namespace default are refused");
    site.until("a warning on every node", async || {
        let asked = futures::future::join_all(site.cluster.ids().into_iter().map(|id| site.cluster.status(id))).await;
        asked.iter().all(|status| format!("{status:?}").contains(&warning))
    })
    .await;
    // While another node has the key, that node takes over instead.
    site.cluster.ids().into_iter().filter(|id| *id != lacking).for_each(delete_key);
    let sent = Cell::new(0);
    site.until("a refusal", async || {
        let Err(error) = schedule(&format!("t-{}", sent.replace(sent.get() + 1))).await else { return false };
        assert_eq!(error.reason(), Some(&client::Reason::NotConfigured), "{error}");
        assert!(error.to_string().contains("cannot seal"), "{error}");
        true
    })
    .await;
    site.cluster.ids().into_iter().for_each(write_key);
    assert_eq!(get().await.payload, SEALED);

    // The key rotates before the backup, and again after it.
    let rotate = async |site: &Site| {
        site.exits(0, &format!("bosingak key add --payload {}", operators_copy.display())).await;
        site.cluster.ids().into_iter().for_each(write_key);
        site.exits(0, "bosingak namespace update default --sealed").await;
    };
    rotate(&site).await;
    schedule("second").await.unwrap();
    site.exits(0, "bosingak cluster backup backup").await;
    rotate(&site).await;
    for place in site.cluster.nodes().iter().map(|node| node.directory.clone()).chain([site.path("backup")]) {
        assert_eq!(files_with(SEALED, &place), [] as [PathBuf; 0]);
        assert!(!files_with(PLAIN, &place).is_empty(), "{place:?}");
    }
    site.cluster.ids().into_iter().for_each(delete_key);
    site.until("the keys to be forgotten", async || get().await.unreadable).await;

    site.restore("--from backup").await;
    let restored = get().await;
    assert!(restored.unreadable && restored.payload.is_empty(), "{restored:?}");
    assert_eq!(schedule("last").await.unwrap_err().reason(), Some(&client::Reason::NotConfigured));
    write_key(1);
    assert_eq!(get().await.payload, SEALED, "only the key was missing");

    let status = async || format!("{:?}", site.cluster.status(1).await.unwrap());
    assert!(status().await.contains("the last key in default.key is not in use"));
    site.exits(0, "bosingak namespace update default --sealed").await;
    assert!(!status().await.contains("is not in use"));
    for id in ["first", "second"] {
        assert!(schedule(id).await.unwrap().replayed, "{id}");
        assert_eq!(client.get(GetRequest { id: id.into(), ..Default::default() }).await.unwrap().payload, SEALED);
    }
}
