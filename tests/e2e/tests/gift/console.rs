//! The web console in Chromium, on real nodes. The cases are in `tests/browser/console`.

#[path = "../../../../commerce/pages/tests/tools/mod.rs"]
mod tools;

use std::path::{Path, PathBuf};

use harness::Cluster;
use jiff::SignedDuration;
use proto::gift::v1::GiftState;
use rig::{Midnight, Options, Showcase, World};
use serde_json::json;
use tools::Tools;

/// Writes a keys file with a key for each role, named after it. Returns its path and the keys.
fn write_keys(folder: &Path) -> (PathBuf, Vec<String>) {
    let key = tls::ApiKey::new;
    let mut keys = ["operator", "reader", "inspector", "support", "service"].map(|role| key(role, role)).to_vec();
    keys.push(key("leaver", "operator"));
    keys.push(tls::ApiKey { topics: vec!["campaign.*".into()], ..key("marketer", "marketer") });
    keys.push(tls::ApiKey { namespaces: vec!["mall".into()], ..key("tenant", "operator") });
    let deny = vec!["full-data".into(), "refunds-beyond-terms".into()];
    keys.push(tls::ApiKey { denied_rights: deny, ..key("agent", "support") });
    let rows: Vec<String> = keys.iter().map(tls::ApiKey::keys_file_entry).collect();
    let path = folder.join("keys.toml");
    std::fs::write(&path, format!("node_secrets = [{:?}]\n{}", tls::new_secret(), rows.join("\n"))).expect("written");
    (path, keys.iter().map(tls::ApiKey::bearer_token).collect())
}

/// Starts nodes that accept calls without a key too, for the tests' data. Returns the cluster and the nodes' URLs.
async fn start_cluster(options: harness::cluster::Options, keys_file: &Path) -> anyhow::Result<(Cluster, Vec<String>)> {
    let options = options.with("api.keys_file", &format!("{keys_file:?}")).with("api.anonymous", "true");
    let cluster = Cluster::start(options).await?;
    let urls = cluster.nodes().iter().map(|node| format!("http://{}", node.client)).collect();
    Ok((cluster, urls))
}

