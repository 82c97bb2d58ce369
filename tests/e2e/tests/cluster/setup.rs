//! The first start of a production cluster: `bosingak setup`, and what a node requires without it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use e2e::cli;
use harness::binary;
use harness::cluster::PATIENCE;
use harness::ports::Ports;
use harness::process::{Process, Program};
use harness::wait::until;
use tokio::net::UnixDatagram;
use tokio::process::{Child, Command};

/// Runs command lines in a directory.
pub struct Shell<'a>(pub &'a Path);

impl Shell<'_> {
    pub fn command(&self, line: &str) -> Command {
        let mut command = cli::command(line);
        command.current_dir(self.0).env_remove("NOTIFY_SOCKET");
        command
    }

    /// Runs a command and returns its output. Returns an error unless it exits with `code` and prints all `parts`.
    async fn attempt(&self, line: &str, code: i32, parts: &[&str]) -> Result<String, String> {
        let printed = cli::run(&mut self.command(line), "", PATIENCE).await;
        let text = printed.text();
        match printed.code == code && parts.iter().all(|part| text.contains(part)) {
            true => Ok(text),
            false => Err(format!("{line}: exit code {}: {text}", printed.code)),
        }
    }

    pub async fn run(&self, line: &str, code: i32, parts: &[&str]) -> String {
        self.attempt(line, code, parts).await.unwrap()
    }

    /// Repeats a command until it succeeds and prints all `parts`.
    pub async fn until(&self, line: &str, parts: &[&str]) -> String {
        until(&format!("{parts:?}"), PATIENCE, || self.attempt(line, 0, parts)).await.unwrap()
    }

    /// Starts a node, and waits for its readiness notification as systemd does.
    pub async fn serve(&self, line: &str) -> Child {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let (socket, mut message) = (UnixDatagram::bind(&path).unwrap(), Vec::with_capacity(64));
        let child = self.command(line).env("NOTIFY_SOCKET", path).spawn().unwrap();
        tokio::time::timeout(PATIENCE, socket.recv_buf(&mut message)).await.expect(line).unwrap();
        assert_eq!(message, b"READY=1\n");
        child
    }

    /// Starts an executor that immediately completes every trigger of the topic `t`.
    pub fn executor(&self, option: &str, value: &str) -> Process {
        self.executor_from(binary::find("bosingak-executor").unwrap(), option, value)
    }

    /// Like [`Self::executor`], with another build of the program.
    pub fn executor_from(&self, binary: PathBuf, option: &str, value: &str) -> Process {
        Process::start(Program {
            name: "executor".into(),
            binary,
            arguments: [option, value, "--topic", "t", "--exec", "true"].map(Into::into).into(),
            environment: Vec::new(),
            log: self.0.join("executor.log"),
            piped: false,
        })
        .unwrap()
    }
}

/// Takes three consecutive ports and returns the first.
pub fn three(ports: &mut Ports) -> u16 {
    [(); 3].map(|()| ports.take().unwrap().port())[0]
}

fn contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| if path.is_dir() { contents(&path) } else { vec![(path.clone(), fs::read(path).unwrap())] })
        .collect()
}

