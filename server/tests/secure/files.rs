//! A node's checks of its certificates and key files, and the errors and warnings that it reports.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use node::health::{alarms, warnings};
use node::security::preflight;
use node::time::format_rfc3339;
use prost::Message;
use proto::v1::UpdateNamespaceRequest;
use scheduler::time::Delay;
use tls::{ApiKey, Authority};

use super::{Files, Nodes, assert_mentions, pem};
use crate::support::until;

/// Settings, and the texts that the error must contain. No texts means that the settings are valid.
type Case<'a> = (&'a [(&'a str, &'a str)], &'a [&'a str]);

#[test]
fn a_node_rejects_invalid_or_accidentally_open_settings() {
    let mut files = Files::new();
    let long_ago = SystemTime::now() - Duration::from_secs(11 * 365 * 86_400);
    let past = Authority::from_private_key(&pem(&files.path("ca.key")), long_ago).unwrap();
    files.install("node-1/old", &past.issue_node_certificate(1, &[]).unwrap());
    files.install("node-1/foreign", &files.public.issue_node_certificate(1, &[]).unwrap());
    let pasted = format!("\u{feff}{}", files.folder.ca().text().replace('\n', " \r\n  "));
    fs::write(files.path("node-1/pasted"), pasted.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
        .unwrap();
    let (certificate, key) = ("tls.certificate_file", "tls.private_key_file");
    let (exposed, auto, no_keys) = (("listen.client", "0.0.0.0:7300"), ("tls.mode", "auto"), ("api.keys_file", ""));
    let no_files = ["tls.ca_file", certificate, key, "tls.public_certificate_file", "tls.public_private_key_file"]
        .map(|it| (it, ""));
    let without_certificates = |more: &[(&'static str, &'static str)]| [&no_files[..], &[auto], more].concat();
    let required = ("tls.client_certificates", "required");
    #[rustfmt::skip]
    let cases: &[Case<'_>] = &[
        (&[("tls.ca_file", "pasted")], &[]),
        (&[("tls.ca_file", "")], &["tls.ca_file", "bosingak setup"]),
        (&[("tls.ca_file", "nowhere")], &["tls.ca_file = nowhere", "No such file"]),
        (&[(key, "")], &[key, "because tls.certificate_file is set"]),
        (&[(key, "node.pem")], &[key, "expected a private key"]),
        (&[(key, "old.key")], &["node.pem", "does not match", "old.key"]),
        (&[(certificate, "node.key")], &[certificate, "BEGIN CERTIFICATE"]),
        (&[(certificate, "old.pem"), (key, "old.key")], &["old.pem", "expired", "--renew"]),
        (&[(certificate, "foreign.pem"), (key, "foreign.key")], &["foreign.pem", "not issued by", "ca.pem"]),
        (&[("node.id", "2")], &["node.pem", "for node-2.bosingak.internal", "bosingak setup"]),
        (&[required, ("tls.mode", "migrate")], &["tls.client_certificates", "tls.mode"]),
        (&[required, auto], &[]),
        (&without_certificates(&[required]), &[certificate]),
        (&[required, ("api.anonymous", "true")], &["needs a key"]),
        (&[("api.keys_file", "ca.pem")], &["api.keys_file"]),
        (&[("gift.key_file", "ca.pem")], &["gift.key_file", "64 hexadecimal digits"]),
        (&[auto, no_keys], &[]),
        (&[exposed], &[]),
        (&[exposed, auto], &[]),
        (&without_certificates(&[no_keys]), &[]),
        (&without_certificates(&[exposed]), &["tls.mode"]),
        (&without_certificates(&[("listen.peers", "[::]:7301")]), &["tls.mode"]),
        (&[exposed, no_keys], &["api.keys_file"]),
        (&without_certificates(&[exposed, no_keys, ("cluster.join", "true")]), &["tls.mode", "api.keys_file"]),
        (&[exposed, no_keys, ("tls.mode", "off"), ("api.anonymous", "true")], &[]),
    ];
    for (settings, said) in cases {
        match files.config(1, settings).and_then(|config| {
            preflight::check_key_and_certificate_files(&config).and(preflight::check_network_access(&config))
        }) {
            Err(error) if !said.is_empty() => assert_mentions(error, said),
            outcome => assert!(outcome.is_ok() && said.is_empty(), "{settings:?}: {outcome:?}"),
        }
    }
}

#[test]
fn a_node_with_certificates_accepts_plaintext_only_on_request() {
    let files = Files::new();
    for (mode, allows_plaintext) in [("auto", false), ("on", false), ("migrate", true)] {
        let tls = files.config(1, &[("tls.mode", mode)]).unwrap().tls.unwrap();
        assert_eq!(tls.allows_plaintext, allows_plaintext, "{mode}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_reports_files_that_differ_for_a_minute() {
    let mut files = Files::new();
    let keys = fs::read_to_string(files.path("node-1/keys.toml")).unwrap();
    files.folder.add_api_key(&[3], &ApiKey::new("orders", "service"), &[]).unwrap();
    fs::write(files.path("node-2/gift.key"), tls::new_secret()).unwrap();
    for node in 1..=3 {
        fs::set_permissions(files.folder.node_dir(node).join("node.key"), fs::Permissions::from_mode(0o644)).unwrap();
    }
    let nodes = Nodes::start(&files, 3, &[]).await;
    let vault = |index: usize| nodes.servers[index].node().require_commerce_vault().unwrap();
    vault(0).record_first_key();
    let all = |of: fn(&node::Node) -> Vec<String>, part: &str| -> Vec<String> {
        nodes.servers.iter().flat_map(|server| of(server.node())).filter(|text| text.contains(part)).collect()
    };
    let advance = |seconds: u64| {
        nodes.clock.advance_to_if_virtual(nodes.clock.wall_time().after(Delay::from_millis(seconds * 1_000)))
    };
    // Nine warnings mean that each node has the reports of all three.
    until(async || (all(warnings, "other users can read tls.private_key_file").len() == 9).then_some(())).await;
    advance(59);
    assert_eq!([all(warnings, "differs"), all(alarms::without_asking_peers, "differs")].concat(), [""; 0]);
    advance(1);
    for (found, parts) in [
        (all(warnings, "differs"), ["api.keys_file", "node 3"]),
        (all(alarms::without_asking_peers, "differs"), ["gift.key_file", "node 2"]),
    ] {
        assert_eq!(found.len(), 4, "{found:?}");
        found.iter().for_each(|text| assert_mentions(text, &parts));
    }
    fs::write(files.path("node-3/keys.toml"), format!("\u{feff}# copied\n{keys}").replace('\n', "\r\n")).unwrap();
    // A file that is rejected does not change which keys are in effect.
    fs::write(files.path("node-1/keys.toml"), "node_secrets = []").unwrap();
    until(async || (all(warnings, "node 1: api.keys_file is rejected").len() == 3).then_some(())).await;
    until(async || all(warnings, "differs").is_empty().then_some(())).await;

    // Data depends on the gift key of node 1, so node 3 records it too, and node 2 must replace its own.
    until(async || vault(2).is_first_key_used().then_some(())).await;
    let found = until(async || all(alarms::without_asking_peers, "lacks the first line").pop()).await;
    assert!(found.starts_with("node 2: ") && !vault(1).is_first_key_used(), "{found}");
    nodes.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_file_is_a_warning_and_is_counted_until_it_loads() {
    let files = Files::new();
    let path = |name: &str| files.folder.node_dir(1).join(name);
    fs::create_dir(path("payload-keys")).unwrap();
    fs::write(path("payload-keys/shop.key"), tls::new_secret()).unwrap();
    fs::write(path("kakao.toml"), "").unwrap();
    let kakao_directory = path("kakao.toml").display().to_string();
    let settings = [("payload.key_directory", "payload-keys"), ("gift.kakao_directory", &kakao_directory)];
    let nodes = Nodes::start(&files, 1, &settings).await;
    let server = &nodes.servers[0];
    server.node().payload_keyring().keys("shop").unwrap();
    let until_rejected = async |count: usize| {
        server.reload_files();
        let is_count = |line: &str| line.starts_with("bosingak_rejected_files") && line.ends_with(&format!(" {count}"));
        let metrics = async || server::scrape::render_scrape_time_metrics(server.node()).await;
        until(async || metrics().await.lines().any(is_count).then_some(())).await;
        warnings(server.node()).join("\n")
    };
    let before = until_rejected(0).await;

    let names = ["keys.toml", "gift.key", "node.pem", "../public.pem", "kakao.toml", "payload-keys/shop.key"];
    let contents = names.map(|name| fs::read(path(name)).unwrap());
    names.iter().for_each(|name| fs::write(path(name), "node_secrets = 'hidden'\n[unknown]").unwrap());
    let found = until_rejected(names.len()).await;
    assert_mentions(
        &found,
        &["api.keys_file", "gift.key_file", "node.pem", "public.pem", "kakao_directory", "shop.key"],
    );
    assert!(!found.contains("hidden"), "{found}");

    names.iter().zip(contents).for_each(|(name, content)| fs::write(path(name), content).unwrap());
    assert_eq!(until_rejected(0).await, before);
    nodes.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_line_raises_an_alarm_before_its_key_is_used() {
    let files = Files::new();
    let write = |node: u64, name: &str, text: &str| fs::write(files.folder.node_dir(node).join(name), text).unwrap();
    let first_line = tls::new_secret();
    for node in 1..=2 {
        write(node, "gift.key", &first_line);
        fs::create_dir(files.folder.node_dir(node).join("payload-keys")).unwrap();
        write(node, "payload-keys/default.key", &first_line);
    }
    let nodes = Nodes::start(&files, 2, &[("payload.key_directory", "payload-keys")]).await;
    let client = files.operator(&[]).endpoints([nodes.first().to_string()]).connect_lazy().unwrap();
    let seal = UpdateNamespaceRequest { sealed: Some(true), ..Default::default() };
    client.send(seal).await.unwrap();

    let start = nodes.clock.wall_time().after(Delay::from_days(1));
    let two_lines = format!("{first_line}\n{}", tls::new_secret());
    let add_lines = |node: u64| {
        write(node, "gift.key", &format!("{two_lines} {}", format_rfc3339(start.as_millis())));
        write(node, "payload-keys/default.key", &two_lines);
    };
    let second_node = nodes.servers[1].node();
    let differences = || -> Vec<String> {
        alarms::without_asking_peers(second_node).into_iter().filter(|text| text.contains("differs between")).collect()
    };
    add_lines(1);
    let found = until(async || {
        nodes.clock.advance_to_if_virtual(nodes.clock.wall_time().after(Delay::from_secs(1)));
        Some(differences()).filter(|found| found.len() == 2)
    })
    .await;
    assert!(nodes.clock.wall_time() < start);
    assert_mentions(&found[0], &["gift.key_file", "node 1"]);
    assert_mentions(&found[1], &["payload key file of namespace default", "node 1"]);
    add_lines(2);
    until(async || differences().is_empty().then_some(())).await;

    // Once the key has started, neither a running node nor a starting one accepts the earlier file.
    nodes.clock.advance_to_if_virtual(start);
    write(2, "gift.key", &first_line);
    until(async || warnings(second_node).into_iter().find(|text| text.contains("lacks a used key"))).await;
    let error = preflight::check_key_and_certificate_files(second_node.config()).unwrap_err();
    assert_mentions(error, &["lacks a used key", "GIFT_KEYS"]);
    nodes.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lacks_a_gift_key_stops_leading_before_it_starts() {
    let files = Files::new();
    let nodes = Nodes::start(&files, 2, &[]).await;
    let leads = |node: &node::Node| node.raft().group_statuses().iter().any(|group| group.leadership.we_lead);
    let outdated = until(async || nodes.servers.iter().position(|server| leads(server.node()))).await;
    let [outdated, updated] = [outdated, 1 - outdated].map(|index| nodes.servers[index].node());
    let key_file = |node: &node::Node| node.config().gift_key_file.clone().unwrap();
    let after = |seconds: u64| nodes.clock.wall_time().after(Delay::from_secs(seconds));
    let first_line = fs::read_to_string(key_file(updated)).unwrap();
    let rotated = format!("{first_line}{} {}", tls::new_secret(), format_rfc3339(after(61).as_millis()));
    let expected = format!("node {}: gift.key_file lacks the line", outdated.raft().id());
    let is_reported = |texts: Vec<String>| texts.iter().any(|text| text.starts_with(&expected));

    fs::write(key_file(updated), &rotated).unwrap();
    until(async || is_reported(warnings(outdated)).then_some(())).await;
    assert!(!is_reported(alarms::without_asking_peers(outdated)));
    nodes.clock.advance_to_if_virtual(after(1));
    assert!(is_reported(alarms::without_asking_peers(outdated)));
    until(async || (!leads(outdated)).then_some(())).await;

    fs::write(key_file(outdated), &rotated).unwrap();
    until(async || (!is_reported(alarms::without_asking_peers(outdated))).then_some(())).await;
    nodes.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lacks_a_payload_key_stops_leading_unless_all_do() {
    let files = Files::new();
    let key_file = |node: u64| files.folder.node_dir(node).join("payload-keys/default.key");
    let key = tls::new_secret();
    for node in 1..=2 {
        fs::create_dir(key_file(node).parent().unwrap()).unwrap();
        fs::write(key_file(node), &key).unwrap();
    }
    let nodes = Nodes::start(&files, 2, &[("payload.key_directory", "payload-keys")]).await;
    let client = files.operator(&[]).endpoints([nodes.first().to_string()]).connect_lazy().unwrap();
    client.send(UpdateNamespaceRequest { sealed: Some(true), ..Default::default() }).await.unwrap();
    let leads = |node: &node::Node| node.raft().group_statuses().iter().any(|group| group.leadership.we_lead);
    let outdated = until(async || nodes.servers.iter().position(|server| leads(server.node()))).await;
    let [outdated, other] = [outdated, 1 - outdated].map(|index| nodes.servers[index].node());
    let has_alarm = || alarms::without_asking_peers(outdated).iter().any(|text| text.contains("copy default.key from"));

    fs::write(key_file(outdated.raft().id()), tls::new_secret()).unwrap();
    until(async || (has_alarm() && !leads(outdated)).then_some(())).await;
    fs::remove_file(key_file(other.raft().id())).unwrap();
    until(async || (!has_alarm()).then_some(())).await;
    nodes.stop().await;
}

/// Nodes of different builds exchange these bytes.
#[test]
fn a_report_keeps_its_bytes() {
    let report = node::cluster::protocol::WarningAndConfigReport {
        api_keys_hash: "k".into(),
        gift_key_hash: "g".into(),
        warnings: vec!["w".into()],
        tzdb_version: "z".into(),
        ..Default::default()
    };
    assert_eq!(report.encode_to_vec(), b"\x0a\x01k\x12\x01g\x1a\x01w\x92\x03\x01z");
}

fn warnings(node: &node::Node) -> Vec<String> {
    warnings::for_cluster(node)
}
