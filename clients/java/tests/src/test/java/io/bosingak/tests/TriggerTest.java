package io.bosingak.tests;

import static io.bosingak.tests.Support.HOUR;
import static io.bosingak.tests.Support.PATIENCE;
import static io.bosingak.tests.Support.assertInvalid;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.Commands;
import io.bosingak.IfExists;
import io.bosingak.ScheduleBuilder;
import io.bosingak.TriggerQuery;
import io.bosingak.error.AlreadyEndedException;
import io.bosingak.error.BosingakException;
import io.bosingak.error.ConfigurationException;
import io.bosingak.error.NotFoundException;
import io.bosingak.error.UnavailableException;
import io.bosingak.error.VersionMismatchException;
import io.bosingak.model.ClockChange;
import io.bosingak.model.Debounced;
import io.bosingak.model.Priority;
import io.bosingak.model.RetryPolicy;
import io.bosingak.model.Scheduled;
import io.bosingak.model.Series;
import io.bosingak.model.Trigger;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Clock;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class TriggerTest {
    private static final String TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    private final Bosingak client = Support.builder().build();

    @Test
    void everyOptionReachesTheServer() {
        Bosingak traced = Support.builder().traceparent(() -> TRACE).build();
        LocalDateTime local = LocalDate.now(ZoneOffset.UTC).plusDays(9).atStartOfDay();
        traced.schedule("t", "a")
                .at(local, ZoneId.of("Asia/Seoul"), ClockChange.LATER)
                .payload("안녕")
                .label("k", "v")
                .shardKey("s")
                .priority(Priority.HIGH)
                .maxAttempts(7)
                .backoff(Duration.ofMillis(1500), HOUR)
                .multiplierPercent(300)
                .jitterPercent(5)
                .skipWhenLaterThan(HOUR)
                .send();
        Trigger trigger = traced.get("a");
        assertEquals(local.toInstant(ZoneOffset.ofHours(9)), trigger.due());
        assertEquals(
                List.of("안녕", Map.of("k", "v"), "s", Priority.HIGH, TRACE),
                List.of(
                        trigger.payloadText(),
                        trigger.labels(),
                        trigger.shardKey(),
                        trigger.priority(),
                        trigger.traceparent()));
        assertEquals(new RetryPolicy(7, Duration.ofMillis(1500), HOUR, 300, 5), trigger.retry());
        assertEquals(HOUR, trigger.late().skipWhenLaterThan());
        assertEquals(ClockChange.LATER, trigger.localTime().policy());
        assertEquals(
                local.toInstant(ZoneOffset.ofHours(2)),
                traced.reschedule("a").at(local, ZoneOffset.ofHours(2)).send().due());
    }

    @Test
    void onlyRestartSchedulesACancelledId() {
        client.schedule("t", "a").after(HOUR).send();
        client.cancel("a");
        for (IfExists rule : List.of(IfExists.SAME, IfExists.REPLACE)) {
            assertThrows(
                    AlreadyEndedException.class,
                    client.schedule("t", "a").after(HOUR).ifExists(rule)::send);
        }
        assertThrows(AlreadyEndedException.class, client.schedule("other", "a").after(HOUR)::send);
        assertEquals(
                Trigger.State.CANCELLED,
                client.schedule("t", "a")
                        .after(HOUR)
                        .ifExists(IfExists.KEEP)
                        .send()
                        .state());
        Command restart =
                client.schedule("t", "a").after(HOUR).ifExists(IfExists.RESTART).build();
        client.send(restart);
        assertEquals(Trigger.State.SCHEDULED, client.get("a").state());

        client.cancel("a");
        client.send(restart);
        assertEquals(Trigger.State.CANCELLED, client.get("a").state(), "a resend does not undo the later cancellation");
    }

    @Test
    void aScheduleReturnsThePresentState() {
        assertEquals(
                Trigger.State.SCHEDULED,
                client.schedule("t", "a").after(HOUR).send().state());
        assertNull(client.reschedule("a").after(Duration.ZERO).send().state());
        Support.untilState(client, "a", Trigger.State.FIRED);
        assertEquals(
                Trigger.State.FIRED,
                client.schedule("t", "a")
                        .after(HOUR)
                        .ifExists(IfExists.KEEP)
                        .send()
                        .state());
    }

    @Test
    void aListReadsPagesOfTheGivenSize() {
        AtomicInteger pages = new AtomicInteger();
        Bosingak counted = Support.builder()
                .interceptor((call, proceed) -> {
                    pages.addAndGet(call.operation().equals("list") ? 1 : 0);
                    proceed.run();
                })
                .build();
        IntStream.range(0, 5)
                .forEach(n -> counted.schedule("t", "a" + n).after(HOUR).send());
        assertEquals(5, counted.list().pageSize(2).stream().count());
        assertTrue(pages.get() >= 3, pages + " pages");
        assertInvalid("pageSize", () -> counted.list().pageSize(0));
        assertInvalid("pageSize", () -> counted.list().pageSize(1001));
    }

    @Test
    void invalidInputIsRejectedBeforeACall() {
        Supplier<ScheduleBuilder<Scheduled>> valid =
                () -> client.schedule("t", "a").after(HOUR);
        assertInvalid("id", () -> client.schedule("t", ""));
        assertInvalid("id", () -> client.schedule("t", "a b"));
        assertInvalid("id", () -> client.schedule("t", "bosingak.a"));
        assertInvalid("topic", () -> client.schedule("한", "a"));
        assertInvalid("when", () -> client.schedule("t", "a").build());
        assertInvalid("when", () -> client.reschedule("a").build());
        assertInvalid("when.after", () -> valid.get().after(Duration.ofSeconds(-1)));
        assertInvalid("payload", () -> valid.get().payload(new byte[65_537]));
        assertInvalid("retry.maxAttempts", () -> valid.get().maxAttempts(0));
        assertInvalid("requestId", () -> valid.get().requestId("other").build());
        assertInvalid("labels", () -> valid.get().label("k", "v".repeat(256)));
        assertInvalid("path", () -> client.call("GET", "triggers/a b", null));
        assertInvalid("body", () -> client.call("POST", "triggers", "x".repeat((1 << 20) + 1)));
        assertThrows(ConfigurationException.class, () -> valid.get().payload(List.of(1)));
    }

    @Test
    void theServerAcceptsTheLargestValuesThatTheClientDoes() {
        ScheduleBuilder<Scheduled> largest =
                client.schedule("t".repeat(64), "i".repeat(128)).after(Duration.ofDays(3653));
        IntStream.range(10, 26).forEach(i -> largest.label("한".repeat(61) + i, "😀".repeat(255)));
        assertInvalid("labels", () -> largest.label("17th", ""));
        assertEquals(
                128,
                largest.shardKey("s".repeat(128)).maxAttempts(100).send().id().length());
    }

    @Test
    void aStoredCommandIsSentToItsOwnNamespace() {
        Instant now = Instant.now().truncatedTo(ChronoUnit.SECONDS);
        List<Command> stored = new ArrayList<>();
        Commands outbox = client.commands(Clock.fixed(now, ZoneOffset.UTC), stored::add);
        outbox.schedule("t", "a").after(HOUR).send();
        outbox.cancel("a");
        outbox.schedule("t", "a").after(HOUR).send();
        outbox.reschedule("a").after(HOUR.plus(HOUR)).send();
        assertThrows(NotFoundException.class, () -> client.get("a"));

        Bosingak relay = Support.builder().build();
        stored.forEach(relay::send);
        long generation = client.get("a").generation();
        stored.forEach(relay::send);
        Trigger trigger = client.get("a");
        assertEquals(
                List.of(Trigger.State.SCHEDULED, now.plusSeconds(7200), generation),
                List.of(trigger.state(), trigger.due(), trigger.generation()));
    }

    @Test
    void aQueryAppliesEachCondition() {
        Instant due = client.schedule("t", "a")
                .after(HOUR)
                .label("k", "a&b =c")
                .send()
                .due();
        client.schedule("t", "b").after(HOUR.plus(HOUR)).send();
        client.schedule("u", "c").after(HOUR.plus(HOUR)).send();
        client.cancel("c");
        Function<TriggerQuery, List<String>> ids =
                query -> query.stream().map(Trigger::id).sorted().toList();
        assertEquals(List.of("a", "b"), ids.apply(client.list().topic("t")));
        assertEquals(List.of("a"), ids.apply(client.list().label("k", "a&b =c")));
        assertInvalid("labels", () -> client.list().label("k=a&b ", "c"));
        assertEquals(
                List.of("c"), ids.apply(client.list().state(Trigger.State.CANCELLED, Trigger.State.DEAD_LETTERED)));
        assertEquals(List.of("a"), ids.apply(client.list().topic("t").dueTo(due.plusMillis(1))));
        assertEquals(List.of("b"), ids.apply(client.list().topic("t").dueFrom(due.plusMillis(1))));
    }

    @Test
    void debounceMergesCalls() {
        client.debounce("t", "d", HOUR).payload("old").send();
        Debounced merged = client.debounce("t", "d", HOUR)
                .maxWait(Duration.ofHours(3))
                .payload("new")
                .send();
        assertEquals(2, merged.calls());
        assertEquals("new", client.get(merged.triggerId()).payloadText());
    }

    @Test
    void aSeriesIsPutListedAndDeleted() {
        Series series = client.series("t", "s")
                .cron("0 0 2 * * *", Series.CronDialect.SPRING)
                .zone(ZoneOffset.UTC)
                .overlap(Series.Overlap.BUFFER_ONE)
                .missed(Series.Missed.NONE)
                .label("app", "shop")
                .put();
        assertEquals(
                List.of(Series.CronDialect.SPRING, Series.Overlap.BUFFER_ONE, Series.Missed.NONE),
                List.of(series.cronDialect(), series.overlap(), series.missed()));
        assertEquals(2, series.status().next().due().atOffset(ZoneOffset.UTC).getHour());
        assertEquals(Map.of("app", "shop"), client.getSeries("s").trigger().labels());
        assertThrows(
                VersionMismatchException.class,
                client.series("t", "s")
                        .every(HOUR)
                        .expectedVersion(series.status().version() + 1)::put);
        assertEquals(HOUR, client.series("t", "s").every(HOUR).put().every());
        assertEquals(List.of("s"), client.listSeries().map(Series::id).toList());
        client.deleteSeries("s");
        assertThrows(NotFoundException.class, () -> client.getSeries("s"));
    }

    @Test
    void interceptorsSeeEachCallAndItsFailure() {
        List<String> seen = new ArrayList<>();
        Bosingak observed = Support.builder()
                .interceptor((call, proceed) -> {
                    seen.add(call.operation() + " " + call.topic());
                    proceed.run();
                })
                .interceptor((call, proceed) -> {
                    try {
                        proceed.run();
                    } catch (BosingakException e) {
                        seen.add(e.reason());
                        throw e;
                    }
                })
                .build();
        observed.schedule("t").after(HOUR).send();
        assertThrows(NotFoundException.class, () -> observed.cancel("none"));
        assertEquals(List.of("schedule t", "cancel null", "NOT_FOUND"), seen);
    }

    @Test
    void aRawPostWithAnUnknownOutcomeIsRetriedOnlyWithARequestId() throws IOException {
        AtomicInteger count = new AtomicInteger();
        try (Proxy proxy = new Proxy(call -> count.incrementAndGet() <= 2 ? null : call.forward())) {
            Bosingak lossy = proxy.client();
            assertTrue(assertThrows(UnavailableException.class, () -> lossy.call("POST", "topics/t/pause", null))
                    .outcomeUnknown());
            assertEquals(1, count.get());
            assertEquals(true, lossy.call("POST", "topics/t/pause", null, "key").get("paused"));
        }
    }

    @Test
    void anInterruptedCallKeepsTheFlagAndSendsNothing() {
        Thread.currentThread().interrupt();
        UnavailableException error = assertThrows(
                UnavailableException.class, client.schedule("t", "a").after(HOUR)::send);
        assertTrue(Thread.interrupted());
        assertEquals(List.of(false, "a"), List.of(error.outcomeUnknown(), error.requestId()));
        assertThrows(NotFoundException.class, () -> client.get("a"));
    }

    @Test
    void aNodeThatIsDownDoesNotHideAnEarlierRejection() throws Exception {
        CompletableFuture<UnavailableException> call;
        Socket socket;
        try (ServerSocket server = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            Bosingak full = Support.builder()
                    .addresses("127.0.0.1:" + server.getLocalPort())
                    .timeout(Duration.ofSeconds(4))
                    .build();
            call = CompletableFuture.supplyAsync(() -> assertThrows(UnavailableException.class, () -> full.get("a")));
            socket = server.accept();
        }
        try (socket) {
            String body = Proxy.Reply.problem(429, "DISK_LOW").body();
            String head = "HTTP/1.1 429 No\r\nConnection: close\r\nContent-Type: application/problem+json\r\n";
            socket.getOutputStream()
                    .write((head + "Content-Length: " + body.length() + "\r\n\r\n" + body).getBytes(UTF_8));
            assertEquals(
                    "DISK_LOW", call.get(PATIENCE.toSeconds(), TimeUnit.SECONDS).reason());
        }
    }

    @Test
    void theTimeoutCoversAResponseThatStalls() throws Exception {
        try (ServerSocket server = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            Bosingak stalled = Support.builder()
                    .addresses("127.0.0.1:" + server.getLocalPort())
                    .timeout(Duration.ofSeconds(4))
                    .build();
            var call = CompletableFuture.supplyAsync(
                    () -> assertThrows(UnavailableException.class, () -> stalled.get("a")));
            try (Socket socket = server.accept()) {
                socket.getOutputStream().write("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{".getBytes(UTF_8));
                assertTrue(call.get(PATIENCE.toSeconds(), TimeUnit.SECONDS).outcomeUnknown());
            }
        }
    }
}
