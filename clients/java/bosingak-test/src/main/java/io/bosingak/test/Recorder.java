package io.bosingak.test;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.Command.Operation;
import io.bosingak.Commands;
import io.bosingak.PayloadCodec;
import io.bosingak.internal.Closes;
import io.bosingak.internal.Request;
import io.bosingak.internal.Transport;
import io.bosingak.json.Json;
import io.bosingak.worker.Delivery;
import java.net.URLDecoder;
import java.time.Clock;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.ServiceLoader;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/**
 * Records the calls that schedule, reschedule, cancel and close triggers, for unit tests without a cluster or a database.
 *
 * <p>Pass {@link #client()}, or the starter's {@code new Outbox(recorder.commands())}, to the code under test. Both
 * check their arguments as in production. A recorder keeps no triggers and knows no transactions, so every valid call
 * succeeds, and nothing fires. Use {@link BosingakTest} to test those. A recorder is thread-safe.
 */
public final class Recorder {
    private static final Pattern PATH =
            Pattern.compile("/v1/namespaces/([^/]+)/triggers(?:/([^/]+)/(reschedule|cancel|close-children))?");

    private final Clock clock;
    private final Bosingak client;
    private final List<RecordedCall> calls = new CopyOnWriteArrayList<>();

    /**
     * Creates a recorder whose delays count from the clock's time. With the Spring Boot starter, payloads are JSON from
     * a default Jackson mapper. Without it, they must be bytes or strings.
     */
    public Recorder(Clock clock) {
        this(clock, ServiceLoader.load(PayloadCodec.class).findFirst().orElse(null));
    }

    /** Creates a recorder that converts payloads with the application's codec. */
    public Recorder(Clock clock, @Nullable PayloadCodec codec) {
        this.clock = Objects.requireNonNull(clock, "clock");
        client = Bosingak.builder()
                .transport(new Transport(this::respond))
                .namespace("default")
                .codec(codec)
                .build();
    }

    /** Returns a client that records. Calls other than the four kinds throw {@link UnsupportedOperationException}. */
    public Bosingak client() {
        return client;
    }

    /** Returns the argument for the constructor of the starter's {@code Outbox}. */
    public Commands commands() {
        return client.commands(clock, command -> calls.add(read(command)));
    }

    /** Returns all calls so far, oldest first. */
    public List<RecordedCall> calls() {
        return List.copyOf(calls);
    }

    /** Returns the calls that scheduled a trigger, also if a later call cancelled it. */
    public List<RecordedCall> scheduled() {
        return calls(Operation.SCHEDULE);
    }

    /** Returns the calls that changed a due time. Only {@link #calls()} lists closes. */
    public List<RecordedCall> rescheduled() {
        return calls(Operation.RESCHEDULE);
    }

    /** Returns the calls that cancelled a trigger. */
    public List<RecordedCall> cancelled() {
        return calls(Operation.CANCEL);
    }

    /** Returns the first attempt at a trigger that is due now, to pass to a handler. It records nothing. */
    public Delivery delivery(String topic, String id, Object payload) {
        return read(client.schedule(topic, id)
                        .after(Duration.ZERO)
                        .payload(payload)
                        .build())
                .delivery(1);
    }

    private List<RecordedCall> calls(Operation operation) {
        return calls.stream()
                .filter(call -> call.operation() == operation && !call.closesChildren())
                .toList();
    }

    private RecordedCall read(Command command) {
        Map<String, Object> body = parse(Closes.httpBody(command));
        return new RecordedCall(
                client, clock, command.operation(), command.closesChildren(), command.namespace(), body);
    }

    private Map<String, Object> respond(Request request) {
        Matcher path = PATH.matcher(request.path());
        boolean known = path.matches() && request.method().equals("POST");
        // The requests of Bosingak.call, whose bodies are unchecked, have either a key or no id.
        if (!known || request.key() != null || request.id() == null) {
            throw new UnsupportedOperationException("a Recorder supports only schedule, reschedule, cancel and"
                    + " closeChildren; use @BosingakTest for " + request.method() + " " + request.path());
        }
        boolean closes = "close-children".equals(path.group(3));
        Operation operation = path.group(3) == null
                ? Operation.SCHEDULE
                : path.group(3).equals("cancel") ? Operation.CANCEL : Operation.RESCHEDULE;
        Map<String, Object> body = parse(request.body());
        body.computeIfAbsent("id", name -> URLDecoder.decode(path.group(2), UTF_8));
        RecordedCall call = new RecordedCall(client, clock, operation, closes, path.group(1), body);
        calls.add(call);
        String outcome = operation == Operation.CANCEL ? "CANCELLED" : "SCHEDULED";
        return Json.object(
                "due",
                call.due(),
                "generation",
                1,
                "state",
                operation == Operation.SCHEDULE ? "SCHEDULED" : null,
                "receipt",
                Json.object("outcome", outcome, "generation", 1, "due", call.due(), "decided", clock.instant()));
    }

    private static Map<String, Object> parse(String body) {
        return Json.parse(body.getBytes(UTF_8));
    }
}