#[tokio::test]
async fn setup_and_serve_make_a_cluster_that_can_grow() {
    let (dir, mut ports) = (tempfile::tempdir().unwrap(), Ports::reserve().unwrap());
    let (shell, shop) = (Shell(dir.path()), dir.path().join("shop"));
    let [a, b, c, d] = [1, 2, 3, 4].map(|node| format!("--node {node}=127.0.0.1:{}", three(&mut ports)));
    shell.run(&format!("bosingak setup shop {a} {b} {c}"), 0, &["shop/operator.access"]).await;
    let serve = async |node| shell.serve(&format!("bosingakd serve --config shop/node-{node}/bosingakd.toml")).await;
    let _founders = tokio::join!(serve(1), serve(2), serve(3));
    let status = shell.until("bosingak --access shop/operator.access cluster status", &["cluster shop"]).await;
    assert!(!status.contains("warning"), "{status}");

    shell.run("bosingak api-key new orders --role service --namespaces shop,mall --in shop", 0, &[]).await;
    let schedule = "bosingak --access shop/orders.access trigger schedule --topic t --in 1h -n";
    shell.until(&format!("{schedule} mall"), &[]).await;
    shell.run("bosingak api-key new campaigns --role marketer --topics t --in shop", 0, &[]).await;
    let marketer = "bosingak --access shop/campaigns.access";
    shell.until(&format!("{marketer} trigger schedule --topic t --id own --in 1h"), &[]).await;
    shell.until(&format!("{marketer} trigger explain own"), &["own is not due", "no executor"]).await;
    fs::write(dir.path().join("rows.csv"), "id,due\na,2020-01-01 09:00\n").unwrap();
    let import = format!("{marketer} import rows.csv --allow-past --dry-run --topic");
    shell.until(&format!("{import} t"), &["1 ready"]).await;
    shell.run(&format!("{import} other"), 2, &["1 wrong", "limited to"]).await;
    shell.run("bosingak --access shop/operator.access trigger schedule --topic other --id a --in 1h", 0, &[]).await;
    shell.run(&format!("{import} t"), 2, &["1 wrong", "may not read"]).await;
    let before = contents(&shop);
    #[rustfmt::skip]
    let cases = [
        ("bosingakd check --config shop/node-1/bosingakd.toml", 0, "ok"),
        (&format!("bosingak setup shop {a}"), 0, "nothing was changed"),
        (&format!("{schedule} other"), 7, ""),
        ("bosingak api-key new orders --role service --in shop", 1, "already"),
        ("bosingak api-key new x --role service --in typo", 2, "no setup.toml"),
        ("bosingak api-key new x --role service --topics t --in shop", 2, "--role executor"),
        ("bosingak api-key new x --role service --namespaces a/b --in shop", 2, "--namespaces"),
        ("bosingak --access shop/node-1/gift.key cluster status", 2, "expected an access file"),
        ("bosingak-executor --access shop/operator.access --topic t --exec true --concurrency 0", 2, "concurrency"),
        ("bosingak-executor --access shop/operator.access --topic t --http nonsense", 2, "http"),
        ("bosingak-executor --access shop/operator.access --gift missing.toml", 1, "missing.toml"),
        ("bosingak setup shop --node 1=elsewhere", 2, "--renew"),
        ("bosingak setup shop --cluster other", 2, "as in the first run"),
        ("bosingak setup typo --renew", 2, "no setup.toml"),
        ("bosingak setup typo --node 1=a --node 1=b", 2, "once"),
        ("bosingak setup typo --node 1=a --node 2=a:7302", 2, "3 apart"),
        ("bosingak setup typo --node 1=0.0.0.0", 2, "lead to the node"),
        ("bosingak setup typo --node 1=a,node-2.bosingak.internal", 2, "lead to the node"),
    ];
    for (line, code, said) in cases {
        shell.run(line, code, &[said]).await;
    }
    assert!(!dir.path().join("typo").exists());

    let printed = shell.run(&format!("bosingak setup shop {d}"), 0, &[]).await;
    for (path, bytes) in before.iter().filter(|(path, _)| !path.ends_with("setup.toml")) {
        assert!(fs::read(path).unwrap() == *bytes, "{path:?} was changed");
    }
    assert_eq!(fs::read(shop.join("node-4/keys.toml")).unwrap(), fs::read(shop.join("node-1/keys.toml")).unwrap());
    let _joiner = serve(4).await;
    shell.until(printed.lines().find(|line| line.contains("add-node")).unwrap(), &["node 4 votes"]).await;
    // With an empty disk, the initial members would now wait to be added, also with a file that is written again.
    fs::remove_file(shop.join("node-3/bosingakd.toml")).unwrap();
    shell.run("bosingak setup shop", 0, &[]).await;
    for node in 1..=3 {
        let config = fs::read_to_string(shop.join(format!("node-{node}/bosingakd.toml"))).unwrap();
        assert!(config.contains("join = \"true\"") && !config.contains("members"), "{config}");
    }

    let check = "bosingakd check --config shop/node-1/bosingakd.toml";
    let long_ago = std::time::SystemTime::now() - std::time::Duration::from_secs(50 * 365 * 86_400);
    let expired = tls::Authority::generate(long_ago).unwrap().ca_certificate_and_key().unwrap().certificate;
    fs::write(dir.path().join("ca.pem"), fs::read_to_string(shop.join("ca.pem")).unwrap() + &expired).unwrap();
    shell.run(check, 0, &["node-1/ca.pem is not read", "tls.ca_file has expired"]).await;
    fs::remove_file(dir.path().join("ca.pem")).unwrap();

    fs::remove_file(shop.join("ca.key")).unwrap();
    shell.run("bosingak setup shop --renew", 1, &["ca.key", "put it back"]).await;
    fs::copy(shop.join("node-2/node.key"), shop.join("node-1/node.key")).unwrap();
    shell.run(check, 78, &["does not match"]).await;
}

