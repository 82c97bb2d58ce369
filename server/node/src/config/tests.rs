use super::*;

fn config(file: &str) -> Result<Config, Error> {
    let mut values = OptionValues::defaults();
    values.read_toml_text("wheel.toml", file)?;
    Config::from_options(&values)
}

#[track_caller]
fn assert_rejected(file: &str, parts: &[&str]) {
    let error = config(file).expect_err(file).to_string();
    assert!(parts.iter().all(|part| error.contains(part)), "{error}");
}

#[test]
fn the_defaults_are_valid_and_match_the_reference() {
    let values = {
        let mut values = OptionValues::defaults();
        values.read_toml_text("reference", &reference_toml()).expect("the reference is a configuration");
        values
    };
    let config = Config::from_options(&values).expect("allowed");
    assert_eq!(config.heartbeat, Duration::from_millis(100));
    assert_eq!(config.partition_count, 4);
}

#[test]
fn a_file_is_read_as_it_was_saved() {
    let text = "\u{feff}[node]\r\nid\u{a0}= 2 # 가\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [text.as_bytes(), &utf16, b"[node]\r# \xb0\xa1\rid = 2"] {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let mut values = OptionValues::defaults();
        std::fs::write(&file, saved).expect("written");
        values.read_file(&file.path().to_string_lossy()).expect("read");
        assert_eq!(Config::from_options(&values).expect("allowed").node_id, 2);
    }
}

#[test]
fn flag_beats_environment_beats_file_beats_default() {
    let mut values = OptionValues::defaults();
    values.read_toml_text("wheel.toml", "[node]\nid = 2\n[raft]\nheartbeat = \"70ms\"\n").expect("file");
    values
        .read_environment([
            ("BOSINGAK__RAFT__HEARTBEAT".into(), "80ms".into()),
            ("BOSINGAK_PORT".into(), "tcp://10.0.0.1:7300".into()),
        ])
        .expect("environment");
    values.set("raft.heartbeat", "90ms".into(), ValueOrigin::Flag);
    let config = Config::from_options(&values).expect("allowed");
    assert_eq!((config.node_id, config.heartbeat), (2, Duration::from_millis(90)));
}

#[test]
fn an_empty_variable_counts_as_unset() {
    let mut values = OptionValues::defaults();
    values.read_toml_text("wheel.toml", "[node]\nid = 2\n").expect("file");
    values.read_environment([("BOSINGAK__NODE__ID".into(), String::new())]).expect("environment");
    assert_eq!(Config::from_options(&values).expect("allowed").node_id, 2);
}

/// Fails if recipients can be sent a link that the operator has not chosen.
#[test]
fn the_link_base_has_no_default() {
    let link_base =
        |line: &str| config(&format!("[gift]\nkey_file = \"key\"\n{line}")).expect("allowed").gift_link_base;
    assert_eq!(link_base(""), None);
    assert_eq!(link_base("link_base = \"https://gift.example/g/\"").as_deref(), Some("https://gift.example/g/"));
    assert_rejected("[gift]\nlink_base = \"gift.example/g/\"\n", &["gift.link_base", "https://"]);
}

