package io.bosingak.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.error.InvalidException;
import io.bosingak.json.Json;
import java.net.URLEncoder;
import java.time.Duration;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.Objects;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** Checks of arguments, with the server's limits. Each throws an {@link InvalidException} that names the field. */
public final class Checks {
    private static final Pattern ID = Pattern.compile("[!-~]{1,128}");
    private static final Pattern TOPIC = Pattern.compile("[A-Za-z0-9._-]{1,64}");
    private static final Pattern NAMESPACE = Pattern.compile("[a-z0-9-]{1,64}");
    private static final int CONTENT_BYTES_MAX = 65_536;
    // The start of a payload that the server has encrypted.
    private static final byte[] SEALED = HexFormat.of().parseHex("ff7365616c65643d1e57cb65f1868ee3");

    private Checks() {}

    public static void require(boolean valid, String field, String expected, @Nullable Object got) {
        if (!valid) {
            String shown = String.valueOf(got);
            shown = shown.length() > 140 ? shown.substring(0, 140) + "…" : shown;
            throw new InvalidException(
                    field, "expected " + expected + ", got " + (got instanceof String ? '"' + shown + '"' : shown));
        }
    }

    public static String id(String field, @Nullable String id) {
        return matching(ID, field, "1 to 128 printable ASCII characters without spaces", id);
    }

    public static String topic(String topic) {
        return matching(TOPIC, "topic", "1 to 64 characters of [A-Za-z0-9._-]", topic);
    }

    public static String namespace(String namespace) {
        return matching(NAMESPACE, "namespace", "1 to 64 characters of [a-z0-9-]", namespace);
    }

    public static String unreserved(String field, String name) {
        require(!name.startsWith("bosingak."), field, "a name without the reserved prefix \"bosingak.\"", name);
        return name;
    }

    /** Checks the bytes of a payload or an output. */
    public static byte[] content(String field, byte[] bytes) {
        require(bytes.length <= CONTENT_BYTES_MAX, field, "at most 65536 bytes", bytes.length);
        require(
                !Arrays.equals(bytes, 0, Math.min(bytes.length, SEALED.length), SEALED, 0, SEALED.length),
                field,
                "a plain payload",
                "the marker of sealed payloads");
        return bytes;
    }

    public static int range(String field, int value, int min, int max) {
        require(min <= value && value <= max, field, min + " to " + max, value);
        return value;
    }

    public static Duration range(String field, @Nullable Duration value, Duration min, Duration max) {
        if (value == null || value.compareTo(min) < 0 || value.compareTo(max) > 0) {
            String got = value == null ? "null" : Json.text(value);
            throw new InvalidException(field, "expected " + Json.text(min) + " to " + Json.text(max) + ", got " + got);
        }
        return value;
    }

    /** Rejects the constant that stands for unknown values in responses. */
    public static void recognized(String field, @Nullable Enum<?> value) {
        require(value == null || !value.name().equals("UNRECOGNIZED"), field, "a known value", value);
    }

    /** Encodes a name as one segment of a path. */
    public static String segment(String field, @Nullable String name) {
        require(name != null && !name.isEmpty(), field, "text that is not empty", name);
        return URLEncoder.encode(name, UTF_8).replace("+", "%20");
    }

    private static String matching(Pattern pattern, String field, String expected, @Nullable String value) {
        require(value != null && pattern.matcher(value).matches(), field, expected, value);
        return Objects.requireNonNull(value);
    }
}
