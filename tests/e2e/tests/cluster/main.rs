//! End-to-end tests of the scheduler and its operation, with real processes. A test that needs no signal, crash or
//! program belongs in `server/tests`, where it costs less.
//!
//! - Triggers: `races`, `series`.
//! - Faults: `failover`, `restart`, `load_limits`, `memory_cap`, `data_directory`, `blocked_log`.
//! - Monitoring: `health`, `canary`, `late`, `idle`, `top`.
//! - Operations: `setup`, `membership`, `scaling`, `upgrade`, `migrate`, `reload`, `rerun`, `stop`, `handover`.
//! - Clients and tools: `cli`, `configuration`, `links_cli`, `history_cli`, `output`, `python`, `go`, `loadtest`.
//! - Commands in the docs: `tutorial`, `manual`.

mod blocked_log;
mod canary;
mod cli;
mod configuration;
mod data_directory;
mod failover;
mod go;
mod handover;
mod health;
mod history_cli;
mod idle;
mod late;
mod links_cli;
mod load_limits;
mod loadtest;
mod manual;
mod membership;
mod memory_cap;
mod migrate;
mod output;
mod python;
mod races;
mod reload;
mod rerun;
mod restart;
mod rewrite;
mod scaling;
mod series;
mod setup;
mod silent_nodes;
mod stop;
mod top;
mod tutorial;
mod upgrade;
