//! Runs commands in bash, and shows them with their output.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::binary;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;

use super::machines::Machines;

const WITHIN: Duration = Duration::from_secs(120);

/// Runs a script on a node, or on the operator's machine, and returns what it printed. It fails if a command fails.
pub async fn run(
    machines: &mut Machines,
    node: Option<usize>,
    variables: Vec<(String, String)>,
    script: &str,
) -> Result<String> {
    let programs = binary::find("bosingak")?.canonicalize()?.with_file_name("");
    let mut bash = Command::new("bash")
        .args(["-c", &format!("{}{script}", include_str!("stand-ins.sh"))])
        .current_dir(&machines.place)
        // The user's own BOSINGAK_ADDRESS may name a real cluster.
        .env_clear()
        .env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH")?))
        .env("BOSINGAK_ACCESS", machines.access())
        .envs(variables)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let (mut answers, output) = bash.stdin.take().zip(bash.stdout.take()).context("bash has no pipes")?;
    let machine = node.map_or("operator".into(), |node| format!("node {node}"));
    let (mut lines, mut printed, mut command) = (BufReader::new(output).lines(), String::new(), String::new());
    let ran = tokio::time::timeout(WITHIN, async {
        while let Some(line) = lines.next_line().await? {
            if let Some(arguments) = line.strip_prefix("@systemctl ") {
                machines
                    .systemctl(node.context("systemctl needs a block that starts with \"# on\"")?, arguments)
                    .await?;
                answers.write_all(b"\n").await?;
                continue;
            }
            eprintln!("{machine:>8} | {line}");
            if line.starts_with("$ ") {
                command = line;
            } else {
                printed += &(line + "\n");
            }
        }
        let status = bash.wait().await?;
        ensure!(status.success(), "{status}");
        Ok(printed)
    });
    ran.await.map_err(anyhow::Error::from).flatten().with_context(|| format!("{machine} {command}"))
}
