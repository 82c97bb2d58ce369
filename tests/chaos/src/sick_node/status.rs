//! Extracts from a status the nodes and links that it blames.

use std::fmt;

use proto::admin::v1::{Alarm, AlarmKind, StatusResponse};

/// A node, or the link between two nodes with the lower id first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    Node(u8),
    Link(u8, u8),
}

impl Subject {
    pub fn link(one: u8, other: u8) -> Subject {
        Subject::Link(one.min(other), one.max(other))
    }

    /// Returns whether this is the node, or one of its links.
    pub fn involves(self, node: u8) -> bool {
        match self {
            Subject::Node(only) => only == node,
            Subject::Link(lower, higher) => lower == node || higher == node,
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Node(node) => write!(f, "node {node}"),
            Subject::Link(lower, higher) => write!(f, "the link between nodes {lower} and {higher}"),
        }
    }
}

/// The claim of one alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blame {
    /// The subject is at fault.
    Names(Subject),
    /// This node did not respond to some other node, so the fault is its own or that of one of its links.
    Suspects(u8),
}

impl Blame {
    /// Returns `None` for an alarm that describes only a consequence, such as a missing leader.
    pub fn of_alarm(alarm: &Alarm) -> Option<Blame> {
        use AlarmKind::*;
        let node = alarm.node as u8;
        Some(match alarm.kind() {
            UnfitNetwork | UnfitCutOff | UnfitDisk | UnfitClock => Blame::Names(Subject::Node(node)),
            Unreachable if alarm.other_node == 0 => Blame::Names(Subject::Node(node)),
            Unreachable | BadLink | CannotReach | CannotForward | ForwardingDenied => {
                Blame::Names(Subject::link(node, alarm.other_node as u8))
            }
            Silent | NoReport => Blame::Suspects(node),
            _ => return None,
        })
    }

    /// Returns whether the claim is true if only `culprit` is at fault.
    pub fn fits(self, culprit: Subject) -> bool {
        match (self, culprit) {
            (Blame::Names(subject), Subject::Node(node)) => subject.involves(node),
            (Blame::Names(subject), Subject::Link(..)) => subject == culprit,
            (Blame::Suspects(node), _) => culprit.involves(node),
        }
    }
}

/// Returns the claims of the alarms and of the list of nodes, each with its text.
pub fn blames(status: &StatusResponse) -> impl Iterator<Item = (Blame, String)> {
    let alarms = status.alarm_details.iter().filter_map(|alarm| Some((Blame::of_alarm(alarm)?, alarm.text.clone())));
    let unfit = status.nodes.iter().filter(|node| !node.unfit.is_empty()).map(|node| {
        (Blame::Names(Subject::Node(node.node as u8)), format!("node {} is listed as unfit: {}", node.node, node.unfit))
    });
    alarms.chain(unfit)
}
