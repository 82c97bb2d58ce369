//! End-to-end tests with real processes, by subject.

mod canary;
mod cli;
mod data_directory;
mod errors;
mod executors;
mod failover;
mod idle;
mod late;
mod life;
mod load_limits;
mod loadtest;
mod manual;
mod membership;
mod migrate;
mod output;
mod pause;
mod python;
mod races;
mod reload;
mod rerun;
mod restart;
mod series;
mod setup;
mod stop;
mod top;
mod upgrade;
