package io.bosingak.model;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/**
 * A recurring series. It has one of {@code cron}, {@code every} and {@code rrule}.
 *
 * @param start a local time such as {@code 2027-01-06T14:00}, or empty
 * @param weekend the weekdays that are days off, such as {@code SAT,SUN} or {@code NONE}
 */
public record Series(
        String id,
        String cron,
        CronDialect cronDialect,
        @Nullable Duration every,
        String rrule,
        String timeZone,
        Missed missed,
        Overlap overlap,
        Template trigger,
        Status status,
        String start,
        ClockChange clockChange,
        List<String> calendars,
        DayOff dayOff,
        String weekend) {
    /** The syntax of a cron expression. */
    public enum CronDialect {
        UNSPECIFIED,
        UNIX,
        SPRING,
        QUARTZ,
        UNRECOGNIZED
    }

    /** The occurrences that still run after an outage of the cluster or the workers. */
    public enum Missed {
        UNSPECIFIED,
        LATEST,
        NONE,
        ALL,
        UNRECOGNIZED
    }

    /** The policy for an occurrence that is due while a worker runs the previous job. */
    public enum Overlap {
        UNSPECIFIED,
        SKIP,
        BUFFER_ONE,
        ALLOW,
        UNRECOGNIZED
    }

    /** The policy for an occurrence on a day off: a day of the series' calendars or of its weekend. */
    public enum DayOff {
        UNSPECIFIED,
        /** It does not run. */
        SKIP,
        /** It runs on the next business day. */
        NEXT,
        /** It runs on the previous business day. */
        PREVIOUS,
        UNRECOGNIZED
    }

    /** The reasons why an occurrence does not run. UNSPECIFIED means that it runs. */
    public enum NotRunReason {
        UNSPECIFIED,
        MISSED,
        OVERLAP,
        EXCLUDED,
        CLOCK_CHANGE,
        REFUSED,
        DAY_OFF,
        UNRECOGNIZED
    }

    /** The stages of a series. */
    public enum State {
        ACTIVE,
        PAUSED,
        ENDED,
        UNRECOGNIZED
    }

    /** The content of each trigger of the series. */
    public record Template(
            String topic,
            byte[] payload,
            Map<String, String> labels,
            String shardKey,
            Priority priority,
            @Nullable RetryPolicy retry,
            boolean unreadable) {}

    /**
     * The progress of the series.
     *
     * @param description the rule in words
     * @param warnings ways in which the rule may not do what was intended, such as a calendar that is about to end
     * @param upcoming the next three occurrences that will run
     * @param notRun the newest 32 occurrences that did not run
     */
    public record Status(
            State state,
            long version,
            @Nullable Occurrence next,
            String lastTriggerId,
            @Nullable Counts counts,
            String description,
            List<String> warnings,
            List<Occurrence> upcoming,
            @Nullable Occurrence waiting,
            List<Occurrence> notRun,
            List<String> excluded,
            int skippedInARow) {}

    /** The numbers of occurrences that ran, and that were skipped for each reason. */
    public record Counts(
            long ran, long missed, long overlap, long excluded, long clockChange, long refused, long dayOff) {}

    /** One date of a series. {@code note} explains why a day off or a clock change moves or skips it. */
    public record Occurrence(Instant due, String localTime, NotRunReason notRun, String note) {}
}
