//! The model's commands about whole lanes and topics.

use std::collections::BTreeMap;

use scheduler::command::*;
use scheduler::lane::{Class, Generation, Position};
use scheduler::reply::{Refusal, Reply, TriggerStatus};

use super::{Answer, Model, State, Trigger, default_settings, invalid, ms};

impl Model {
    /// Returns the ids of a lane's rows that have not ended, by position.
    pub fn rows(&self, topic: usize, class: Class) -> BTreeMap<Position, String> {
        let here = |trigger: &Trigger| {
            trigger.topic == topic && trigger.place.0 == class && !matches!(trigger.state, State::Ended { .. })
        };
        self.ids
            .iter()
            .filter(|(_, trigger)| here(trigger))
            .map(|(id, trigger)| (trigger.place.1, id.clone()))
            .collect()
    }

    pub(super) fn lane(&self, number: u32) -> Result<(usize, Class), Refusal> {
        let class = *Class::ALL.get((number & 7) as usize).ok_or(invalid())?;
        let topic = (number >> 3) as usize;
        if topic < self.topics.len() && class != Class::Blocked { Ok((topic, class)) } else { Err(invalid()) }
    }

    pub(super) fn complete_run(&mut self, command: &CompleteRun) -> Answer {
        let (topic, class) = self.lane(command.lane)?;
        if !class.is_first_attempt() || command.due_deltas.is_empty() {
            return Err(invalid());
        }
        let (mut due, mut generation, mut rejected) = (0, 0i64, Vec::new());
        for (item, (due_delta, generation_delta)) in
            command.due_deltas.iter().zip(&command.generation_deltas).enumerate()
        {
            due += due_delta;
            generation += generation_delta;
            let position = Position { due: ms(due), generation: Generation::from_number(generation as u64) };
            let rows = self.rows(topic, class);
            let trigger = rows.get(&position).map(|id| (id.clone(), self.ids[id].clone()));
            match trigger {
                Some((id, trigger)) if matches!(trigger.state, State::Fired(_)) => {
                    let first = command.first_fencing_token.unwrap();
                    let token = Some(FencingToken { counter: first.counter + item as u64, ..first });
                    let report = DeliveryRef {
                        fencing_token: token,
                        attempt: 1,
                        executor: command.executors[0].clone(),
                        ..DeliveryRef::default()
                    };
                    self.end(&id, trigger, TriggerStatus::Completed, Some(&report))?;
                }
                _ => rejected.push(position),
            }
        }
        Ok(Reply::RunDecided { rejected })
    }

    pub(super) fn raise_floor(&mut self, command: &RaiseFloor, generation: Generation) -> Answer {
        let (topic, class) = self.lane(command.lane)?;
        let floor = Position { due: ms(command.due), generation: Generation::from_number(command.generation) };
        let here = Position { due: ms(self.now), generation };
        if class == Class::Dead {
            return Err(invalid());
        }
        if floor > self.topics[topic].1.floors[class as usize] {
            if floor > here || self.rows(topic, class).range(..floor).next().is_some() {
                return Err(invalid());
            }
            self.topics[topic].1.floors[class as usize] = floor;
        }
        Ok(Reply::Done)
    }

    pub(super) fn release(&mut self, command: &Release, generation: Generation) -> Answer {
        let (number, class) = self.lane(command.lane)?;
        let topic = &mut self.topics[number].1;
        if class == Class::Dead
            || topic.settings.rate_milli_per_second == 0
            || topic.settings.paused
            || command.due > self.now
        {
            return Err(invalid());
        }
        let asked = Position { due: ms(command.due), generation: Generation::from_number(command.generation) };
        let released = &mut topic.released[class as usize];
        *released = asked.min(Position { due: ms(self.now), generation }).max(*released);
        Ok(Reply::Done)
    }

    pub(super) fn delete_topic(&mut self, command: &DeleteTopic) -> Answer {
        let Some(number) = self.topics.iter().position(|(own, _)| *own == command.topic) else {
            return Ok(Reply::Done);
        };
        let is_unused = Class::ALL.into_iter().all(|class| self.rows(number, class).is_empty());
        let topic = &mut self.topics[number].1;
        if topic.version > 0 && command.version <= topic.version {
            return Err(Refusal::StaleTopicVersion { given: command.version, found: topic.version });
        }
        (topic.settings, topic.version, topic.deleted) = (default_settings(), command.version, is_unused);
        Ok(Reply::Done)
    }

    pub(super) fn set_topic(&mut self, command: &SetTopic, generation: Generation) -> Answer {
        let here = Position { due: ms(self.now), generation };
        let found = self.topics.iter().find(|(own, _)| *own == command.topic).map_or(0, |(_, topic)| topic.version);
        if command.version < found {
            return Err(Refusal::StaleTopicVersion { given: command.version, found });
        }
        if command.version > found {
            let number = self.topic(&command.topic);
            let topic = &mut self.topics[number].1;
            let held = topic.held();
            topic.settings = command.settings.clone().unwrap();
            topic.version = command.version;
            if !held {
                topic.released = [here; Class::COUNT];
            }
        }
        Ok(Reply::Done)
    }
}
