package io.bosingak.worker;

import io.bosingak.Bosingak;
import io.bosingak.error.BosingakException;
import io.bosingak.error.InvalidException;
import io.bosingak.internal.Checks;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Runs a handler for each delivery of its topics, at least once.
 *
 * <p>The worker outlasts any outage of the cluster. It fails only if its polls are rejected, or if too many handlers
 * hang. While it runs, it keeps the JVM alive.
 */
public final class Worker implements AutoCloseable {
    /** The stages of a worker. */
    public enum State {
        NEW,
        RUNNING,
        STOPPING,
        STOPPED,
        FAILED
    }

    /**
     * The condition of a worker.
     *
     * @param reachable whether the last poll was answered; false before the first
     * @param error the cause of FAILED, such as a rejected key; otherwise that of the last poll, if it failed
     * @param running the jobs whose outcomes have not been reported
     * @param abandoned the handlers that still run although they have lost their leases
     */
    public record Status(
            State state, boolean reachable, @Nullable RuntimeException error, int running, int abandoned) {}

    private static final Logger LOG = LoggerFactory.getLogger(Worker.class);
    private static final int TOPICS_MAX = 64;
    private static final int POLL_MAX = 1000;
    // The worker fails when it has this many more abandoned handlers than its concurrency.
    private static final int ABANDONED_EXTRA_MAX = 100;
    // After the drain timeout and the handlers' time to end, the worker waits this long for the cluster.
    private static final Duration LAST_REPORTS = Duration.ofSeconds(5);
    private static final Duration EXIT_CHECK_EVERY = Duration.ofMillis(250);
    // A node that hangs must not stop the work again and again, so reports of the occupancy pause after a failure.
    private static final Duration OCCUPANCY_PAUSE = Duration.ofSeconds(10);

    private interface Loop {
        void run() throws InterruptedException;
    }

    /** Topics that share a poll and a number of threads. */
    private final class Pool {
        final Poller poller;
        final Slots slots;
        final Isolation isolation;

        @Nullable
        Thread occupancyThread;

        volatile long occupancyFrom = System.nanoTime();
        // The start of the last poll, if that found no work.
        volatile @Nullable Long idleSince;

        Pool(Poller poller, int concurrency, int prefetch) {
            this.poller = poller;
            slots = new Slots(concurrency, prefetch);
            isolation = new Isolation(leases, slots);
        }
    }

    private final List<Pool> pools = new ArrayList<>();
    private final Leases leases;
    private final Jobs jobs;
    private final Duration drainTimeout;
    private final Duration pollWait;
    private final AtomicBoolean started = new AtomicBoolean();
    private final AtomicReference<@Nullable Long> stoppedAt = new AtomicReference<>();
    private final AtomicReference<@Nullable RuntimeException> failure = new AtomicReference<>();
    private final AtomicReference<@Nullable RuntimeException> outage = new AtomicReference<>();
    private final AtomicInteger idleWaiters = new AtomicInteger();
    private final CountDownLatch ended = new CountDownLatch(1);
    private volatile boolean reachable;
    private volatile boolean hasReached;
    private volatile boolean skipsDrain;

    private Worker(Builder settings) {
        drainTimeout = settings.drainTimeout;
        pollWait = settings.pollWait;
        WorkCalls calls = new WorkCalls(
                settings.client.transport(),
                settings.client.namespace(),
                settings.name == null ? defaultName() : settings.name);
        leases = new Leases(calls, this::isStopping);
        AtomicLong epoch = new AtomicLong();
        Map<String, Jobs.Route> routes = new HashMap<>();
        List<String> shared = new ArrayList<>();
        settings.routes.forEach((topic, route) -> {
            routes.put(topic, new Jobs.Route(intercepted(route.handler(), settings.interceptors), route.options()));
            if (route.options().concurrency() == 0) {
                shared.add(topic);
            } else {
                pools.add(new Pool(
                        new Poller(calls, List.of(topic), epoch),
                        route.options().concurrency(),
                        settings.prefetch));
            }
        });
        int polls = (shared.size() + TOPICS_MAX - 1) / TOPICS_MAX;
        for (int i = 0; i < polls; i++) {
            List<String> topics = shared.subList(i * shared.size() / polls, (i + 1) * shared.size() / polls);
            pools.add(new Pool(
                    new Poller(calls, topics, epoch),
                    Math.max((settings.concurrency + i) / polls, 1),
                    settings.prefetch));
        }
        jobs = new Jobs(
                settings.client,
                routes,
                leases,
                new HandlerThreads(settings.virtualThreads),
                this::isStopping,
                this::fail);
    }

