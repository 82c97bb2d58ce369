package io.bosingak.worker;

import io.bosingak.error.BosingakException;
import io.bosingak.internal.Request;
import io.bosingak.internal.Transport;
import io.bosingak.json.Json;
import java.time.Duration;
import java.util.Map;

/** The calls of one worker. */
record WorkCalls(Transport transport, String namespace, String executor) {
    /** The response's {@code deliveries} are a list of {@link Wire.Polled}. */
    Transport.Response poll(Map<String, Object> body, Duration wait, Duration timeout) {
        Request request = new Request("POST", path("poll"), json(body), null, null, false, wait);
        return transport.send(request, timeout, Map.of("deliveries", Wire::readDeliveries));
    }

    Map<String, Object> call(String verb, Map<String, Object> body, Duration timeout) {
        return transport
                .send(Request.of("POST", path(verb), json(body), null), timeout, false)
                .body();
    }

    /** Returns whether a node has rejected a call permanently. The responses of a proxy have no reason. */
    static boolean isRejection(RuntimeException e) {
        return e instanceof BosingakException error && !error.reason().isEmpty() && !error.isTransient();
    }

    private String path(String verb) {
        return Request.path(namespace, "work/" + verb);
    }

    private String json(Map<String, Object> body) {
        body.put("executor", executor);
        return Json.write(body);
    }
}