#[test]
fn errors_name_file_key_value_and_expectation() {
    assert_rejected("[raft]\nheartbeat = \"fast\"\n", &["wheel.toml", "raft.heartbeat", "fast", "from 10ms to 5s"]);
    assert_rejected("[raft]\nhartbeat = \"1s\"\n", &["did you mean raft.heartbeat?"]);
    assert_rejected("[raft]\nelection_min = \"690ms\"\n", &["two and a half times raft.heartbeat, 700ms"]);
    assert_rejected("[storage]\nlog_max = \"1MiB\"\n", &["storage.log_max", "at least storage.checkpoint_log, 64MiB"]);
    assert_rejected(
        "[storage]\nlog_segment = \"1MiB\"\n",
        &["storage.log_segment", "at least eight times proposer.entry_bytes_max, 2MiB"],
    );
    assert_rejected("[canary]\ninterval = \"999ms\"\n", &["from 1s to 10m"]);
    assert_rejected(
        "[listen]\ntrusted_proxies = [\"10.0.0.1\", \"10.0.0.0/33\"]\n",
        &["listen.trusted_proxies", "not \"10.0.0.0/33\""],
    );
    let origins =
        |text: &str| config(&format!("[api]\nallowed_origins = [{text:?}]\n")).map(|config| config.allowed_origins);
    assert_eq!(origins(" https://Shop.example:443/").expect("allowed"), ["https://shop.example"]);
    assert!(["*", "shop.example", "https://shop.example/a", "https://"].into_iter().all(|text| origins(text).is_err()));
    let hosts = |text: &str| config(&format!("[api]\ndev_hosts = [{text:?}]\n")).map(|config| config.dev_hosts);
    for text in ["My_Box.test", " my_box.test:7300", "http://my_box.test.:7300/"] {
        assert_eq!(hosts(text).expect(text), ["my_box.test"]);
    }
    for text in ["*", "*.test", ".test", "two names", "/"] {
        assert!(hosts(text).expect_err(text).to_string().contains("api.dev_hosts"));
    }
    assert_eq!(config("[gift]\npage_rate = 0\n").expect("allowed").gift_page_requests_per_second, None);
    assert_eq!(config("[canary]\ninterval = \"0ms\"\n").expect("allowed").canary_interval, None);
    assert_rejected("[clock]\nkind = \"virtual\"\nbehind = \"1h\"\n", &["clock.behind", "0ms when clock.kind is"]);
    assert_eq!(config("[clock]\nbehind = \"1h\"\n").expect("allowed").simulated_clock_lag, Duration::from_secs(3_600));
    assert_rejected("[node]\nzone = \"rack 1\"\n", &["node.zone", "[A-Za-z0-9._-]"]);
    assert_rejected("[node]\nid = 0\n", &["from 1 to 2147483647"]);
    assert_rejected("[node\n", &["wheel.toml"]);
    assert_rejected("[cluster]\nmembers = [\"1=a:1\"]\n", &["ID=CLIENT_HOST:PORT/PEER_HOST:PORT"]);
}

#[test]
fn members_hold_this_node_once() {
    let list = "members = [\"1=a:1/a:2\", \"2=b:1/b:2\"]";
    assert_eq!(config(&format!("[cluster]\n{list}\n")).expect("allowed").initial_members.len(), 2);
    assert!(config(&format!("[node]\nid = 3\n[cluster]\n{list}\n")).is_err());
    assert!(config("[cluster]\nmembers = [\"1=a:1/a:2\", \"1=b:1/b:2\"]\n").is_err());
}

#[test]
fn the_seller_has_one_name_which_its_former_option_still_sets() {
    let former = "[waiting_room]\nseller = \"Old\"\n";
    assert_eq!(config(former).expect("allowed").seller_name, "Old");
    assert_eq!(config(&format!("{former}[seller]\nname = \" New \"\n")).expect("allowed").seller_name, "New");
    assert_rejected("[waiting_room]\nseller = \"two\\nlines\"\n", &["waiting_room.seller", "one line"]);
    assert_rejected(&format!("[seller]\nname = \"{}\"\n", "가".repeat(61)), &["seller.name", "60"]);
}

#[test]
fn company_sign_in_needs_all_its_options_and_https() {
    let valid = "[oidc]\nissuer = 'https://id.example'\nclient_id = 'console'\nclient_secret_file = 'secret'\n\
                 redirect_url = 'https://staff.example/console/oidc-callback'";
    assert!(config("").expect("allowed").oidc.is_none());
    for issuer in ["https://id.example/a/", "http://localhost:8080", "http://[::1]:8080"] {
        let oidc = config(&valid.replace("https://id.example", issuer)).expect(issuer).oidc;
        assert_eq!(oidc.expect("enabled").issuer, issuer);
    }
    for (right, wrong, option) in [
        ("https://id", "http://id", "oidc.issuer"),
        ("https://id", "http://localhost.id", "oidc.issuer"),
        ("id.example", "id.example?realm=a", "oidc.issuer"),
        ("id.example", "id.example ", "oidc.issuer"),
        ("issuer", "#", "oidc.issuer"),
        ("client_id", "#", "oidc.client_id"),
        ("client_secret_file", "#", "oidc.client_secret_file"),
        ("https://staff", "http://staff", "oidc.redirect_url"),
        ("oidc-callback", "", "oidc.redirect_url"),
    ] {
        assert_rejected(&valid.replace(right, wrong), &[option]);
    }
    assert_rejected("[console]\nidle_timeout = '59s'", &["console.idle_timeout", "from 1m"]);
}
