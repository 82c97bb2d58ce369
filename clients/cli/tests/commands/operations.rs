//! Commands that set up and operate a cluster.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;

use crate::{error, run, text, utf16};

#[test]
fn setup_reads_addresses_as_they_are_typed() {
    for (node, listens, advertised) in [
        ("1=10.0.0.1", "10.0.0.1:7300", "10.0.0.1:7300"),
        (" 1 = https://Node.Example.com:8000/ , 10.0.0.1", "0.0.0.0:8000", "node.example.com:8000"),
        ("1=fd00::1", "[fd00::1]:7300", "[fd00::1]:7300"),
        ("1=[fd00::1]:8000", "[fd00::1]:8000", "[fd00::1]:8000"),
        ("1=localhost", "127.0.0.1:7300", "localhost:7300"),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let output = run(&["setup", dir.path().to_str().expect("text"), "--node", node, "-o", "json"]);
        let written = serde_json::from_slice::<Value>(&output.stdout).expect(node)["written"].to_string();
        assert!(written.contains("node-1"), "{written}");
        let config = std::fs::read_to_string(dir.path().join("node-1/bosingakd.toml")).expect("written");
        let listen = &config.parse::<toml::Table>().expect("TOML")["listen"];
        assert_eq!((listen["client"].as_str(), listen["advertise_client"].as_str()), (Some(listens), Some(advertised)));
    }
}

#[test]
fn setup_writes_only_a_link_base_that_it_was_given() {
    let base = "https://gift.example/g/";
    for (options, expected) in [(&[][..], None), (&["--link-base", base][..], Some(base))] {
        let dir = tempfile::tempdir().expect("a directory");
        let setup = ["setup", dir.path().to_str().expect("text"), "--node", "1=10.0.0.1"];
        assert!(run(&[&setup[..], options].concat()).status.success());
        let config = std::fs::read_to_string(dir.path().join("node-1/bosingakd.toml")).expect("written");
        let config = config.parse::<toml::Table>().expect("TOML");
        assert_eq!(config["gift"].get("link_base").and_then(toml::Value::as_str), expected);
    }
}

#[test]
fn setup_writes_zones_replicas_and_partitions() {
    let dir = tempfile::tempdir().expect("a directory");
    let folder = dir.path().to_str().expect("text");
    let setup = |line: &str| run(&["setup", folder].into_iter().chain(line.split(' ')).collect::<Vec<_>>());
    for _ in 0..2 {
        assert!(setup("--node 1=a --node 2=b --node 3=c --zone 1=KR-1").status.success());
    }
    for wrong in ["--zone 1=KR-2", "--zone 2=KR-2", "--zone 9=KR-1", "--node 4=d --zone 4=a/b", "--replicas 5"] {
        let (output, option) = (setup(wrong), wrong.rsplit(' ').nth(1).expect("an option"));
        assert!(output.status.code() == Some(2) && error(&output).contains(option), "{wrong}: {output:?}");
    }
    assert!(text(&setup("--node 4=d --zone 4=KR-2").stdout).contains("cluster rebalance --apply"));
    for (node, zone) in [(1, Some("KR-1")), (2, None), (4, Some("KR-2"))] {
        let config = std::fs::read_to_string(dir.path().join(format!("node-{node}/bosingakd.toml"))).expect("written");
        let config = config.parse::<toml::Table>().expect("TOML");
        assert_eq!(config["node"].get("zone").and_then(toml::Value::as_str), zone);
        assert_eq!(config["cluster"]["replicas"].as_integer(), Some(3));
        assert_eq!(config["cluster"]["partitions"].as_integer(), Some(16));
    }
}

