package io.bosingak;

import io.bosingak.error.VersionMismatchException;
import io.bosingak.internal.Checks;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.ClockChange;
import io.bosingak.model.Series;
import java.time.DayOfWeek;
import java.time.Duration;
import java.time.LocalDateTime;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;

/** Creates or changes a recurring series. It needs one of {@code cron}, {@code every} and {@code rrule}. */
public final class SeriesBuilder extends ContentBuilder<SeriesBuilder> {
    private final String id;
    private final String path;
    private final Map<String, Object> body = Json.object("trigger", content);

    SeriesBuilder(Context context, String topic, String id) {
        super(context, topic);
        path = "series/" + Checks.segment("id", id);
        this.id = id;
    }

    /** Sets a cron expression in the server's default dialect. */
    public SeriesBuilder cron(String expression) {
        return set(body, "cron", expression);
    }

    /** Sets a cron expression in a dialect. */
    public SeriesBuilder cron(String expression, Series.CronDialect dialect) {
        return cron(expression).set(body, "cronDialect", dialect);
    }

    /** Sets a fixed interval. */
    public SeriesBuilder every(Duration interval) {
        return set(body, "every", interval);
    }

    /** Sets an iCalendar rule, such as {@code FREQ=MONTHLY;BYMONTHDAY=-1}. */
    public SeriesBuilder rrule(String rule) {
        return set(body, "rrule", rule);
    }

    /** Sets the time zone of the rule: a region such as Asia/Seoul, or an offset of whole hours. */
    public SeriesBuilder zone(ZoneId zone) {
        Checks.require(zone != null, "timeZone", "a zone", null);
        if (zone.normalized() instanceof ZoneOffset offset
                && offset.getTotalSeconds() % 3600 == 0
                && (offset.equals(ZoneOffset.UTC)
                        || !ZoneId.getAvailableZoneIds().contains(zone.getId()))) {
            // The server knows only names. In these, the sign is reversed.
            int hours = -offset.getTotalSeconds() / 3600;
            return set(body, "timeZone", hours == 0 ? "UTC" : "Etc/GMT" + (hours > 0 ? "+" : "") + hours);
        }
        return set(body, "timeZone", zone.getId());
    }

    /** Sets the local time at which the rule starts, in whole seconds. */
    public SeriesBuilder start(LocalDateTime start) {
        return set(body, "start", start);
    }

    /** Sets up to 8 calendars whose days are days off. {@code kr-holidays} has the public holidays of South Korea. */
    public SeriesBuilder calendars(String... ids) {
        Checks.require(ids != null && !Arrays.asList(ids).contains(null), "calendars", "ids", null);
        return set(body, "calendars", ids.length == 0 ? null : List.of(ids));
    }

    /** Sets the policy for occurrences on a day off. The default is SKIP, the only policy for {@code every}. */
    public SeriesBuilder dayOff(Series.DayOff policy) {
        return set(body, "dayOff", policy == Series.DayOff.UNSPECIFIED ? null : policy);
    }

    /** Sets the weekdays that are days off, which may be none. The default is none with SKIP, and else SAT and SUN. */
    public SeriesBuilder weekend(DayOfWeek... days) {
        Checks.require(days != null && !Arrays.asList(days).contains(null), "weekend", "weekdays", null);
        String names = Arrays.stream(days)
                .distinct()
                .sorted()
                .map(day -> day.name().substring(0, 3))
                .collect(Collectors.joining(","));
        return set(body, "weekend", names.isEmpty() ? "NONE" : names);
    }

    /** Sets the policy for times that a clock change skips or repeats. The default is COMPATIBLE. */
    public SeriesBuilder clockChange(ClockChange policy) {
        return set(body, "clockChange", policy == ClockChange.UNSPECIFIED ? null : policy);
    }

    /** Sets the policy for occurrences during an outage of the cluster or the workers. The default is LATEST. */
    public SeriesBuilder missed(Series.Missed missed) {
        return set(body, "missed", missed);
    }

    /** Sets the policy for occurrences that are due while a worker runs the previous job. The default is SKIP. */
    public SeriesBuilder overlap(Series.Overlap overlap) {
        return set(body, "overlap", overlap);
    }

    /** Sets the W3C trace context of all deliveries. It is stored only if the call changes the series. */
    public SeriesBuilder traceparent(String traceparent) {
        return set(body, "traceparent", traceparent);
    }

    /** Makes the call fail with {@link VersionMismatchException} if the series has another version. */
    public SeriesBuilder expectedVersion(long version) {
        return set(body, "expectedVersion", Long.toUnsignedString(version));
    }

    /**
     * Throws if the server rejects the rule or its days off. It stores nothing.
     *
     * @hidden
     */
    public void checkRule() {
        // With the id, the server also accepts a rule that only the stored series may have.
        Map<String, Object> series = Json.object("id", id);
        series.putAll(body);
        context.call("series.preview", "POST", "series/preview", Json.object("series", series, "count", 1), null);
    }

    /** Makes the call. It is idempotent, so it can run at every deployment. */
    public Series put() {
        return Records.read(Series.class, context.call("series.put", "PUT", path, body, null));
    }
}
