//! Checks that dashboards, alert rules and runbooks agree with each other and with the metrics of a real cluster.
//!
//! - Checks of the files: `dashboards`, `layout`, `rules`, `runbooks`.
//! - Checks with a cluster and a real Prometheus: `healthy`, `faults`, `tonight`.
//! - A check of the runbooks on a sample shop: `runbook_commands`.
//! - Support: `prometheus`, `selectors`, `tools`.

mod dashboards;
mod faults;
mod healthy;
mod layout;
mod prometheus;
mod rules;
mod runbook_commands;
mod runbooks;
mod selectors;
mod tonight;
mod tools;
