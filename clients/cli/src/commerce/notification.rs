//! `bosingak notification`: shows and retries the notifications about gifts.

use clap::Subcommand;
use proto::notification::v1::{
    GetNotificationRequest, ListNotificationsRequest, Notification, RetryNotificationRequest, Way,
};

use crate::commerce::channel_name;
use crate::common::failure::Failure;
use crate::common::table::{Table, escape_controls, truncate_to_width};
use crate::common::{Context, timestamp};

#[derive(Subcommand)]
pub enum NotificationSubcommand {
    /// Lists the latest 32 notifications about a gift, the oldest first.
    List {
        /// The id of the gift.
        gift: String,
    },
    /// Shows a notification.
    Get {
        /// The id of the notification, from `notification list`.
        id: String,
    },
    /// Retries a dead-lettered notification now, and resets its attempt count.
    Retry {
        /// The id of the notification, from `notification list`.
        id: String,
    },
}

/// Runs the subcommand, and returns the exit code.
pub async fn run(context: &mut Context, subcommand: NotificationSubcommand) -> Result<u8, Failure> {
    match subcommand {
        NotificationSubcommand::List { gift } => {
            let request = ListNotificationsRequest { gift_id: gift, ..Default::default() };
            let notifications = context.client.list_notifications(request).await?;
            context.out.print_json_or_table("notifications", &notifications, table)?;
        }
        NotificationSubcommand::Get { id } => {
            let notification =
                context.client.get_notification(GetNotificationRequest { id, ..Default::default() }).await?;
            context.out.print_json_or_fields(&notification, &detail_fields(&notification))?;
        }
        NotificationSubcommand::Retry { id } => {
            let notification =
                context.client.retry_notification(RetryNotificationRequest { id, ..Default::default() }).await?;
            // It may already have been delivered.
            context.out.print_json_or_line(
                &notification,
                &format!(
                    "{} is being retried; its state is {}",
                    escape_controls(&notification.id),
                    state_name(&notification)
                ),
            )?;
        }
    }
    Ok(0)
}

fn state_name(notification: &Notification) -> &'static str {
    notification.state().as_str_name().trim_start_matches("NOTIFICATION_STATE_")
}

/// Returns the kind of event that a notification reports, which the protocol calls its news.
fn kind_name(notification: &Notification) -> &'static str {
    notification.news().as_str_name().trim_start_matches("NEWS_")
}

fn table(notifications: &[Notification]) -> Table {
    let mut table = Table::new(&["ID", "NEWS", "TO", "STATE", "CREATED", "LAST ERROR"]);
    for notification in notifications {
        table.add_row([
            notification.id.clone(),
            kind_name(notification).to_owned(),
            // `to` is the masked name of the addressee, not an address.
            notification.to.clone(),
            state_name(notification).to_owned(),
            timestamp::format(notification.created),
            truncate_to_width(&escape_controls(&notification.last_error), 60),
        ]);
    }
    table
}

fn detail_fields(notification: &Notification) -> Vec<(&'static str, String)> {
    // A `Way` is a route for the message: a channel, such as SMS, and an address on it.
    let describe_route =
        |route: &Way| format!("{} {}", channel_name(route.channel().as_str_name()), route.address).trim().to_owned();
    let routes: Vec<String> = notification.ways.iter().map(describe_route).collect();
    vec![
        ("ID", escape_controls(&notification.id)),
        ("GIFT", escape_controls(&notification.gift_id)),
        ("NEWS", kind_name(notification).to_owned()),
        ("TO", escape_controls(&notification.to)),
        ("WAYS", escape_controls(&routes.join(", "))),
        ("STATE", state_name(notification).to_owned()),
        ("CREATED", timestamp::format_with_relative(notification.created)),
        ("ENDED", timestamp::format_with_relative(notification.ended)),
        ("CHANNEL", channel_name(notification.channel().as_str_name())),
        // The id that the provider gave to the message.
        ("PROVIDER ID", escape_controls(&notification.provider_id)),
        ("FAILURES", if notification.failures == 0 { String::new() } else { notification.failures.to_string() }),
        ("LAST ERROR", escape_controls(&notification.last_error)),
        ("NEXT ATTEMPT", timestamp::format_with_relative(notification.next_attempt)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::gift::v1::Channel;
    use proto::notification::v1::{News, NotificationState};

    #[test]
    fn a_dead_notification_shows_its_error_and_recipient() {
        let route = |channel: Channel, address: &str| Way { channel: channel.into(), address: address.into() };
        let notification = Notification {
            id: "bosingak.gift.{g}.notify.7".into(),
            news: News::Reserved.into(),
            to: "김***".into(),
            ways: vec![route(Channel::Kakao, "***78"), route(Channel::Operator, "")],
            state: NotificationState::Dead.into(),
            last_error: "3104\x1b[2J".into(),
            ..Notification::default()
        };
        let text = table(std::slice::from_ref(&notification)).to_string();
        let line: Vec<&str> = text.lines().nth(1).expect("a line").split_whitespace().collect();
        assert_eq!(line, ["bosingak.gift.{g}.notify.7", "RESERVED", "김***", "DEAD", "-", "3104\\u{1b}[2J"]);
        let rows = detail_fields(&notification);
        assert!(rows.contains(&("WAYS", "kakao ***78, operator".to_owned())), "{rows:?}");
        assert!(rows.contains(&("CHANNEL", String::new())), "{rows:?}");
    }
}
