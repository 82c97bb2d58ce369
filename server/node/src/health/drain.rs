//! The check that a node can be stopped.

use super::report::Survey;
use crate::cluster::partition_list;

/// Returns the reason why `node` must not be drained and stopped now. `voters` has the voters of each partition.
pub fn objection(node: u64, voters: &[(u32, Vec<u64>)], survey: &Survey) -> Option<String> {
    let can_vote = |voter: u64, partition: u32| match survey.get(&voter) {
        Some(Ok(report)) => report.replica(partition).is_some_and(|replica| replica.votes),
        _ => false,
    };
    let (mut lost, mut absent) = (Vec::new(), Vec::new());
    for (partition, voters) in voters.iter().filter(|(_, voters)| voters.contains(&node)) {
        let others = voters.iter().copied().filter(|voter| *voter != node);
        let (able, unable): (Vec<u64>, Vec<u64>) = others.partition(|voter| can_vote(*voter, *partition));
        if able.len() * 2 <= voters.len() {
            lost.push(*partition);
            absent.extend(unable);
        }
    }
    if !lost.is_empty() {
        let cause = match absent.first() {
            Some(other) => format!("node {other} cannot vote; repair it first"),
            None => "there are too few other voters".to_owned(),
        };
        return Some(format!("stopping node {node} would lose the majority of {}: {cause}", partition_list(&lost)));
    }
    let mut others = survey.iter().filter(|(other, _)| **other != node).peekable();
    let first = *others.peek()?.0;
    others
        .all(|(_, report)| report.as_ref().is_ok_and(|report| report.drained))
        .then(|| format!("all other nodes are drained; run `bosingak cluster undrain {first}` first"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::report::{Missing, Replica, Report};

    fn report(votes: bool, drained: bool) -> Report {
        Report { replicas: vec![Replica { votes, ..Replica::default() }], drained, ..Report::default() }
    }

    #[test]
    fn a_drain_needs_a_majority_without_the_node() {
        let objection_with = |third| {
            let survey = Survey::from([(1, Ok(report(true, false))), (2, Ok(report(true, true))), (3, third)]);
            objection(1, &[(0, vec![1, 2, 3])], &survey)
        };
        assert_eq!(objection_with(Ok(report(true, false))), None);
        for third in [Ok(report(false, false)), Err(Missing::Unreachable), Err(Missing::NoAnswer("slow".into()))] {
            let expected =
                "stopping node 1 would lose the majority of partition 0: node 3 cannot vote; repair it first";
            assert_eq!(objection_with(third).unwrap(), expected);
        }
        assert!(objection_with(Ok(report(true, true))).unwrap().starts_with("all other nodes are drained"));
        let alone = Survey::from([(1, Ok(report(true, false)))]);
        assert!(objection(1, &[(0, vec![1])], &alone).unwrap().ends_with("too few other voters"));
    }
}
