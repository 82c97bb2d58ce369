//! An order in one partition, paid from a wallet in another. The tests carry the cross-partition steps.

use business::{BusinessCommand, Refusal};
use commerce_rules::payment::{PaymentAuthorization, RetryRefund};
use commerce_rules::remote::Step;
use commerce_rules::sale::{CommandKind, Item, OrderState, PayOrder, PlaceOrder};
use commerce_rules::triggers::{Purpose, REMOTE_STEP_TOPIC};
use commerce_rules::wallet::{self, Command, WalletBusiness};
use commerce_rules::{CommandKind as Asked, Reply, ledger};
use scheduler::time::Timestamp;

use crate::paid::product;
use crate::refunds::{cancel, some};
use crate::world::*;

fn charge(users: &mut World, id: &str, won: u64) -> Result<Reply, Refusal> {
    let command = Command {
        kind: wallet::MovementKind::Charge.into(),
        user: "kim".into(),
        deduplication_id: id.into(),
        won,
        ..Command::default()
    };
    users.command(Asked::Business(BusinessCommand::wrap::<WalletBusiness>(&command)))
}

fn balance(users: &World) -> u64 {
    wallet::get(&users.store, SHOP, "kim").expect("read").balance_won
}

/// Returns the partition of a sale in which kim is paying 2,000 won.
fn paying() -> World {
    let mut world = World::open(Item { user_limit: 2, ..product(2) });
    world.place(PlaceOrder { units: 2, ..order("order-1", "kim") }).expect("placed");
    let mut pay = |user: &str| {
        let payment = Some(PaymentAuthorization {
            provider: "wallet".into(),
            payment_key: user.into(),
            order_id: "spring=order-1".into(),
            amount_won: 2_000,
        });
        let codes = vec![world.draw(), world.draw()];
        world.ask(CommandKind::PayOrder(PayOrder { sale: "spring".into(), order: "order-1".into(), payment, codes }))
    };
    assert_eq!(refused(pay("lee")), "payment_key", "nobody pays from another's wallet");
    pay("kim").expect("asked for");
    world
}

/// Applies a step in the wallet's partition. Returns its trigger and the result, which is not applied yet.
fn carry(sales: &mut World, users: &mut World, purpose: Purpose) -> (Work, Option<Asked>) {
    let work = sales.due(purpose).remove(0);
    let step = Step::from_trigger(&work.id, &work.payload).expect("a step");
    assert_eq!((work.topic.as_str(), step.target_record_id()), (REMOTE_STEP_TOPIC, "kim"));
    (work, step.completion_command(users.command(step.target_command()).expect("answered")).ok())
}

#[test]
fn a_charge_counts_once_and_within_the_limit() {
    let mut users = World::default();
    assert_eq!([(); 2].map(|()| charge(&mut users, "a", 1_000).expect("charged").replayed), [false, true]);
    for (id, won, why) in
        [("a", 2_000, "charge"), ("b", 0, "amount_won"), ("b", 99_999_001, "amount_won"), ("", 1, "charge_id")]
    {
        assert_eq!(refused(charge(&mut users, id, won)), why);
    }
    assert_eq!(wallet::total_balances(&users.store).expect("read"), [(SHOP.to_owned(), 1_000)]);
}

#[test]
fn a_debit_that_was_rejected_stays_rejected() {
    let (mut sales, mut users) = (paying(), World::default());
    carry(&mut sales, &mut users, Purpose::ConfirmPayment);
    charge(&mut users, "a", 2_000).expect("charged");
    let (work, answer) = carry(&mut sales, &mut users, Purpose::ConfirmPayment);
    sales.done(&work, answer);
    assert_eq!((sales.order("order-1").state(), balance(&users)), (OrderState::Failed, 2_000));
}

#[test]
fn money_moves_once_despite_lost_replies_and_dead_letters() {
    let (mut sales, mut users) = (paying(), World::default());
    charge(&mut users, "a", 5_000).expect("charged");
    let (lost, _) = carry(&mut sales, &mut users, Purpose::ConfirmPayment);
    sales.fail(&lost);
    sales.now += 5_000;
    let (work, answer) = carry(&mut sales, &mut users, Purpose::QueryPayment);
    sales.done(&work, answer);
    assert_eq!((sales.order("order-1").state(), balance(&users)), (OrderState::Completed, 3_000));
    for (request, expected) in [(1, 4_000), (2, 5_000)] {
        cancel(&mut sales, some(1, request)).expect("cancelled");
        let (lost, _) = carry(&mut sales, &mut users, Purpose::Refund);
        sales.fail(&lost);
        sales
            .command(Asked::RetryRefund(RetryRefund { payment: "spring=order-1".into(), ..Default::default() }))
            .expect("again");
        let (work, answer) = carry(&mut sales, &mut users, Purpose::Refund);
        sales.done(&work, answer);
        let [mut books, more] = [&sales, &users]
            .map(|one| ledger::report(&one.store, SHOP, Timestamp::from_millis(one.now)).expect("read"));
        books.merge(more);
        assert_eq!(
            (balance(&users), books.wallet, books.captured, books.imbalance()),
            (expected, expected as i64, 5_000, 0)
        );
    }
}
