//! The plan of `apply`: a step for each object, with its differences and its calls.

use proto::series::v1::{
    DeleteSeriesRequest, PutCalendarRequest, PutSeriesRequest, Run, RunChange, UpdateCalendarRequest,
};
use proto::v1::{SetTopicTargetRequest, UpdateNamespaceRequest, UpdateTopicRequest};

use super::difference::Difference;

pub struct Plan {
    pub cluster: String,
    pub namespace: String,
    /// Quotas, topics, calendars, series, and then the deletions.
    pub steps: Vec<Step>,
}

impl Plan {
    pub fn change_count(&self) -> usize {
        self.steps.iter().filter(|step| step.is_change()).count()
    }

    pub fn count(&self, action: Action) -> usize {
        self.steps.iter().filter(|step| step.action == action).count()
    }

    /// Returns whether the namespace already matches the file.
    pub fn is_match(&self) -> bool {
        self.change_count() == 0 && self.count(Action::Unlisted) == 0
    }
}

/// The part of a plan that concerns one object.
pub struct Step {
    pub action: Action,
    pub kind: ObjectKind,
    pub name: String,
    pub differences: Vec<Difference>,
    pub runs: RunEffects,
    pub warnings: Vec<String>,
    pub calls: Vec<Call>,
}

impl Step {
    pub fn new(action: Action, kind: ObjectKind, name: &str, differences: Vec<Difference>, calls: Vec<Call>) -> Step {
        Step { action, kind, name: name.to_owned(), differences, runs: RunEffects::default(), warnings: vec![], calls }
    }

    /// Returns the object, as in `series payroll`.
    pub fn subject(&self) -> String {
        format!("{} {}", self.kind.name(), self.name)
    }

    pub fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Returns whether the step changes how its object behaves.
    pub fn is_change(&self) -> bool {
        self.has_calls() && self.action != Action::Keep
    }
}

#[derive(Clone, Copy, PartialEq)]
pub enum Action {
    Create,
    Change,
    Delete,
    /// The object keeps its settings. A calendar changes the runs of the series, or the topic records another source
    /// of its retry policy.
    Keep,
    /// The series is not stored, because the last date of its rule has passed.
    Skip,
    /// The series has the file's owner, but the file does not list it. Only --prune deletes it.
    Unlisted,
}

impl Action {
    pub fn name(self) -> &'static str {
        match self {
            Action::Create => "create",
            Action::Change => "change",
            Action::Delete => "delete",
            Action::Keep => "keep",
            Action::Skip => "skip",
            Action::Unlisted => "unlisted",
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
pub enum ObjectKind {
    Quotas,
    Topic,
    Calendar,
    Series,
}

impl ObjectKind {
    pub fn name(self) -> &'static str {
        match self {
            ObjectKind::Quotas => "quotas",
            ObjectKind::Topic => "topic",
            ObjectKind::Calendar => "calendar",
            ObjectKind::Series => "series",
        }
    }
}

/// The effects of a plan on the runs of a series.
#[derive(Default)]
pub struct RunEffects {
    pub first_changes: Vec<RunChange>,
    pub change_count: u32,
    pub starts_at_once: Option<Run>,
    /// The changes of a paused series are those that it has once it is resumed.
    pub is_paused: bool,
}

impl RunEffects {
    pub fn is_empty(&self) -> bool {
        self.change_count == 0 && self.starts_at_once.is_none()
    }
}

#[derive(Clone)]
pub enum Call {
    UpdateNamespace(UpdateNamespaceRequest),
    UpdateTopic(UpdateTopicRequest),
    SetTopicTarget(SetTopicTargetRequest),
    PutCalendar(PutCalendarRequest),
    UpdateCalendar(UpdateCalendarRequest),
    PutSeries { request: Box<PutSeriesRequest>, keeps_payload: bool },
    DeleteSeries(DeleteSeriesRequest),
}
