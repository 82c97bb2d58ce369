//! `bosingakd-next`: the same program, with a fictitious next feature level, and with *crash points*, places where a
//! test can kill the process. Only tests use it.

#[path = "main.rs"]
mod program;

fn main() -> std::process::ExitCode {
    scheduler::upgrade::act_as_next_release();
    raft::crash::enable();
    program::main()
}
