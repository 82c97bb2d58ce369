//! Runs the built program against a fake server that holds one example of every object.
//!
//! A real node would make these tests wait for the build of the server, and each of them for the start of a node. The
//! tests in `tests/e2e` run the program against real nodes.

mod commerce;
mod environment;
mod every_command;
mod executor;
mod failures;
mod fake;
mod history;
mod key;
mod limits_of_answers;
mod links;
mod operations;
mod private_files;
mod replacing;
mod restore_advice;
mod scheduling;
mod terminal;

use std::io::Write;
use std::net::SocketAddr;
use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;

struct Server {
    address: SocketAddr,
    _runtime: tokio::runtime::Runtime,
}

static SERVER: LazyLock<Server> = LazyLock::new(|| {
    let (address, runtime) = fake::start();
    Server { address, _runtime: runtime }
});

fn bosingak(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_bosingak"));
    command
        .args(args)
        .env("BOSINGAK_ADDRESS", format!("http://{}", SERVER.address))
        .env_remove("BOSINGAK_NAMESPACE")
        .env_remove("BOSINGAK_LOG")
        .env_remove("BOSINGAK_TERMINAL_SECRET")
        .env_remove("CI")
        .stdin(Stdio::null());
    command
}

fn run(args: &[&str]) -> Output {
    // Voucher codes are read from standard input, not from arguments.
    if matches!(args, ["voucher", "get" | "use" | "return" | "uses", ..]) && !args.contains(&"--help") {
        return fed(args, "g1gt ky5t wjdm j51c\n");
    }
    bosingak(args).output().expect("it starts")
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).expect("output is text")
}

/// Returns standard error without the usage line and what follows. That line names the options whatever went wrong.
fn error(output: &Output) -> &str {
    text(&output.stderr).split("\nUsage: ").next().unwrap_or_default()
}

/// Encodes a text as Windows PowerShell saves it.
fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn fed(args: &[&str], stdin: impl AsRef<[u8]>) -> Output {
    let mut child =
        bosingak(args).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    child.stdin.take().expect("a pipe").write_all(stdin.as_ref()).expect("it reads");
    child.wait_with_output().expect("it ends")
}
