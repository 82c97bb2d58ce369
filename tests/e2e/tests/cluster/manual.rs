//! Runs the commands of the README, the examples, and the pages on sales, upgrades and API keys against one cluster.

use std::path::Path;
use std::process::{Output, Stdio};

use e2e::{PATIENCE, Scene};
use harness::wait;
use serde_json::Value;
use tokio::process::{Child, Command};

const EXAMPLES: &str = "docs/getting-started/examples.md";

/// A fenced block of a Markdown page.
#[derive(Debug, PartialEq)]
pub struct CodeBlock {
    pub language: String,
    pub text: String,
}

/// Returns the code blocks of a page, whose path starts at the root of the repository.
pub fn code_blocks(page: &str) -> Vec<CodeBlock> {
    let text = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page)).unwrap();
    let blocks = text.split("```").skip(1).step_by(2).map(|block| block.split_once('\n').unwrap());
    blocks.map(|(language, text)| CodeBlock { language: language.to_owned(), text: text.to_owned() }).collect()
}

/// Returns the lines of the page's first code block that contains `has`.
fn block(page: &str, has: &str) -> Vec<String> {
    let block = code_blocks(page).into_iter().find(|block| block.text.contains(has));
    block.unwrap_or_else(|| panic!("{page} has no block with {has}")).text.lines().map(str::to_owned).collect()
}

/// Returns a value for `PATH` that starts with the programs under test.
pub fn path_with_programs() -> String {
    let cli = harness::binary::find("bosingak").unwrap();
    format!("{}:{}", cli.parent().unwrap().display(), std::env::var("PATH").unwrap())
}

/// A shell in an empty directory, in which the CLI calls the test's cluster.
struct Terminal {
    directory: tempfile::TempDir,
    addresses: String,
}

impl Terminal {
    fn start(&self, line: &str) -> Child {
        Command::new("bash")
            .args(["-c", &format!("exec {line}")])
            .current_dir(self.directory.path())
            .env("PATH", path_with_programs())
            .env("BOSINGAK_ADDRESS", &self.addresses)
            .env("CI", "true")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap()
    }

    async fn output(&self, line: &str) -> Output {
        let ended = tokio::time::timeout(PATIENCE, self.start(line).wait_with_output()).await;
        ended.unwrap_or_else(|_| panic!("{line}: hangs")).unwrap()
    }

    /// Runs a line that must succeed, and returns its standard output.
    async fn run(&self, line: &str) -> String {
        let output = self.output(line).await;
        let [stdout, stderr] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text).into_owned());
        assert!(output.status.success(), "{line}: {}: {stdout}{stderr}", output.status);
        stdout
    }

    async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} -o json")).await).unwrap()
    }

    async fn until_succeeds(&self, line: &str) {
        let succeeds = || async {
            let output = self.output(line).await;
            if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stdout).into_owned()) }
        };
        wait::until(line, PATIENCE, succeeds).await.unwrap();
    }
}

/// Fails if the CLI rejects a command of the manual, or if the result differs from what the page states.
#[tokio::test]
async fn the_manual_works_as_written() {
    let directory = tempfile::tempdir().unwrap();
    let mut scene = Scene::three_with_key(directory.path()).await.unwrap();
    let addresses = scene.cluster.endpoints().join(",");
    let terminal = Terminal { directory, addresses };
    readme(&terminal).await;
    first_trigger(&terminal).await;
    linked_pages(&terminal).await;
    recipes(&terminal).await;
    schedules(&terminal).await;
    coupons(&terminal).await;
    approval(&terminal).await;
    concert(&terminal).await;
    gift_cards_and_wallets(&terminal).await;
    terminal.run("bosingak cluster accept-clock 0").await;
    upgrade(&terminal, &mut scene).await;
    api_keys(&terminal, &mut scene).await;
}

async fn readme(terminal: &Terminal) {
    for line in block("README.md", "--id welcome-1").iter().filter(|line| line.starts_with("bosingak ")) {
        terminal.run(line).await;
    }
    assert_eq!(terminal.json("bosingak trigger get welcome-1").await["topic"], "mail");

    let node = terminal.addresses.split(',').next().unwrap();
    terminal.run(&joined_block("README.md", "welcome-2").replace("http://127.0.0.1:7300", node)).await;
    assert_eq!(terminal.json("bosingak trigger get welcome-2").await["topic"], "mail");

    // The status is unhealthy until every partition has a leader.
    terminal.until_succeeds("bosingak cluster status").await;
    for line in block("README.md", "cluster backup") {
        terminal.run(&line).await;
    }
}

/// Skips `bosingak top`, which needs a real terminal and has its own tests.
async fn first_trigger(terminal: &Terminal) {
    let lines = block(EXAMPLES, "--id hello-1");
    let lines: Vec<&String> =
        lines.iter().filter(|line| line.starts_with("bosingak ") && !line.contains(" top ")).collect();
    assert!(lines.len() >= 6, "{lines:?}");
    let mut background = Vec::new();
    for line in lines {
        match line.split_once('&') {
            Some((line, _)) => background.push(terminal.start(line)),
            None => drop(terminal.run(line).await),
        }
    }
    let is_done = || async {
        let trigger = terminal.json("bosingak trigger get hello-1").await;
        if trigger["state"] == "TRIGGER_STATE_COMPLETED" { Ok(()) } else { Err(trigger.to_string()) }
    };
    wait::until("completion of hello-1", PATIENCE, is_done).await.unwrap();
}

