package io.bosingak.worker;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.bosingak.internal.Transport;
import io.bosingak.json.Records;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

/** The time limits of the jobs that must run alone. */
class SuspectsTest {
    private static final long MINUTE_NANOS = TimeUnit.MINUTES.toNanos(1);

    private final Slots pool = new Slots(2, 0);
    private final Leases leases = new Leases(new WorkCalls(new Transport(request -> Map.of()), "n", "w"), () -> false);
    private final Suspects suspects = new Suspects(leases);

    /** Returns an offer that has arrived at the time 0. */
    private Lease offer() {
        Lease lease = new Lease(new Wire.Polled(Records.read(Delivery.Fields.class, Map.of()), true, false), pool);
        lease.since = 0;
        leases.hold(lease);
        return lease;
    }

    @Test
    void theWorkerDrainsAfterFiveMinutes() {
        Lease export = offer();
        Lease suspect = offer();
        suspects.add(suspect);
        assertFalse(suspects.isIsolating(4 * MINUTE_NANOS));
        assertTrue(suspects.isIsolating(5 * MINUTE_NANOS));
        suspects.advance(6 * MINUTE_NANOS);
        assertNull(pool.take());
        leases.forget(List.of(export));
        suspects.advance(6 * MINUTE_NANOS);
        assertSame(suspect, pool.take());
    }

    @Test
    void aSlowSuspectLeavesTheNextOneToOtherWorkers() {
        Lease next = offer();
        List.of(offer(), next).forEach(suspects::add);
        suspects.advance(0);
        assertFalse(next.finished);
        suspects.advance(MINUTE_NANOS);
        assertTrue(next.finished);
    }
}
