//! What is paid for, and has triggers: a gift, or an order of a sale. Both are known by one text, which is also the id of their payment.

/// Stands between the sale and the order, and in no id of a gift.
const SEPARATOR: char = '=';

/// The text of an order.
pub fn of_order(sale: &str, order: &str) -> String {
    format!("{sale}{SEPARATOR}{order}")
}

/// The text of a sale itself, for triggers that belong to none of its orders.
pub fn of_sale(sale: &str) -> String {
    of_order(sale, "")
}

/// The sale and the order; `None` for a gift, whose text is its id.
pub fn order_of(subject: &str) -> Option<(&str, &str)> {
    subject.split_once(SEPARATOR)
}
