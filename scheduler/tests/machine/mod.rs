//! Tests of the state machine: scripts, regression cases, and comparison with a model.

mod agreement;
mod campaigns;
mod conditions;
mod deadlines;
mod domains;
mod erasure;
mod harness;
mod held;
mod history;
mod links;
mod lists;
mod model;
mod pause;
mod random;
mod regressions;
mod retries;
mod run_ids;
mod script;
mod split;
mod stock;
mod sweep;
mod topics;
