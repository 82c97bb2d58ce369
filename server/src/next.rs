//! `bosingakd-next`: the same program, with crash points and a fictitious next feature level. Only tests use it.

#[path = "main.rs"]
mod program;

fn main() -> std::process::ExitCode {
    scheduler::upgrade::act_as_next_release();
    raft::crash::enable();
    program::main()
}