    /** Starts the settings of a worker. The client's key needs the role {@code executor}. */
    public static Builder builder(Bosingak client) {
        return new Builder(client);
    }

    /** Starts working in the background, and returns this worker. A worker starts only once. */
    public Worker start() {
        if (started.getAndSet(true)) {
            throw new IllegalStateException("the worker was started or stopped before");
        }
        pools.forEach(pool -> pool.isolation.open());
        spawn("renew", true, leases::keepRenewing);
        spawn("report", true, () -> leases.keepReporting(1, this::advance));
        spawn("report", true, () -> leases.keepReporting(Leases.BACKLOG, this::advance));
        List<Thread> pollers = pools.stream()
                .map(pool -> spawn("poll", true, () -> takeWork(pool)))
                .toList();
        spawn("worker", false, () -> supervise(pollers));
        return this;
    }

    /** Works until {@link #stop()} is called or the JVM shuts down, as on SIGTERM. Throws the cause of a failure. */
    public void run() {
        Runtime.getRuntime().addShutdownHook(new Thread(this::close, "bosingak-shutdown"));
        start().join();
    }

    /** Starts no more work. It returns at once, and can be called from handlers. */
    public void stop() {
        stoppedAt.compareAndSet(null, System.nanoTime());
        if (!started.getAndSet(true)) {
            ended.countDown();
        }
    }

    /** Like {@link #stop()}, but interrupts the running handlers now, as the drain timeout would. */
    public void stopNow() {
        skipsDrain = true;
        stop();
    }

    /** Waits until the worker has stopped and reported all its work. Throws the cause of a failure. */
    public void join() {
        awaitEnd();
        RuntimeException error = failure.get();
        if (error != null) {
            throw error;
        }
    }

    /** Stops the worker, and waits until it has reported all its work. An interrupt ends only the wait. */
    @Override
    public void close() {
        stop();
        awaitEnd();
    }

    /** Returns the current condition, without making a call. */
    public Status status() {
        RuntimeException error = failure.get();
        State state = error != null
                ? State.FAILED
                : ended.getCount() == 0
                        ? State.STOPPED
                        : isStopping() ? State.STOPPING : started.get() ? State.RUNNING : State.NEW;
        return new Status(state, reachable, error != null ? error : outage.get(), leases.size(), leases.abandoned());
    }

    /**
     * Waits until the worker holds no job, and the cluster has none for it. A worker that is not running is idle.
     *
     * @return false if the timeout has passed, or the thread was interrupted
     */
    public boolean awaitIdle(Duration timeout) {
        long start = System.nanoTime();
        idleWaiters.incrementAndGet();
        try {
            while (!leases.awaitBriefly(() -> !started.get() || ended.getCount() == 0 || isIdleSince(start))) {
                if (Duration.ofNanos(System.nanoTime() - start).compareTo(timeout) >= 0) {
                    return false;
                }
            }
            return true;
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            return false;
        } finally {
            idleWaiters.decrementAndGet();
        }
    }

    /** A job can schedule work for any pool, so each must have found nothing since the last job ended. */
    private boolean isIdleSince(long start) {
        return leases.size() == 0
                && pools.stream()
                        .map(pool -> pool.idleSince)
                        .allMatch(since -> since != null && since - start >= 0 && since - leases.lastReport() >= 0);
    }

    private boolean isStopping() {
        return stoppedAt.get() != null;
    }

    private void takeWork(Pool pool) throws InterruptedException {
        while (!isStopping()) {
            int count = pool.slots.awaitRoom(Leases.PAUSE_MS);
            if (pool.isolation.holdsPollBack()) {
                leases.awaitBriefly(() -> !pool.isolation.holdsPollBack());
            } else if (count > 0 && !isStopping()) {
                poll(pool, Math.min(count, POLL_MAX));
            }
        }
        if (pool.occupancyThread != null) {
            pool.occupancyThread.join();
        }
    }

