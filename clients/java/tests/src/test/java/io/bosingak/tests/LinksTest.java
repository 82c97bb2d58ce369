package io.bosingak.tests;

import static io.bosingak.tests.Support.HOUR;
import static io.bosingak.tests.Support.PATIENCE;
import static io.bosingak.tests.Support.assertContains;
import static io.bosingak.tests.Support.assertInvalid;
import static io.bosingak.tests.Support.until;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.IfExists;
import io.bosingak.ScheduleBuilder;
import io.bosingak.error.InvalidException;
import io.bosingak.error.NotFoundException;
import io.bosingak.error.UnavailableException;
import io.bosingak.error.WaitTimeoutException;
import io.bosingak.json.Json;
import io.bosingak.model.ChildCounts;
import io.bosingak.model.Trigger;
import io.bosingak.worker.Handler;
import io.bosingak.worker.Worker;
import java.io.IOException;
import java.time.Clock;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** The parts of links, outputs, progress and waiting that the conformance scenarios do not reach. */
class LinksTest {
    private final Bosingak client = Support.builder().build();

    private static Worker work(Bosingak client, int concurrency, Handler handler) {
        return Worker.builder(client)
                .concurrency(concurrency)
                .pollWait(Duration.ofMillis(50))
                .handler("t", handler)
                .build()
                .start();
    }

    private static List<String> scheduleNow(Bosingak client, String prefix, int count) {
        List<String> ids = IntStream.range(0, count).mapToObj(n -> prefix + n).toList();
        client.sendAll(ids.stream()
                .map(id -> client.schedule("t", id).after(Duration.ZERO).build())
                .toList());
        return ids;
    }

    private void assertRejected(String field, Consumer<ScheduleBuilder<Command>> links) {
        assertInvalid(field, () -> {
            ScheduleBuilder<Command> call =
                    client.commands(Clock.systemUTC(), command -> {}).schedule("t", "a-{x}");
            links.accept(call);
            call.send();
        });
    }

    @Test
    void aStoredCommandWithInvalidLinksIsRejectedAtOnce() {
        List<String> many = IntStream.range(0, 33).mapToObj(n -> n + "-{x}").toList();
        assertRejected("dependsOn", call -> call.dependsOn(many));
        assertRejected("dependsOn", call -> call.dependsOn("b-{x}").dependsOn("b-{x}"));
        assertRejected("dependsOn", call -> call.dependsOn("b-{x}").parent("b-{x}"));
        for (String other : new String[] {"a-{x}", "b-{y}", "bosingak.{x}", "", null}) {
            assertRejected("dependsOn", call -> call.dependsOn(other));
            assertRejected("parent", call -> call.parent(other));
        }
        assertRejected("ignoreFailedDependencies", ScheduleBuilder::ignoreFailedDependencies);
        assertRejected("concurrency.strict", ScheduleBuilder::strict);
        assertRejected("concurrency.key", call -> call.concurrency("y"));
        assertInvalid(
                "concurrency.key",
                () -> client.schedule("t").parent("p-{x}").concurrency("y").build());
        assertRejected("concurrency.limit", call -> call.concurrency("x", 0));
        assertRejected("concurrency.limit", call -> call.concurrency("x", 101));
        assertRejected("labels", call -> call.parent("p-{x}").label("parent", "own"));
        assertRejected("labels", call -> many.subList(0, 16)
                .forEach(key -> call.concurrency("x").label(key, "")));
    }

    @Test
    void aGeneratedIdHasTheTagOfItsLinks() {
        Map.of("shop-3", "{shop-3}-", "sync-{c9}{x}", "{c9}-", "a{b", "{a{b}-", "k".repeat(89), "{" + "k".repeat(89))
                .forEach((key, start) -> {
                    String id = client.schedule("t").concurrency(key).send().id();
                    assertTrue(id.startsWith(start), id);
                });
        for (String key : List.of("k".repeat(90), "a}b", "{}")) {
            assertInvalid(
                    "concurrency.key",
                    () -> client.schedule("t").concurrency(key).build());
        }
        String parent = client.schedule("t").children().send().id();
        ScheduleBuilder<?> child = client.schedule("t").parent(parent);
        assertEquals(child.build().id(), child.build().id());
        child.send();
        assertEquals(new ChildCounts(true, 1, 1, 0, 0, 0), client.closeChildren(parent));
    }

