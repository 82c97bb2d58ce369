//! The rows and keys of campaigns.

use super::*;
use crate::record::campaign::Campaign;

pub(super) fn rows(golden: &mut Golden) {
    let key = golden.assert_matches_and_read("key-campaign", &keys::campaign("shop", "mail", "봄"));
    assert_eq!(keys::campaign_fields(&key), Some(["shop", "mail", "봄"]));
    let ended = golden.assert_matches_and_read("key-campaign-ended", &keys::campaign_expiry(at(9_000), &key));
    assert_eq!(keys::campaign_expiry_fields(&ended), Some((at(9_000), &key[..])));
    golden.assert_matches_and_read("key-in-campaigns", &keys::unfinished_campaign_triggers_counter(TopicId(7)));
    let counts = Campaign {
        waiting: 1,
        dead: 2,
        completed: 3,
        dropped_dead_letters: 4,
        cancelled: 5,
        created_ms: 6,
        visible_until: Some(7),
    };
    golden.value("campaign", counts, Campaign::to_value, |kept| Campaign::from_value(&kept).unwrap());
    let labels = vec![Label { key: "campaign".into(), value: "봄".into() }];
    let row = encode_trigger("c", &Trigger { labels, is_counted_in_campaign: true, ..Trigger::default() });
    let kept = Bytes::from(golden.assert_matches_and_read("trigger-in-campaign", &row));
    assert_eq!(decode_campaign_name(&kept), Ok(Some("봄")));
    assert_eq!(decode_id_and_trigger(&kept).unwrap().1.campaign(), Some("봄"));
}
