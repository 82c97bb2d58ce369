package io.bosingak.tests;

import static io.bosingak.tests.Support.HOUR;
import static io.bosingak.tests.Support.assertContains;
import static io.bosingak.tests.Support.assertInvalid;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.IfExists;
import io.bosingak.test.BosingakTest;
import io.bosingak.test.DevCluster;
import io.bosingak.test.TestTime;
import io.bosingak.worker.HandlerOptions;
import io.bosingak.worker.RetryException;
import io.bosingak.worker.Worker;
import java.time.Clock;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;

@BosingakTest
class VirtualTimeTest {
    private final DevCluster cluster;

    VirtualTimeTest(DevCluster cluster) {
        this.cluster = cluster;
    }

    @Test
    void followUpWorkAndRetriesRunAtTheirOwnTime(Bosingak client, TestTime time, Clock clock) {
        Instant start = clock.instant();
        List<Long> hours = new CopyOnWriteArrayList<>();
        Worker worker = time.start(Worker.builder(client)
                .handler("first", delivery -> {
                    hours.add(Duration.between(start, clock.instant()).toHours());
                    client.schedule("second").at(clock.instant().plus(HOUR)).send();
                })
                .handler("second", HandlerOptions.DEFAULT.withConcurrency(1), delivery -> {
                    hours.add(Duration.between(start, clock.instant()).toHours());
                    if (delivery.attempt() == 1) {
                        throw new RetryException("later", Duration.ofHours(3));
                    }
                }));
        Command pending = client.schedule("first", "pending")
                .after(HOUR)
                .ifExists(IfExists.KEEP)
                .build();
        time.onSettle(() -> client.send(pending));
        time.advance(Duration.ofDays(1));
        worker.close();
        assertEquals(List.of(1L, 2L, 5L), hours);
        assertEquals(
                start.plus(Duration.ofDays(1)),
                clock.withZone(ZoneId.of("Asia/Seoul")).instant());
        assertInvalid("target", () -> time.advanceTo(start));
    }

    @Test
    void linkedTriggersRunToTheirEndWithoutAFurtherAdvance(Bosingak client, TestTime time) {
        List<String> runs = new CopyOnWriteArrayList<>();
        Worker worker = time.start(Worker.builder(client).handler("linked", delivery -> runs.add(delivery.id())));
        List<String> ids = IntStream.range(0, 30).mapToObj(n -> n + "-{v}").toList();
        client.schedule("linked", ids.get(0)).after(HOUR).send();
        for (int n = 1; n < ids.size(); n++) {
            client.schedule("linked", ids.get(n)).dependsOn(ids.get(n - 1)).send();
        }
        time.advance(HOUR.minusMillis(1));
        assertEquals(List.of(), runs);
        time.advance(Duration.ofMillis(1));
        assertEquals(ids, runs);

        for (Runnable wait : List.<Runnable>of(time::settle, () -> time.advance(Duration.ZERO))) {
            runs.clear();
            client.sendAll(ids.stream()
                    .map(id -> client.schedule("linked", id)
                            .concurrency("v")
                            .ifExists(IfExists.RESTART)
                            .build())
                    .toList());
            wait.run();
            assertEquals(ids, runs);
        }
        worker.close();
    }

    @Test
    void aFailedStartShowsTheOutputOfTheProgram() {
        assertContains(
                assertThrows(IllegalStateException.class, () -> DevCluster.start("--nodes", "many"))
                        .getMessage(),
                "invalid value");
    }

    @Nested
    class Inner {
        @Test
        void sharesTheCluster(DevCluster inner) {
            assertEquals(cluster, inner);
        }
    }

    @Nested
    @BosingakTest(start = "2024-02-29 09:00 Asia/Seoul")
    class WithAStartInThePast {
        @Test
        void hasItsOwnClockInThatZone(Bosingak client, TestTime time) {
            assertEquals(ZonedDateTime.parse("2024-02-29T09:00+09:00[Asia/Seoul]"), ZonedDateTime.now(time));
            assertEquals(
                    Instant.parse("2024-02-29T01:00:00Z"),
                    client.schedule("later").after(HOUR).send().due());
        }
    }
}
