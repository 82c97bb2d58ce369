//! Gifts and sales with real processes: three nodes on a virtual clock, executors of gifts, and the providers' contracts on loopback.

mod checkout;
mod cli;
mod compare;
mod demo;
mod faults;
mod import;
mod proxy;
mod released;
mod restore;
mod sales;
mod sales_cli;
mod story;
