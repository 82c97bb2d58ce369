//! Decides in which of a partition's queues a command waits.

use scheduler::command::CommandKind;
use scheduler::record::ALERT_TOPIC;

/// The party whose turn a group of commands waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TurnOwner<'a> {
    Namespace(&'a str),
    /// The server's alerts in this namespace. They wait in its queue, but do not shorten the turns of others.
    Alerts(&'a str),
    /// Pauses, settings, audit entries and canaries. Their turn comes first.
    Operators,
    /// A command that overtakes no other, whatever their owners.
    Barrier,
}

impl<'a> TurnOwner<'a> {
    /// Returns the owner of a command. For one of the dispatcher, use [`crate::driver::Driver::owner_of`].
    pub fn of_command(command: &'a CommandKind) -> TurnOwner<'a> {
        match command {
            // Each of these can pause or resume, so they must keep their order among themselves.
            CommandKind::SetPause(_)
            | CommandKind::SetNamespace(_)
            | CommandKind::SetTopic(_)
            | CommandKind::DeleteTopic(_) => TurnOwner::Operators,
            CommandKind::Schedule(schedule) => TurnOwner::of_topic(&schedule.namespace, &schedule.topic),
            _ => command.namespace().map_or(TurnOwner::Operators, TurnOwner::Namespace),
        }
    }

    /// Returns the owner of the commands about the triggers of a topic.
    pub(crate) fn of_topic(namespace: &'a str, topic: &str) -> TurnOwner<'a> {
        if topic == ALERT_TOPIC { TurnOwner::Alerts(namespace) } else { TurnOwner::Namespace(namespace) }
    }

    /// Returns the namespace in whose queue the commands wait.
    pub fn namespace(self) -> Option<&'a str> {
        match self {
            TurnOwner::Namespace(namespace) | TurnOwner::Alerts(namespace) => Some(namespace),
            TurnOwner::Operators | TurnOwner::Barrier => None,
        }
    }
}
