//! Feature levels: how behaviour changes in a cluster that is upgraded one node at a time.
//!
//! Every replica must apply an entry identically, so apply may depend only on the log, never on the build. Each entry
//! carries a feature level ([`Entry::feature_level`](crate::command::Entry::feature_level)). The level in force in a
//! partition is the highest that it has applied, and changed behaviour depends on that level.
//!
//! A leader writes at a higher level only after every member has reported that its build supports it. From then on, an
//! older build halts at startup, at a snapshot or at an entry, instead of applying data that it does not understand.
//! Since the leader chooses the level, an option that holds it back would need no change of format.
//!
//! Only the previous release can be in one cluster with this one, so a leader never writes below
//! [`PREVIOUS_RELEASE_LEVEL`]. Apply keeps the behaviour of all lower levels, because the logs of older releases are
//! replayed. Each change is a named rule in the file `apply_rules.rs` of its crate.
//!
//! Levels are plain integers. Each constant is named for the release that introduced its level: [`LEVEL_0_4`] is 4.

mod apply_rules;

use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) use apply_rules::ApplyRule;

/// The level of release 0.1.0, which is the lowest.
pub const LEVEL_0_1: u32 = 1;
/// The level of release 0.2.0.
pub const LEVEL_0_2: u32 = 2;
/// The level of release 0.3.0.
pub const LEVEL_0_3: u32 = 3;
/// The level of release 0.4.0.
pub const LEVEL_0_4: u32 = 4;
/// The level of release 0.5.0.
pub const LEVEL_0_5: u32 = 5;
/// The level of release 0.6.0.
pub const LEVEL_0_6: u32 = 6;
/// The level of release 0.7.0.
pub const LEVEL_0_7: u32 = 7;
/// The level of release 0.8.0.
pub const LEVEL_0_8: u32 = 8;

/// The highest level of this release. A node uses [`max_supported_level`].
pub const FEATURE_LEVEL: u32 = LEVEL_0_8;

/// The previous release, which is the only one that a rolling upgrade can start from.
pub const RELEASE_PREVIOUS: &str = "0.7.0";

/// The level of [`RELEASE_PREVIOUS`]. Leaders never write below it, so an API handler may use the features of this
/// level or a lower one without a check.
pub const PREVIOUS_RELEASE_LEVEL: u32 = LEVEL_0_7;

/// A rule from the table of any crate.
pub trait LevelGated {
    /// Returns the lowest level at which the rule applies.
    fn first_level(self) -> u32;
}

/// Defines a crate's enum `ApplyRule`, from rules that are grouped by their first level. Also defines a test that
/// compares the released rules with the crate's `tests/released_apply_rules.txt`.
#[macro_export]
macro_rules! define_apply_rules {
    ($($level:ident { $($(#[$doc:meta])+ $rule:ident,)+ })+) => {
        /// A behaviour that a feature level has introduced. Entries of lower levels are applied without it.
        #[derive(Clone, Copy)]
        pub(crate) enum ApplyRule {
            $($($(#[$doc])+ $rule,)+)+
        }

        impl $crate::upgrade::LevelGated for ApplyRule {
            // Every caller names one rule, so inlining leaves a constant.
            #[inline(always)]
            fn first_level(self) -> u32 {
                match self {
                    $($(Self::$rule)|+ => $crate::upgrade::$level,)+
                }
            }
        }

        impl ApplyRule {
            /// Returns whether the rule is in force at a feature level.
            #[inline(always)]
            pub(crate) fn applies_at(self, level: u32) -> bool {
                level >= $crate::upgrade::LevelGated::first_level(self)
            }
        }

        #[cfg(test)]
        mod tests {
            use $crate::upgrade::{LevelGated, PREVIOUS_RELEASE_LEVEL};

            #[test]
            fn released_levels_keep_their_rules() {
                let released: Vec<String> = [$($((super::ApplyRule::$rule.first_level(), stringify!($rule)),)+)+]
                    .into_iter()
                    .filter(|(level, _)| *level <= PREVIOUS_RELEASE_LEVEL)
                    .map(|(level, name)| format!("{level} {name}"))
                    .collect();
                let recorded = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released_apply_rules.txt"));
                assert_eq!(released, Vec::from_iter(recorded.lines()), "old logs would be replayed differently");
            }
        }
    };
}

static ACTS_AS_NEXT_RELEASE: AtomicBool = AtomicBool::new(false);

/// Makes this process act as a fictitious next release, whose apply behaves differently. Tests of upgrades call it
/// before they start a node. It has no effect without the feature `next-level`.
pub fn act_as_next_release() {
    ACTS_AS_NEXT_RELEASE.store(true, Ordering::Relaxed);
}

/// Returns whether this process acts as the next release.
#[inline]
pub fn is_acting_as_next_release() -> bool {
    cfg!(feature = "next-level") && ACTS_AS_NEXT_RELEASE.load(Ordering::Relaxed)
}

/// Returns the highest level that this process can apply. It writes at this level once all members support it.
pub fn max_supported_level() -> u32 {
    FEATURE_LEVEL + u32::from(is_acting_as_next_release())
}

/// Returns the level at which a leader writes: the highest that its own build and all `others` support, but never below
/// the level in force.
///
/// `None` stands for a member that has not reported its level. It may run an older build, so the level then stays
/// unchanged.
pub fn level_to_write(level_in_force: u32, own_level: u32, others: impl IntoIterator<Item = Option<u32>>) -> u32 {
    let level_in_force = level_in_force.max(LEVEL_0_1);
    let common_level = others.into_iter().try_fold(own_level, |lowest, other| Some(lowest.min(other?)));
    common_level.map_or(level_in_force, |common_level| common_level.max(level_in_force))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if the level rises without waiting for a silent or older member, or if it ever falls.
    #[test]
    fn a_level_is_written_once_everybody_knows_it_and_never_taken_back() {
        assert_eq!(level_to_write(0, 1, []), 1);
        assert_eq!(level_to_write(1, 2, [Some(2), Some(2)]), 2);
        assert_eq!(level_to_write(1, 3, [Some(2), Some(4)]), 2);
        assert_eq!(level_to_write(1, 2, [Some(2), Some(1)]), 1);
        assert_eq!(level_to_write(1, 2, [Some(2), None]), 1);
        assert_eq!(level_to_write(2, 2, [Some(1), None]), 2);
    }
}
