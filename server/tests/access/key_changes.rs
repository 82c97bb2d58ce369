//! The audit entries for changes of the keys file.

use std::path::Path;

use serde_json::Value::{self, Null};

use super::{Guarded, KEYS};
use crate::support::until;

/// The start of the SHA-256 of the secret `s`.
const HASH: &str = "043a718774c572bd";

/// Waits until the log has `count` entries about keys, and returns all of them as `METHOD SUBJECT`.
pub async fn wait_for_entries(nodes: &Guarded, count: usize) -> Vec<String> {
    let line = |entry: &Value| ["method", "subject"].map(|field| entry[field].to_string().replace('"', "")).join(" ");
    until(async || {
        let page = nodes.call(0, "root.s", "GET /v1/audit?pageSize=1000", Null).await.json;
        let entries = page["entries"].as_array()?;
        let lines: Vec<_> = entries.iter().filter(|entry| entry["address"] == "").map(line).collect();
        (lines.len() >= count).then_some(lines)
    })
    .await
}

/// Replaces texts in the keys file, in one step.
fn edit(file: &Path, replacements: &[(&str, &str)]) {
    let text = std::fs::read_to_string(file).expect("read");
    let draft = file.with_extension("new");
    std::fs::write(&draft, replacements.iter().fold(text, |text, (old, new)| text.replace(old, new))).expect("written");
    std::fs::rename(draft, file).expect("renamed");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_change_of_rights_is_audited_once_even_if_the_node_was_stopped() {
    let mut nodes = Guarded::start(1, &[]).await;
    let file = nodes.dir.path().join("keys.toml");
    let at_start = wait_for_entries(&nodes, KEYS.len() + 1).await;
    let payer = format!("AddKey node=1 id=payer role=executor sha256={HASH} namespaces=shop topics=payment.*");
    assert!(at_start.contains(&payer), "{at_start:?}");

    // A rejected file changes no rights.
    edit(&file, &[("'reader'", "'king'")]);
    nodes.cluster.servers()[0].node().api_keys().reload();
    edit(&file, &[("'king'", "'operator'"), ("'full-data', ", ""), ("till-b", "till-c")]);
    let after_reload = wait_for_entries(&nodes, at_start.len() + 4).await;
    assert_eq!(
        after_reload[at_start.len()..],
        [
            format!(
                "ChangeKey node=1 id=agent role=support sha256={HASH} deny=refunds-beyond-terms \
                 (was role=support sha256={HASH} deny=full-data,refunds-beyond-terms)"
            ),
            format!("ChangeKey node=1 id=monitor role=operator sha256={HASH} (was role=reader sha256={HASH})"),
            format!("RemoveKey node=1 id=till-b (was role=shop sha256={HASH} shop=B)"),
            format!("AddKey node=1 id=till-c role=shop sha256={HASH} shop=B"),
        ]
    );

    let data = nodes.dir.path().join("data");
    until(async || std::fs::read_to_string(data.join("node-1/RIGHTS")).ok().filter(|text| text.contains("till-c")))
        .await;
    nodes.cluster.shutdown().await;
    let person = "[[keys]]\nid = 'yun'\nsubject = 'u-17'\nrole = 'support'\n[[keys]]\nid = 'root'";
    edit(&file, &[("nnnn", "mmmm"), ("'app'\nsha256 = '0", "'app'\nsha256 = 'f"), ("[[keys]]\nid = 'root'", person)]);
    let keys_option = format!("api.keys_file={}", file.display());
    nodes.cluster = crate::support::cluster(&data, 1, &["cluster.partitions=3", &keys_option]).await;
    let after_restart = wait_for_entries(&nodes, after_reload.len() + 3).await;
    assert_eq!(
        after_restart[after_reload.len()..],
        [
            "ChangeKey node=1 id=app role=service sha256=f43a718774c572bd (was role=service sha256=043a718774c572bd)",
            "ChangeKey node=1 id=node role=node sha256=0c0524a72a27631c (was role=node sha256=fe06271acc7d35b9)",
            "AddKey node=1 id=yun role=support subject=u-17",
        ]
    );
    nodes.cluster.shutdown().await;
}
