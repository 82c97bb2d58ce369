//! The requests that the nodes of the previous release sent each other outside Raft. During a rolling upgrade, this
//! build must understand them and return every field of their responses.
//!
//! `../golden/peers.py` records them. A line has the kind, the receiving node, a name, the request and the response.

use std::collections::BTreeMap;
use std::fs;

use bytes::Bytes;
use golden::{hex, unhex};
use prost::encoding::{WireType, decode_key, decode_varint};

use super::caller::Caller;
use super::golden_file;
use super::recordings::RELEASE_7;
use crate::support::{PATIENCE, until, within};

/// Requests whose responses depend on the build or the process: the feature level, log indexes, warnings, the schedule
/// of scrubs, connected executors, measured fitness and measured usage. They must be answered, with any content.
const ANY_RESPONSE: &[&str] =
    &["l", "a", "watch.keep", "h", "scrub.report", "status.executors", "f", "namespaces.resources"];
/// The fields of other responses that depend on the machine or on timing, as paths of field numbers.
const UNSTABLE_FIELDS: &[(&str, &[&[u32]])] = &[
    // The lag and the term of a replica, the free disk space, the sizes of the replicas, and the recent usage.
    ("s", &[&[2, 4], &[2, 6], &[76], &[77], &[100, 1]]),
    // Whether the leader is new. Also the attempts and the maximum backoff of a topic, whose defaults depend on the
    // feature level: these nodes raise it, unlike those in a rolling upgrade.
    ("verdict.part", &[&[1, 2], &[1, 1, 3, 3, 1], &[1, 1, 3, 3, 3]]),
    // The random cursor, and the topics, which `has_same_topics` compares.
    (CHANGES_QUERY, &[&[1, 1], &[1, 3]]),
];
/// The query whose response lists the readiness of topics in random order.
const CHANGES_QUERY: &str = "work.changes";
/// The field of a query that holds its timeout in milliseconds.
const TIMEOUT_FIELD: u32 = 4;

#[tokio::test(flavor = "multi_thread")]
async fn the_nodes_of_release_7_get_the_same_responses() {
    let dir = RELEASE_7.unpacked();
    let mut caller = Caller::start(RELEASE_7.setup(dir.path())).await;
    // A background task copies the stored errors of providers into the health report.
    caller.ask("until FINDING_KIND_FAILING_PROVIDER GET /v1/namespaces/providers/verdict").await;
    let nodes = caller.nodes;
    let pinned = &nodes.servers[0].node().partitions()[0];
    until(async || pinned.is_leader().then_some(())).await;
    let text = fs::read_to_string(golden_file(&format!("peers.{}.txt", RELEASE_7.number))).expect("a golden file");
    let mut wrong = Vec::new();
    for line in text.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let [kind, to, name, request, response] = words[..] else { panic!("{line}") };
        let to: u64 = to.parse().expect("a node");
        let [mut request, response] = [request, response].map(|it| unhex(it.trim_start_matches("0x")).expect("bytes"));
        let mut others = nodes.servers.iter().map(|server| server.node().raft());
        let from = others.find(|raft| raft.id() != to).expect("another node");
        let today = match kind {
            "query" => {
                // The recorded timeout can be too short for a busy machine. The last value of a field counts.
                prost::encoding::uint32::encode(TIMEOUT_FIELD, &(PATIENCE.as_millis() as u32), &mut request);
                within(from.query(to, request.into())).await
            }
            _ => from.call(to, request.into(), PATIENCE).await,
        };
        let today: Bytes = today.unwrap_or_else(|error| panic!("{line}: {error}"));
        let unstable = UNSTABLE_FIELDS.iter().find(|(of, _)| *of == name).map_or(&[][..], |(_, paths)| paths);
        let is_same =
            contains(&today, &response, unstable) && (name != CHANGES_QUERY || has_same_topics(&today, &response));
        if !ANY_RESPONSE.contains(&name) && !is_same {
            wrong.push(format!("{line}\n    today: {}", hex(&today).replace('\n', "")));
        }
    }
    assert!(wrong.is_empty(), "nodes of the release rely on other responses:\n{}", wrong.join("\n"));
    nodes.stop().await;
}

/// Returns whether `today` equals `kept`, apart from the `unstable` protobuf fields and those that were added at any
/// depth.
fn contains(today: &[u8], kept: &[u8], unstable: &[&[u32]]) -> bool {
    if today == kept {
        return true;
    }
    let Some((today, kept)) = fields(today).zip(fields(kept)) else { return false };
    let has_field = |number: &u32| {
        let inner: Vec<&[u32]> = unstable.iter().filter_map(|path| path.strip_prefix(&[*number])).collect();
        if inner.iter().any(|path| path.is_empty()) {
            return true;
        }
        let Some(values) = today.get(number).filter(|values| values.len() == kept[number].len()) else { return false };
        values.iter().zip(&kept[number]).all(|pair| match pair {
            ((WireType::LengthDelimited, today), (WireType::LengthDelimited, kept)) => contains(today, kept, &inner),
            (today, kept) => today == kept,
        })
    };
    // An empty response is a default value, and not a message that has gained fields.
    !kept.is_empty() && kept.keys().all(has_field)
}

/// Returns whether two responses to [`CHANGES_QUERY`] have the same topics in any order, apart from added fields.
fn has_same_topics(today: &[u8], kept: &[u8]) -> bool {
    let topics = |response| fields(fields(response)?.get(&1)?[0].1)?.remove(&3);
    let Some((today, kept)) = topics(today).zip(topics(kept)) else { return false };
    today.len() == kept.len() && kept.iter().all(|(_, kept)| today.iter().any(|(_, today)| contains(today, kept, &[])))
}

/// The values of a message, by field number.
type Fields<'a> = BTreeMap<u32, Vec<(WireType, &'a [u8])>>;

/// Returns `None` if the bytes are not a message.
fn fields(mut rest: &[u8]) -> Option<Fields<'_>> {
    let mut fields = Fields::new();
    while !rest.is_empty() {
        let (number, kind) = decode_key(&mut rest).ok()?;
        let length = match kind {
            WireType::Varint => rest.iter().position(|byte| *byte < 0x80)? + 1,
            WireType::SixtyFourBit => 8,
            WireType::ThirtyTwoBit => 4,
            WireType::LengthDelimited => usize::try_from(decode_varint(&mut rest).ok()?).ok()?,
            WireType::StartGroup | WireType::EndGroup => return None,
        };
        fields.entry(number).or_default().push((kind, rest.split_off(..length)?));
    }
    Some(fields)
}

#[test]
fn a_response_may_only_gain_fields() {
    // Field 1 is a message with the number 7 in its field 1.
    let kept = [0x0a, 2, 0x08, 7];
    assert!(contains(&[0x0a, 4, 0x08, 7, 0x10, 1, 0x10, 1], &kept, &[]));
    assert!(contains(&[0x0a, 2, 0x08, 8], &kept, &[&[1, 1]]) && !contains(&[0x0a, 2, 0x08, 8], &kept, &[&[1, 2]]));
    for changed in
        [&[0x0a, 2, 0x08, 8][..], &[0x0a, 2, 0x10, 7], &[0x12, 2, 0x08, 7], &[0x0a, 2, 0x08, 7, 0x0a, 0], &[]]
    {
        assert!(!contains(changed, &kept, &[]), "{changed:?}");
    }
}
