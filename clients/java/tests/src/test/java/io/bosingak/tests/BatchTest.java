package io.bosingak.tests;

import static io.bosingak.tests.Support.HOUR;
import static io.bosingak.tests.Support.await;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.IfExists;
import io.bosingak.error.AlreadyExistsException;
import io.bosingak.error.BatchException;
import io.bosingak.error.UnavailableException;
import io.bosingak.json.Json;
import io.bosingak.model.Scheduled;
import io.bosingak.model.Trigger;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class BatchTest {
    private static List<Command> schedules(Bosingak client, int count, int bytes) {
        return IntStream.range(0, count)
                .mapToObj(i -> client.schedule("t", "id-" + i)
                        .after(HOUR)
                        .payload(new byte[bytes])
                        .build())
                .toList();
    }

    private static List<String> reasons(List<Command.Result> results) {
        return results.stream()
                .map(result -> result.error() == null ? "ok" : result.error().reason())
                .toList();
    }

    @Test
    void batchesAreSplitByCountAndSize() throws IOException {
        try (Proxy proxy = new Proxy(Proxy.Call::forward)) {
            Bosingak client = proxy.client();
            List<Command> many = schedules(client, 1002, 0);
            assertEquals(
                    many.stream().map(Command::id).toList(),
                    client.sendAll(many).stream()
                            .map(result -> result.scheduled().id())
                            .toList());
            assertEquals(2, proxy.calls("batch/schedule").size());
            client.sendAll(schedules(proxy.client(), 14, 65_536));
            assertEquals(4, proxy.calls("batch/schedule").size());
            assertEquals(List.of(), proxy.calls("triggers"));
        }
    }

    @Test
    void commandsFailSeparatelyAndApplyInOrder() throws IOException {
        try (Proxy proxy = new Proxy(Proxy.Call::forward)) {
            Bosingak client = proxy.client();
            List<Command> commands = List.of(
                    client.cancellation("none").build(),
                    client.schedule("t", "a").after(HOUR).build(),
                    client.cancellation("a").build(),
                    client.schedule("t", "a")
                            .after(HOUR)
                            .ifExists(IfExists.RESTART)
                            .build(),
                    client.schedule("t", "b").after(HOUR).build(),
                    client.cancellation("b").build(),
                    client.schedule("t", "b").after(HOUR).build(),
                    new Command(
                            Command.Operation.SCHEDULE, client.namespace(), "c", "c", "{\"id\":\"c\",\"topic\":\"t\"}"),
                    client.reschedule("a").after(HOUR).build());
            BatchException failure = assertThrows(BatchException.class, () -> client.sendAll(commands));
            List<Command.Result> results = failure.results();
            assertTrue(failure.getMessage().startsWith("3 of 9 commands failed, first CANCEL "), failure.getMessage());
            assertEquals(results.get(0).error(), failure.getCause());
            assertFalse(failure.isTransient());
            assertEquals(
                    List.of("NOT_FOUND", "ok", "ok", "ok", "ok", "ok", "ALREADY_ENDED", "INVALID_FIELD", "ok"),
                    reasons(results));
            assertEquals(
                    results.get(8).scheduled().generation(), client.get("a").generation());
            assertEquals(
                    List.of(2, 1),
                    List.of(
                            proxy.calls("batch/schedule").size(),
                            proxy.calls("batch/cancel").size()));
        }
    }

    @Test
    void anItemWithATransientProblemIsRetried() throws IOException {
        try (Proxy proxy = new Proxy(call -> {
            if (!call.path().equals("batch/schedule")) {
                return call.forward();
            }
            var results = new ArrayList<>(Json.asObjects(
                    Json.parse(call.forward().body().getBytes(UTF_8)).get("results")));
            results.set(1, Map.of("problem", Map.of("status", 503, "reason", "OUTCOME_UNKNOWN")));
            return new Proxy.Reply(200, Json.write(Map.of("results", results)));
        })) {
            Bosingak client = proxy.client();
            assertEquals(
                    List.of(false, true, false),
                    client.sendAll(schedules(client, 3, 0)).stream()
                            .map(result -> result.scheduled().replayed())
                            .toList());
        }
    }

    @Test
    void afterAnOutageLaterCommandsAreNotSent() throws IOException {
        try (Proxy proxy = new Proxy(call -> Proxy.Reply.problem(503, "OUTCOME_UNKNOWN"))) {
            Bosingak client = Support.builder()
                    .addresses(proxy.address())
                    .timeout(Duration.ofSeconds(4))
                    .build();
            List<Command> commands = new ArrayList<>(schedules(client, 2, 0));
            commands.add(client.cancellation("id-0").requestId("key").build());
            BatchException failure = assertThrows(BatchException.class, () -> client.sendAll(commands));
            assertTrue(failure.isTransient());
            List<String> errors = failure.results().stream()
                    .map(result -> (UnavailableException) result.error())
                    .map(error -> error.requestId() + " " + error.outcomeUnknown())
                    .toList();
            assertEquals(List.of("id-0 true", "id-1 true", "key false"), errors);
            assertEquals(List.of(), proxy.calls("triggers/id-0/cancel"));
        }
    }

    @Test
    void concurrentSchedulesShareCallsAndGetTheirOwnResults() throws Exception {
        CountDownLatch batched = new CountDownLatch(1);
        AtomicBoolean congested = new AtomicBoolean();
        ExecutorService threads = Executors.newCachedThreadPool();
        try (Proxy proxy = new Proxy(call -> {
            if (call.path().equals("batch/schedule")) {
                batched.countDown();
            } else if (congested.get()) {
                await(batched);
            }
            return call.forward();
        })) {
            Bosingak client = proxy.client();
            client.schedule("other", "id-20").after(HOUR).send();
            assertEquals(List.of(), proxy.calls("batch/schedule"));

            congested.set(true);
            List<Future<Command.Result>> results = threads.invokeAll(schedules(client, 64, 0).stream()
                    .<Callable<Command.Result>>map(command -> () -> client.send(command))
                    .toList());
            assertEquals(0, batched.getCount());
            assertInstanceOf(
                    AlreadyExistsException.class,
                    assertThrows(ExecutionException.class, results.get(20)::get).getCause());
            Map<String, Instant> dues = client.list().stream().collect(Collectors.toMap(Trigger::id, Trigger::due));
            for (int i = 0; i < 64; i++) {
                if (i != 20) {
                    Scheduled scheduled = results.get(i).get().scheduled();
                    assertEquals(
                            List.of("id-" + i, dues.get("id-" + i), false),
                            List.of(scheduled.id(), scheduled.due(), scheduled.replayed()));
                }
            }
            long singles = proxy.calls("triggers").stream()
                    .filter(call -> !call.body().isEmpty())
                    .count();
            assertTrue(singles < 65, singles + " single calls");
        } finally {
            threads.shutdown();
        }
    }
}
