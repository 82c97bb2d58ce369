package io.bosingak.spring.outbox;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.error.AlreadyFiredException;
import io.bosingak.error.BatchException;
import io.bosingak.error.BosingakException;
import io.bosingak.error.Problem;
import io.bosingak.error.VersionMismatchException;
import io.bosingak.internal.Checks;
import io.bosingak.internal.Request;
import io.bosingak.internal.Transport;
import io.bosingak.json.Json;
import java.time.Duration;
import java.time.Instant;
import java.util.Collection;
import java.util.HashMap;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;

/** Makes a relay's calls to the cluster, concurrently and within its lease. Results are keyed by their rows' keys. */
final class ClusterCalls {
    private static final Logger LOG = LoggerFactory.getLogger(ClusterCalls.class);

    /** The most single calls, such as aborts, that the relay sends at once. */
    private static final int CALLS_MAX = 32;

    private static final long OVERRUN_NANOS = TimeUnit.SECONDS.toNanos(1);

    private final Supplier<Bosingak> client;
    private final RelayLease lease;
    private final CustomizableThreadFactory threads = new CustomizableThreadFactory("bosingak-outbox-call-");

    ClusterCalls(Supplier<Bosingak> client, RelayLease lease) {
        this.client = client;
        this.lease = lease;
        threads.setDaemon(true);
    }

    /** Sends the commands concurrently, and ends all calls before the lease does. A command may get no result. */
    Map<Long, Command.Result> callAll(Map<Long, Command> commands) throws InterruptedException {
        Map<String, Map<Long, Command>> calls = new LinkedHashMap<>();
        commands.forEach((seq, command) -> {
            boolean hasBatchCall = command.kind() == Command.Kind.SCHEDULE || command.kind() == Command.Kind.CANCEL;
            String call = hasBatchCall ? command.kind() + " " + command.namespace() : seq.toString();
            calls.computeIfAbsent(call, key -> new LinkedHashMap<>()).put(seq, command);
        });
        Map<Long, Command.Result> results = new ConcurrentHashMap<>();
        long deadline = lease.deadlineNanos();
        forEachUntil(deadline, calls.values(), call -> results.putAll(call(call, deadline)));
        return Map.copyOf(results);
    }

    /** Reads the triggers of the rows concurrently, until the lease ends. */
    Map<RowSummary, TriggerLookup.Result> lookUp(List<RowSummary> rows) throws InterruptedException {
        TriggerLookup lookup = new TriggerLookup(client);
        Map<RowSummary, TriggerLookup.Result> found = new ConcurrentHashMap<>();
        forEachUntil(lease.deadlineNanos(), rows, row -> found.put(row, lookup.find(row)));
        return Map.copyOf(found);
    }

    /** Reads the jobs whose handlers wrote some of these rows, and returns why such a row cannot be sent now. */
    Map<Long, BosingakException> ownObstacles(List<RowSummary> round, Supplier<Instant> clock)
            throws InterruptedException {
        List<RowSummary> own =
                round.stream().filter(row -> row.isOwn() && row.restarts()).toList();
        TriggerLookup lookup = new TriggerLookup(client);
        Map<Long, BosingakException> obstacles = new ConcurrentHashMap<>();
        Problem unread = Problem.of(503, "UNAVAILABLE", "a job could not be read within bosingak.outbox.lease");
        own.forEach(row -> obstacles.put(row.seq(), unread.toException()));
        // A partition that is down must leave time for the rows of the others.
        long start = System.nanoTime();
        long deadline = start + (lease.deadlineNanos() - start) / 2;
        forEachUntil(deadline, own, row -> {
            try {
                OwnRows.requireFinished(lookup.trigger(row), clock.get());
                obstacles.remove(row.seq());
            } catch (BosingakException e) {
                obstacles.put(row.seq(), e);
            }
        });
        return Map.copyOf(obstacles);
    }

    /**
     * Aborts the triggers whose cancels have found them fired, and replaces those results. A row whose abort has no
     * result is left without one, and so is sent again.
     */
    void abortFired(List<RowSummary> round, Map<Long, Command.Result> results) throws InterruptedException {
        Map<RowSummary, Command.Result> open = new HashMap<>();
        for (RowSummary row : round) {
            Command.Result first = results.get(row.seq());
            if (first != null && needsAbort(row, first)) {
                open.put(row, results.remove(row.seq()));
            }
        }
        if (open.isEmpty() || !lease.hold()) {
            return;
        }
        Map<Long, Command.Result> second = new ConcurrentHashMap<>();
        long deadline = lease.deadlineNanos();
        forEachUntil(deadline, open.keySet(), row -> {
            Command.Result first = open.get(row);
            try {
                second.put(row.seq(), abort(first, deadline));
            } catch (VersionMismatchException e) {
                LOG.debug("The trigger of row {} of bosingak_outbox has changed before its abort", row.seq(), e);
            } catch (BosingakException e) {
                second.put(row.seq(), new Command.Result(first.command(), null, null, e));
            }
        });
        results.putAll(second);
    }

    /** A cancel is sent first, because it has a batch call, and most triggers have not fired. */
    private static boolean needsAbort(RowSummary row, Command.Result first) {
        return row.aborts() && first.error() instanceof AlreadyFiredException;
    }

    /** Aborts only the generation that the cancel has found, so that a delayed call cannot stop a newer trigger. */
    private Command.Result abort(Command.Result cancel, long deadline) {
        Command command = cancel.command();
        String generation = Long.toUnsignedString(cancel.error().receipt().generation());
        String path = Request.path(command.namespace(), "triggers/" + Checks.segment("id", command.id()) + "/abort");
        Request request = Request.of("POST", path, Json.write(Map.of("expectedGeneration", generation)), null);
        Duration limit = Duration.ofMillis(Math.max(Transport.millisUntil(deadline), 0));
        client.get().transport().send(request, limit, false);
        return new Command.Result(command, null, null, null);
    }

    private <T> void forEachUntil(long deadline, Collection<T> items, Consumer<T> action) throws InterruptedException {
        ExecutorService pool = Executors.newFixedThreadPool(CALLS_MAX, threads);
        try {
            items.forEach(item -> pool.execute(() -> action.accept(item)));
            pool.shutdown();
            // The client keeps the deadline, but an interceptor of the application may not.
            pool.awaitTermination(deadline - System.nanoTime() + OVERRUN_NANOS, TimeUnit.NANOSECONDS);
        } finally {
            pool.shutdownNow();
        }
    }

    private Map<Long, Command.Result> call(Map<Long, Command> commands, long deadline) {
        Map<Long, Command.Result> results = new LinkedHashMap<>();
        Duration limit = Duration.ofNanos(deadline - System.nanoTime());
        try {
            if (!limit.isNegative()) {
                Iterator<Long> seqs = commands.keySet().iterator();
                sendAll(List.copyOf(commands.values()), limit).forEach(result -> results.put(seqs.next(), result));
            }
        } catch (RuntimeException e) {
            LOG.warn("A call of the outbox failed unexpectedly, and will be retried", e);
        }
        return results;
    }

    private List<Command.Result> sendAll(List<Command> commands, Duration limit) {
        try {
            return client.get().sendAll(commands, limit);
        } catch (BatchException e) {
            return e.results();
        }
    }
}
