//! End-to-end tests of gifts and sales: real nodes (most on a virtual clock), gift executors and fake providers.
//!
//! - Gifts: `story`, `faults`, `late_executor`, `provider_alarms`.
//! - Sales and payments: `sales`, `checkout`, `compare`.
//! - The demos of all businesses, and the first examples of their guides: `demo`.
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
