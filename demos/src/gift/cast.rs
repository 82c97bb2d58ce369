//! The demo's gifts: their recipients, and the state in which each must end.

use proto::gift::v1::{GiftState, Party};

pub const COFFEE_WON: u64 = 4_500;
pub const CAKE_WON: u64 = 32_000;
/// The number at which the sender gets notifications.
pub const SENDER_PHONE: &str = "010-1000-0000";

/// One gift of the demo.
#[derive(Clone, Copy, Debug)]
pub struct Role {
    /// The id of the gift, and of its order at the payment provider.
    pub id: &'static str,
    /// The product's id.
    pub product: &'static str,
    /// The recipient's name.
    pub name: &'static str,
    /// The recipient's phone number or e-mail address. Empty if the sender has neither.
    pub address: &'static str,
    /// The sender's message.
    pub message: &'static str,
    /// The expected final state.
    pub end: GiftState,
}

const fn coffee(id: &'static str, name: &'static str, address: &'static str, message: &'static str) -> Role {
    Role { id, product: "coffee", name, address, message, end: GiftState::Refunded }
}

/// Accepted and used.
pub const MINJUN: Role =
    Role { end: GiftState::Used, ..coffee("coffee-minjun", "민준", "010-1000-0001", "시험 잘 봐! ☕") };
/// Cancelled in time.
pub const SEOYEON: Role = coffee("coffee-seoyeon", "서연", "010-1000-0002", "고마워요");
/// Cancelled too late, then transferred to [`DOYUN`], who lets it expire.
pub const JIHO: Role = coffee("coffee-jiho", "지호", "010-1000-0003", "힘내요 💪");
/// Sent as a text message, because the recipient does not use KakaoTalk.
pub const HAYOON: Role =
    Role { end: GiftState::Used, ..coffee("coffee-hayoon", "하윤", "010-1000-0004", "늘 고마워요") };
/// Reserved with another phone number, and then edited. Accepted, but never used.
pub const SUA: Role = coffee("coffee-sua", "수아", "010-1000-0005", "생일 축하해 🎂");
/// Has no address, so the sender gets the link to forward.
pub const DAD: Role = coffee("coffee-dad", "아버지", "", "사랑해요");
/// Sent by e-mail to New York. Used after the last reminder.
pub const EMMA: Role = Role {
    id: "cake-emma",
    product: "cake",
    name: "Emma",
    address: "emma@example.com",
    message: "Happy birthday! Wish I were there.",
    end: GiftState::Used,
};
/// The card is declined.
pub const YEJUN: Role = Role {
    id: "cake-yejun",
    product: "cake",
    name: "예준",
    address: "010-1000-0006",
    message: "축하해",
    end: GiftState::Failed,
};

pub const ROLES: [Role; 8] = [MINJUN, SEOYEON, JIHO, HAYOON, SUA, DAD, EMMA, YEJUN];

/// The name and number of the person to whom Jiho transfers his gift.
pub const DOYUN: (&str, &str) = ("도윤", "010-1000-0007");
/// Sua's number before the gift was edited.
pub const SUA_BEFORE: &str = "010-1000-0099";

impl Role {
    /// Returns the price.
    pub fn won(&self) -> u64 {
        if self.product == "cake" { CAKE_WON } else { COFFEE_WON }
    }

    /// Returns the recipient, as the sender's app would submit it.
    pub fn recipient(&self) -> Party {
        let mut party = Party { name: self.name.into(), ..Party::default() };
        if self.address.contains('@') {
            party.email = self.address.into();
            party.time_zone = "America/New_York".into();
            party.language = "en".into();
        } else {
            party.phone = self.address.into();
        }
        party
    }

    /// Returns how many messages with the gift itself the recipient must get.
    pub fn messages(&self) -> usize {
        match self.id {
            id if id == SEOYEON.id || id == DAD.id || id == YEJUN.id => 0,
            _ => 1,
        }
    }
}

/// Returns the name of the person at a normalized address.
pub fn name_at(address: &str) -> &'static str {
    let is = |other: &str| !other.is_empty() && fakes::inbox::normal(other) == address;
    if is(SENDER_PHONE) {
        return "보신";
    }
    if is(DOYUN.1) {
        return DOYUN.0;
    }
    ROLES.iter().find(|role| is(role.address)).map_or("?", |role| role.name)
}

pub fn sender() -> Party {
    Party { id: "bosin".into(), name: "김보신".into(), phone: SENDER_PHONE.into(), ..Party::default() }
}