    private void poll(Pool pool, int count) throws InterruptedException {
        long start = System.nanoTime();
        boolean isBrief = idleWaiters.get() > 0 || pool.isolation.isPollOwed();
        Poller.Answer answer;
        try {
            answer = pool.poller.poll(pool.slots, count, isBrief ? Duration.ofMillis(10) : pollWait, null);
        } catch (BosingakException e) {
            reachable = false;
            // Settings that have worked are not wrong. A proxy without a node behind it may answer with its own page.
            if (WorkCalls.isRejection(e) || !(hasReached || e.isTransient())) {
                throw e;
            }
            if (outage.getAndSet(e) == null) {
                LOG.warn("A poll failed; the worker keeps trying: {}", e.getMessage());
            }
            Thread.sleep(Leases.PAUSE_MS);
            return;
        }
        reachable = true;
        hasReached = true;
        if (outage.getAndSet(null) != null) {
            LOG.info("The worker has reached the cluster again");
        }
        boolean hasDemand = answer.idleDemand() != null;
        boolean isReporting = pool.occupancyThread != null && pool.occupancyThread.isAlive();
        pool.idleSince = answer.delivered().isEmpty() && !hasDemand && !isReporting ? start : null;
        if (answer.delivered().isEmpty()) {
            pool.slots.reset();
        }
        admit(pool, answer);
        pool.isolation.polled();
        leases.signal();
        if (hasDemand && !isReporting && System.nanoTime() - pool.occupancyFrom >= 0) {
            pool.occupancyThread = spawn("occupancy", true, () -> reportOccupancy(pool));
        }
    }

    /** Reports until no job waits to run alone. */
    private void reportOccupancy(Pool pool) throws InterruptedException {
        try {
            while (!isStopping()) {
                String occupancy;
                synchronized (leases) {
                    occupancy = pool.isolation.beginReport();
                    if (occupancy == null) {
                        leases.wait(Leases.PAUSE_MS);
                        continue;
                    }
                }
                Poller.Answer answer = pool.poller.poll(pool.slots, 1, Duration.ZERO, occupancy);
                admit(pool, answer);
                if (answer.idleDemand() == null) {
                    return;
                }
                pool.isolation.endReport(answer.idleDemand());
            }
        } catch (BosingakException e) {
            LOG.debug("The occupancy was not reported: {}", e.getMessage());
            pool.occupancyFrom = System.nanoTime() + OCCUPANCY_PAUSE.toNanos();
        } finally {
            pool.isolation.endReport(null);
        }
    }

    private void admit(Pool pool, Poller.Answer answer) {
        if (ended.getCount() > 0) {
            jobs.admit(answer.delivered(), pool.isolation);
            advance();
        }
    }

    /** Starts the jobs that can start now. */
    private void advance() {
        if (Isolation.advance()) {
            leases.signal();
        }
        pools.forEach(pool -> jobs.fill(pool.slots));
    }

    /** Enforces the time limits until the pollers have ended and all outcomes are reported or given up. */
    private void supervise(List<Thread> pollers) throws InterruptedException {
        int abandonedMax =
                pools.stream().mapToInt(pool -> pool.slots.concurrency()).sum() + ABANDONED_EXTRA_MAX;
        Long drainedAt = null;
        long exitsCheckedAt = System.nanoTime();
        while (pollers.stream().anyMatch(Thread::isAlive) || leases.size() > 0) {
            jobs.collectFor(isStopping() ? 10 : Leases.PAUSE_MS);
            pools.forEach(pool -> jobs.checkWaiting(pool.slots));
            advance();
            leases.checkHandlers();
            Long stopped = stoppedAt.get();
            if (stopped != null && hasPassed(EXIT_CHECK_EVERY, exitsCheckedAt)) {
                leases.checkExits();
                exitsCheckedAt = System.nanoTime();
            }
            if (stopped != null && (skipsDrain || hasPassed(drainTimeout, stopped))) {
                leases.loseAllToStop();
                if (drainedAt == null) {
                    drainedAt = System.nanoTime();
                } else if (hasPassed(Leases.GRACE.plus(LAST_REPORTS), drainedAt)
                        && hasPassed(pollWait.plus(LAST_REPORTS), stopped)) {
                    break;
                }
            } else if (leases.abandoned() >= abandonedMax) {
                fail(new IllegalStateException(
                        leases.abandoned() + " handlers hang after losing their leases; restart the process"));
            }
        }
        leases.close();
        pools.forEach(pool -> pool.isolation.close());
        jobs.close();
        ended.countDown();
    }

    private static boolean hasPassed(Duration time, long since) {
        return System.nanoTime() - since >= time.toNanos();
    }

    private void fail(Throwable error) {
        if (failure.compareAndSet(
                null, error instanceof RuntimeException unchecked ? unchecked : new IllegalStateException(error))) {
            LOG.error("The worker stops: {}", error.toString(), error instanceof BosingakException ? null : error);
        }
        stop();
    }

    private Thread spawn(String name, boolean daemon, Loop loop) {
        Thread thread = new Thread(() -> runToEnd(loop), "bosingak-" + name);
        thread.setDaemon(daemon);
        thread.start();
        return thread;
    }

