package io.bosingak.tests;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.Bosingak;
import io.bosingak.CancelBuilder;
import io.bosingak.Command;
import io.bosingak.IfExists;
import io.bosingak.PayloadCodec;
import io.bosingak.RescheduleBuilder;
import io.bosingak.ScheduleBuilder;
import io.bosingak.TriggerQuery;
import io.bosingak.error.AlreadyEndedException;
import io.bosingak.error.AlreadyExistsException;
import io.bosingak.error.AlreadyFiredException;
import io.bosingak.error.BatchException;
import io.bosingak.error.BosingakException;
import io.bosingak.error.IncompleteListException;
import io.bosingak.error.InvalidException;
import io.bosingak.error.NotFoundException;
import io.bosingak.error.UnauthenticatedException;
import io.bosingak.error.UnavailableException;
import io.bosingak.error.VersionMismatchException;
import io.bosingak.error.WaitTimeoutException;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.ChildCounts;
import io.bosingak.model.Receipt;
import io.bosingak.model.Scheduled;
import io.bosingak.model.Trigger;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.Dependency;
import io.bosingak.worker.GiveUpException;
import io.bosingak.worker.RetryException;
import io.bosingak.worker.SnoozeException;
import io.bosingak.worker.Worker;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.lang.reflect.Type;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.stream.IntStream;
import tools.jackson.databind.json.JsonMapper;

/** The conformance driver of the Java client. tests/conformance/runner/drivers.py describes its commands. */
public final class ConformanceDriver {
    // Errors are named by their class, so that the scenarios also check the classes.
    private static final Map<Class<?>, String> ERRORS = Map.of(
            InvalidException.class, "INVALID_FIELD",
            IncompleteListException.class, "INCOMPLETE_LIST",
            NotFoundException.class, "NOT_FOUND",
            AlreadyExistsException.class, "ALREADY_EXISTS",
            AlreadyFiredException.class, "ALREADY_FIRED",
            AlreadyEndedException.class, "ALREADY_ENDED",
            VersionMismatchException.class, "VERSION_MISMATCH",
            UnauthenticatedException.class, "UNAUTHENTICATED",
            UnavailableException.class, "UNAVAILABLE",
            WaitTimeoutException.class, "WAIT_TIMEOUT");

    // A field whose value is null would be left out.
    private static final Json.Writable NULL = out -> out.writeNull();

    private static final ThreadLocal<String> CONTEXT = ThreadLocal.withInitial(() -> "");

    private static final PayloadCodec JACKSON = new PayloadCodec() {
        @Override
        public byte[] encode(Object value) {
            return JsonMapper.shared().writeValueAsBytes(value);
        }

        @Override
        public Object decode(byte[] payload, Type type) {
            return JsonMapper.shared().readValue(payload, JsonMapper.shared().constructType(type));
        }
    };

    private record Line(Map<String, Object> fields) {
        Optional<String> optional(String name) {
            return Optional.ofNullable(fields.get(name)).map(Object::toString);
        }

        String text(String name) {
            return optional(name).orElseThrow();
        }

        List<String> texts(String name) {
            return ((List<?>) fields.get(name)).stream().map(Object::toString).toList();
        }

        void ifSet(String flag, Runnable action) {
            if (Boolean.TRUE.equals(fields.get(flag))) {
                action.run();
            }
        }

        Duration seconds(String name) {
            return Duration.ofSeconds(Long.parseLong(text(name)));
        }
    }

    private final Queue<Map<String, Object>> deliveries = new ConcurrentLinkedQueue<>();
    private final Map<String, Integer> delivered = new ConcurrentHashMap<>();
    private Bosingak client;
    private Worker worker;
    private CountDownLatch released;

    private ConformanceDriver() {}

