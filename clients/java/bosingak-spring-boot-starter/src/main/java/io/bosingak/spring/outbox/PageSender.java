package io.bosingak.spring.outbox;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.error.InvalidException;
import io.bosingak.error.NotFoundException;
import io.bosingak.error.Problem;
import io.bosingak.internal.Checks;
import io.bosingak.internal.Request;
import io.bosingak.spring.outbox.OutboxTable.Key;
import io.bosingak.spring.outbox.OutboxTable.Row;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.EnumSet;
import java.util.HashSet;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;

/**
 * Sends a page of rows in rounds. A round has at most one row of each trigger, and deletes or parks its rows before the
 * next one begins. So only the newest call that a trigger has received can ever be sent again.
 */
final class PageSender {
    /** The ways in which a page can end. */
    enum End {
        /** Every row was deleted or parked. */
        SETTLED,
        /** Some rows stay, but only until their triggers have ended, or behind rows of earlier pages. */
        TRIGGERS_RUN,
        /** Some rows stay, and with them the rows that must follow them. */
        ROWS_STAY,
        /** The cluster answered no call of a round. */
        UNAVAILABLE,
        /** Another instance is the relay. */
        NO_LEASE
    }

    private static final Logger LOG = LoggerFactory.getLogger(PageSender.class);

    private static final int CALLS_MAX = 32;
    // A page that needs more rounds has a long run of one tag, for which concurrent reads are faster than single
    // writes.
    private static final int ROUNDS_BEFORE_LOOKUP = 8;
    private static final Set<String> ENDED =
            Set.of("TRIGGER_STATE_COMPLETED", "TRIGGER_STATE_CANCELLED", "TRIGGER_STATE_ABORTED");
    private static final long OVERRUN_NANOS = TimeUnit.SECONDS.toNanos(1);

    private final Supplier<Bosingak> client;
    private final String target;
    private final OutboxTable table;
    private final RelayLease lease;
    private final ApplicationEventPublisher events;
    private final CustomizableThreadFactory threads = new CustomizableThreadFactory("bosingak-outbox-call-");
    private volatile String lastFailure = "";
    private Set<String> lastHeldTags = Set.of();

    PageSender(
            Supplier<Bosingak> client,
            String target,
            OutboxTable table,
            RelayLease lease,
            ApplicationEventPublisher events) {
        this.client = client;
        this.target = target;
        this.table = table;
        this.lease = lease;
        this.events = events;
        threads.setDaemon(true);
    }

    /** Returns the latest reason for which a row stayed. */
    String lastFailure() {
        return lastFailure;
    }

    /** Sends the page that follows the key {@code after}. */
    End send(List<Key> page, long after) throws InterruptedException {
        lastHeldTags = heldTags(page, after);
        OpenRows open = new OpenRows(page, lastHeldTags);
        Set<Verdict> verdicts = EnumSet.noneOf(Verdict.class);
        if (open.holdBehind(List.of())) {
            verdicts.add(Verdict.TOO_EARLY);
        }
        for (int rounds = 0; !open.isEmpty(); rounds++) {
            if (Thread.interrupted()) {
                throw new InterruptedException();
            } else if (!lease.hold()) {
                return End.NO_LEASE;
            }
            if (rounds == ROUNDS_BEFORE_LOOKUP) {
                open.setIdle(findIdle(open.uncertain()));
                continue;
            }
            List<Key> round = open.takeRound();
            Map<Long, Command> commands = read(round);
            Map<Long, Command.Result> results = callAll(commands);
            List<Long> finished = new ArrayList<>();
            List<Key> staying = new ArrayList<>();
            int unanswered = 0;
            for (Key key : round) {
                if (commands.containsKey(key.seq())) {
                    Verdict verdict = settle(key.seq(), results.get(key.seq()));
                    switch (verdict) {
                        case DONE, TOO_LATE -> finished.add(key.seq());
                        case TOO_EARLY, OVER_QUOTA, UNAVAILABLE -> staying.add(key);
                        case PARK -> {}
                    }
                    verdicts.add(verdict);
                    unanswered += verdict == Verdict.UNAVAILABLE ? 1 : 0;
                }
            }
            table.delete(finished);
            if (unanswered == round.size()) {
                return End.UNAVAILABLE;
            }
            open.holdBehind(staying);
        }
        if (verdicts.contains(Verdict.OVER_QUOTA) || verdicts.contains(Verdict.UNAVAILABLE)) {
            return End.ROWS_STAY;
        }
        return verdicts.contains(Verdict.TOO_EARLY) ? End.TRIGGERS_RUN : End.SETTLED;
    }

    /** Returns the tags of the page's rows with links that have waiting rows up to {@code after}. */
    private Set<String> heldTags(List<Key> page, long after) {
        if (after == 0) {
            return Set.of();
        }
        Set<String> tags = page.stream().filter(Key::hasLinks).map(Key::tag).collect(Collectors.toSet());
        // The rows up to the cursor stay until it returns to 0, so the many pages of one tag need only one query.
        Set<String> held = new HashSet<>(lastHeldTags);
        held.retainAll(tags);
        tags.removeAll(held);
        if (!tags.isEmpty()) {
            held.addAll(table.waitingTags(List.copyOf(tags), after));
        }
        return held;
    }

