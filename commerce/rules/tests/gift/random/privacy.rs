//! Users, erasure and retention, as a leader carries them out.

use std::collections::BTreeSet;

use bytes::Bytes;
use commerce_rules::gift::{
    self, DeleteGifts, FeatureLevel4MigrationBusiness, GiftPrivacyBusiness, GiftToDelete, IndexBackfillBusiness, Party,
    PersonIdentifier, PrivacyAction, PrivacyCommand,
};
use commerce_rules::users::{self, Block, LogIn, PasswordHash, Session, SignUp, UserBusiness};
use scheduler::time::Timestamp;
use scheduler::upgrade::FEATURE_LEVEL;

use super::run::Run;
use crate::world::*;

const KEEP_DAYS: u32 = 7;

impl Run {
    fn privacy(&mut self, about: &str, kind: PrivacyAction) {
        assert!(self.own::<GiftPrivacyBusiness>(about, &PrivacyCommand { kind: Some(kind) }), "incomplete");
    }

    /// Puts the highest feature level into force, and brings the older rows up to date.
    pub fn upgrade(&mut self) {
        self.world.level = FEATURE_LEVEL;
        while !self.own::<IndexBackfillBusiness>("", &()) {}
        while !self.own::<FeatureLevel4MigrationBusiness>("", &()) {}
    }

    /// Erases the sender or the recipient of a gift, by one of the ways to name them.
    pub fn erase(&mut self) {
        let Some(gift) = self.pick_gift(|_| true) else { return };
        let is_sender = self.one_in(2);
        let case = &self.cases[&gift.id];
        let Party { id, phone, email, kakao, .. } = if is_sender { &case.sender } else { &case.recipient }.clone();
        let (person, name, field): (_, _, fn(&Party) -> &String) = match self.below(4) {
            0 if !email.is_empty() => (PersonIdentifier::Email(email.clone()), email, |party| &party.email),
            1 if !kakao.is_empty() => (PersonIdentifier::Kakao(kakao.clone(), None), kakao, |party| &party.kakao),
            2 if !id.is_empty() => (PersonIdentifier::Id(id.clone()), id, |party| &party.id),
            _ if !phone.is_empty() => (PersonIdentifier::Phone(phone.clone()), phone, |party| &party.phone),
            _ => return,
        };
        self.search_and_erase(&name, &person);
        for case in self.cases.values_mut() {
            case.is_sender_erased |= *field(&case.sender) == name;
            case.is_recipient_erased |= *field(&case.recipient) == name;
        }
    }

    fn search_and_erase(&mut self, name: &str, person: &PersonIdentifier) {
        let mut position = Some(String::new());
        while let Some(after) = position {
            let (gifts, next) = person.find_page_of_gifts(&self.world.store, SHOP, &after).expect("read");
            for recipient in [true, false] {
                let erase = person.erase_command(&self.world.store, SHOP, &gifts, recipient).expect("read");
                self.privacy(&format!("{name}: {erase:?}"), PrivacyAction::Erase(erase));
            }
            position = next;
        }
    }

    /// Signs a sender up, or changes or erases their account.
    pub fn manage_user(&mut self) {
        let accounts: Vec<String> = self.people.accounts.keys().cloned().collect();
        let session = Session { token_hash: self.request(), ..Session::default() };
        let Some(user) = self.pick(&accounts) else {
            let Some(gift) = self.pick_gift(|_| true) else { return };
            let (user, [login, reason]) = (gift.sender().id.clone(), [(); 2].map(|()| self.people.text()));
            let sign_up = SignUp { login_hash: Bytes::from(login.clone()), password: None, session };
            self.user(&user, users::CommandKind::SignUp(sign_up));
            self.people.accounts.insert(user, [login, reason]);
            return;
        };
        let is_blocked = users::get(&self.world.store, SHOP, &user).expect("read").expect("a user").blocked;
        let kind = match self.below(6) {
            0 if !is_blocked => users::CommandKind::LogIn(LogIn { session, verified_password_hash: None }),
            1 => users::CommandKind::LogOut(session.token_hash),
            2 => users::CommandKind::SetPassword(PasswordHash { hash: session.token_hash, ..PasswordHash::default() }),
            0 | 3 => users::CommandKind::Block(Block {
                blocked: !is_blocked,
                reason: self.people.accounts[&user][1].clone(),
            }),
            _ => return self.erase_user(&user),
        };
        self.user(&user, kind);
    }

    fn user(&mut self, user: &str, kind: users::CommandKind) -> users::Answer {
        self.own::<UserBusiness>(user, &users::Command { user: user.into(), kind: Some(kind) })
    }

    /// Erases a user, and runs every pass over the gifts that is due.
    fn erase_user(&mut self, user: &str) {
        self.user(user, users::CommandKind::Erase(()));
        self.people.accounts.remove(user);
        let now = Timestamp::from_millis(self.world.now);
        while let Some(pass) = users::oldest_due_erasure(&self.world.store, now).expect("read") {
            let mut next = self.user(&pass.user, users::CommandKind::EraseFromSentGifts(0)).erase_gifts_cursor;
            while next != 0 {
                next = self.user(&pass.user, users::CommandKind::EraseFromSentGifts(next)).erase_gifts_cursor;
            }
            self.search_and_erase(&pass.user, &PersonIdentifier::RecipientId(pass.user.clone()));
            self.user(&pass.user, users::CommandKind::FinishErasurePass(pass.due));
            for case in self.cases.values_mut() {
                case.is_sender_erased |= case.sender.id == pass.user;
                case.is_recipient_erased |= case.recipient.id == pass.user;
            }
        }
    }

    /// Offers every gift to the retention, which must delete only those that ended long ago.
    pub fn delete_old(&mut self) {
        self.privacy("", PrivacyAction::SetRetention(KEEP_DAYS));
        for gift in self.gifts() {
            let ids = BTreeSet::from([gift.id.clone()]);
            let (mut links, _) =
                gift::scan_pre_transfer_links(&self.world.store, SHOP, &ids, &[], usize::MAX).expect("read");
            let old = links.pop().unwrap_or(GiftToDelete { id: gift.id.clone(), pre_transfer_link_hash: Bytes::new() });
            self.privacy(&gift.id, PrivacyAction::Delete(DeleteGifts { keep_days: KEEP_DAYS, gifts: vec![old] }));
            if !self.world.is_there(&gift.id) {
                let changed_at = gift.events.last().expect("an event").at;
                assert!(gift.has_ended() && changed_at + 7 * DAY <= self.world.now, "deleted too early: {gift:?}");
                self.case(&gift.id).is_deleted = true;
            }
        }
    }
}
