package io.bosingak;

import io.bosingak.error.BosingakException;
import io.bosingak.error.WaitTimeoutException;
import io.bosingak.internal.Checks;
import io.bosingak.internal.Request;
import io.bosingak.internal.Transport;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.Trigger;
import java.time.Duration;
import java.util.Map;

/** Repeats the call Wait until a trigger has ended, through outages of any length. */
final class Waiting {
    private static final long WAIT_MS_MAX = 60_000;
    // The last call gets this time to respond, so that even a timeout of zero finds a trigger that has ended.
    private static final long LAST_CALL_MS = 3000;

    private Waiting() {}

    static Trigger untilEnded(Context context, String id, Duration timeout) {
        String path = Request.path(context.namespace(), "triggers/" + Checks.segment("id", id) + "/wait?wait=");
        Transport transport = context.transport();
        long deadline = System.nanoTime() + timeout.toNanos();
        BosingakException failure;
        do {
            long waitMs = Math.min(Math.max(Transport.millisUntil(deadline), 1), WAIT_MS_MAX);
            long limitMs = Math.min(waitMs + LAST_CALL_MS, transport.timeout().toMillis());
            Request request = Request.of("GET", path + Json.text(Duration.ofMillis(waitMs)), null, null);
            try {
                Map<String, Object> response = transport
                        .send(request, Duration.ofMillis(limitMs), false)
                        .body();
                if (Boolean.TRUE.equals(response.get("ended"))) {
                    return Records.read(Trigger.class, response.get("trigger"));
                }
                failure = null;
            } catch (BosingakException e) {
                if (!e.isTransient() || Thread.currentThread().isInterrupted()) {
                    throw e;
                }
                failure = e;
                pause(Math.min(Transport.pauseMs(e, 4), Transport.millisUntil(deadline)));
            }
        } while (deadline - System.nanoTime() > 0);
        String cause = failure == null ? "" : "; the last call failed: " + failure.getMessage();
        throw new WaitTimeoutException(id + " has not ended within " + Json.text(timeout) + cause, failure);
    }

    private static void pause(long millis) {
        try {
            Thread.sleep(Math.max(millis, 0));
        } catch (InterruptedException e) {
            throw Transport.interrupted(false, null, e);
        }
    }
}