async fn browse(tools: Tools, script: &'static str, setup: serde_json::Value) {
    tokio::task::spawn_blocking(move || tools.run(script, &[setup.to_string()])).await.expect("every case passes");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_role_does_its_work_in_a_browser() -> anyhow::Result<()> {
    let tools = Tools::find();
    let folder = tempfile::tempdir()?;
    let (keys_file, keys) = write_keys(folder.path());
    // The test sets up its data without a key. The console still asks for one. The cases of company sign-in cover the
    // idle timeout, and these the end of a sign-in without one.
    let keys_path = keys_file.to_str().expect("text");
    let settings = [("api.keys_file", keys_path), ("api.anonymous", "true"), ("console.idle_timeout", "0ms")];
    let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let world = World::start(Options { settings, partitions: Some(2), executors: 1, ..Options::default() }).await?;
    let shop = Showcase::fill(&world).await?;
    Midnight::reserve(&world, 60, |_| shop.midnight + SignedDuration::from_hours(72)).await?;
    let links = world.links(Showcase::PHONE);

    let nodes: Vec<String> = world.addresses().iter().map(|address| format!("http://{address}")).collect();
    let setup = json!({ "nodes": nodes, "keys": keys, "keysFile": keys_file, "midnight": shop.midnight.to_string() });
    let fakes = format!("http://{}/fake", world.fakes().addr());
    browse(tools, "console/main.mjs", json!({ "fakes": fakes, "link": links.last(), "cluster": setup })).await;

    // The cases have refunded two gifts and one ticket.
    world.until_state("coffee-jiwoo", GiftState::Refunded).await?;
    assert!(world.redeem(&shop.code, "종로점").await.is_err());
    let ledger = world.fakes().toss().ledger(0);
    assert_eq!((ledger.refunds, ledger.refunded_won), (3, 2 * 4_500 + 49_500));
    assert_eq!(world.books().await?.differences(), Vec::<String>::new());
    assert!(!world.logs(usize::MAX).replace(['-', ' '], "").contains("1033334444"), "a phone number was logged");
    world.end().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_quorum_shows_the_outage_in_a_browser() -> anyhow::Result<()> {
    let tools = Tools::find();
    let folder = tempfile::tempdir()?;
    let (keys_file, keys) = write_keys(folder.path());
    let (cluster, nodes) = start_cluster(Default::default(), &keys_file).await?;
    let pids = [1, 2].map(|id| cluster.node(id).pid().expect("it runs"));
    browse(tools, "console/outage.mjs", json!({ "pids": pids, "cluster": { "nodes": nodes, "keys": keys } })).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_questions_are_answered_within_their_clicks_in_a_browser() -> anyhow::Result<()> {
    let tools = Tools::find();
    let folder = tempfile::tempdir()?;
    let (keys_file, keys) = write_keys(folder.path());
    let (_cluster, nodes) = start_cluster(Default::default(), &keys_file).await?;
    assert_eq!(nodes.len(), 3);
    browse(tools, "console/questions.mjs", json!({ "cluster": { "nodes": nodes, "keys": keys } })).await;
    Ok(())
}

/// Follows the guide with npm's oidc-provider, or with the Keycloak that `BOSINGAK_KEYCLOAK` names.
#[tokio::test(flavor = "multi_thread")]
async fn a_company_account_signs_in_in_a_browser() -> anyhow::Result<()> {
    let tools = Tools::find();
    let mut ports = harness::ports::Ports::reserve()?;
    let proxy = ports.take()?;
    // For a browser, localhost and 127.0.0.1 are different sites, as a provider and a console are.
    let provider = format!("https://localhost:{}", ports.take()?.port());
    let folder = tempfile::tempdir()?;
    let guide = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/operations/sign-in.md"))?
        .replace("https://id.example.com", &provider)
        .replace("https://staff.example.com", &format!("http://{proxy}/ops"))
        .replace("/etc/bosingak", folder.path().to_str().expect("text"));

    let secret = tls::new_secret();
    let authority = tls::Authority::generate(std::time::SystemTime::now())?;
    let pair = authority.issue_node_certificate(1, &["localhost".into()])?;
    std::fs::write(folder.path().join("company-ca.pem"), authority.ca_certificate_and_key()?.certificate)?;
    std::fs::write(folder.path().join("provider.pem"), &pair.certificate)?;
    std::fs::write(folder.path().join("provider.key"), &pair.private_key)?;
    std::fs::write(folder.path().join("oidc.secret"), &secret)?;
    let (keys_file, keys) = write_keys(folder.path());
    let mut options = harness::cluster::Options::default();
    let (_, section) = guide.split_once("[oidc]\n").expect("the guide has the section");
    for (key, value) in section.lines().map_while(|line| line.split_once(" = ")) {
        options = options.with(&format!("oidc.{key}"), value);
    }
    let (cluster, nodes) = start_cluster(options, &keys_file).await?;

    let pids = [2, 3].map(|id| cluster.node(id).pid().expect("it runs"));
    let setup = json!({
        "cluster": { "nodes": nodes, "keys": keys, "keysFile": keys_file },
        "pids": pids, "guide": guide, "folder": folder.path(), "provider": provider, "proxyPort": proxy.port(),
    });
    browse(tools, "console/company.mjs", setup).await;

    let logs = cluster.logs(usize::MAX);
    assert!(logs.contains("invalid_grant"), "a failed sign-in was not logged");
    // Every token begins with eyJ.
    for secret in std::fs::read_to_string(folder.path().join("codes"))?.lines().chain([secret.as_str(), "eyJ"]) {
        assert!(!logs.contains(secret), "{secret} was logged");
    }
    Ok(())
}
