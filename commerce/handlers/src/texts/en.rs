//! The English texts of the gift message and of notifications. A [`Subject`] is the kind of a message. An empty link
//! label means that the message does not include the gift's URL.

use super::values::TextValues;
use super::{MessageText, Subject, non_empty_or};

/// Returns the full text, for e-mail, push and the operators' channel.
pub(super) fn full_text(subject: Subject, values: &TextValues) -> MessageText {
    let TextValues { product, brand, price, .. } = values;
    let sender = non_empty_or(&values.sender, "someone");
    let recipient = non_empty_or(&values.recipient, "the recipient");
    let greeting = if values.recipient.is_empty() { "Hello".to_owned() } else { format!("Dear {recipient}") };
    let item = if brand.is_empty() { product.clone() } else { format!("{product} by {brand}") };
    let until = match values.expires_at.as_str() {
        "" => String::new(),
        expires_at => format!("\nUse it until: {expires_at}"),
    };
    let (title, body, link_label) = match subject {
        Subject::Gift => {
            let message =
                if values.message.is_empty() { String::new() } else { format!("\n\n“{}”", values.message) };
            let body = format!("{greeting}, {sender} has sent you a gift.{message}\n\nGift: {item}{until}");
            (format!("A gift from {sender}"), body, "Open the gift")
        }
        // To the sender, who has paid for a gift that is sent later.
        Subject::Reserved => {
            let body = format!("Your gift for {recipient} is reserved.\n\nGift: {item}\nPaid: {price}");
            let send_at = match values.send_at.as_str() {
                "" => String::new(),
                send_at => format!("\nTo be sent: {send_at}"),
            };
            ("Your gift is reserved".to_owned(), body + &send_at, "")
        }
        Subject::Sent => {
            let body = format!("Your gift for {recipient} is on its way.\n\nGift: {item}{until}");
            ("Your gift was sent".to_owned(), body, "")
        }
        Subject::Received => {
            let recipient = non_empty_or(&values.recipient, "The recipient");
            ("Your gift was received".to_owned(), format!("{recipient} has received your gift.\n\nGift: {item}"), "")
        }
        Subject::Failed => {
            let body = format!(
                "Your gift for {recipient} could not be sent. The {price} you paid will be refunded.\n\nGift: {item}"
            );
            ("Your gift could not be sent".to_owned(), body, "")
        }
        // To the sender, who must forward the link.
        Subject::PassOn => {
            let body = format!(
                "We do not know how to reach {recipient}. Please pass this link on yourself.\n\nGift: {item}{until}"
            );
            ("Please pass on your gift".to_owned(), body, "Gift link")
        }
        Subject::Refunded => {
            let body = format!("We have refunded {price} for your gift to {recipient}.\n\nGift: {item}");
            ("Your refund is done".to_owned(), body, "")
        }
        // To the holder of a gift that was transferred or sent again.
        Subject::Arrived => {
            let body = format!("{greeting}, you have a gift from {sender}.\n\nGift: {item}{until}");
            ("A gift has arrived".to_owned(), body, "Open the gift")
        }
        Subject::ExpiresSoon => {
            let body = format!("{greeting}, you have a gift you have not used yet.\n\nGift: {item}{until}");
            ("Your gift expires soon".to_owned(), body, "See the gift")
        }
        // To the operators, about a record that needs manual review.
        Subject::Attention if values.is_about_order() => {
            ("An order needs attention".to_owned(), format!("Order {}: {}", values.gift_or_order_id, values.reason), "")
        }
        Subject::Attention => {
            let reason = non_empty_or(&values.reason, "no reason known");
            ("A gift needs attention".to_owned(), format!("Gift {}: {reason}", values.gift_or_order_id), "")
        }
        Subject::Declined => {
            let body = format!(
                "The payment was declined, so your gift for {recipient} is not reserved. \
                 Nothing was taken.\n\nGift: {item}"
            );
            ("Your gift is not reserved".to_owned(), body, "")
        }
        Subject::TerminalLocked => {
            let until = if values.locked_until.is_empty() {
                String::new()
            } else {
                format!(" Locked until {}.", values.locked_until)
            };
            let body = format!(
                "Shop {}, terminal {}: wrong ten times within an hour.{until}",
                non_empty_or(&values.shop, "unknown"),
                non_empty_or(&values.terminal, "unknown")
            );
            ("A shop's terminal is locked".to_owned(), body, "")
        }
        Subject::Withdrawn => {
            let sender = non_empty_or(&values.sender, "someone");
            let body =
                format!("The gift from {sender} was withdrawn. Its link and code no longer work.\n\nGift: {product}");
            ("A gift was withdrawn".to_owned(), body, "")
        }
    };
    MessageText { title, body, link_label }
}

/// Returns the text for a text message, which has at most 90 bytes.
pub(super) fn sms_text(subject: Subject, values: &TextValues) -> MessageText {
    let TextValues { product, price, .. } = values;
    let sender = non_empty_or(&values.sender, "Someone");
    let recipient = non_empty_or(&values.recipient, "the recipient");
    let until = match values.expires_at_short.as_str() {
        "" => String::new(),
        expires_at => format!(" Use until {expires_at}"),
    };
    let (title, text, link_label) = match subject {
        Subject::Gift => ("A gift for you", format!("{sender} sent you {product}.{until}"), "Open the gift"),
        Subject::Reserved => {
            let send_at = match values.send_at_short.as_str() {
                "" => String::new(),
                send_at => format!(", to be sent {send_at}"),
            };
            ("Your gift is reserved", format!("{product} for {recipient} reserved{send_at}"), "")
        }
        Subject::Sent => ("Your gift was sent", format!("{product} was sent to {recipient}."), ""),
        Subject::Received => (
            "Your gift was received",
            format!("{} received {product}.", non_empty_or(&values.recipient, "The recipient")),
            "",
        ),
        Subject::Failed => {
            ("Your gift could not be sent", format!("Gift for {recipient} not sent. {price} refunded soon."), "")
        }
        Subject::PassOn => {
            ("Please pass on your gift", format!("Pass this link on to {recipient}.{until}"), "Gift link")
        }
        Subject::Refunded => ("Your refund is done", format!("{price} refunded: gift for {recipient}"), ""),
        Subject::Arrived => ("A gift has arrived", format!("{sender} sent you {product}.{until}"), "Open the gift"),
        Subject::ExpiresSoon => {
            ("Your gift expires soon", format!("{product} is not used yet.{until}"), "See the gift")
        }
        Subject::Attention => {
            ("A gift needs attention", format!("Gift {} needs attention", values.gift_or_order_id), "")
        }
        Subject::Declined => {
            ("Your gift is not reserved", format!("Payment declined: gift for {recipient} not reserved."), "")
        }
        Subject::TerminalLocked => ("A shop's terminal is locked", "A shop's terminal is locked.".to_owned(), ""),
        Subject::Withdrawn => {
            let sender = non_empty_or(&values.sender, "someone");
            ("A gift was withdrawn", format!("{product} from {sender} was withdrawn and cannot be used."), "")
        }
    };
    MessageText { title: title.to_owned(), body: text, link_label }
}
