//! Checks that the recordings leave out no call.

use std::collections::BTreeSet;
use std::fs;

use prost_reflect::DescriptorPool;

use super::golden_file;

/// The unary calls that no recording has, by reason. A new call stays here until its release is recorded.
const NOT_RECORDED: &[(&str, &[&str])] = &[
    (
        "only nodes make these calls, and the upgrade tests cover them",
        &["WriteAudit", "FencePartition", "RunStep", "EraseGiftDataStep", "CheckSessions", "EraseGifts"],
    ),
    ("the recorded clusters have no further node", &["AddNode"]),
];

#[test]
fn every_unary_call_is_recorded_or_has_a_reason() {
    let files = fs::read_dir(golden_file("")).expect("golden files").map(|file| file.expect("a file").path());
    let files = files.filter(|path| path.extension().is_some_and(|extension| extension == "txt"));
    let text: String = files.map(|path| fs::read_to_string(path).expect("text")).collect();
    let requests: Vec<Vec<&str>> =
        text.lines().filter_map(|line| line.strip_prefix("> ")).map(|line| line.split(' ').collect()).collect();

    let pool = DescriptorPool::decode(proto::DESCRIPTORS).expect("made by the build");
    let mut missing = BTreeSet::new();
    for service in pool.services().filter(|service| service.full_name().starts_with("bosingak.")) {
        for method in service.methods().filter(|it| !it.is_client_streaming() && !it.is_server_streaming()) {
            let path = format!("{}/{}", service.full_name(), method.name());
            let declared = proto::calls::CALLS.iter().find(|call| call.path[1..] == path);
            let is_call = |words: &Vec<&str>| {
                words[0] == path || declared.is_some_and(|call| words[0] == call.verb && is_route(call.route, words[1]))
            };
            if !requests.iter().any(is_call) {
                missing.insert(method.name().to_owned());
            }
        }
    }
    let listed = NOT_RECORDED.iter().flat_map(|(_, calls)| *calls).map(|&call| call.to_owned()).collect();
    assert_eq!(missing, listed, "the calls that no recording has, and NOT_RECORDED");
}

fn is_route(route: &str, target: &str) -> bool {
    let path = target.split('?').next().unwrap_or_default();
    route.split('/').count() == path.split('/').count()
        && route.split('/').zip(path.split('/')).all(|(part, given)| part.starts_with('{') || part == given)
}
