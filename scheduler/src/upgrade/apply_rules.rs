//! The changes that each [feature level](crate::upgrade) makes for triggers and topics.

crate::define_apply_rules! {
    LEVEL_0_2 {
        /// `ClearCompleted` removes ended rows above a floor.
        ClearCompleted,
        /// The sweep may delete two expired ids for each command of an entry.
        SweepKeepsPaceWithCommands,
        /// The sweep deletes the fire records between long-waiting triggers.
        PruneFireRecords,
        /// A request id need not be a UUIDv7, and a remembered request expires with its deduplication window.
        RequestIdsWithoutTime,
        /// A trigger remembers 32 requests instead of 4. One caller's fast clock makes no other request too old.
        RememberMoreRequests,
        /// A namespace has at most 1,024 topics, and the numbers of empty topics are reused.
        TopicLimitAndReuse,
        /// `SetNamespace` stores the pause, the quotas and the hash of the payload key of a namespace.
        NamespaceSettings,
        /// `Skip` exists.
        SkipToDeadLetters,
        /// A topic stores the reason for its pause, and its lateness target.
        PauseReasonAndLatenessTarget,
        /// The topic of series timers has a retention of 1 s.
        ShortSeriesTimerRetention,
        /// `Schedule` follows its `if_exists`.
        IfExists,
        /// A trigger stores its `traceparent`.
        Traceparent,
        /// `Transact` exists.
        Transact,
        /// The limit of 64 KiB applies to the plaintext, so an encrypted payload may exceed it by 57 bytes.
        LimitPlaintextSize,
    }

    LEVEL_0_3 {
        /// `Abort` and `RetryNow` exist.
        AbortAndRetryNow,
        /// A `Retry` may be a snooze, which uses no attempt.
        Snooze,
        /// A topic stores a maximum run time.
        MaxRunTime,
        /// A trigger counts its expired leases.
        CountExpiredLeases,
        /// A requeued dead letter is delivered with its former idempotency key.
        RequeueKeepsIdempotencyKey,
        /// `SetShare` exists, and `SetTopic` stores and adapts the partition's share of the topic's limits.
        LimitShares,
        /// `CompleteRun` carries the ids of its triggers.
        RunsCarryIds,
        /// With RESTART, the id of an ended trigger can be scheduled again.
        Restart,
    }

    LEVEL_0_4 {
        /// `SetPause` exists. `SetTopic` and `SetNamespace` keep a stored pause or resume whose stamp is higher.
        StampedPauses,
        /// Retries of high and low priority have their own lanes.
        RetryLanesByPriority,
        /// A `Retry` may have a minimum delay or none, and records that no attempt had an effect.
        RetryHints,
        /// `RetryNow` makes a row due at once, instead of in the next millisecond.
        RetryInSameMillisecond,
        /// `DeleteTopic` exists, and the sweep deletes empty topics when there are many. A deleted topic keeps its row,
        /// version and ended triggers, and counts against no limit. Its number is reused after their retention.
        DeleteTopics,
        /// A partition has 16,384 shared topics, and a reserve of 32 for each of 4,096 namespaces.
        TopicReserves,
        /// `SetTopic` and `SetPause` create a topic until its namespace has 4,096, even in a full partition.
        RelaxedTopicLimitForSettings,
        /// A topic records a lease that is lowered, so that a new leader gives running work the longer one.
        RememberFormerLeases,
        /// An entry that erases data records its index and time. So does a partition's first entry at this level.
        RecordErasures,
        /// `Complete` stores an output.
        Outputs,
        /// Dependencies, parents, concurrency keys, blocked lanes and `CloseChildren` exist.
        TriggerLinks,
        /// Triggers with the label `campaign` are marked in their rows, and counted.
        CountCampaigns,
    }

    LEVEL_0_5 {
        /// A replaced trigger is linked to the triggers that have the ids of its parent and dependencies now.
        RelinkReplacement,
        /// Results are passed on before a `Schedule` with links or RESTART.
        UpdateDependentsBeforeSchedule,
        /// A requeued dead letter keeps its position in its concurrency key, even if that is not strict.
        RequeueKeepsQueuePosition,
        /// A restarted dead letter keeps its slot in a strict concurrency key.
        RestartKeepsStrictSlot,
        /// A shift moves the position in a strict concurrency key by its own distance.
        ShiftMovesStrictPosition,
        /// Children and parents end individually, and their history rows link them.
        HistoryLinksChildren,
        /// The maximum backoff of a topic does not shorten a trigger's own initial backoff.
        KeepOwnInitialBackoff,
    }

    LEVEL_0_6 {
        /// The successes in a `CompleteRun` may have business commands.
        RunsCarryBusinessCommands,
        /// A business can redact the row of a completed trigger whose retention ends before the floor passes it.
        RedactPastRetention,
        /// A trigger lists its failures, and keeps the content that its topic's `history` selects after its end.
        KeepHistory,
    }

    LEVEL_0_7 {
        /// A requeued or restarted dead letter keeps its slot in a strict key when it is moved or replaced.
        MoveKeepsStrictSlot,
        /// A trigger's list of failures has whole errors, instead of their first 1,024 bytes.
        KeepWholeErrors,
        /// Receipts and failures keep the time of their delivery, and a failure that of its requeue.
        KeepAttemptTimes,
    }

    LEVEL_0_8 {
        /// The domain is notified when the work of a series changes.
        ReportSeriesWork,
        /// A topic records when the triggers expire that ended under its former settings, and a gap in its history
        /// lasts until then.
        RememberFormerRetention,
        /// A topic stores a default deadline, and who has set its retry policy.
        TopicDeadlineAndRetryOrigin,
        /// The default policy has 36 attempts and a backoff of up to an hour. A partition's first entry at this level
        /// gives it to the topics that were never configured, or are deleted.
        RetryForADay,
        /// The fifth expired lease makes a dead letter, unless the trigger has its own limit of attempts.
        LimitExpiredLeases,
        /// A handler may ask for a delay of 30 days, instead of one day.
        LongHandlerDelays,
        /// REPLACE and RESTART may require a generation.
        ReplaceExpectsGeneration,
        /// A trigger's list of failures stores each error once.
        StoreRepeatedErrorsOnce,
        /// A deadline counts from the requested due time, and binds every attempt and every bulk requeue. A topic may
        /// have a default. A trigger that only waited too long is aborted.
        Deadlines,
        /// A trigger that fails gives up its slot in a key with several slots, and its retry needs one again.
        RetryNeedsSlot,
        /// A plain Schedule is rejected if its id's trigger was stopped, or has fired and a future time is asked for.
        RejectScheduleWithoutRun,
        /// KEEP cannot name another topic than a caller's trigger has. REPLACE and RESTART cannot until it has ended.
        IdKeepsTopic,
        /// A new parent has an index of its pending children, and stops them when it is cancelled or aborted.
        StopDescendants,
        /// RESTART aborts a trigger that waits for a retry.
        RestartAbortsWaitingRetry,
        /// The PostponeRetry command exists.
        PostponeRetry,
        /// A trigger that replaces a failing one inherits its failures.
        InheritFailures,
    }
}
