//! Tests of the counts of campaigns. `random` compares them with the model.

use std::collections::BTreeMap;

use scheduler::command::*;
use scheduler::keys;
use scheduler::lane::{Class, Generation, LaneId, TopicId};
use scheduler::memory::MemoryStore;
use scheduler::read::{self, CampaignQuery};
use scheduler::record::campaign::Campaign;
use scheduler::record::default_topic_settings;
use scheduler::reply::Reply;
use scheduler::upgrade::LEVEL_0_3;

use crate::machine::harness::*;
use crate::machine::split::divide;

const ALL: CampaignQuery<'_> =
    CampaignQuery { namespace: NAMESPACE, includes_topic: &|_| true, name: "", after: ("", ""), limit: usize::MAX };

pub fn labels(campaign: &str) -> Vec<Label> {
    vec![Label { key: "campaign".into(), value: campaign.into() }]
}

/// Returns the visible campaigns by topic and name.
pub fn campaigns(store: &MemoryStore) -> BTreeMap<(String, String), Campaign> {
    read::campaigns(store, &ALL).unwrap().into_iter().filter(|(_, campaign)| !campaign.is_empty()).collect()
}

/// Returns the waiting, dead, completed, dropped and cancelled triggers of a campaign in the topic `mail`.
fn counts(replica: &Partition, name: &str) -> [u64; 5] {
    scheduler::verify::check_rows(&replica.store, &mut |problem| panic!("{problem:#?}")).unwrap();
    let it = campaigns(&replica.store).remove(&("mail".into(), name.into())).unwrap_or_default();
    [it.waiting, it.dead, it.completed, it.dropped_dead_letters, it.cancelled]
}

fn member(id: &str, campaign: &str, due: u64) -> Schedule {
    Schedule { labels: labels(campaign), ..schedule(id, due) }
}

fn accepted(replica: &mut Partition, time: u64, commands: impl IntoIterator<Item = CommandKind>) {
    let replies = replica.at(time, commands.into_iter().collect());
    assert_eq!(replies.iter().find(|reply| matches!(reply, Reply::Refused(_) | Reply::Superseded)), None);
}

fn set_topic(settings: TopicSettings) -> CommandKind {
    CommandKind::SetTopic(SetTopic {
        namespace: NAMESPACE.into(),
        topic: "mail".into(),
        version: 1,
        settings: Some(settings),
    })
}

fn run_of_first_entry(places: std::ops::Range<usize>) -> CommandKind {
    let positions: Vec<_> = places.map(|place| at(1_000, Generation::new(1, place))).collect();
    run(LaneId::new(TopicId(0), Class::Normal).number(), &positions)
}

fn rows_of(replica: &Partition, tags: &[u8]) -> usize {
    replica.store.rows().keys().filter(|key| tags.contains(&key[0])).count()
}

#[test]
fn triggers_of_an_earlier_level_are_counted_only_when_they_are_replaced() {
    let mut replica = Partition::default();
    let old = [("ran", 1_000), ("dead", 1_000), ("cancelled", 9_000), ("replaced", 9_000)];
    let old = old.map(|(id, due)| CommandKind::Schedule(member(id, "spring", due)));
    replica.apply_bytes(1, entry_at_level(LEVEL_0_3, 1_000, old.into())).unwrap();
    replica.at(1_001, Vec::new());
    assert_eq!(
        rows_of(&replica, &[keys::CAMPAIGN, keys::CAMPAIGN_EXPIRY, keys::UNFINISHED_CAMPAIGN_TRIGGERS_COUNT]),
        0
    );

    let fail = CommandKind::Fail(Fail { delivery: report("dead", Generation::new(1, 1), 1), error: "no".into() });
    let requeue =
        CommandKind::Requeue(Requeue { namespace: NAMESPACE.into(), id: "dead".into(), ..Requeue::default() });
    let new = CommandKind::Schedule(member("new", "spring", 9_000));
    accepted(&mut replica, 2_000, [new, run_of_first_entry(0..1), fail, requeue, cancel("cancelled")]);
    assert_eq!(counts(&replica, "spring"), [1, 0, 0, 0, 0]);
    let replace = Schedule { if_exists: IfExists::Replace.into(), fingerprint: 2, ..member("replaced", "spring", 0) };
    accepted(&mut replica, 3_000, [CommandKind::Schedule(replace)]);
    assert_eq!(counts(&replica, "spring"), [2, 0, 0, 0, 0]);
}

