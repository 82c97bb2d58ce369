//! Background faults, which start before the main fault and end after it is healed. Real faults seldom come alone.

use std::fmt;
use std::time::Duration;

use harness::Result;
use rand::RngExt;
use rand::rngs::StdRng;

use crate::faults::Fault;
use crate::nemesis::World;
use crate::switch::Line;

/// A background fault. No node needs a restart to recover from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Beside {
    /// All links between members delay and lose packets.
    BadWeather,
    /// An executor has died while it held deliveries.
    NoExecutor,
    /// One member's wall clock is off by up to two minutes.
    WrongClock,
}

impl Beside {
    /// Picks a random background fault, or sometimes none. It is never of the same kind as `fault`, and never a wrong
    /// clock unless `clocks` is true.
    #[must_use]
    pub fn draw(fault: Fault, clocks: bool, dice: &mut StdRng) -> Option<Beside> {
        let drawn = match dice.random_range(0..4) {
            0 => Beside::BadWeather,
            1 => Beside::NoExecutor,
            2 => Beside::WrongClock,
            _ => return None,
        };
        let same = match drawn {
            Beside::BadWeather => fault == Fault::BadNetwork,
            Beside::NoExecutor => fault == Fault::KillExecutor,
            Beside::WrongClock => match fault {
                // A majority of the clocks must stay correct.
                Fault::ClockStep | Fault::WipeDisks | Fault::LosePartitionZero => true,
                // The alarm about the clock would hide a missing alarm about the fault.
                Fault::BlockClientPort | Fault::FollowerBehind => true,
                _ => !clocks,
            },
        };
        (!same).then_some(drawn)
    }

    /// Returns the name used in the result table.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Beside::BadWeather => "over bad lines",
            Beside::NoExecutor => "an executor gone",
            Beside::WrongClock => "a clock wrong",
        }
    }
}

impl fmt::Display for Beside {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl World {
    /// Starts a background fault.
    pub fn begin(&mut self, beside: Beside) -> Result<()> {
        match beside {
            Beside::BadWeather => {
                let line = Line {
                    delay: Duration::from_millis(self.dice.random_range(1..10)),
                    jitter: Duration::from_millis(self.dice.random_range(0..10)),
                    loss_per_mille: self.dice.random_range(1..20),
                    ..Line::default()
                };
                self.set_weather(line);
            }
            Beside::NoExecutor => self.workload.kill_executor(),
            Beside::WrongClock => {
                let node = self.anyone();
                let seconds = wrong_by(node, &mut self.dice);
                if let Some(clock) = self.clocks.get(usize::from(node) - 1) {
                    clock.set(seconds)?;
                }
            }
        }
        Ok(())
    }

    /// Ends a background fault.
    pub async fn end(&mut self, beside: Beside) -> Result<()> {
        match beside {
            Beside::BadWeather => self.set_weather(Line::default()),
            Beside::NoExecutor => self.workload.start_executor().await?,
            Beside::WrongClock => self.clocks.iter().try_for_each(|clock| clock.set(0))?,
        }
        Ok(())
    }

    fn set_weather(&self, line: Line) {
        for &from in &self.members {
            self.others(from).into_iter().for_each(|to| self.network.switch().set_weather(from, to, line));
        }
    }
}

/// Returns a random error for a member's clock, in seconds. It is so large that no leader accepts it, however long the
/// leader is cut off.
///
/// No two members ever get the same error. The readings of the previous wrong clock stay valid for two more seconds,
/// and two clocks that agree are a majority.
fn wrong_by(node: u8, dice: &mut StdRng) -> i64 {
    let far = 20 + 13 * (i64::from(node) - 1) + dice.random_range(0..12);
    if dice.random_bool(0.5) { far } else { -far }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::SeedableRng;

    use super::*;

    /// Fails if two clocks can have the same error. A leader would then trust them, and triggers would fire early.
    #[test]
    fn no_two_clocks_are_wrong_alike() {
        let mut dice = StdRng::seed_from_u64(1);
        let [one, two, three] =
            [1, 2, 3].map(|node| (0..500).map(|_| wrong_by(node, &mut dice)).collect::<BTreeSet<i64>>());
        assert!(one.is_disjoint(&two) && two.is_disjoint(&three) && three.is_disjoint(&one));
        assert!(one.iter().chain(&two).chain(&three).all(|off| (20..60).contains(&off.abs())));
    }
}
