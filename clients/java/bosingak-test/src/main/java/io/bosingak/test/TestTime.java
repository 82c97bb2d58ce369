package io.bosingak.test;

import io.bosingak.Bosingak;
import io.bosingak.error.BosingakException;
import io.bosingak.internal.Checks;
import io.bosingak.internal.Request;
import io.bosingak.internal.Transport;
import io.bosingak.json.Json;
import io.bosingak.worker.Worker;
import java.time.Clock;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;

/**
 * The virtual clock of a {@link DevCluster}. It stands still until a test advances it, except that it moves by 1 ms
 * whenever a dependency, a child or a concurrency key has unblocked a trigger.
 *
 * <p>Its zone is that of a Spring application's {@code Clock} bean, or else of {@link BosingakTest#start()}, or UTC.
 */
public final class TestTime extends Clock {
    private static final Duration PATIENCE = Duration.ofMinutes(2);

    private final Transport transport;
    private final List<Runnable> hooks;
    private final List<Worker> workers;
    private volatile ZoneId zone;

    TestTime(Bosingak client) {
        this(client.transport(), ZoneOffset.UTC, new CopyOnWriteArrayList<>(), new CopyOnWriteArrayList<>());
    }

    private TestTime(Transport transport, ZoneId zone, List<Runnable> hooks, List<Worker> workers) {
        this.transport = transport;
        this.zone = zone;
        this.hooks = hooks;
        this.workers = workers;
    }

    /**
     * Advances the clock. It stops at each due time until the connected workers have reported that work, so work that
     * a handler schedules also runs at its own time. Returns when everything that is due until then is handled.
     */
    public void advance(Duration duration) {
        Checks.require(!duration.isNegative(), "duration", "zero or more", duration);
        runUntil(instant().plus(duration));
    }

    /** Like {@link #advance(Duration)}, up to a timestamp. */
    public void advanceTo(Instant target) {
        Instant now = instant();
        Checks.require(!target.isBefore(now), "target", "the current time " + now + " or later", target);
        runUntil(target);
    }

    /**
     * Runs the hooks, and waits until the tracked workers have handled everything that is due now, and the triggers that
     * this work unblocks.
     */
    public void settle() {
        awaitWorkers();
        if (workers.isEmpty()) {
            return;
        }
        try {
            // The workers may be idle between two linked triggers. With a past target, the node only waits for those.
            moveTo(Instant.EPOCH);
        } catch (BosingakException e) {
            if (!e.reason().equals("CLOCK_NOT_VIRTUAL")) {
                throw e;
            }
        }
        awaitWorkers();
    }

    private void runUntil(Instant target) {
        awaitWorkers();
        moveTo(target);
        awaitWorkers();
    }

    private void awaitWorkers() {
        hooks.forEach(Runnable::run);
        for (Worker worker : workers) {
            if (!worker.awaitIdle(PATIENCE)) {
                throw new IllegalStateException(
                        "a worker is not idle after " + PATIENCE.toSeconds() + " s: " + worker.status());
            }
            if (worker.status().state() == Worker.State.FAILED) {
                workers.remove(worker);
                throw new IllegalStateException(
                        "a worker has failed", worker.status().error());
            }
        }
    }

    /** Makes each advance wait for the worker, so that the clock cannot move before its first poll. Returns it. */
    public Worker track(Worker worker) {
        workers.add(worker);
        return worker;
    }

    /** Starts a tracked worker with short polls. Close it at the end of the test. */
    public Worker start(Worker.Builder worker) {
        return track(worker.pollWait(Duration.ofMillis(50)).build()).start();
    }

    /** Adds a hook that runs before and after each advance, for example to drain an outbox. */
    public void onSettle(Runnable hook) {
        hooks.add(hook);
    }

    /** Asks the node for its time, so that a handler sees the time at which the clock has stopped. */
    @Override
    public Instant instant() {
        // A clock must also work on an interrupted thread.
        boolean interrupted = Thread.interrupted();
        try {
            return Instant.ofEpochMilli(Long.parseLong(transport
                    .send(Request.of("GET", "/problems/NOT_FOUND", null, null))
                    .time()));
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    @Override
    public ZoneId getZone() {
        return zone;
    }

    @Override
    public TestTime withZone(ZoneId zone) {
        return new TestTime(transport, zone, hooks, workers);
    }

    void setZone(ZoneId zone) {
        this.zone = zone;
    }

    void moveTo(Instant target) {
        // Unlike a duration, a target can be retried.
        transport.send(
                new Request("POST", "/v1/clock/advance", Json.write(Map.of("to", target)), null, null, true, PATIENCE));
    }
}
