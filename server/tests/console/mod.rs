//! The web console, used without JavaScript. `tests/browser/console` has the cases that need a browser.

mod bulk;
mod campaigns;
mod customers;
mod frame;
mod history;
mod import;
mod person;
mod sales;
mod shop;
mod topic;
mod triggers;
mod verdict;
