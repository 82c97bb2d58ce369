//! Lists the counts of campaigns. A campaign is the triggers of a topic with the same value in the label `campaign`.

use crate::keys;
use crate::record::campaign::Campaign;
use crate::record::corrupt_row_error;
use crate::store::{Read, StoreError, break_if, first_row};

/// The topic and the name of a campaign.
type TopicAndName = (String, String);

/// A request for campaigns of one namespace.
pub struct CampaignQuery<'a> {
    pub namespace: &'a str,
    /// Selects the topics, by name.
    pub includes_topic: &'a dyn Fn(&str) -> bool,
    /// Empty for all names.
    pub name: &'a str,
    /// The topic and the name after which the list begins. Both are empty at its start.
    pub after: (&'a str, &'a str),
    pub limit: usize,
}

/// Returns campaigns in the order of their topics and names. It costs two seeks for each topic that has campaigns.
///
/// A row that is past its retention and not swept yet is returned as an empty campaign, so that `limit` bounds the
/// work.
pub fn campaigns(store: &dyn Read, query: &CampaignQuery<'_>) -> Result<Vec<(TopicAndName, Campaign)>, StoreError> {
    let CampaignQuery { namespace, includes_topic, name, after, limit } = *query;
    let just_after = |key: Vec<u8>| [key, vec![0]].concat();
    let mut from = just_after(keys::campaign(namespace, after.0, after.1));
    let mut rows: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
    while rows.len() < limit
        && let Some(topic) = next_topic(store, namespace, &from)?
    {
        let topic_end = keys::campaign_range_end(&[namespace, &topic]);
        let named_key = keys::campaign(namespace, &topic, name);
        let to = if name.is_empty() { topic_end.clone() } else { just_after(named_key.clone()) };
        from = from.max(named_key);
        if includes_topic(&topic) && from < to {
            store.scan(&from, &to, &mut |key, value| {
                rows.push((key.to_vec(), value.to_vec()));
                break_if(rows.len() == limit)
            })?;
        }
        from = topic_end;
    }
    let watermark = super::meta(store)?.watermark();
    let decode = |(key, value): &(Vec<u8>, Vec<u8>)| {
        let [_, topic, name] = keys::campaign_fields(key).ok_or_else(|| corrupt_row_error("campaign"))?;
        let campaign = Some(Campaign::from_value(value)?).filter(|campaign| campaign.is_within_retention(watermark));
        Ok(((topic.to_owned(), name.to_owned()), campaign.unwrap_or_default()))
    };
    rows.iter().map(decode).collect()
}

/// Returns the topic of the namespace's first campaign at or after a key.
fn next_topic(store: &dyn Read, namespace: &str, from: &[u8]) -> Result<Option<String>, StoreError> {
    first_row(store, from, &keys::campaign_range_end(&[namespace]), |key, _| {
        let [_, topic, _] = keys::campaign_fields(key).ok_or_else(|| corrupt_row_error("campaign"))?;
        Ok(topic.to_owned())
    })
}
