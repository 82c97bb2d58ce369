//! Installs the Python client's wheel in an empty environment, and runs `clients/python/tests` against a cluster with
//! TLS and API keys.

use std::fs::File;
use std::path::{Path, PathBuf};

use harness::binary;
use harness::ports::Ports;
use tokio::process::Command;

use crate::setup::{Shell, three};

/// The variable that names a Python environment with the tools of `clients/python/requirements-dev.txt` and the folder
/// `wheels`.
const WHERE: &str = "BOSINGAK_PYTHON";

/// The test module that kills a node, and therefore runs last.
const LAST: &str = "test_failover";

fn tools() -> PathBuf {
    let tools = match std::env::var_os(WHERE) {
        Some(place) => place.into(),
        None => binary::directory().unwrap().join("../../python"),
    };
    assert!(tools.join("wheels").is_dir(), "no tools in {tools:?}: `./dev test --slow` installs them");
    tools
}

async fn succeed(command: &mut Command) {
    let status = command.kill_on_drop(true).status().await.unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(status.success(), "{command:?}: {status}");
}

/// Runs `unittest`, and fails with the tracebacks of the failed tests. The whole output stays in a file, which also
/// shows a test that hangs.
async fn pass_unit_tests(command: &mut Command) {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join("python-tests.log");
    println!("the output of all tests is in {}", path.display());
    let status = command.stderr(File::create(&path).unwrap()).kill_on_drop(true).status().await.unwrap();
    let output = String::from_utf8_lossy(&std::fs::read(&path).unwrap()).into_owned();
    // This line precedes each traceback. It is missing if the interpreter has crashed.
    let separator = "=".repeat(70);
    let failures = match output.find(&separator) {
        Some(start) => output[start..].to_owned(),
        None => output.lines().filter(|line| !line.ends_with(" ... ok")).collect::<Vec<_>>().join("\n"),
    };
    assert!(status.success(), "{status}\n{failures}");
}

/// Builds the wheel and installs it into a new environment in `dir`. Returns that environment's interpreter.
async fn install(tools: &Path, project: &Path, dir: &Path) -> PathBuf {
    let tool = |line: &str| {
        let mut command = Command::new(tools.join("bin/python"));
        command.args(line.split_whitespace()).current_dir(dir);
        command
    };
    succeed(tool("-m hatchling build --target wheel --directory").arg(dir.join("dist")).current_dir(project)).await;
    succeed(&mut tool("-m venv --without-pip empty")).await;
    let pip = "-m pip --isolated --python empty/bin/python install --quiet --no-index --find-links dist --find-links";
    succeed(tool(pip).arg(tools.join("wheels")).args(["bosingak[otel]", "opentelemetry-sdk"])).await;
    dir.join("empty/bin/python")
}

#[tokio::test]
async fn the_python_client_passes_its_tests_from_a_wheel() {
    let tools = tools();
    let project = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../clients/python");
    let (dir, mut ports) = (tempfile::tempdir().unwrap(), Ports::reserve().unwrap());
    let shell = Shell(dir.path());
    let nodes = [1, 2, 3].map(|node| format!("--node {node}=127.0.0.1:{}", three(&mut ports)));
    for line in [
        &format!("setup shop {}", nodes.join(" ")),
        "api-key new orders --role service --namespaces shop --in shop",
        "api-key new mailer --role executor --topics mail.* --in shop",
    ] {
        shell.run(&format!("bosingak {line}"), 0, &[]).await;
    }
    let settings = "--set tls.client_certificates=required --set cluster.partitions=3 --set storage.free_space_min=0B \
                    --set log.filter=warn,openraft=error";
    let serve =
        async |node| shell.serve(&format!("bosingakd serve --config shop/node-{node}/bosingakd.toml {settings}")).await;
    let (a, b, c, python) = tokio::join!(serve(1), serve(2), serve(3), install(&tools, &project, dir.path()));
    shell.until("bosingak --access shop/operator.access cluster status", &["cluster shop"]).await;

    let files = std::fs::read_dir(project.join("tests")).unwrap().map(|entry| entry.unwrap().path());
    let names = files.map(|path| path.file_stem().unwrap().to_string_lossy().into_owned());
    let mut modules: Vec<String> = names.filter(|name| name.starts_with("test_")).collect();
    modules.sort_by_key(|name| (name == LAST, name.clone()));
    let mut tests = Command::new(python);
    tests.args(["-m", "unittest", "--verbose"]).args(modules).current_dir(dir.path()).env_clear();
    tests.env("PYTHONDONTWRITEBYTECODE", "1").env("PYTHONPATH", project.join("tests"));
    tests.env(WHERE, &tools).env("BOSINGAKD", binary::directory().unwrap().join("bosingakd"));
    tests.env("BOSINGAK_ACCESS", "shop/operator.access");
    tests.env("NODE_PIDS", [&a, &b, &c].map(|node| node.id().unwrap().to_string()).join(" "));
    pass_unit_tests(&mut tests).await;
}
