//! What can be said on the command line, except for the verbs, which are with their nouns.

use clap::{Parser, Subcommand};

use crate::commerce::{gift, notification, payment, product, sale, shop, user, wallet};
use crate::common::global::Global;
use crate::import;
use crate::operations::{alert, api_key, audit, clock, cluster, setup, top};
use crate::scheduling::{bulk, dead_letter, executor, forecast, namespace, series, topic, trigger};

/// Schedules triggers and looks after the cluster that fires them.
///
/// Exit codes: 0 done, 1 error, 2 wrong usage or a field the server refused, 3 not found, 4 conflict or wrong state,
/// 5 done in part or unhealthy, 6 unavailable or too late, 7 denied.
///
/// Text shows times in UTC, or in the zone that BOSINGAK_TIME_ZONE names, such as Asia/Seoul. JSON is always in UTC.
#[derive(Parser)]
#[command(name = "bosingak", version, arg_required_else_help = true)]
pub struct Args {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

/// Nouns.
#[derive(Subcommand)]
pub enum Command {
    /// Pieces of work with a due time.
    #[command(subcommand, visible_alias = "triggers")]
    Trigger(trigger::Verb),
    /// Work that recurs: by a cron rule, an interval or an rrule.
    #[command(subcommand)]
    Series(series::Verb),
    /// Triggers that were given up.
    #[command(subcommand, visible_alias = "dead-letters")]
    DeadLetter(dead_letter::Verb),
    /// Handlers that triggers are for, and their limits.
    #[command(subcommand, visible_alias = "topics")]
    Topic(topic::Verb),
    /// Tenants: pauses all their work.
    #[command(subcommand, visible_alias = "namespaces")]
    Namespace(namespace::Verb),
    /// Changes all triggers or dead letters that match a filter, after a preview.
    #[command(subcommand)]
    Bulk(bulk::Verb),
    /// Schedules triggers or reserves gifts from a spreadsheet, one for each row.
    Import(Box<import::Options>),
    /// What the cluster tells its operators.
    #[command(subcommand)]
    Alert(alert::Verb),
    /// How many triggers are due when.
    Forecast(forecast::Options),
    /// Nodes, partitions, leaders.
    #[command(subcommand)]
    Cluster(cluster::Verb),
    /// The cluster as it goes: leaders, lateness, rates, executors, forecast; live on a terminal.
    Top(top::Options),
    /// Processes that do the work.
    #[command(subcommand, visible_alias = "executors")]
    Executor(Box<executor::Verb>),
    /// What can be given as a gift.
    #[command(subcommand, visible_alias = "products")]
    Product(product::Verb),
    /// Gifts, from the wish to the shop.
    #[command(subcommand, visible_alias = "gifts")]
    Gift(Box<gift::Verb>),
    /// What was paid for gifts, and where the money is.
    #[command(subcommand, visible_alias = "payments")]
    Payment(payment::Verb),
    /// Who was told what about gifts, and what became of it.
    #[command(subcommand, visible_alias = "notifications")]
    Notification(notification::Verb),
    /// Where gifts are used, and the terminals that take their codes.
    #[command(subcommand, visible_alias = "shops")]
    Shop(shop::Verb),
    /// A limited number of coupons for many users, first come, first served.
    #[command(subcommand, visible_alias = "sales")]
    Sale(sale::Verb),
    /// What users got of a sale.
    #[command(subcommand, visible_alias = "orders")]
    Order(sale::order::Verb),
    /// What users show in shops to get what they ordered.
    #[command(subcommand, visible_alias = "vouchers")]
    Voucher(sale::voucher::Verb),
    /// The waiting line of a sale.
    #[command(subcommand)]
    Line(sale::line::Verb),
    /// Prepaid money of users.
    #[command(subcommand, visible_alias = "wallets")]
    Wallet(wallet::Verb),
    /// Users and their sessions.
    #[command(subcommand, visible_alias = "users")]
    User(user::Verb),
    /// The audit log: who did what.
    #[command(subcommand)]
    Audit(audit::Verb),
    /// The virtual clock of a development server.
    #[command(subcommand)]
    Clock(clock::Verb),
    /// What callers show to a cluster that asks them.
    #[command(subcommand)]
    ApiKey(api_key::Verb),
    /// Writes certificates, keys and configuration for the nodes of a cluster. Calls nobody.
    Setup(setup::Options),
    /// Prints a completion script for a shell.
    Completion {
        /// Which shell.
        shell: clap_complete::Shell,
    },
    /// Prints the version of this program.
    Version,
}

impl Command {
    /// What finds the things a command is about, and what shows one of them: for hints. `None`: triggers and topics.
    pub fn finders(&self) -> Option<(&'static str, &'static str)> {
        let shows = "`bosingak gift get ID`";
        match self {
            Command::Product(_) => Some(("`bosingak product list`", "`bosingak product get ID`")),
            Command::Shop(_) => Some(("`bosingak shop list`, `bosingak shop get ID`", "`bosingak shop get ID`")),
            Command::Notification(_) => Some(("`bosingak notification list GIFT`", "`bosingak notification get ID`")),
            Command::Series(_) => Some(("`bosingak series list`", "`bosingak series get ID`")),
            Command::Sale(_) => Some(("`bosingak sale list`", "`bosingak sale get ID`")),
            Command::Order(_) => {
                Some(("`bosingak sale list`, `bosingak order list --user ID`", "`bosingak order get SALE ID`"))
            }
            Command::Line(_) => Some((
                "`bosingak sale list`, `bosingak line join SALE --user ID`",
                "`bosingak line get SALE --user ID`",
            )),
            Command::User(_) => Some(("a login or a user id", "`bosingak user get LOGIN`")),
            Command::Wallet(_) => Some(("`bosingak wallet get USER`", "`bosingak wallet movements USER`")),
            Command::Voucher(verb) if !verb.reads_code() => {
                Some(("`bosingak order list --user ID`", "`bosingak order get SALE ID`"))
            }
            Command::Voucher(_) => Some(("the code as it was printed", "`bosingak voucher get`")),
            // The gift is new: what is not there is the product.
            Command::Gift(verb) if matches!(**verb, gift::Verb::Reserve(_)) => Some(("`bosingak product list`", shows)),
            Command::Gift(verb) if verb.is_of_shop() => Some(("the code as the recipient's page shows it now", shows)),
            Command::Payment(_) => Some(("`bosingak payment list`", "`bosingak payment get ID`")),
            Command::Gift(_) => Some(("`bosingak gift list --sender ID`", shows)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_definitions_are_consistent() {
        Args::command().debug_assert();
    }
}