    /**
     * A loop that throws, as when a handler has used up the memory, fails the worker. It then resumes, because the
     * stop needs it to report the remaining jobs.
     */
    private void runToEnd(Loop loop) {
        Throwable error = null;
        while (true) {
            try {
                if (error != null) {
                    fail(error);
                    Thread.sleep(Leases.PAUSE_MS);
                }
                loop.run();
                return;
            } catch (Throwable e) {
                error = e;
            }
        }
    }

    private void awaitEnd() {
        try {
            ended.await();
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    private static Handler intercepted(Handler handler, List<HandlerInterceptor> interceptors) {
        if (interceptors.isEmpty()) {
            return handler;
        }
        HandlerInterceptor first = interceptors.get(0);
        Handler rest = intercepted(handler, interceptors.subList(1, interceptors.size()));
        return delivery -> first.intercept(delivery, rest);
    }

    private static String defaultName() {
        String host;
        try {
            host = InetAddress.getLocalHost().getHostName();
        } catch (UnknownHostException e) {
            host = "java";
        }
        return host.substring(0, Math.min(host.length(), 50)) + "-"
                + ProcessHandle.current().pid();
    }

    /** The settings of a worker. */
    public static final class Builder {
        private final Bosingak client;
        private final Map<String, Jobs.Route> routes = new LinkedHashMap<>();
        private final List<HandlerInterceptor> interceptors = new ArrayList<>();
        private @Nullable String name;
        private int concurrency = 16;
        private int prefetch = 1000;
        private boolean virtualThreads;
        private Duration drainTimeout = Duration.ofSeconds(20);
        private Duration pollWait = Duration.ofSeconds(1);

        private Builder(Bosingak client) {
            this.client = client;
        }

        /** Adds the only handler of a topic. */
        public Builder handler(String topic, Handler handler) {
            return handler(topic, HandlerOptions.DEFAULT, handler);
        }

        /** Adds the only handler of a topic, with options. */
        public Builder handler(String topic, HandlerOptions options, Handler handler) {
            if (routes.putIfAbsent(Checks.topic(topic), new Jobs.Route(handler, options)) != null) {
                throw new InvalidException("topic", "expected one handler for \"" + topic + "\", got a second");
            }
            return this;
        }

        /** Adds a hook around all handlers. The first one is the outermost. */
        public Builder interceptor(HandlerInterceptor interceptor) {
            interceptors.add(interceptor);
            return this;
        }

        /** Sets the name that receipts show. The default is the host name and the process id. */
        public Builder name(@Nullable String name) {
            this.name = name;
            return this;
        }

        /**
         * Sets how many handlers without their own threads run at once: 1 to 1,000, and 16 by default. A poll takes at
         * most 64 topics, so more topics are split into equal groups, each with its share of this number.
         */
        public Builder concurrency(int concurrency) {
            this.concurrency = Checks.range("concurrency", concurrency, 1, 1000);
            return this;
        }

        /** Sets whether each job runs on a new virtual thread, which needs Java 21. The concurrency still applies. */
        public Builder virtualThreads(boolean enabled) {
            Checks.require(
                    !enabled || Runtime.version().feature() >= 21, "virtualThreads", "false before Java 21", true);
            virtualThreads = enabled;
            return this;
        }

        /**
         * Sets how many jobs a poll may take in advance: 0 to 10,000, and 1,000 by default. The worker prefetches only
         * for handlers that take less than 100 ms. Unless this is 0, it also polls while outcomes wait for their
         * report, until it holds three times the jobs that it can run and prefetch. A crash uses an attempt of each,
         * but never the last one.
         */
        public Builder prefetch(int jobs) {
            prefetch = Checks.range("prefetch", jobs, 0, 10_000);
            return this;
        }

        /**
         * Sets how long handlers may run after a stop before they are interrupted: 20 seconds by default. Their jobs
         * are delivered again at once, and use no attempt. If the cluster is down, the worker ends 8 seconds later.
         */
        public Builder drainTimeout(Duration timeout) {
            drainTimeout = Checks.range("drainTimeout", timeout, Duration.ZERO, Duration.ofDays(7));
            return this;
        }

        /**
         * Sets how long a poll waits for work: 10 ms to 30 seconds, and 1 second by default. A poll is never
         * interrupted, because its jobs would be lost, so a stop and {@link Worker#awaitIdle} can take this long.
         */
        public Builder pollWait(Duration wait) {
            pollWait = Checks.range("pollWait", wait, Duration.ofMillis(10), Duration.ofSeconds(30));
            return this;
        }

        /** Returns a worker that has not started. It needs at least one handler. */
        public Worker build() {
            Checks.require(!routes.isEmpty(), "handlers", "at least one", 0);
            return new Worker(this);
        }
    }
}
