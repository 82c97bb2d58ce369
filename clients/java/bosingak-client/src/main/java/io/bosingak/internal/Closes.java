package io.bosingak.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.Command;
import io.bosingak.json.Json;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/**
 * Converts between a command that closes a parent and its HTTP call.
 *
 * <p>Applications store the five components of a command, and the released enum {@link Command.Operation} cannot grow.
 * So the stored body of a close has the field {@code closeChildren}. Other code uses {@link Command#kind()}.
 */
public final class Closes {
    private static final String MARKER = "closeChildren";

    private Closes() {}

    /** Returns the close with this HTTP body, or throws {@link IllegalArgumentException} if the body is not JSON. */
    public static Command command(String namespace, String id, String requestId, String httpBody) {
        Map<String, Object> body = Json.parse(httpBody.getBytes(UTF_8));
        body.put(MARKER, true);
        return new Command(Command.Operation.RESCHEDULE, namespace, id, requestId, Json.write(body));
    }

    /** Returns whether a body has the marker. It is parsed, because a JSON column may reorder or reformat it. */
    public static boolean isMarked(@Nullable String body) {
        try {
            return body != null
                    && body.contains(MARKER)
                    && Boolean.TRUE.equals(Json.parse(body.getBytes(UTF_8)).get(MARKER));
        } catch (IllegalArgumentException e) {
            // The cluster rejects such a body in any call.
            return false;
        }
    }

    /** Returns the body of any command's HTTP call, which has no marker. */
    public static String httpBody(Command command) {
        if (!command.closesChildren()) {
            return command.body();
        }
        Map<String, Object> body = Json.parse(command.body().getBytes(UTF_8));
        body.remove(MARKER);
        return Json.write(body);
    }
}