#[test]
fn a_skip_and_a_cancelled_dependency_are_counted() {
    let mut replica = Partition::default();
    let links = Some(Box::new(Links { depends_on: vec!["first".into()], ..Links::default() }));
    let triggers = [schedule("first", 9_000), Schedule { links, ..member("then", "a", 0) }, member("due", "a", 0)];
    accepted(&mut replica, 1_000, triggers.into_iter().chain([member("nameless", "", 0)]).map(CommandKind::Schedule));
    assert_eq!((counts(&replica, "a"), campaigns(&replica.store).len()), ([2, 0, 0, 0, 0], 1));
    let skip = CommandKind::Skip(SkipToDeadLetters { namespace: NAMESPACE.into(), id: "due".into(), generation: 0 });
    let pause = set_topic(TopicSettings { paused: true, ..default_topic_settings() });
    accepted(&mut replica, 2_000, [pause, skip, cancel("first")]);
    assert_eq!(counts(&replica, "a"), [0, 1, 0, 0, 1]);
}

#[test]
fn successes_stay_in_one_run_and_every_row_is_swept() {
    let mut replica = Partition::default();
    let own_names =
        (0..1_000).map(|number| CommandKind::Schedule(member(&format!("t{number}"), &format!("c{number}"), 1_000)));
    accepted(
        &mut replica,
        1_000,
        own_names.chain([set_topic(TopicSettings { retention_ms: 5_000, ..default_topic_settings() })]),
    );
    accepted(&mut replica, 2_000, [run_of_first_entry(0..1_000)]);
    assert_eq!([keys::RUN, keys::INDIVIDUALLY_ENDED_INDEX].map(|tag| rows_of(&replica, &[tag])), [1, 0]);
    replica.at(6_999, Vec::new());
    assert_eq!(counts(&replica, "c999"), [0, 0, 1, 0, 0]);
    replica.at(7_000, Vec::new());
    assert_eq!((campaigns(&replica.store).len(), rows_of(&replica, &[keys::CAMPAIGN])), (0, 1_000));
    while replica
        .apply_bytes(replica.machine.applied_index() + 1, entry(60_000, Vec::new()))
        .unwrap()
        .has_unfinished_work
    {}
    assert_eq!(rows_of(&replica, &[keys::CAMPAIGN, keys::CAMPAIGN_EXPIRY]), 0);
}

#[test]
fn a_split_keeps_the_ended_triggers_for_as_long_as_any_waits() {
    let mut replica = Partition::default();
    // The ids `c`, `a` and `b` belong to the children 0, 1 and 2.
    let triggers = [("x", 1_000), ("c", 2_000), ("a", 9_000), ("b", 3_000)];
    accepted(&mut replica, 1_000, triggers.map(|(id, due)| CommandKind::Schedule(member(id, "spring", due))));
    accepted(&mut replica, 1_000, [run_of_first_entry(0..1)]);
    let children = divide(&replica.store).map(|store| counts(&Partition::of(store), "spring"));
    assert_eq!(children, [[1, 0, 0, 0, 0], [1, 0, 1, 0, 0], [1, 0, 0, 0, 0]]);
}

#[test]
fn lists_are_filtered_and_continued() {
    let mut replica = Partition::default();
    let all = ["shop a x", "shop a x\0y", "shop a y", "shop a.b x", "shop b y", "shop-2 a x", "sho a x"];
    let schedule = |(number, names): (usize, &str)| {
        let [namespace, topic, name] = names.split(' ').collect::<Vec<_>>()[..] else { unreachable!() };
        CommandKind::Schedule(Schedule {
            namespace: namespace.into(),
            topic: topic.into(),
            ..member(&number.to_string(), name, 0)
        })
    };
    accepted(&mut replica, 1_000, all.into_iter().enumerate().map(schedule));
    for (query, expected) in [
        (ALL, "a x, a x\0y, a y, a.b x, b y"),
        (CampaignQuery { name: "x", ..ALL }, "a x, a.b x"),
        (CampaignQuery { name: "x", after: ("a", "x"), ..ALL }, "a.b x"),
        (CampaignQuery { name: "y", after: ("a", "x"), ..ALL }, "a y, b y"),
        (CampaignQuery { after: ("a", "x"), limit: 3, ..ALL }, "a x\0y, a y, a.b x"),
        (CampaignQuery { includes_topic: &|topic| topic != "a", ..ALL }, "a.b x, b y"),
        (CampaignQuery { after: ("c", ""), ..ALL }, ""),
    ] {
        let found = read::campaigns(&replica.store, &query).unwrap();
        let found: Vec<_> = found.iter().map(|((topic, name), _)| format!("{topic} {name}")).collect();
        assert_eq!(found.join(", "), expected);
    }
}
