//! Damages the rows of campaigns.

use super::*;
use crate::record::campaign::Campaign;
use crate::record::decode_id_and_trigger;

fn of_campaign(id: &str, name: &str) -> CommandKind {
    let CommandKind::Schedule(plain) = schedule(id, "mail", 1_000) else { unreachable!() };
    CommandKind::Schedule(Schedule { labels: vec![Label { key: "campaign".into(), value: name.into() }], ..plain })
}

#[test]
fn wrong_counts_of_campaigns_are_reported() {
    let commands = vec![
        of_campaign("waits", "open"),
        of_campaign("dead", "open"),
        of_campaign("ran", "over"),
        CommandKind::Fail(Fail { delivery: report("dead", at(1_000, 1, 1)), error: "no".into() }),
        run(mail(Class::Normal), &[at(1_000, 1, 2)]),
    ];
    let whole = applied(FEATURE_LEVEL, vec![(1_000, commands)]);
    assert_eq!(problems(&whole), []);
    let [open, over] = ["open", "over"].map(|name| keys::campaign("shop", "mail", name));
    let changed = |key: &[u8], change: fn(&mut Campaign)| {
        let mut row = Campaign::from_value(&whole.rows()[key]).unwrap();
        change(&mut row);
        put(key, row.to_value())
    };
    let expiry = whole.rows().keys().find(|key| key[0] == keys::CAMPAIGN_EXPIRY).unwrap().clone();
    let waits = keys::trigger(mail(Class::Normal), at(1_000, 1, 0));
    let mut unlabelled = decode_id_and_trigger(&whole.rows()[&waits[..]]).unwrap().1;
    unlabelled.labels.clear();
    for (write, expected) in [
        (changed(&open, |row| row.waiting = 2), "counts 2 waiting triggers and 1 dead letters, but there are 1 and 1"),
        (changed(&open, |row| row.dead = 0), "and 0 dead letters"),
        (changed(&open, |row| row.visible_until = Some(5)), "expires, although"),
        (Write::Delete { key: open.clone() }, "is missing"),
        (put(&open, "\x07"), "cannot be read"),
        (put(&[keys::CAMPAIGN, b'x'], "\x01"), "cannot be read"),
        (Write::Delete { key: expiry }, "has no expiry"),
        (Write::Delete { key: over }, "belongs to no campaign"),
        (put(&[keys::CAMPAIGN_EXPIRY, 1], ""), "malformed key"),
        (put(&keys::unfinished_campaign_triggers_counter(TopicId(0)), encode_counter(0)), "is 0, but 2 triggers"),
        (put(&keys::unfinished_campaign_triggers_counter(TopicId(9)), encode_counter(0)), "unknown topic"),
        (put(&waits, encode_trigger("waits", &unlabelled)), "no label names one"),
    ] {
        let mut store = whole.clone();
        store.write(vec![write]);
        let found = problems(&store);
        assert!(found.iter().any(|problem| problem.message.contains(expected)), "{expected}: {found:#?}");
    }
}
