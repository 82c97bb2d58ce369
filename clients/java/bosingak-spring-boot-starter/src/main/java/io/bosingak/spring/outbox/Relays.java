package io.bosingak.spring.outbox;

import io.bosingak.spring.Drainable;
import io.bosingak.spring.OutboxHealth;
import io.bosingak.spring.jdbc.Database;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.context.SmartLifecycle;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;

/** Keeps one {@link Relay} for each target of the database, once the application uses the outbox. */
final class Relays implements SmartLifecycle, Drainable, OutboxHealth, AutoCloseable {
    private static final Logger LOG = LoggerFactory.getLogger(Relays.class);

    private static final Duration STOP_GRACE = Duration.ofSeconds(2);

    private final Supplier<Database> database;
    private final boolean sends;
    private final Function<Database, Relay> factory;
    private final CompletableFuture<Void> used = new CompletableFuture<>();
    private final List<Consumer<List<Relay>>> watchers = new ArrayList<>();
    private final ScheduledExecutorService timer;
    private volatile Map<Database, Relay> relays = Map.of();
    private volatile boolean running;
    private volatile boolean cannotList;

    Relays(Supplier<Database> database, OutboxProperties properties, Function<Database, Relay> factory) {
        this.database = database;
        this.factory = factory;
        sends = !Boolean.FALSE.equals(properties.relay());
        CustomizableThreadFactory threads = new CustomizableThreadFactory("bosingak-outbox-targets-");
        threads.setDaemon(true);
        timer = Executors.newSingleThreadScheduledExecutor(threads);
        onUse(() -> {
            if (sends && hasTargets()) {
                timer.scheduleWithFixedDelay(this::tryRefresh, 1, 1, TimeUnit.SECONDS);
            }
        });
        if (Boolean.TRUE.equals(properties.relay())) {
            used.complete(null);
        }
    }

    /** Returns whether this instance may send rows. */
    boolean sends() {
        return sends;
    }

    boolean hasTargets() {
        return database.get().hasTargets();
    }

    /** Returns the databases that have an outbox, or none while the application does not use it. */
    List<Database> usedTargets() {
        return used.isDone() ? database.get().targets() : List.of();
    }

    /** Records that the application uses the outbox. That may happen before or after the start. */
    void use() {
        used.complete(null);
        tryRefresh();
    }

    /** Runs an action once the application is known to use the outbox. */
    void onUse(Runnable action) {
        used.thenRun(action).whenComplete((result, error) -> {
            if (error != null) {
                LOG.error("A part of the outbox could not be set up", error);
            }
        });
    }

    /** Passes the relays to a watcher, now and after each change. */
    synchronized void watch(Consumer<List<Relay>> watcher) {
        watchers.add(watcher);
        inform(watcher);
    }

    /** Returns the relays, after it has followed the changes of the targets. */
    List<Relay> refresh() {
        List<Database> targets = database.get().targets();
        synchronized (this) {
            Map<Database, Relay> before = relays;
            Map<Database, Relay> now = new LinkedHashMap<>();
            targets.forEach(
                    target -> now.put(target, before.containsKey(target) ? before.get(target) : factory.apply(target)));
            if (!now.equals(before)) {
                relays = now;
                before.forEach((target, relay) -> {
                    if (!now.containsKey(target)) {
                        relay.stop();
                    }
                });
                watchers.forEach(this::inform);
            }
            if (running && sends) {
                now.values().forEach(Relay::start);
            }
            return List.copyOf(now.values());
        }
    }

    @Override
    public void drain() {
        if (used.isDone() && running) {
            refresh().forEach(relay -> relay.drain(() -> running));
        }
    }

    @Override
    public Map<String, Object> details() {
        Map<String, Object> details = new TreeMap<>();
        if (running && sends) {
            relays.forEach(
                    (target, relay) -> details.put(target.name(), relay.status().details(System.nanoTime())));
        }
        if (cannotList) {
            details.put(
                    "*", Map.of("state", "FAILING", "error", "the targets cannot be listed; the log has the cause"));
        }
        return details;
    }

    @Override
    public boolean isBlocked() {
        return running
                && sends
                && relays.values().stream().anyMatch(relay -> relay.status().isBlocked(System.nanoTime()));
    }

    /** Starts before, and stops after, the web server and the worker, which both write to the outbox. */
    @Override
    public int getPhase() {
        return 0;
    }

    @Override
    public boolean isRunning() {
        return running;
    }

    @Override
    public void start() {
        running = true;
        tryRefresh();
    }

    @Override
    public void stop() {
        List<Thread> threads = new ArrayList<>();
        synchronized (this) {
            running = false;
            relays.values().forEach(relay -> relay.stop().ifPresent(threads::add));
        }
        join(threads);
        threads.forEach(Thread::interrupt);
        join(threads);
    }

    @Override
    public void close() {
        timer.shutdownNow();
    }

    private void tryRefresh() {
        try {
            if (running && used.isDone()) {
                refresh();
                cannotList = false;
            }
        } catch (RuntimeException | Error e) {
            if (!cannotList) {
                cannotList = true;
                LOG.warn("The outbox cannot list the targets of its DataSource, and keeps trying", e);
            }
        }
    }

    private void inform(Consumer<List<Relay>> watcher) {
        try {
            watcher.accept(List.copyOf(relays.values()));
        } catch (RuntimeException e) {
            LOG.error("A part of the outbox could not be set up", e);
        }
    }

    private static void join(List<Thread> threads) {
        long end = System.nanoTime() + STOP_GRACE.toNanos();
        try {
            for (Thread thread : threads) {
                TimeUnit.NANOSECONDS.timedJoin(thread, end - System.nanoTime());
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }
}