    /** Returns the commands of the rows that still wait, and parks the rows that must not be sent. */
    private Map<Long, Command> read(List<Key> round) {
        Map<Long, Command> commands = new LinkedHashMap<>();
        for (Row row : table.read(round.stream().map(Key::seq).toList())) {
            try {
                Command command = row.command();
                long child = command.closesChildren() ? table.parkedChild(row) : 0;
                if (child == 0) {
                    commands.put(row.seq(), command);
                } else {
                    String detail = "row " + child + " is a child of " + row.id() + "; send or delete that row first";
                    Problem problem = Problem.of(409, "CHILD_PARKED", detail);
                    settle(row.seq(), new Command.Result(command, null, null, problem.toException()));
                }
            } catch (IllegalArgumentException | InvalidException e) {
                LOG.error(
                        "Row {} of bosingak_outbox is damaged, and is parked: {} (target {})",
                        row.seq(),
                        e.getMessage(),
                        target);
                table.park(row.seq(), "DAMAGED: " + e.getMessage());
            }
        }
        return commands;
    }

    /** Sends the commands concurrently, and ends all calls before the lease does. A command may get no result. */
    private Map<Long, Command.Result> callAll(Map<Long, Command> commands) throws InterruptedException {
        Map<String, Map<Long, Command>> calls = new LinkedHashMap<>();
        commands.forEach((seq, command) -> {
            // The API has no batch call for a reschedule or a close, which has the same operation.
            boolean isSingle = command.operation() == Command.Operation.RESCHEDULE;
            String call = isSingle ? seq.toString() : command.operation() + " " + command.namespace();
            calls.computeIfAbsent(call, key -> new LinkedHashMap<>()).put(seq, command);
        });
        Map<Long, Command.Result> results = new ConcurrentHashMap<>();
        long deadline = lease.deadlineNanos();
        forEachUntil(deadline, calls.values(), call -> results.putAll(call(call, deadline)));
        return Map.copyOf(results);
    }

    /** Returns the rows whose triggers are absent or have ended. Any row for which that is unknown is left out. */
    private Set<Key> findIdle(List<Key> rows) throws InterruptedException {
        Set<Key> idle = ConcurrentHashMap.newKeySet();
        long deadline = lease.deadlineNanos();
        forEachUntil(deadline, rows, key -> {
            String[] name = key.trigger().split("/", 2);
            try {
                // The transport bypasses the interceptors, which would count each absent trigger as an error.
                String path = Request.path(Checks.namespace(name[0]), "triggers/" + Checks.segment("id", name[1]));
                Object state = client.get()
                        .transport()
                        .send(Request.of("GET", path, null, null))
                        .body()
                        .get("state");
                if (ENDED.contains(String.valueOf(state))) {
                    idle.add(key);
                }
            } catch (NotFoundException e) {
                idle.add(key);
            } catch (RuntimeException e) {
                LOG.debug("Row {} of bosingak_outbox is sent by itself", key.seq(), e);
            }
        });
        return Set.copyOf(idle);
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
                client.get()
                        .sendAll(List.copyOf(commands.values()), limit)
                        .forEach(result -> results.put(seqs.next(), result));
            }
        } catch (RuntimeException e) {
            LOG.warn("A call of the outbox failed unexpectedly, and will be retried", e);
        }
        return results;
    }

    /** Reports a rejection, and parks the row if that is its verdict. */
    private Verdict settle(long seq, Command.@Nullable Result result) {
        if (result == null) {
            lastFailure = "a call had no result within bosingak.outbox.lease";
            return Verdict.UNAVAILABLE;
        }
        Verdict verdict = Verdict.of(result);
        if (verdict == Verdict.DONE) {
            return verdict;
        }
        String error = result.error().getMessage();
        if (verdict == Verdict.PARK) {
            LOG.error("Row {} of bosingak_outbox ({}) is parked: {} (target {})", seq, result.command(), error, target);
            publish(new OutboxRefusedEvent(seq, result.command(), result.error(), true, target));
            table.park(seq, error);
        } else if (verdict == Verdict.TOO_LATE) {
            LOG.info("{} from the outbox came too late: {}", result.command(), error);
            publish(new OutboxRefusedEvent(seq, result.command(), result.error(), false, target));
        } else if (verdict == Verdict.TOO_EARLY) {
            LOG.debug("Row {} of bosingak_outbox ({}) waits until its trigger has ended", seq, result.command());
        } else {
            lastFailure = error;
        }
        return verdict;
    }

    private void publish(OutboxRefusedEvent event) {
        try {
            events.publishEvent(event);
        } catch (RuntimeException | Error e) {
            LOG.error("A listener failed on the OutboxRefusedEvent of {}", event.command(), e);
        }
    }
}
