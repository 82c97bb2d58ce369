package io.bosingak.model;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.error.PayloadException;
import io.bosingak.json.JsonName;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/**
 * The current state of a trigger. Its payload and labels are empty once it has ended, except in a dead letter. A call
 * with history returns those that its topic keeps.
 *
 * @param delivered a worker holds the trigger now
 * @param unreadable the payload is empty, because it is encrypted with a key that the node lacks
 * @param failures the number of failed attempts, which is 0 before the first failure
 * @param retryAt the time of the next attempt, after a failure or a snooze
 * @param requestedDue the due time of the request, if that was in the past or links have delayed the trigger
 * @param parent the id of its parent, or an empty string
 * @param children set if it is a parent
 * @param output the output of a completed trigger, which is empty if its handler set none
 * @param progress the latest progress of the running attempt
 * @param blocked set while its links keep it from firing
 * @param childCounts set for a parent, until it ends
 * @param dependencies the results of its dependencies so far, in the order of {@code dependsOn}
 * @param blocksOthers it is a dead letter for which other triggers wait
 * @param history set only if the call asks for it
 */
public record Trigger(
        String namespace,
        String id,
        String topic,
        State state,
        boolean delivered,
        long generation,
        Instant due,
        Instant created,
        byte[] payload,
        boolean unreadable,
        Map<String, String> labels,
        String shardKey,
        Priority priority,
        @JsonName("attempt") int failures,
        String lastError,
        @Nullable Instant retryAt,
        String traceparent,
        @Nullable Receipt receipt,
        @Nullable Instant requestedDue,
        @Nullable Local localTime,
        @Nullable RetryPolicy retry,
        @Nullable LatePolicy late,
        List<String> dependsOn,
        boolean ignoreFailedDependencies,
        String parent,
        @Nullable Children children,
        @Nullable Concurrency concurrency,
        byte[] output,
        @Nullable Progress progress,
        @Nullable Blocked blocked,
        @Nullable ChildCounts childCounts,
        List<Dependency> dependencies,
        boolean blocksOthers,
        @Nullable History history) {
    /** The stages of a trigger. */
    public enum State {
        SCHEDULED,
        FIRED,
        COMPLETED,
        DEAD_LETTERED,
        CANCELLED,
        ABORTED,
        UNRECOGNIZED
    }

    /** The local time, such as {@code 2027-02-14T00:00:00}, from which the due time was resolved. */
    public record Local(String dateTime, String timeZone, ClockChange policy, String tzdbVersion) {}

    /** The greatest lateness of any attempt. */
    public record LatePolicy(@Nullable Duration skipWhenLaterThan) {}

    /** The settings of a parent. */
    public record Children(boolean waitForDeadLetters) {}

    /** The concurrency key of a trigger, and its settings. */
    public record Concurrency(String key, int limit, boolean strict) {}

    /** The progress that a handler has reported. A total of 0 is unknown. */
    public record Progress(long done, long total, String message) {}

    /**
     * The obstacles that keep a trigger from firing.
     *
     * @param children it waits for {@code closeChildren}, or for its children to end
     * @param keyHolders the triggers that hold the slots of its concurrency key
     */
    public record Blocked(List<String> dependencies, boolean children, List<String> keyHolders) {}

    /**
     * The result of a dependency.
     *
     * @param state null while the dependent waits for it
     * @param outputOmitted the dependent's payload and outputs would exceed 64 KiB together
     */
    public record Dependency(String id, @Nullable State state, byte[] output, boolean outputOmitted) {
        /** Returns the output, or throws {@link PayloadException} if it is omitted. */
        @Override
        public byte[] output() {
            if (outputOmitted) {
                throw new PayloadException(
                        "its output is omitted, because a payload and the outputs of its dependencies have at most"
                                + " 64 KiB together; get the trigger " + id + " to read it",
                        null);
            }
            return output;
        }
    }

    /**
     * The failures of a trigger, and its running attempt.
     *
     * @param kept the content that the trigger's own fields have, which is {@code FULL} until it ends
     * @param failures the first failure and the latest nine, oldest first
     */
    public record History(HistoryLevel kept, List<FailedAttempt> failures, @Nullable RunningAttempt running) {}

    /** The content that an ended trigger keeps. {@code LABELS} includes failures, and {@code FULL} adds the payload. */
    public enum HistoryLevel {
        NONE,
        LABELS,
        FULL,
        UNRECOGNIZED
    }

    /** A failure. {@code number} counts all failures from 1, while {@code attempt} restarts after a requeue. */
    public record FailedAttempt(
            int number, int attempt, Instant time, String executor, String error, boolean deadLettered) {}

    /** An attempt that a worker has held at least {@code since} this time. Its handler may not have started yet. */
    public record RunningAttempt(int attempt, String executor, Instant since) {}

    /** Returns the output as UTF-8 text. */
    public String outputText() {
        return new String(output, UTF_8);
    }

    /** Returns the payload as UTF-8 text. */
    public String payloadText() {
        return new String(payload, UTF_8);
    }
}