/// Checks a file, or a directory with all that it contains.
pub fn assert_only_the_owner_has_access(path: &Path) {
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{}", path.display());
    for entry in fs::read_dir(path).into_iter().flatten() {
        assert_only_the_owner_has_access(&entry.unwrap().path());
    }
}

#[tokio::test]
async fn a_node_is_open_only_on_purpose() {
    let (dir, mut ports) = (tempfile::tempdir().unwrap(), Ports::reserve().unwrap());
    let (shell, first, second) = (Shell(dir.path()), three(&mut ports), three(&mut ports));
    let serve = |port: u16| {
        let settings = [
            format!("listen.client=0.0.0.0:{port}"),
            format!("listen.advertise_client=127.0.0.1:{port}"),
            format!("listen.peers=127.0.0.1:{}", port + 1),
            format!("listen.admin=127.0.0.1:{}", port + 2),
        ];
        format!("bosingakd serve --data {port} --set {}", settings.join(" --set "))
    };
    // If the node tried to open its port, it would report that the port is in use.
    let taken = std::net::TcpListener::bind(("127.0.0.1", first)).unwrap();
    shell.run(&serve(first), 78, &["tls.mode", "api.keys_file", "bosingak setup"]).await;
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    drop(taken);

    let cluster = format!("bosingak --address 127.0.0.1:{first} cluster");
    let (status, warnings) =
        (format!("{cluster} status"), ["warning: node 1: calls need no API key", "node 1: no TLS"]);
    let serve_open = |port: u16| serve(port) + " --set tls.mode=off --set api.anonymous=true";
    let mut node = shell.serve(&serve_open(first)).await;
    shell.until(&status, &warnings).await;
    node.kill().await.unwrap();
    assert_only_the_owner_has_access(&dir.path().join(first.to_string()));

    // A node that has data needs the same options, and `check` names them.
    shell.run(&serve(first), 78, &["tls.mode", "api.keys_file"]).await;
    fs::write(
        dir.path().join("open.toml"),
        format!("[node]\ndata = '{first}'\n[listen]\nclient = '0.0.0.0:{first}'\n"),
    )
    .unwrap();
    shell.run("bosingakd check --config open.toml", 78, &["tls.mode = \"off\"", "api.anonymous = \"true\""]).await;
    let _node = shell.serve(&serve_open(first)).await;
    shell.until(&status, &warnings).await;

    let program = binary::find("bosingakd").unwrap();
    let installed = tempfile::tempdir_in(program.parent().unwrap()).unwrap();
    fs::hard_link(program, installed.path().join("bosingakd")).unwrap();
    let folder = installed.path().file_name().unwrap().display();
    let _joiner =
        shell.serve(&format!("{folder}/{} --set node.id=2 --set cluster.join=true", serve_open(second))).await;
    drop(installed);
    shell
        .run(
            &format!("{cluster} add-node 2 --endpoint 127.0.0.1:{second} --peer-endpoint 127.0.0.1:{}", second + 1),
            0,
            &[],
        )
        .await;
    shell.until(&status, &["nodes 1, 2: calls need no API key", "node 2: bosingakd was replaced"]).await;
}

#[tokio::test]
async fn a_trial_can_be_secure() {
    let dir = tempfile::tempdir().unwrap();
    let shell = Shell(dir.path());
    let _nodes = shell.command("bosingakd dev --secure --nodes 1 --port 0 --data d").spawn().unwrap();
    shell.until("bosingak --access d/secure/operator.access cluster status", &[]).await;
    fs::write(dir.path().join("key"), "operator.guess").unwrap();
    shell.run("bosingak --access d/secure/operator.access --api-key-file key cluster status", 7, &[]).await;
}
