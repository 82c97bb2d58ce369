//! Operator commands that are run again after an interruption, or after a restore.

use std::fs;
use std::path::Path;

use harness::cluster::PATIENCE;
use harness::ports::Ports;
use tokio::net::TcpListener;

use crate::setup::{Shell, assert_only_the_owner_has_access, three};

const OPERATOR: &str = "bosingak --access shop/operator.access";

fn replace(file: &Path, old: &str, new: &str) {
    let text = fs::read_to_string(file).unwrap();
    assert!(text.contains(old), "{file:?}: {text}");
    fs::write(file, text.replace(old, new)).unwrap();
}

#[tokio::test]
async fn an_interrupted_api_key_is_finished_and_a_removed_one_never_returns() {
    let dir = tempfile::tempdir().unwrap();
    let (shell, shop) = (Shell(dir.path()), dir.path().join("shop"));
    let read = |name: &str| fs::read_to_string(shop.join(name)).unwrap();
    shell.run("bosingak setup shop --node 1=127.0.0.1 --node 2=127.0.0.2", 0, &[]).await;
    let (without, new) = (read("node-1/keys.toml"), "bosingak api-key new orders --role service --in shop");

    // A directory in place of the temporary file stops the command between the two nodes.
    fs::create_dir(shop.join("node-2/.part")).unwrap();
    shell.run(new, 1, &["node-2"]).await;
    fs::remove_dir(shop.join("node-2/.part")).unwrap();
    shell.run(new, 0, &["node-2/keys.toml", "orders.access"]).await;
    assert_eq!(read("node-1/keys.toml"), read("node-2/keys.toml"));
    let token = || tls::Access::read(shop.join("orders.access")).unwrap().api_key().unwrap().to_owned();
    let first = token();
    let key = tls::ApiKey { secret: first.replace("orders.", ""), ..tls::ApiKey::new("orders", "service") };
    assert!(read("node-1/keys.toml").contains(&key.keys_file_entry()));
    shell.run(new, 0, &["nothing was changed"]).await;

    fs::write(shop.join("node-1/keys.toml"), &without).unwrap();
    shell.run(new, 1, &["node-2", "already"]).await;
    fs::write(shop.join("node-2/keys.toml"), &without).unwrap();
    shell.run(new, 0, &[]).await;
    assert_ne!(token(), first);
}

#[tokio::test]
async fn an_interrupted_setup_leaves_no_certificate_for_another_host() {
    let dir = tempfile::tempdir().unwrap();
    let shell = Shell(dir.path());
    shell.run("bosingak setup shop --node 1=127.0.0.1", 0, &[]).await;
    fs::create_dir(dir.path().join("shop/.part")).unwrap();
    shell.run("bosingak setup shop --node 2=127.0.0.9", 1, &["setup.toml"]).await;
    fs::remove_dir(dir.path().join("shop/.part")).unwrap();
    shell.run("bosingak setup shop --node 2=127.0.0.2", 0, &["node-2/node.pem"]).await;
}

/// Follows docs/runbooks/Restore.md from a backup to a new node.
#[tokio::test]
async fn a_killed_backup_is_repeated_and_restored_and_a_new_node_joins() {
    let (dir, mut ports) = (tempfile::tempdir().unwrap(), Ports::reserve().unwrap());
    let (shell, path) = (Shell(dir.path()), |name: &str| dir.path().join(name));
    let [first, second] = [1, 2].map(|node| format!("--node {node}=127.0.0.1:{}", three(&mut ports)));
    let serve = |node: u32| format!("bosingakd serve --config shop/node-{node}/bosingakd.toml");
    let operator = async |line: &str, code, parts: &[&str]| shell.run(&format!("{OPERATOR} {line}"), code, parts).await;
    shell.run(&format!("bosingak setup shop {first}"), 0, &[]).await;
    let mut old = shell.serve(&serve(1)).await;
    shell.until(&format!("{OPERATOR} cluster status"), &[]).await;
    fs::write(path("old.txt"), "the old password").unwrap();
    fs::write(path("new.txt"), "the new password").unwrap();
    let signed_up = shell.until(&format!("{OPERATOR} user sign-up kim --password-file old.txt"), &[]).await;
    fs::write(path("kim.token"), signed_up).unwrap();
    operator("user sign-up lee --password-file old.txt", 0, &[]).await;

    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let stuck =
        format!("bosingak --address http://{} --timeout 5m cluster backup backup", silent.local_addr().unwrap());
    let mut stuck = shell.command(&stuck).spawn().unwrap();
    let _connection = tokio::time::timeout(PATIENCE, silent.accept()).await.unwrap().unwrap();
    operator("cluster backup backup", 2, &["another backup"]).await;
    stuck.kill().await.unwrap();
    fs::create_dir(path("backup/partitions/0")).unwrap();
    fs::write(path("backup/partitions/0/CURRENT"), "half").unwrap();
    shell.until(&format!("{OPERATOR} cluster backup backup"), &[]).await;
    operator("cluster backup backup", 2, &["a complete backup"]).await;
    assert_only_the_owner_has_access(&path("backup"));

    operator("user set-password kim --password-file new.txt", 0, &[]).await;
    operator("user erase lee --yes", 0, &[]).await;
    old.kill().await.unwrap();
    fs::remove_dir_all(path("data-1")).unwrap();
    let restore = "bosingakd restore --from backup --data data-1 --cluster shop-2 --config shop/node-1/bosingakd.toml";
    shell.run(restore, 0, &[]).await;
    assert!(path("data-1/GIFT_KEYS").exists(), "the logins of the backup depend on the gift key");
    shell.run(restore, 2, &["start the node"]).await;
    for file in ["shop/setup.toml", "shop/node-1/bosingakd.toml"] {
        replace(&path(file), "\"shop\"", "\"shop-2\"");
    }
    let _restored = shell.serve(&serve(1)).await;
    shell.until(&format!("{OPERATOR} user log-in kim --password-file old.txt"), &[]).await;
    shell.until(&format!("{OPERATOR} user get lee"), &[]).await;
    operator("--api-key-file kim.token product list", 7, &[]).await;

    let printed = shell.run(&format!("bosingak setup shop {second}"), 0, &[]).await;
    let own_key = "--set gift.key_file=missing.key";
    shell.run(&format!("{} {own_key}", serve(2)), 78, &["missing.key"]).await;
    // A node that waits to join is not ready, whatever an earlier run has written.
    fs::write(path("ready"), "stale").unwrap();
    let _joiner = shell.serve(&format!("{} --ready-file ready", serve(2))).await;
    assert!(!path("ready").exists());
    for _ in 0..2 {
        shell.until(printed.lines().find(|line| line.contains("add-node")).unwrap(), &["node 2 votes"]).await;
    }
}
