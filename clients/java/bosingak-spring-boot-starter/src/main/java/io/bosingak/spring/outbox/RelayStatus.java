package io.bosingak.spring.outbox;

import io.bosingak.spring.outbox.OutboxTable.Backlog;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import org.jspecify.annotations.Nullable;

/** The state that a relay's thread leaves for meters and health checks. Times are those of {@link System#nanoTime}. */
final class RelayStatus {
    private record Reading(Backlog backlog, long nanos) {}

    // Longer than the timeouts of a connection pool, of TCP's connect and of several statements together.
    private static final Duration SILENCE_MAX = Duration.ofMinutes(5);

    private final Duration lease;
    private volatile @Nullable Reading reading;
    private volatile long progressNanos = System.nanoTime();
    volatile boolean isStandby;
    /** The latest reason for which rows were not sent, or an empty text. */
    volatile String problem = "";

    RelayStatus(Duration lease) {
        this.lease = lease;
    }

    void setBacklog(@Nullable Backlog backlog, long nanos) {
        reading = backlog == null ? null : new Reading(backlog, nanos);
    }

    /** Returns the counts, or null if they are old. A relay that waits for the cluster still reads within two leases. */
    @Nullable
    Backlog backlog(long nanos) {
        Reading latest = reading;
        return latest == null || nanos - latest.nanos() > 2 * lease.toNanos() ? null : latest.backlog();
    }

    void setProgress(long nanos) {
        progressNanos = nanos;
    }

    boolean isBlocked(long nanos) {
        return nanos - progressNanos > SILENCE_MAX.plus(lease).toNanos();
    }

    Map<String, Object> details(long nanos) {
        Backlog backlog = backlog(nanos);
        String error = isStandby ? "" : problem;
        String healthy = backlog == null ? "UNKNOWN" : isStandby ? "STANDBY" : "ACTIVE";
        Map<String, Object> details = new LinkedHashMap<>();
        details.put("state", isBlocked(nanos) ? "BLOCKED" : error.isEmpty() ? healthy : "FAILING");
        if (backlog != null) {
            details.put("rows", backlog.waiting());
            details.put("ageSeconds", backlog.ageMs() / 1000);
            details.put("parked", backlog.parked());
        }
        if (!error.isEmpty()) {
            details.put("error", error);
        }
        return details;
    }
}