/// Runs the first example of further pages that the README links to.
async fn linked_pages(terminal: &Terminal) {
    for page in ["docs/operations/scaling.md", "docs/guides/cron.md", "docs/guides/lunar-dates.md"] {
        std::fs::write(terminal.directory.path().join("example.sh"), &code_blocks(page)[0].text).unwrap();
        terminal.run("bash -e example.sh").await;
    }
}

async fn recipes(terminal: &Terminal) {
    // Copy the sample, and move its dates to next year.
    let sample = Path::new("docs/samples/campaign.csv");
    let rows = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(sample)).unwrap();
    let copy = terminal.directory.path().join(sample);
    std::fs::create_dir_all(copy.parent().unwrap()).unwrap();
    let next_year = jiff::Timestamp::now().in_tz("Asia/Seoul").unwrap().year() + 1;
    std::fs::write(copy, rows.replace("2030", &next_year.to_string())).unwrap();
    for line in block(EXAMPLES, "A nightly job").iter().filter(|line| !line.starts_with('#')) {
        terminal.run(line).await;
    }

    let next = async |id: &str| {
        let series = terminal.json(&format!("bosingak series get {id}")).await;
        let due: jiff::Timestamp = series["status"]["next"]["due"].as_str().unwrap().parse().unwrap();
        due.in_tz("Asia/Seoul").unwrap()
    };
    assert_eq!(next("nightly").await.strftime("%T").to_string(), "00:00:00");
    let reminder = next("timesheet").await;
    assert_eq!(reminder.strftime("%A %T").to_string(), "Friday 18:00:00");
    assert!(reminder.day() + 7 > reminder.days_in_month(), "{reminder}");
    for (label, count) in [("debounce=reindex-42", 1), ("campaign=spring", 3)] {
        let listed =
            terminal.run(&format!("bosingak trigger list -l {label} --state scheduled --state fired -o jsonl")).await;
        assert_eq!(listed.lines().count(), count, "{label}: {listed}");
    }
}

/// Runs the examples of rules and calendars. A preview has a fixed start, so its output must be that of the page.
async fn schedules(terminal: &Terminal) {
    let (series, calendars) = ("docs/guides/series.md", "docs/guides/calendars.md");
    let closed_days = block(calendars, "date,end,name").join("\n");
    std::fs::write(terminal.directory.path().join("closed-days.csv"), closed_days).unwrap();
    for (page, has) in
        [(series, "--dialect spring"), (series, "RSCALE=DANGI"), (calendars, "put payroll"), (calendars, "put office")]
    {
        let example = block(page, has).join("\n").replace("\\\n", "");
        for step in example.split("$ ").skip(1) {
            let (line, expected) = step.split_once('\n').unwrap_or((step, ""));
            let output = terminal.output(line).await;
            let printed = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
            assert!(output.status.success(), "{line}: {printed}");
            assert!(expected.is_empty() || printed.trim_end() == expected.trim_end(), "{line}:\n{printed}");
        }
    }
    for id in ["report", "chuseok", "payroll"] {
        let status = &terminal.json(&format!("bosingak series get {id}")).await["status"];
        assert_eq!(status["upcoming"].as_array().map(Vec::len), Some(3), "{status}");
    }
}

async fn coupons(terminal: &Terminal) {
    for line in joined_block(EXAMPLES, "sale put lunch").lines() {
        terminal.run(line).await;
    }
    assert_eq!(terminal.json("bosingak sale get lunch").await["items"][0]["sold"], 1);

    sale_example(terminal, "docs/commerce/sales.md", "noon").await;
    let sale = terminal.json("bosingak sale get noon").await;
    assert_eq!([&sale["items"][0]["stock"], &sale["items"][0]["sold"]], [5, 1], "{sale}");
}

async fn approval(terminal: &Terminal) {
    sale_example(terminal, "docs/commerce/sales.md", "vip").await;
    let sale = terminal.json("bosingak sale get vip").await;
    assert!(sale["items"][0]["free"] == 10 && sale["items"][0]["results"]["rejected"] == "1", "{sale}");
}

async fn concert(terminal: &Terminal) {
    sale_example(terminal, "docs/commerce/tickets.md", "bell").await;
    let sale = terminal.json("bosingak sale get bell").await;
    assert_eq!([&sale["items"][0]["sold"], &sale["items"][1]["free"]], [1, 14], "{sale}");
    terminal.run(&with_code(terminal, "bell", &block("docs/commerce/tickets.md", "--show sun --shop")[0]).await).await;
}

