//! Subjects: one text that identifies a gift or an order. It is the id of the payment, and a part of the trigger ids.
//!
//! The gift `g-1` has the subject `g-1`. The order `o-2` of the sale `s-1` has `s-1=o-2`, and the sale itself has
//! `s-1=`.

/// The separator between the sale and the order. Gift ids cannot contain it.
const SEPARATOR: char = '=';

/// Returns the subject of an order.
pub fn id_of_order(sale: &str, order: &str) -> String {
    format!("{sale}{SEPARATOR}{order}")
}

/// Returns the subject of a sale, for triggers that belong to none of its orders.
pub fn id_of_sale(sale: &str) -> String {
    id_of_order(sale, "")
}

/// Returns the sale and the order of a subject, or `None` for a gift, whose subject is its id.
pub fn parse_sale_and_order(subject: &str) -> Option<(&str, &str)> {
    subject.split_once(SEPARATOR)
}