    @Test
    void aTriggerShowsItsLinksAndAMissingOneIsNamed() {
        client.schedule("t", "a-{x}").dependsOn(List.of()).after(HOUR).send();
        client.schedule("t", "now")
                .dependsOn(List.of())
                .ignoreFailedDependencies()
                .send();
        client.schedule("t", "b-{x}")
                .dependsOn("a-{x}")
                .ignoreFailedDependencies()
                .waitForDeadLetters()
                .concurrency("x", 5)
                .strict()
                .send();
        Trigger found = client.list().blocked().stream().findFirst().orElseThrow();
        assertEquals(
                List.of(
                        "b-{x}",
                        List.of("a-{x}"),
                        true,
                        new Trigger.Children(true),
                        new Trigger.Concurrency("x", 5, true)),
                List.of(
                        found.id(),
                        found.dependsOn(),
                        found.ignoreFailedDependencies(),
                        found.children(),
                        found.concurrency()));
        assertEquals(new Trigger.Blocked(List.of("a-{x}"), true, List.of()), found.blocked());
        assertNull(found.dependencies().get(0).state());

        ScheduleBuilder<?> dependent = client.schedule("t").dependsOn("a-{x}", "gone-{x}");
        assertEquals(
                "gone-{x}",
                assertThrows(NotFoundException.class, dependent::send).missingLink());
        ScheduleBuilder<?> child = client.schedule("t").parent("gone");
        assertEquals("gone", assertThrows(NotFoundException.class, child::send).missingLink());
        assertNull(assertThrows(NotFoundException.class, () -> client.closeChildren("gone"))
                .missingLink());
    }

    @Test
    void theCommandsOfATagWithLinksApplyInOrder() {
        client.schedule("t", "a-{x}").after(HOUR).send();
        List<Command> commands = new ArrayList<>(List.of(
                client.cancellation("a-{x}").build(),
                client.schedule("t", "a-{x}")
                        .after(HOUR)
                        .ifExists(IfExists.RESTART)
                        .build(),
                client.schedule("t", "b-{x}").dependsOn("a-{x}").build(),
                client.schedule("t", "p-{x}").children().build()));
        client.commands(Clock.systemUTC(), commands::add)
                .schedule("t")
                .parent("p-{x}")
                .send();
        client.commands(Clock.systemUTC(), commands::add).closeChildren("p-{x}");
        client.sendAll(commands);
        assertEquals(List.of("a-{x}"), client.get("b-{x}").blocked().dependencies());
        assertEquals(new ChildCounts(true, 1, 1, 0, 0, 0), client.get("p-{x}").childCounts());
    }

    @Test
    void aStoredCloseIsNeverSentAsAReschedule() {
        client.schedule("t", "p").children().after(HOUR).send();
        Trigger before = client.get("p");
        Command close = client.commands(Clock.systemUTC(), command -> {}).closeChildren("p");
        assertEquals("CLOSE_CHILDREN " + client.namespace() + "/p", close.toString());
        assertFalse(client.reschedule("closeChildren").after(HOUR).build().closesChildren());

        // The cluster does not take the body for a reschedule.
        Map<String, Object> fields = Json.parse(close.body().getBytes(UTF_8));
        String path = "/v1/namespaces/" + client.namespace() + "/triggers/p/reschedule";
        assertThrows(InvalidException.class, () -> client.call("POST", path, fields));

        // A JSON column may reorder and reformat the body.
        String body = Json.write(new TreeMap<>(fields)).replace("\":", "\": ");
        Command rebuilt = new Command(close.operation(), close.namespace(), close.id(), close.requestId(), body);
        assertTrue(rebuilt.closesChildren());
        client.send(rebuilt);
        assertTrue(client.get("p").childCounts().closed());
        assertEquals(before.due(), client.get("p").due());
    }

