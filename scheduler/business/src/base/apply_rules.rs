//! The changes that each [feature level](scheduler::upgrade) makes for series, debounce and the audit log.
//!
//! A whole new business needs no rule, because it has `Business::FEATURE_LEVEL`.

scheduler::define_apply_rules! {
    LEVEL_0_2 {
        /// A stored text may have four code points per character of its limit.
        KeepMultiCodePointTexts,
    }

    LEVEL_0_3 {
        /// The id of a series or a debounced call may have any printable ASCII character but spaces and braces.
        PrintableTagIds,
        /// A debounce round waits for the previous one.
        DebounceAwaitsPreviousRound,
        /// A series that keeps skipping is marked.
        CountConsecutiveSkips,
        /// A series keeps its progress if only its days off change.
        NewDaysOffKeepDates,
        /// A series can be run manually.
        RunSeriesNow,
    }

    LEVEL_0_4 {
        /// An audit entry that is stored late keeps the time of its call, and is stored once.
        LateAuditEntries,
    }

    LEVEL_0_6 {
        /// A series remembers the durations of its last completed runs.
        RememberRunDurations,
        /// The audit entries of a sign-out and of a changed API key revoke sign-ins to the console.
        RevokeSignIns,
    }

    LEVEL_0_7 {
        /// A series can be created only if it is new, and deleted only if it has a given version.
        ConditionalSeriesChanges,
    }

    LEVEL_0_8 {
        /// The leader decides which dates and exclusions a series keeps when its rule changes.
        EditsKeepPeriods,
        /// A series can be created in the paused state.
        CreateSeriesPaused,
        /// A debounce round aborts the previous one if that waits for a retry.
        DebounceAbortsWaitingRetry,
        /// A series' overlap policy concerns only work that an executor holds, and its policy for missed dates every
        /// other delay. A dropped date of a daily or rarer series becomes a dead letter.
        MissedCoversEveryDelay,
    }
}
