//! The state machine: by scripts, by named cases, and against a model.

mod agreement;
mod conditions;
mod harness;
mod held;
mod model;
mod named;
mod pause;
mod random;
mod script;
mod stock;
