//! End-to-end tests of gifts and sales: real nodes (most on a virtual clock), gift executors and fake providers.
//!
//! - Gifts: `story`, `faults`, `late_executor`, `provider_alarms`, `demo`.
//! - Sales and payments: `sales`, `checkout`, `compare`.
//! - The CLI: `cli`, `sales_cli`, `import`, and `released` for compatibility with releases.
//! - Operations: `console`, `migrate`, `proxy`, `restore`, `scrub`.

mod checkout;
mod cli;
mod compare;
mod console;
mod demo;
mod faults;
mod import;
mod late_executor;
mod migrate;
mod provider_alarms;
mod proxy;
mod released;
mod restore;
mod sales;
mod sales_cli;
mod scrub;
mod story;
