//! The world outside the cluster: what providers did, and what people hold. A restore does not roll it back.

use std::collections::{BTreeMap, BTreeSet};

use commerce_rules::gift::{GiftSecrets, Party, Redeem, SendCheckResult};
use commerce_rules::notification::{Channel, NotificationKind};
use scheduler::upgrade::LEVEL_0_4;

/// The model of one gift.
#[derive(Debug, Default)]
pub struct Case {
    pub sender: Party,
    pub recipient: Party,
    pub text: String,
    /// Present after a transfer: the name that the new holder sees, which may be empty.
    pub transferred_by: Option<String>,
    pub is_sender_erased: bool,
    pub is_recipient_erased: bool,
    pub is_former_recipient_erased: bool,
    /// The amount that the payment provider captured: 0 if it declined, and `None` until it was asked.
    pub captured_won: Option<u64>,
    pub refunded_won: u64,
    pub is_capture_reported: bool,
    pub is_refund_reported: bool,
    /// The gift's own message, once a provider has accepted it.
    pub first: Option<Message>,
    pub holder: Holder,
    /// The links and codes that were deliberately replaced.
    pub replaced: Vec<GiftSecrets>,
    /// The number of notifications that providers accepted, by kind and holder.
    pub notified: BTreeMap<(NotificationKind, u32), u32>,
    /// The expiry as it was first seen; 0: not sent yet.
    pub expires_at: u64,
    pub is_accepted: bool,
    pub is_used: bool,
    /// The redemptions that have succeeded, oldest first. All but the last were returned.
    pub redemptions: Vec<Redeem>,
    /// True if support has refunded the gift.
    pub is_withdrawn: bool,
    /// The feature level at which a restore made the cluster forget that it had sent the gift.
    pub forgotten_at_level: Option<u32>,
    /// True if the retention has deleted the gift, or its reservation was undone.
    pub is_deleted: bool,
}

/// The current link and code of a gift, and how far they have come.
#[derive(Debug, Default)]
pub struct Holder {
    pub secrets: GiftSecrets,
    /// The messages with this link that providers accepted.
    pub messages: Vec<Message>,
    /// The resends and failure reports, each of which justifies one more message.
    pub repeats: usize,
    pub has_accepted: bool,
    /// True once the cluster, at feature level 4, has learned that the link arrived.
    pub is_proven: bool,
}

#[derive(Clone, Debug)]
pub struct Message {
    pub id: String,
    pub channel: Channel,
    pub is_reminder: bool,
    /// Whether it really reached the person.
    pub arrives: bool,
    /// The provider's last delivery report.
    pub report: Option<SendCheckResult>,
}

impl Case {
    /// Records that the gift was deliberately given to `to`.
    pub fn hand_over(&mut self, to: Party, draw: GiftSecrets, level: u32) {
        self.replaced.push(std::mem::replace(&mut self.holder, Holder { secrets: draw, ..Holder::default() }).secrets);
        self.replace_recipient(to, level);
    }

    /// From feature level 4 on, the erasure of a recipient passes only to one who may be the same person.
    pub fn replace_recipient(&mut self, to: Party, level: u32) {
        let old = &self.recipient;
        let names = [(&old.id, &to.id), (&old.phone, &to.phone), (&old.email, &to.email), (&old.kakao, &to.kakao)];
        let is_same = names.iter().any(|(old, new)| !old.is_empty() && old == new);
        if self.is_recipient_erased && !is_same && level >= LEVEL_0_4 {
            (self.is_recipient_erased, self.is_former_recipient_erased) = (false, true);
        }
        self.recipient = to;
    }

    /// Returns whether the gift may be used no longer.
    pub fn is_over(&self, now: u64) -> bool {
        self.is_used || self.is_withdrawn || (1..=now).contains(&self.expires_at)
    }
}

impl Holder {
    pub fn has_link(&self) -> bool {
        self.messages.iter().any(|message| message.arrives)
    }

    /// Returns whether the person has the link, and the cluster has no reason to doubt that.
    pub fn must_keep_link(&self) -> bool {
        let is_undoubted =
            |message: &Message| message.arrives && message.report.is_none_or(|it| it == SendCheckResult::Sent);
        self.has_accepted || self.is_proven || self.messages.iter().any(is_undoubted)
    }
}

/// Everybody who occurs in a run. Each piece of personal data contains a marker that nothing else has.
#[derive(Debug, Default)]
pub struct People {
    pub all: Vec<Party>,
    /// Every marker so far.
    pub markers: BTreeSet<String>,
    /// The markers of each user who has an account, by id.
    pub accounts: BTreeMap<String, [String; 2]>,
}

impl People {
    /// Returns a new person. The bits of `addresses` select a phone number, an e-mail address, a push token and a
    /// Kakao id.
    pub fn add(&mut self, addresses: u64) -> Party {
        let number = self.all.len() as u32;
        assert!(number < 100, "a masked phone number has only two digits");
        let initial = char::from_u32(0x4e00 + number).expect("a letter");
        let address = |bit: u64, text: String| if addresses & bit == 0 { String::new() } else { text };
        let person = Party {
            id: format!("u{number}"),
            name: format!("{initial}-name"),
            phone: address(1, format!("+8210777700{number:02}")),
            email: address(2, format!("me@mail{number}.test")),
            push_token: address(4, format!("push-{number}-token")),
            kakao: address(8, format!("kakao-{number}-id")),
            time_zone: "Asia/Seoul".into(),
            language: "ko".into(),
        };
        self.markers.extend(markers(&person));
        self.all.push(person.clone());
        person
    }

    /// Returns a new personal text.
    pub fn text(&mut self) -> String {
        let text = format!("secret-{}-text", self.markers.len());
        self.markers.insert(text.clone());
        text
    }
}

/// Returns the markers of a person, with the masked forms of the name and the number.
pub fn markers(person: &Party) -> Vec<String> {
    let Party { name, phone, kakao, email, push_token, id: _, time_zone: _, language: _ } = person;
    let mut found = vec![name.clone(), kakao.clone(), push_token.clone()];
    found.extend(name.chars().next().map(|initial| format!("{initial}***")));
    found.extend(email.split_once('@').map(|(_, host)| host.to_owned()));
    if let Some(digits) = phone.strip_prefix("+82") {
        found.extend([digits.to_owned(), format!("***{}", &digits[8..])]);
    }
    found.retain(|marker| !marker.is_empty());
    found
}

/// Returns a provider's error that quotes a person's addresses.
pub fn error_about(person: &Party) -> String {
    format!("cannot reach {} {}", person.phone, person.email)
}
