package io.bosingak.benchmark;

import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/** The time from the instant at which many jobs are due until the last completion is durable. */
final class Burst {
    /** A scheduler whose handlers do nothing but report the ids of their jobs. */
    interface Engine {
        /** Stores jobs whose ids start with the name. */
        void store(String name, int count, Instant due);

        /** Starts the handlers. */
        void start(String name, Consumer<String> handled);

        /** Is called at the due time. */
        void wake();

        /** Returns whether a job has been handled, but its completion is not yet durable. */
        boolean isCompleting();

        /** Stops the handlers, and returns the number of stored jobs that have not completed. */
        long stop(String name);
    }

    /** The number of bursts before the measured one. With fewer, the JIT compiler competes with the handlers. */
    private static final int WARM_UPS = 5;

    private static final Duration LEAD_MIN = Duration.ofSeconds(2);
    private static final long STALL_SECONDS = 15;

    private Burst() {}

    static Map<String, Object> measure(Engine engine, int count) throws InterruptedException {
        Duration storing = Duration.ZERO;
        for (int round = 0; round < WARM_UPS; round++) {
            Instant now = Instant.now();
            engine.store("warm-up-" + round, count, now);
            storing = Duration.between(now, Instant.now());
            drain(engine, "warm-up-" + round, count, now);
        }
        // Allow half as much time again as the last warm-up suggests.
        Duration lead = LEAD_MIN.plus(storing.multipliedBy(3).dividedBy(2));
        Instant due = Instant.ofEpochMilli(System.currentTimeMillis() + lead.toMillis());
        engine.store("burst", count, due);
        if (Instant.now().isAfter(due)) {
            throw new IllegalStateException("the burst was due after " + lead + ", before all of it was stored");
        }
        return Map.of("drain_s", drain(engine, "burst", count, due).toNanos() / 1e9, "count", count);
    }

    private static Duration drain(Engine engine, String name, int count, Instant due) throws InterruptedException {
        Set<String> ids = ConcurrentHashMap.newKeySet(count);
        CountDownLatch missing = new CountDownLatch(count);
        engine.start(name, id -> {
            if (ids.add(id)) {
                missing.countDown();
            }
        });
        while (!Instant.now().isAfter(due)) {
            Thread.sleep(1);
        }
        engine.wake();
        for (long before = count; !missing.await(STALL_SECONDS, TimeUnit.SECONDS); before = missing.getCount()) {
            if (missing.getCount() == before) {
                throw new IllegalStateException(name + ": " + before + " of " + count + " jobs were not handled");
            }
        }
        while (engine.isCompleting()) {
            Thread.sleep(1);
        }
        Duration time = Duration.between(due, Instant.now());
        long left = engine.stop(name);
        if (left > 0) {
            throw new IllegalStateException(name + ": " + left + " of " + count + " jobs did not complete");
        }
        return time;
    }
}
