//! The requests of many users who compete for few units. Load tests send them at full size, and demos scaled down.

use proto::sale::v1::{Item, PlaceOrderRequest};

/// The size and options of a rush.
#[derive(Clone, Copy, Debug)]
pub struct Rush {
    pub requests: u64,
    pub users: u64,
    pub items: u64,
    /// The units of each item.
    pub stock: u32,
    pub callers: usize,
    /// Whether every third request is a duplicate of the request two before it.
    pub repeats: bool,
    pub price_won: u64,
    pub approval_topic: Option<&'static str>,
}

impl Rush {
    pub const COUPONS: Rush = Rush {
        requests: 1_000_000,
        users: 300_000,
        items: 1,
        stock: 100_000,
        callers: 256,
        repeats: true,
        price_won: 0,
        approval_topic: None,
    };
    pub const FLASH_SALE: Rush = Rush {
        requests: 10_000,
        users: 1_000,
        items: 4,
        stock: 100,
        callers: 16,
        repeats: false,
        price_won: 0,
        approval_topic: None,
    };

    /// Sets the number of requests, and scales the users and the stock with it.
    pub fn scaled_to(self, requests: u64) -> Rush {
        let share = |whole: u64| (whole * requests).div_ceil(self.requests).max(1);
        let stock = u32::try_from(share(self.stock.into())).unwrap_or(u32::MAX);
        Rush { requests, users: share(self.users), stock, ..self }
    }

    /// Returns the units of all items together.
    pub fn units(&self) -> u64 {
        u64::from(self.stock) * self.items
    }

    pub fn needs_approval(&self) -> bool {
        self.approval_topic.is_some()
    }

    /// Builds the request with this number.
    pub fn request(&self, sale: &str, number: u64) -> PlaceOrderRequest {
        let order = match (self.repeats, number / 3, number % 3) {
            (true, triple, 0 | 2) => triple * 2,
            (true, triple, _) => triple * 2 + 1,
            (false, ..) => number,
        };
        PlaceOrderRequest {
            sale_id: sale.to_owned(),
            id: format!("order-{order}"),
            item_id: format!("item-{}", order / self.users % self.items),
            user_id: format!("user-{}", order % self.users),
            ..PlaceOrderRequest::default()
        }
    }

    /// Builds the items that the requests order.
    pub fn sale_items(&self) -> Vec<Item> {
        let item = |number| Item {
            id: format!("item-{number}"),
            stock: self.stock,
            price_won: self.price_won,
            approval_topic: self.approval_topic.unwrap_or_default().into(),
            ..Item::default()
        };
        (0..self.items).map(item).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    /// Fails if a duplicate gets another order id, or the requests do not cover all items.
    #[test]
    fn a_third_of_a_rush_repeats() {
        let rush = Rush::COUPONS.scaled_to(9);
        let asked: Vec<String> = (0..9).map(|number| rush.request("s", number).id).collect();
        let distinct: HashSet<&String> = asked.iter().collect();
        assert_eq!((distinct.len(), &asked[0]), (6, &asked[2]));
        let sale = Rush { users: 2, items: 4, repeats: false, ..rush };
        let items: HashSet<String> = (0..8).map(|number| sale.request("s", number).item_id).collect();
        assert_eq!(items.len(), 4);
    }
}
