package io.bosingak;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.internal.Checks;
import io.bosingak.json.Json;
import io.bosingak.model.Priority;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.jspecify.annotations.Nullable;

/**
 * The content of a trigger. Builders are not thread-safe.
 *
 * @param <B> the concrete builder
 */
public abstract class ContentBuilder<B extends ContentBuilder<B>> {
    private static final int LABELS_MAX = 16;

    final Context context;
    final Map<String, Object> content;

    private final Map<String, String> labels = new TreeMap<>();
    private final Map<String, Object> retry = Json.object();

    ContentBuilder(Context context, String topic) {
        this.context = context;
        content = Json.object("topic", Checks.unreserved("topic", Checks.topic(topic)), "labels", labels);
    }

    /** Sets the payload, of at most 64 KiB: bytes, a string as UTF-8, or a value for the {@link PayloadCodec}. */
    public B payload(Object payload) {
        return set(content, "payload", Checks.content("payload", context.encode(payload)));
    }

    /** Adds one of at most 16 labels. A key has 1 to 63 characters, and a value at most 255. */
    public B label(String key, String value) {
        Checks.require(
                key != null && !key.isEmpty() && key.codePoints().count() <= 63,
                "labels",
                "keys of 1 to 63 characters",
                key);
        Checks.require(
                value != null && value.codePoints().count() <= 255,
                "labels",
                "values of at most 255 characters",
                value);
        Checks.require(
                labels.size() < LABELS_MAX || labels.containsKey(key), "labels", "at most 16 labels", LABELS_MAX + 1);
        labels.put(key, value);
        return self();
    }

    /** Sets a key of at most 128 bytes. Triggers with one key prefer one executor, but not a polling worker. */
    public B shardKey(String key) {
        Checks.require(key != null && key.getBytes(UTF_8).length <= 128, "shardKey", "at most 128 bytes", key);
        return set(content, "shardKey", key);
    }

    /** Sets the priority within the topic. */
    public B priority(Priority priority) {
        Checks.recognized("priority", priority);
        return set(content, "priority", priority);
    }

    /** Sets the number of attempts, 1 to 100. Retry settings that are not set take the topic's values. */
    public B maxAttempts(int attempts) {
        return setRetry("maxAttempts", Checks.range("retry.maxAttempts", attempts, 1, 100));
    }

    /** Sets the delay before the second attempt (1 ms to 1 hour), and the longest delay (up to 24 hours). */
    public B backoff(Duration initial, Duration max) {
        setRetry(
                "initialBackoff",
                Checks.range("retry.initialBackoff", initial, Duration.ofMillis(1), Duration.ofHours(1)));
        return setRetry("maxBackoff", Checks.range("retry.maxBackoff", max, initial, Duration.ofDays(1)));
    }

    /** Sets the growth of the delay, 100 to 1,000. With 200 it doubles. */
    public B multiplierPercent(int percent) {
        return setRetry("multiplierPercent", Checks.range("retry.multiplierPercent", percent, 100, 1000));
    }

    /** Sets the largest random reduction of the delay, 0 to 100. */
    public B jitterPercent(int percent) {
        return setRetry("jitterPercent", Checks.range("retry.jitterPercent", percent, 0, 100));
    }

    /** Checks that the server can add these labels. */
    void checkRoomFor(List<String> added) {
        for (String key : added) {
            Checks.require(!labels.containsKey(key), "labels", "no label that the server adds for a link", key);
        }
        int count = labels.size() + added.size();
        Checks.require(count <= LABELS_MAX, "labels", "at most 16 labels, including those of the links", count);
    }

    B set(Map<String, Object> object, String field, @Nullable Object value) {
        object.put(field, value);
        return self();
    }

    private B setRetry(String field, Object value) {
        content.put("retry", retry);
        return set(retry, field, value);
    }

    @SuppressWarnings("unchecked")
    private B self() {
        return (B) this;
    }
}