    public static void main(String[] arguments) throws IOException {
        ConformanceDriver driver = new ConformanceDriver();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            Map<String, Object> reply;
            try {
                reply = driver.execute(new Line(Json.parse(line.getBytes(UTF_8))));
            } catch (BatchException e) {
                reply = describeBatch(e);
            } catch (BosingakException e) {
                reply = describe(e);
            }
            System.out.println(Json.write(reply));
        }
    }

    private Map<String, Object> execute(Line command) {
        switch (command.text("op")) {
            case "connect" -> connect(command);
            case "work" -> work(command);
            case "release" -> released.countDown();
            case "stop" -> worker.stop();
            case "join" -> worker.join();
            default -> {
                return call(command);
            }
        }
        return Map.of();
    }

    private Map<String, Object> call(Line command) {
        return switch (command.text("op")) {
            case "schedule" -> schedule(command);
            case "reschedule" -> reschedule(command);
            case "cancel" -> cancel(command);
            case "abort" -> Map.of("receipt", receipt(client.abort(command.text("id"))));
            case "get" -> trigger(client.get(command.text("id")));
            case "schedule_many" -> scheduleMany(command);
            case "transact" -> transact(command);
            case "close_children" -> Map.of("child_counts", counts(client.closeChildren(command.text("id"))));
            case "wait" -> await(command);
            case "list" -> list(command);
            case "deliveries" -> Map.of("deliveries", deliveries);
            default -> throw new IllegalArgumentException("unknown command " + command.text("op"));
        };
    }

    private void connect(Line command) {
        Bosingak.Builder builder =
                Bosingak.builder().namespace(command.text("namespace")).timeout(command.seconds("timeout"));
        if (command.fields().get("addresses") instanceof List<?> addresses) {
            builder.addresses(addresses.stream().map(Object::toString).toList()).apiKey(command.text("api_key"));
        } else {
            builder.access(Path.of(command.text("access")));
        }
        client = builder.codec(JACKSON).build();
    }

    private ScheduleBuilder<Scheduled> builder(Line command) {
        String topic = command.text("topic");
        ScheduleBuilder<Scheduled> call =
                command.optional("id").map(id -> client.schedule(topic, id)).orElseGet(() -> client.schedule(topic));
        command.optional("after").ifPresent(given -> call.after(command.seconds("after")));
        command.optional("at").map(Long::valueOf).map(Instant::ofEpochSecond).ifPresent(call::at);
        command.ifSet("allow_past", call::allowPast);
        command.optional("if_exists")
                .map(rule -> IfExists.valueOf(rule.toUpperCase(Locale.ROOT)))
                .ifPresent(call::ifExists);
        command.optional("payload").map(Base64.getDecoder()::decode).ifPresent(call::payload);
        Optional.ofNullable(command.fields().get("json")).ifPresent(call::payload);
        command.optional("traceparent").ifPresent(call::traceparent);
        command.optional("max_attempts").map(Integer::valueOf).ifPresent(call::maxAttempts);
        command.optional("depends_on").ifPresent(given -> call.dependsOn(command.texts("depends_on")));
        command.ifSet("ignore_failed_dependencies", call::ignoreFailedDependencies);
        command.optional("parent").ifPresent(call::parent);
        command.ifSet("children", call::children);
        command.ifSet("wait_for_dead_letters", call::waitForDeadLetters);
        int limit = command.optional("concurrency_limit").map(Integer::valueOf).orElse(1);
        command.optional("concurrency_key").ifPresent(key -> call.concurrency(key, limit));
        command.ifSet("strict", call::strict);
        return call;
    }

    private Map<String, Object> schedule(Line command) {
        Scheduled made = builder(command).send();
        return Map.of("id", made.id(), "generation", Long.toString(made.generation()), "replayed", made.replayed());
    }

    private List<Command> items(Line command) {
        return Json.asObjects(command.fields().get("items")).stream()
                .map(item -> builder(new Line(item)).build())
                .toList();
    }

    private Map<String, Object> scheduleMany(Line command) {
        return allScheduled(client.sendAll(items(command)).stream()
                .map(Command.Result::scheduled)
                .toList());
    }

    /** The client has no typed method for this call. */
    private Map<String, Object> transact(Line command) {
        List<?> operations = items(command).stream()
                .map(item -> Map.of("schedule", Json.parse(item.body().getBytes(UTF_8))))
                .toList();
        Map<String, Object> response = client.call(
                "POST",
                "transact",
                Map.of("operations", operations),
                UUID.randomUUID().toString());
        return allScheduled(Json.asObjects(response.get("results")).stream()
                .map(result -> Records.read(Scheduled.class, result.get("schedule")))
                .toList());
    }

    private static Map<String, Object> allScheduled(List<Scheduled> made) {
        return Map.of(
                "ids", made.stream().map(Scheduled::id).toList(),
                "generations",
                        made.stream()
                                .map(one -> Long.toString(one.generation()))
                                .toList());
    }

    private Map<String, Object> await(Line command) {
        List<CompletableFuture<Trigger>> callers = command.texts("ids").stream()
                .map(id -> CompletableFuture.supplyAsync(
                        () -> client.await(id, command.seconds("timeout")), call -> new Thread(call).start()))
                .toList();
        try {
            return Map.of(
                    "triggers",
                    callers.stream().map(caller -> trigger(caller.join())).toList());
        } catch (CompletionException e) {
            throw (RuntimeException) e.getCause();
        }
    }

    private Map<String, Object> reschedule(Line command) {
        RescheduleBuilder<Scheduled> call = client.reschedule(command.text("id"));
        command.optional("generation").map(Long::valueOf).ifPresent(call::expectedGeneration);
        Scheduled moved = call.after(command.seconds("after")).send();
        return Map.of("generation", Long.toString(moved.generation()));
    }

    private Map<String, Object> cancel(Line command) {
        CancelBuilder<Receipt> call = client.cancellation(command.text("id"));
        command.optional("generation").map(Long::valueOf).ifPresent(call::expectedGeneration);
        return Map.of("receipt", receipt(call.send()));
    }

    private static Map<String, Object> trigger(Trigger found) {
        Trigger.Progress progress = found.progress();
        Trigger.Blocked blocked = found.blocked();
        return Json.object(
                "id", found.id(),
                "state", found.state().name(),
                "payload", found.payload(),
                "output", found.output(),
                "progress",
                        progress == null
                                ? NULL
                                : Map.of(
                                        "done",
                                        progress.done(),
                                        "total",
                                        progress.total(),
                                        "message",
                                        progress.message()),
                "blocked",
                        blocked == null
                                ? NULL
                                : Map.of(
                                        "dependencies",
                                        blocked.dependencies(),
                                        "children",
                                        blocked.children(),
                                        "key_holders",
                                        blocked.keyHolders()),
                "child_counts", counts(found.childCounts()));
    }

    private static Object counts(ChildCounts counts) {
        return counts == null
                ? NULL
                : Map.of(
                        "closed", counts.closed(),
                        "total", counts.total(),
                        "pending", counts.pending(),
                        "completed", counts.completed(),
                        "failed", counts.failed(),
                        "cancelled", counts.cancelled());
    }

    private static Map<String, Object> dependency(Dependency result) {
        Object output;
        try {
            output = result.as(byte[].class);
        } catch (GiveUpException e) {
            output = NULL;
        }
        return Map.of("id", result.id(), "state", result.state().name(), "output", output);
    }

    private Map<String, Object> list(Line command) {
        TriggerQuery query = client.list().topic(command.text("topic"));
        command.ifSet("blocked", query::blocked);
        Json.asObject(command.fields().get("labels")).forEach((key, value) -> query.label(key, value.toString()));
        command.optional("state").ifPresent(name -> query.state(Trigger.State.valueOf(name.toUpperCase(Locale.ROOT))));
        return Map.of("ids", query.stream().map(Trigger::id).toList());
    }

    private void work(Line command) {
        deliveries.clear();
        delivered.clear();
        CountDownLatch gate = released = new CountDownLatch(1);
        Worker.Builder builder = Worker.builder(client).concurrency(Integer.parseInt(command.text("concurrency")));
        for (String topic : command.text("topic").split(",")) {
            builder.handler(topic, job -> {
                try {
                    handle(job, begin(command, job), gate);
                } finally {
                    System.err.println("a delivery of " + job.id() + " ends");
                }
            });
        }
        command.optional("drain_timeout").ifPresent(given -> builder.drainTimeout(command.seconds("drain_timeout")));
        worker = builder.build().start();
    }

    /** Records a delivery, and returns the words of its behaviour. */
    private synchronized List<String> begin(Line work, Delivery job) {
        int earlier = delivered.merge(job.id(), 1, Integer::sum) - 1;
        System.err.println("delivery " + (earlier + 1) + " of " + job.id() + " starts");
        deliveries.add(Json.object(
                "id", job.id(),
                "attempt", job.attempt(),
                "payload", job.payload(),
                "traceparent", job.traceparent(),
                "generation", Long.toString(job.generation()),
                "child_counts", counts(job.childCounts()),
                "dependencies",
                        job.dependencies().stream()
                                .map(one -> dependency(job.dependency(one.id())))
                                .toList(),
                "context", Thread.currentThread().isInterrupted() ? "interrupted" : CONTEXT.get()));
        Map<?, ?> scripts = (Map<?, ?>) work.fields().get("scripts");
        String behaviour = scripts.get(job.id()) instanceof List<?> script && earlier < script.size()
                ? script.get(earlier).toString()
                : work.text("handler");
        return List.of(behaviour.split(" "));
    }

    private static void handle(Delivery job, List<String> words, CountDownLatch gate) throws Exception {
        switch (words.isEmpty() ? "succeed" : words.get(0)) {
            case "succeed" -> {}
            case "hold" -> {
                gate.await();
                handle(job, words.subList(1, words.size()), gate);
            }
            case "output", "output_bytes", "progress", "sleep" -> {
                act(job, words.get(0), words.get(1));
                handle(job, words.subList(2, words.size()), gate);
            }
            case "echo" -> {
                job.setOutput(job.payload(Map.class));
                handle(job, words.subList(1, words.size()), gate);
            }
            case "hang" -> {
                while (gate.getCount() > 0) {
                    try {
                        gate.await();
                    } catch (InterruptedException e) {
                        // This handler ignores the signal to stop.
                    }
                }
            }
            case "leave_context" -> {
                // As in any thread pool, a handler that returns must have cleared its own ThreadLocal.
                if (words.size() > 1) {
                    CONTEXT.set("left");
                    throw exception(words.subList(1, words.size()));
                }
                Thread.currentThread().interrupt();
            }
            case "exit" -> throw new StackOverflowError("broken");
            default -> throw exception(words);
        }
    }

    private static void act(Delivery job, String verb, String argument) throws InterruptedException {
        switch (verb) {
            case "output" -> job.setOutput(argument);
            case "output_bytes" -> {
                byte[] output = new byte[Integer.parseInt(argument)];
                IntStream.range(0, output.length).forEach(i -> output[i] = (byte) i);
                job.setOutput(output);
            }
            case "progress" -> {
                int total = Integer.parseInt(argument);
                IntStream.rangeClosed(1, total).forEach(done -> job.progress(done, total, "copying"));
            }
            default -> Thread.sleep(Long.parseLong(argument));
        }
    }

    private static Exception exception(List<String> words) {
        List<String> rest = words.subList(1, words.size());
        return switch (words.get(0)) {
            case "retry" -> new RetryException("busy", delay(rest));
            case "at_least" -> RetryException.atLeast("busy", delay(rest));
            case "snooze" -> new SnoozeException("busy", delay(rest));
            case "give_up" -> new GiveUpException("hopeless");
            case "throw" -> new IOException("broken");
            case "garbled" -> new IOException("broken\0" + (char) 0xDCFF + "🔔".repeat(100_000));
            case "wrapped" -> new CompletionException("outer", new ExecutionException("inner", exception(rest)));
            case "grouped" -> {
                Exception group = new IllegalStateException("group");
                group.addSuppressed(exception(rest));
                yield group;
            }
            case "cyclic" -> {
                Exception first = new IOException("broken");
                first.initCause(new IOException("broken", first));
                yield first;
            }
            case "unprintable" -> new Unprintable();
            case "subclass" -> new RetryWithoutDelay();
            case "invalid" -> new RetryWithNegativeDelay();
            default -> throw new IllegalArgumentException("unknown behaviour " + words);
        };
    }

    private static Duration delay(List<String> words) {
        return Duration.ofSeconds(Long.parseLong(words.get(0)));
    }

    private static final class Unprintable extends Exception {
        private static final long serialVersionUID = 1;

        @Override
        public String getMessage() {
            throw new IllegalStateException("broken again");
        }

        @Override
        public synchronized Throwable getCause() {
            throw new IllegalStateException("broken again");
        }
    }

    private static final class RetryWithoutDelay extends RetryException {
        private static final long serialVersionUID = 1;

        RetryWithoutDelay() {
            super("busy", Duration.ZERO);
        }

        @Override
        public Duration after() {
            throw new IllegalStateException("broken again");
        }
    }

    private static final class RetryWithNegativeDelay extends RetryException {
        private static final long serialVersionUID = 1;

        RetryWithNegativeDelay() {
            super("busy", Duration.ZERO);
        }

        @Override
        public Duration after() {
            return Duration.ofSeconds(Long.MIN_VALUE);
        }
    }

    private static Map<String, Object> receipt(Receipt receipt) {
        return Map.of("outcome", receipt.outcome().name(), "generation", Long.toString(receipt.generation()));
    }

    private static Map<String, Object> describeBatch(BatchException failure) {
        List<Object> results = new ArrayList<>();
        for (Command.Result result : failure.results()) {
            results.add(
                    result.error() == null
                            ? result.scheduled().id()
                            : describe(result.error()).get("error"));
        }
        Map<String, Object> reply = new HashMap<>(describe((BosingakException) failure.getCause()));
        reply.put("results", results);
        return reply;
    }

    private static Map<String, Object> describe(BosingakException error) {
        Receipt receipt = error.receipt();
        return Json.object(
                "error", ERRORS.getOrDefault(error.getClass(), error.reason()),
                "message", error.getMessage(),
                "fields", error.fields().keySet(),
                "receipt", receipt == null ? null : receipt(receipt),
                "outcome_unknown", error instanceof UnavailableException unavailable && unavailable.outcomeUnknown());
    }
}
