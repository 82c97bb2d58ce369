package io.bosingak;

import io.bosingak.error.InvalidException;
import io.bosingak.internal.Checks;
import io.bosingak.json.Json;
import io.bosingak.model.ClockChange;
import java.time.Clock;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Arrays;
import java.util.Map;
import java.util.Set;
import java.util.TimeZone;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/**
 * The forms of a due time. A command that is sent later has a clock, and gets the checks that the server would make
 * too late. Without a clock, the server makes those that depend on its time or its zone data.
 */
final class When {
    private static final Duration HORIZON = Duration.ofDays(3653);
    private static final Duration AGE_MAX = Duration.ofDays(30);
    private static final Instant YEAR_ZERO = Instant.parse("0000-01-01T00:00:00Z");
    private static final Pattern REGION =
            Pattern.compile("(Africa|America|Antarctica|Arctic|Asia|Atlantic|Australia|Europe|Indian|Pacific)/.+");
    private static final Set<String> JDK_ZONES = Set.copyOf(Arrays.asList(TimeZone.getAvailableIDs()));

    private When() {}

    static Map<String, Object> at(Instant at, @Nullable Clock clock) {
        Checks.require(at != null && !at.isBefore(YEAR_ZERO), "when.at", "a timestamp in the year 0 or later", at);
        requireWithinHorizon("when.at", at, clock);
        return Json.object("at", at);
    }

    static Map<String, Object> local(LocalDateTime time, ZoneId zone, ClockChange policy, @Nullable Clock clock) {
        Checks.require(time != null && time.getYear() >= 0, "when.local.dateTime", "the year 0 or later", time);
        Checks.require(zone != null, "when.local.timeZone", "a zone", null);
        Checks.recognized("when.local.policy", policy);
        // The server knows only the names of regions.
        if (zone.normalized() instanceof ZoneOffset offset) {
            return at(time.toInstant(offset), clock);
        }
        if (clock != null) {
            Checks.require(isIana(zone.getId()), "when.local.timeZone", "an IANA name such as Asia/Seoul", zone);
            requireWithinHorizon("when.local.dateTime", time.atZone(zone).toInstant(), clock);
            Checks.require(
                    policy != ClockChange.REJECT || zone.getRules().getTransition(time) == null,
                    "when.local.dateTime",
                    "a time that no clock change in " + zone + " skips or repeats",
                    time);
        }
        ClockChange sent = policy == ClockChange.UNSPECIFIED ? null : policy;
        return Json.object("local", Json.object("dateTime", time, "timeZone", zone.getId(), "policy", sent));
    }

    /** With a clock, the delay becomes a timestamp now. Without one, it starts when the server gets the request. */
    static Map<String, Object> after(Duration delay, @Nullable Clock clock) {
        Checks.range("when.after", delay, Duration.ZERO, HORIZON);
        return clock == null ? Json.object("after", delay) : at(clock.instant().plus(delay), null);
    }

    static void require(Map<String, Object> body) {
        if (!body.containsKey("when")) {
            throw new InvalidException("when", "expected a call of at or after; after(Duration.ZERO) means now");
        }
    }

    /** Rejects a due time more than 30 days ago by both the application's clock and the real one. */
    static void requireRecent(Map<String, Object> body, @Nullable Clock clock) {
        if (clock == null || body.containsKey("allowPast") || !body.containsKey("when")) {
            return;
        }
        Instant due = instantOf(Json.asObject(body.get("when")));
        Checks.require(
                !due.isBefore(Instant.now().minus(AGE_MAX))
                        || !due.isBefore(clock.instant().minus(AGE_MAX)),
                "when",
                "a time at most 30 days ago, or a call of allowPast",
                due);
    }

    /** Returns the timestamp of a due time that was built with a clock, and so is not a delay. */
    private static Instant instantOf(Map<String, Object> when) {
        if (when.get("at") instanceof Instant at) {
            return at;
        }
        Map<String, Object> local = Json.asObject(when.get("local"));
        ZoneId zone = ZoneId.of((String) local.get("timeZone"));
        return ((LocalDateTime) local.get("dateTime")).atZone(zone).toInstant();
    }

    /** The cluster may follow the application's clock or the real one, so a time must be too late by both. */
    private static void requireWithinHorizon(String field, Instant due, @Nullable Clock clock) {
        Checks.require(
                clock == null
                        || !due.isAfter(Instant.now().plus(HORIZON))
                        || !due.isAfter(clock.instant().plus(HORIZON)),
                field,
                "a time within ten years (3653 days)",
                due);
    }

    /** The JDK adds the SystemV zones to IANA's, and libraries can register their own, or newer regions. */
    private static boolean isIana(String zone) {
        return REGION.matcher(zone).matches() || (JDK_ZONES.contains(zone) && !zone.startsWith("SystemV/"));
    }
}
