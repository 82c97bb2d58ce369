package io.bosingak.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.Command;
import io.bosingak.json.Json;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/**
 * Converts between a command that closes a parent and its HTTP call.
 *
 * <p>The released enum {@link Command.Operation} cannot grow, so a close is a RESCHEDULE with a marker in its body. It
 * has no due time, so the cluster rejects it if a client of release 0.3.0 sends it as a reschedule.
 */
public final class Closes {
    /** The name of a close in the outbox and in logs. */
    public static final String NAME = "CLOSE_CHILDREN";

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

    /** Returns the name of any command's call: {@link #NAME}, or else that of its operation. */
    public static String callName(Command command) {
        return command.closesChildren() ? NAME : String.valueOf(command.operation());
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
