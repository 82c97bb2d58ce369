//! The web console, used without JavaScript. `tests/browser/console` has the cases that need a browser.

mod bulk;
mod campaigns;
mod company_sign_in;
mod customers;
pub mod fake_provider;
mod finding;
mod frame;
mod history;
mod import;
mod namespaces;
mod person;
mod sales;
mod shop;
mod sign_out;
mod topic;
mod triggers;
mod verdict;