#[test]
fn setup_keeps_the_kubernetes_secret_equal_to_its_folder() {
    let dir = tempfile::tempdir().expect("a directory");
    let folder = dir.path().to_str().expect("text");
    let read = |file: &str| fs::read_to_string(dir.path().join(file)).expect(file);
    for (line, pods) in [
        ("setup --kubernetes jobs --pods 1 --node 1=bosingak-1.bosingak-nodes.jobs.svc,api.example.com", 1),
        ("setup --kubernetes jobs --renew", 1),
        ("setup --kubernetes jobs --pods 4 --zone 4=a", 4),
        ("api-key new orders --role service --in", 4),
        ("setup --renew", 4),
    ] {
        let output = run(&line.split(' ').chain([folder]).collect::<Vec<_>>());
        let printed = text(&output.stdout);
        assert!(printed.contains("kubectl apply") && !printed.contains("bosingakd serve"), "{line}: {output:?}");
        assert!(!printed.contains("to each node"), "{line}: {output:?}");

        let mut expected = Value::Null;
        for file in ["ca.pem", "keys.toml", "gift.key"] {
            expected[file] = BASE64_STANDARD.encode(read(&format!("node-1/{file}"))).into();
        }
        for pod in 1..=pods {
            for (stem, extension) in [("bosingakd", "toml"), ("node", "pem"), ("node", "key")] {
                let content = read(&format!("node-{pod}/{stem}.{extension}"));
                expected[format!("bosingak-{pod}.{extension}")] = BASE64_STANDARD.encode(content).into();
            }
        }
        let secret: Value = serde_json::from_str(&read("secret.json")).expect("JSON");
        assert_eq!(secret["data"], expected, "{line}");
        assert_eq!(secret["metadata"]["namespace"], "jobs");
    }
    assert!(read("setup.toml").contains("api.example.com"));
    assert_eq!(fs::metadata(dir.path().join("secret.json")).expect("written").permissions().mode() & 0o777, 0o600);
    assert!(text(&run(&["setup", folder]).stdout).contains("nothing was changed"));
}

#[test]
fn setup_gives_each_new_kubernetes_folder_its_own_secret_type() {
    let dir = tempfile::tempdir().expect("a directory");
    let setup = |name: &str, line: &str| {
        let folder = dir.path().join(name);
        let output = run(&line.split(' ').chain(folder.to_str()).collect::<Vec<_>>());
        assert!(output.status.success(), "{line}: {output:?}");
        folder
    };
    let secret_type = |name: &str, line: &str| {
        let secret = fs::read(setup(name, line).join("secret.json")).expect("written");
        serde_json::from_slice::<Value>(&secret).expect("JSON")["type"].clone()
    };
    let first = secret_type("shop", "setup --kubernetes jobs");
    assert_ne!(secret_type("other", "setup --kubernetes jobs --cluster shop"), first);

    // The type outlasts a replacement of the CA.
    for file in ["ca.pem", "ca.key"] {
        fs::copy(dir.path().join("other").join(file), dir.path().join("shop").join(file)).expect(file);
    }
    for line in ["setup --renew", "setup --kubernetes jobs --pods 4", "api-key new orders --role service --in"] {
        assert_eq!(secret_type("shop", line), first, "{line}");
    }

    // In release 0.5.0, the operator made an Opaque Secret from such a folder.
    setup("released", "setup --node 1=bosingak-1.bosingak-nodes.jobs.svc");
    assert_eq!(secret_type("released", "setup --kubernetes jobs"), "Opaque");
}

