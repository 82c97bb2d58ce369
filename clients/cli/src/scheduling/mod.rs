//! Commands about scheduled work. Each module is one command, except three that commands share: `pause` (pausing a
//! topic or namespace), `backlog` (advice on work that needs an operator) and `retry` (the options of a retry policy).

pub mod backlog;
pub mod bulk;
pub mod calendar;
pub mod dead_letter;
pub mod executor;
pub mod forecast;
pub mod namespace;
pub mod pause;
mod retry;
pub mod series;
pub mod topic;
pub mod trigger;
