package io.bosingak.worker;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.bosingak.internal.Transport;
import io.bosingak.json.Records;
import java.time.Duration;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** Counts the wake-ups, the polled jobs and the renewals of a pool, for given run times. */
class SlotsTest {
    private static final Duration FAST = Duration.ofNanos(1000);
    private static final Duration SLOW = Duration.ofSeconds(1);
    private static final long HOUR_NANOS = TimeUnit.HOURS.toNanos(1);

    private Slots pool = new Slots(10, 100);
    private String payload = "AAAA";

    private Lease lease(String id) {
        Map<String, Object> job = Map.of("id", id, "idempotencyKey", id, "token", Map.of(), "payload", payload);
        return new Lease(new Wire.Polled(Records.read(Delivery.Fields.class, job), false), pool);
    }

    private List<Lease> deliver(int count) {
        List<Lease> leases =
                IntStream.range(0, count).mapToObj(i -> lease("j" + i)).toList();
        // No job waits too long, however slow the machine is.
        leases.forEach(lease -> lease.since += HOUR_NANOS);
        pool.addHeld(count);
        leases.forEach(pool::add);
        return leases;
    }

    private void run(int count, Duration each) {
        IntStream.range(0, count).forEach(i -> pool.end(pool.take(), each.toNanos()));
    }

    private void runAndReport(int count, Duration each) {
        deliver(count);
        run(count, each);
        pool.addHeld(-count);
    }

    private int wakeUps() {
        int count = 0;
        while (pool.wake()) {
            count++;
        }
        return count;
    }

    @Test
    void fastHandlersGetOneThreadAfterAnotherUpToTheConcurrency() {
        runAndReport(1, FAST);
        List<Lease> leases = deliver(50);
        for (Lease lease : leases.subList(0, 10)) {
            assertEquals(1, wakeUps());
            assertEquals(lease, pool.awake());
        }
        assertEquals(0, wakeUps());
        assertNull(pool.take());
    }

    @Test
    void slowAndUnknownHandlersGetAllTheirThreadsAtOnce() {
        deliver(4);
        assertEquals(4, wakeUps());
        IntStream.range(0, 4).forEach(i -> pool.end(pool.awake(), SLOW.toNanos()));
        deliver(50);
        assertEquals(10, wakeUps());
    }

    @Test
    void slowJobsAreNotPrefetched() throws InterruptedException {
        runAndReport(200, SLOW);
        assertEquals(10, pool.awaitRoom(1));
        deliver(10);
        assertEquals(0, pool.awaitRoom(1));
        run(1, SLOW);
        assertEquals(1, pool.awaitRoom(1));
    }

    @Test
    void atMost16MiBOfPayloadsArePrefetched() throws InterruptedException {
        pool = new Slots(10, 1000);
        payload = Base64.getEncoder().encodeToString(new byte[64 << 10]);
        runAndReport(300, FAST);
        assertEquals(10 + 256, pool.awaitRoom(1));
    }

    @Test
    void aPollWaitsUntilHalfOfThePrefetchedJobsHaveStarted() throws InterruptedException {
        runAndReport(200, FAST);
        assertEquals(110, pool.awaitRoom(1));
        deliver(110);
        run(50, FAST);
        assertEquals(0, pool.awaitRoom(1));
        run(1, FAST);
        assertEquals(51, pool.awaitRoom(1));
    }

    @Test
    void anOverdueJobWithoutAFreeSlotIsReleasedWithAllLaterOnes() {
        List<Lease> leases = deliver(13);
        pool.take();
        leases.forEach(lease -> lease.since -= 2 * HOUR_NANOS);
        leases.get(12).since += 2 * HOUR_NANOS;
        assertEquals(leases.subList(10, 13), pool.withdraw(lease -> false));
        assertEquals(leases.get(1), pool.take());
    }

    @Test
    void aPrefetchedJobThatHasWaitedTooLongDoesNotStartInASlotThatBecomesFree() {
        List<Lease> leases = deliver(12);
        leases.forEach(lease -> lease.since -= 2 * HOUR_NANOS);
        run(10, SLOW);
        assertEquals(0, wakeUps());
        assertNull(pool.take());
        assertEquals(leases.subList(10, 12), pool.withdraw(lease -> false));
    }

    @Test
    void aJobThatWaitsForItsReportHasNoPayloadAndIsRenewedUnlessItIsNew() throws Exception {
        CompletableFuture<String> renewal = new CompletableFuture<>();
        Transport transport = new Transport(request -> {
            renewal.complete(request.body());
            return Map.of();
        });
        Leases leases = new Leases(new WorkCalls(transport, "default", "w"), () -> false);
        Lease old = lease("old");
        Lease recent = lease("recent");
        recent.renewed += HOUR_NANOS;
        List.of(old, recent).forEach(leases::hold);
        leases.finish(old, Outcome.SUCCESS);
        assertEquals(List.of(0, 3), List.of(old.job.payload().length, recent.job.payload().length));

        renewal.thenRun(leases::close);
        leases.keepRenewing();
        assertTrue(renewal.get().contains("\"old\""));
        assertFalse(renewal.get().contains("\"recent\""));
    }
}
