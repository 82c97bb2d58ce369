package io.bosingak;

import io.bosingak.error.VersionMismatchException;
import io.bosingak.internal.Checks;
import io.bosingak.json.Json;
import java.time.Clock;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * Cancels a trigger that has not fired.
 *
 * @param <R> the result of sending
 */
public final class CancelBuilder<R> {
    private final String namespace;
    private final String id;
    private final @Nullable Clock clock;
    private final Function<Command, R> sink;
    private final Map<String, Object> fields = Json.object();

    CancelBuilder(String namespace, String id, @Nullable Clock clock, Function<Command, R> sink) {
        this.namespace = namespace;
        this.id = Checks.id("id", id);
        if (!id.startsWith("bosingak.series.") && !id.startsWith("bosingak.debounce.")) {
            Checks.unreserved("id", id);
        }
        this.clock = clock;
        this.sink = sink;
    }

    /** Makes the call fail with {@link VersionMismatchException} if the trigger has another generation. */
    public CancelBuilder<R> expectedGeneration(long generation) {
        fields.put("expectedGeneration", Long.toUnsignedString(generation));
        return this;
    }

    /** Sets the id by which a retry is recognized. It is random by default. */
    public CancelBuilder<R> requestId(String requestId) {
        fields.put("requestId", requestId);
        return this;
    }

    /** Returns the command without sending it. */
    public Command build() {
        return change(Command.Operation.CANCEL, namespace, id, fields, clock);
    }

    /** Sends the command. */
    public R send() {
        return sink.apply(build());
    }

    static Command change(
            Command.Operation operation,
            String namespace,
            String id,
            Map<String, Object> fields,
            @Nullable Clock clock) {
        String requestId = RequestIds.of((String) fields.get("requestId"), clock);
        Map<String, Object> body = new LinkedHashMap<>(fields);
        body.putAll(Map.of("id", id, "requestId", requestId));
        return new Command(operation, namespace, id, requestId, Json.write(body));
    }
}