#[test]
fn setup_rejects_nodes_and_files_that_pods_cannot_have() {
    let dir = tempfile::tempdir().expect("a directory");
    let folder = dir.path().to_str().expect("text");
    let setup = |line: &str| run(&["setup", folder].into_iter().chain(line.split(' ')).collect::<Vec<_>>());
    let files = || ["setup.toml", "secret.json"].map(|file| fs::read(dir.path().join(file)).expect(file));
    assert!(text(&setup("--kubernetes jobs").stdout).contains("nodes=3"));
    let before = files();
    fs::write(dir.path().join("node-2/keys.toml"), "").expect("written");
    for (wrong, code, message) in [
        ("--kubernetes Jobs", 2, "DNS label"),
        ("--kubernetes a.b", 2, "DNS label"),
        ("--kubernetes jobs-", 2, "DNS label"),
        ("--kubernetes=", 2, "--kubernetes"),
        ("--kubernetes other", 2, "got bosingak-1.bosingak-nodes.jobs.svc"),
        ("--kubernetes jobs --pods 0", 2, "--pods"),
        ("--pods 4", 2, "--kubernetes"),
        ("--node 4=10.0.0.4", 2, "expected node 4 at bosingak-4."),
        ("--kubernetes jobs", 1, "node-2/keys.toml: expected the same file"),
    ] {
        let output = setup(wrong);
        assert!(output.status.code() == Some(code) && error(&output).contains(message), "{wrong}: {output:?}");
        assert!(files() == before, "{wrong}");
    }
}

#[test]
fn a_new_key_has_a_dangerous_right_only_if_it_is_asked_for() {
    let new = |more: &str| run(&Vec::from_iter("api-key new park --role".split(' ').chain(more.split(' '))));
    for (arguments, end_of_entry) in [
        ("support", "deny = ['full-data', 'refunds-beyond-terms']"),
        ("support --allow full-data", "deny = ['refunds-beyond-terms']\nallow = ['full-data']"),
        ("inspector", "deny = ['full-data']"),
        ("executor", "deny = ['reserved-topics']"),
        ("executor --topics *", "topics = ['*']\ndeny = ['reserved-topics']"),
        ("executor --topics payment.*", "topics = ['payment.*']"),
        ("executor --allow reserved-topics", "role = 'executor'\nallow = ['reserved-topics']"),
        ("application", "deny = ['reserved-topics']"),
        ("service", "role = 'service'"),
    ] {
        let output = new(arguments);
        assert!(text(&output.stdout).trim_end().ends_with(&end_of_entry.replace('\'', "\"")), "{output:?}");
    }
    for arguments in ["service --allow full-data", "inspector --allow refunds-beyond-terms"] {
        assert_eq!(new(arguments).status.code(), Some(2), "{arguments}");
    }
}

#[test]
fn only_a_shop_key_is_bound_to_a_shop() {
    let new = |role, shop| run(&["api-key", "new", "till-1", "--role", role, "--shop", shop]);
    assert!(text(&new("shop", " 종로점 ").stdout).ends_with("role = \"shop\"\nshop = \"종로점\"\n"));
    for (role, shop) in [("service", "jongno"), ("shop", " ")] {
        let output = new(role, shop);
        assert!(output.status.code() == Some(2) && error(&output).contains("--shop"), "{role} {shop:?}: {output:?}");
    }
}

#[test]
fn an_api_key_is_read_as_it_was_saved() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, utf16("orders.s3cret\u{200b} \n")).expect("written");
    let output = run(&["topic", "get", "guarded", "--api-key-file", file.path().to_str().expect("text")]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    assert_eq!(run(&["topic", "get", "guarded"]).status.code(), Some(7));
}

#[test]
fn cluster_status_is_one_screen_with_the_worst_first() {
    let output = run(&["cluster", "status"]);
    let stdout = text(&output.stdout);
    assert!(stdout.starts_with("cluster demo: 2 alarms"), "{stdout}");
    let alarms = "! node 3 is unreachable\n  see docs/runbooks/BosingakMembersDown.md#what-to-do\n! orders need";
    assert!(stdout.contains(alarms), "{stdout}");
    for expected in ["! node 3 is unreachable", "UNREACHABLE", "99/100", "3:12", "OVERDUE:41s", "e-1"] {
        assert!(stdout.contains(expected), "{expected}: {stdout}");
    }
    assert!(stdout.lines().count() <= 24, "{stdout}");
}

