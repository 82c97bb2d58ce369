package io.bosingak.json;

import java.time.Duration;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.ZoneOffset;

/**
 * Parses the timestamps and durations of responses. The usual forms are read directly, because the JDK's parsers would
 * take a third of the time of a batch.
 */
final class Times {
    private static final String SECONDS = "0000-00-00T00:00:00Z";
    private static final String MILLIS = "0000-00-00T00:00:00.000Z";

    private Times() {}

    static Instant instant(String text) {
        boolean hasMillis = hasForm(text, MILLIS);
        if (!hasMillis && !hasForm(text, SECONDS)) {
            return Instant.parse(text);
        }
        return LocalDateTime.of(
                        number(text, 0, 4),
                        number(text, 5, 7),
                        number(text, 8, 10),
                        number(text, 11, 13),
                        number(text, 14, 16),
                        number(text, 17, 19),
                        hasMillis ? number(text, 20, 23) * 1_000_000 : 0)
                .toInstant(ZoneOffset.UTC);
    }

    static Duration duration(String text) {
        return hasForm(text, "00s") ? Duration.ofSeconds(number(text, 0, 2)) : Duration.parse("PT" + text);
    }

    /** A 0 in the form stands for any digit. */
    private static boolean hasForm(String text, String form) {
        if (text.length() != form.length()) {
            return false;
        }
        for (int i = 0; i < form.length(); i++) {
            char found = text.charAt(i);
            if (form.charAt(i) == '0' ? found < '0' || found > '9' : found != form.charAt(i)) {
                return false;
            }
        }
        return true;
    }

    private static int number(String text, int from, int to) {
        return Integer.parseInt(text, from, to, 10);
    }
}