    @Test
    void awaitOutlastsAnOutageAndEndsAtItsDeadlineOrAnInterrupt() throws IOException {
        AtomicInteger failures = new AtomicInteger(8);
        try (Proxy proxy = new Proxy(call -> call.path().endsWith("/wait") && failures.getAndDecrement() > 0
                ? Proxy.Reply.problem(503, "NOT_LEADER")
                : call.forward())) {
            Bosingak impatient = Support.builder()
                    .namespace(client.namespace())
                    .addresses(proxy.address())
                    .timeout(Duration.ofMillis(600))
                    .build();
            client.schedule("t", "a/1").after(HOUR).send();
            client.cancel("a/1");
            assertEquals(
                    Trigger.State.CANCELLED, impatient.await("a/1", PATIENCE).state());
            assertEquals(
                    Trigger.State.CANCELLED, client.await("a/1", Duration.ZERO).state());

            failures.set(Integer.MAX_VALUE);
            assertInstanceOf(
                    UnavailableException.class,
                    assertThrows(WaitTimeoutException.class, () -> impatient.await("a/1", Duration.ZERO))
                            .getCause());
        }
        client.schedule("t", "later").after(HOUR).send();
        assertThrows(WaitTimeoutException.class, () -> client.await("later", Duration.ofMillis(20)));
        Thread.currentThread().interrupt();
        assertThrows(UnavailableException.class, () -> client.await("later", HOUR));
        assertTrue(Thread.interrupted());
    }

    @Test
    void manyOfTheLargestOutputsAndProgressMessagesFitIntoRequests() throws IOException {
        AtomicBoolean reports = new AtomicBoolean();
        try (Proxy proxy = new Proxy(call -> call.path().equals("work/complete") && !reports.get()
                ? Proxy.Reply.problem(503, "OVERLOADED")
                : call.forward())) {
            Bosingak slow = proxy.client();
            List<String> ids = scheduleNow(slow, "\"".repeat(120), 700);
            byte[] output = new byte[65_536];
            AtomicInteger runs = new AtomicInteger();
            Worker worker = work(slow, 700, delivery -> {
                delivery.progress(Long.MAX_VALUE, -1, "\1".repeat(199) + "🔔🔔");
                delivery.setOutput(ids.indexOf(delivery.id()) < 40 ? output : "small");
                runs.incrementAndGet();
            });
            until("all handlers", () -> runs.get() == ids.size());
            Trigger.Progress expected = new Trigger.Progress(Long.MAX_VALUE, 0, "\1".repeat(199) + "🔔");
            for (String id : ids.subList(680, 700)) {
                until("the progress", () -> expected.equals(slow.get(id).progress()));
            }
            reports.set(true);
            worker.close();
            for (String id : List.of(ids.get(0), ids.get(39))) {
                assertArrayEquals(output, slow.get(id).output());
            }
            assertEquals(ids.size(), runs.get());
        }
    }

    @Test
    void aRejectedOutputMakesADeadLetter() throws IOException {
        String rejection = "{\"results\": [{\"error\": {\"status\": 409, \"reason\": \"NOT_CONFIGURED\"}}]}";
        try (Proxy proxy = new Proxy(
                call -> call.body().contains("\"output\"") ? new Proxy.Reply(200, rejection) : call.forward())) {
            Bosingak sealed = proxy.client();
            scheduleNow(sealed, "job-", 1);
            Worker worker = work(sealed, 1, delivery -> delivery.setOutput("secret"));
            assertContains(sealed.await("job-0", PATIENCE).lastError(), "the output was rejected: NOT_CONFIGURED");
            worker.close();
        }
    }

    @Test
    void readingAnOmittedOutputOrAnUnknownDependencyGivesUp() {
        byte[] large = new byte[65_536];
        Worker worker = work(client, 2, delivery -> {
            boolean isFirst = delivery.dependencies().isEmpty();
            delivery.setOutput(
                    isFirst
                            ? large
                            : delivery.dependency(delivery.payloadText()).as(byte[].class));
        });
        client.schedule("t", "a-{x}").after(Duration.ZERO).send();
        Map.of("a-{x}", "a-{x} is COMPLETED, but its output is omitted", "b-{x}", "does not depend on b-{x}")
                .forEach((read, error) -> {
                    String id = client.schedule("t")
                            .dependsOn("a-{x}")
                            .payload(read)
                            .send()
                            .id();
                    Trigger dead = client.await(id, PATIENCE);
                    assertContains(dead.lastError(), error);
                    assertEquals(1, dead.failures());
                });
        assertArrayEquals(large, client.get("a-{x}").output());
        worker.close();
    }
}