#[test]
#[cfg(target_os = "linux")]
fn cluster_status_only_counts_the_executors_on_a_terminal() {
    let shown = crate::terminal::run_in_shell(&crate::bosingak(&["cluster", "status"]), "$COMMAND");
    assert!(shown.contains("1 executor; see `bosingak executor list`"), "{shown}");
    assert!(!shown.contains("CREDIT"), "{shown}");
}

/// Fails if the causes are not shown by name, or if an unresponsive node is not mentioned.
#[test]
fn late_triggers_are_listed_with_their_causes() {
    let output = run(&["cluster", "late"]);
    let stdout = text(&output.stdout);
    assert_eq!(output.status.code(), Some(5), "a node is missing: {}", text(&output.stderr));
    assert!(text(&output.stderr).contains("node 3 did not answer"), "{}", text(&output.stderr));
    let lines: Vec<&str> = stdout.lines().collect();
    assert!(lines[1].contains("2500") && lines[1].contains("NO_LEADER") && lines[1].contains("g-2"), "{stdout}");
    assert!(lines[2].contains("RATE_LIMIT") && lines[2].contains("paused"), "{stdout}");
    assert!(lines[0].contains("LATE MS") && lines[0].trim_end().ends_with("NODE"), "{stdout}");
    assert_eq!(text(&run(&["cluster", "late", "--past-target"]).stdout).lines().count(), 2);
    let output = run(&["cluster", "late", "--node", "2", "--limit", "1", "-o", "jsonl"]);
    let line: Value = serde_json::from_slice(&output.stdout).expect("one line of JSON");
    assert_eq!(
        (&line["id"], &line["cause"], &line["node"]),
        (&"g-2".into(), &"LATE_CAUSE_NO_LEADER".into(), &"2".into())
    );
    let output = run(&["cluster", "late", "-o", "json"]);
    let document: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(document["triggers"].as_array().map(Vec::len), Some(2));
}

#[test]
fn shells_get_their_completions() {
    for shell in ["bash", "zsh", "fish"] {
        let output = run(&["completion", shell]);
        assert!(text(&output.stdout).contains("dead-letter"), "{shell}");
    }
}

#[test]
fn status_shows_the_bytes_and_the_time_left_of_a_copy() {
    let line = "copying partition 0 from node 1 to node 2: 1.0 MiB of 4.0 MiB, about 9s left\n";
    assert!(text(&run(&["cluster", "status"]).stdout).contains(line));
    let status: Value = serde_json::from_slice(&run(&["cluster", "status", "-o", "json"]).stdout).expect("JSON");
    assert_eq!([&status["copies"][0]["totalBytes"], &status["copies"][0]["timeLeft"]], ["4194304", "9s"]);
}

/// The fake has three nodes and no `Rebalance`, so a command that proceeds fails with another exit code than 2.
#[test]
#[cfg(target_os = "linux")]
fn lowering_the_replica_count_needs_a_confirmation_only_on_a_terminal() {
    use crate::terminal::{self, Redirected};
    for (words, typed, redirected, is_asked, proceeds) in [
        ("rebalance --apply --replicas 1", "n", Redirected::Nothing, true, false),
        ("rebalance --apply --replicas 1", "y", Redirected::Nothing, true, true),
        ("rebalance --apply --replicas 1 --yes", "n", Redirected::Nothing, false, true),
        ("rebalance --apply --replicas 1 -o json", "n", Redirected::Nothing, false, true),
        ("rebalance --apply --replicas 1", "n", Redirected::Stdin, false, true),
        ("rebalance --apply --replicas 1", "n", Redirected::Stderr, false, true),
        ("rebalance --apply --replicas 3", "n", Redirected::Nothing, false, true),
        ("remove-node 3 --replicas 1", "n", Redirected::Stdout, true, false),
    ] {
        let output = terminal::run(crate::bosingak(&["cluster"]).args(words.split(' ')), typed, redirected);
        let found =
            (error(&output).contains("lowering the replica count from 3 to 1"), output.status.code() != Some(2));
        assert_eq!(found, (is_asked, proceeds), "{words}: {output:?}");
    }
}
