package io.bosingak.worker;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.bosingak.internal.Transport;
import io.bosingak.json.Records;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Isolated;

/** The rules that need a clock or an exact order of events. The state is that of the whole JVM. */
@Isolated
class IsolationTest {
    private static final long HANG_NANOS = TimeUnit.MINUTES.toNanos(10);

    private final Slots slots = new Slots(2, 0);
    private final Leases leases = new Leases(new WorkCalls(new Transport(request -> Map.of()), "n", "w"), () -> false);
    private final Isolation first = new Isolation(leases, slots);
    private final Isolation second = new Isolation(leases, new Slots(1, 0));

    @BeforeEach
    void open() {
        first.open();
        Isolation.advance();
    }

    @AfterEach
    void close() {
        first.endReport(null);
        second.endReport(null);
        first.close();
        Isolation.advance();
    }

    private Lease deliver(boolean runAlone) {
        Delivery.Fields job = Records.read(Delivery.Fields.class, Map.of("runAlone", runAlone));
        Lease lease = new Lease(new Wire.Polled(job, true), slots);
        leases.hold(lease);
        first.admit(List.of(lease));
        return lease;
    }

    @Test
    void aJobThatHangsDelaysNoOther() {
        Lease export = deliver(false);
        Lease alone = deliver(true);
        assertTrue(Isolation.delays(alone));
        export.since -= HANG_NANOS;
        assertFalse(Isolation.delays(alone));
        assertTrue(Isolation.excludes(deliver(true)));
        assertFalse(Isolation.advance());
        alone.since -= HANG_NANOS;
        assertTrue(Isolation.advance());
    }

    @Test
    void anIdleReportNeedsAFreeHandler() {
        deliver(false).since -= HANG_NANOS;
        deliver(false).since -= HANG_NANOS;
        assertEquals("OCCUPANCY_BUSY", first.beginReport());
        assertEquals("OCCUPANCY_IDLE", second.beginReport());
    }

    @Test
    void poolsThatDrainAskOneAtATimeAndNothingStartsMeanwhile() {
        assertEquals("OCCUPANCY_IDLE", first.beginReport());
        assertEquals("OCCUPANCY_BUSY", second.beginReport());
        second.endReport("IDLE_DEMAND_DRAIN");
        first.endReport("IDLE_DEMAND_DRAIN");
        assertEquals("OCCUPANCY_IDLE", second.beginReport());
        assertTrue(Isolation.delays(deliver(false)));
    }
}