async fn gift_cards_and_wallets(terminal: &Terminal) {
    sale_example(terminal, "docs/commerce/vouchers.md", "cards").await;
    assert_eq!(terminal.json("bosingak order quote cards order-1").await["refundWon"], "10000");
    for line in commands("docs/commerce/vouchers.md", "wallet payout") {
        terminal.run(&line).await;
    }
    assert_eq!(terminal.json("bosingak wallet get choi").await["balanceWon"], "0");
}

/// Runs the example that creates a sale.
async fn sale_example(terminal: &Terminal, page: &str, sale: &str) {
    // Each line has its own shell, so a variable would be lost. `with_code` inserts the code instead.
    for line in commands(page, &format!("sale put {sale}")).into_iter().filter(|line| !line.starts_with("CODE=")) {
        terminal.run(&with_code(terminal, sale, &line).await).await;
    }
}

/// Replaces the code that a line pipes into its command with the first one of the sale's `order-1`.
async fn with_code(terminal: &Terminal, sale: &str, line: &str) -> String {
    let Some((_, command)) = line.split_once(" | ") else { return line.to_owned() };
    let order = terminal.json(&format!("bosingak order get {sale} order-1")).await;
    format!("echo '{}' | {command}", order["vouchers"][0]["code"].as_str().unwrap())
}

/// Returns a code block with its continued lines joined.
fn joined_block(page: &str, has: &str) -> String {
    block(page, has).join("\n").replace("\\\n", "")
}

/// Returns the commands of an example that marks them with a prompt.
fn commands(page: &str, has: &str) -> Vec<String> {
    joined_block(page, has).lines().filter_map(|line| line.strip_prefix("$ ")).map(str::to_owned).collect()
}

/// Drains, restarts and undrains each node in turn. Each node comes back with a new advertised address.
async fn upgrade(terminal: &Terminal, scene: &mut Scene) {
    let lines = block("docs/operations/upgrade.md", "cluster drain 2");
    for node in 1..=3 {
        for line in &lines {
            if !line.starts_with('#') {
                let line = line.replace("drain 2", &format!("drain {node}"));
                if line.contains("status") {
                    terminal.until_succeeds(&line).await
                } else {
                    drop(terminal.run(&line).await)
                }
                continue;
            }
            scene.cluster.terminate(node).unwrap();
            let [client, peers] = [scene.cluster.node(node).client, scene.cluster.node(node).peers]
                .map(|address| format!("\"localhost:{}\"", address.port()));
            let moved = [("listen.advertise_client", &*client), ("listen.advertise_peers", &peers)];
            // As in an operator's script, the next command does not wait for the node.
            scene.cluster.spawn_set(node, &moved).unwrap();
        }
    }
    let moved = || async {
        let status = terminal.json("bosingak cluster status").await;
        let nodes = status["nodes"].as_array().unwrap();
        let has_moved = |node: &Value| node["endpoint"].as_str().is_some_and(|at| at.starts_with("localhost:"));
        if nodes.len() == 3 && nodes.iter().all(has_moved) { Ok(()) } else { Err(status["nodes"].to_string()) }
    };
    wait::until("the new addresses", PATIENCE, moved).await.unwrap();
}

async fn api_keys(terminal: &Terminal, scene: &mut Scene) {
    let lines = block("docs/operations/api-keys.md", "api-key new");
    let typed: Vec<&str> = lines.iter().filter_map(|line| line.strip_prefix("$ ")).collect();
    let [node_secret, new, serve, get, _curl] = typed[..] else { panic!("{typed:?}") };
    terminal.run(node_secret).await;
    let printed = terminal.run(new).await;
    let (key, row) = printed.split_at(printed.find("[[keys]]").unwrap());
    let key = key.lines().find(|line| line.starts_with("orders.")).unwrap();
    let place = terminal.directory.path();
    std::fs::write(place.join("orders.key"), key).unwrap();
    let file = place.join("keys.toml");
    let mut keys = std::fs::read_to_string(&file).unwrap();
    keys.push_str(row);
    std::fs::write(&file, keys).unwrap();
    assert!(serve.ends_with("--set api.keys_file=keys.toml"), "{serve}");
    for node in 1..=3 {
        scene.cluster.terminate(node).unwrap();
    }
    for node in 1..=3 {
        scene.cluster.spawn_set(node, &[("api.keys_file", &format!("{file:?}"))]).unwrap();
    }
    let schedule = "bosingak trigger schedule --id order-1 --topic orders --in 1h";
    terminal.until_succeeds(&format!("{schedule} --api-key-file orders.key")).await;
    terminal.run(get).await;
    let rejected = terminal.output("bosingak trigger get order-1").await;
    let stderr = String::from_utf8_lossy(&rejected.stderr);
    assert!(!rejected.status.success() && stderr.contains("--api-key-file"), "{stderr}");
    let url = format!("{}/v1/cluster", scene.cluster.node(1).endpoint());
    #[expect(deprecated, reason = "ring lacks post-quantum algorithms, but builds without cmake")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let response = reqwest::Client::new().get(url).bearer_auth(key).send().await.unwrap();
    assert_eq!(response.status(), 200);
}
