package io.bosingak.spring.outbox;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.IfExists;
import io.bosingak.error.BosingakException;
import io.bosingak.error.InvalidException;
import io.bosingak.error.Problem;
import io.bosingak.json.Json;
import io.bosingak.spring.outbox.OutboxTable.Row;
import io.bosingak.spring.outbox.SupersededRows.Treatment;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.EnumSet;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.context.ApplicationEventPublisher;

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

    // A page that needs more rounds has a long run of one tag, for which concurrent reads are faster than single
    // writes.
    private static final int ROUNDS_BEFORE_LOOKUP = 8;
    // A day less than the cluster accepts without allowPast, because the clocks may differ.
    private static final Duration OLD_DUE_AGE = Duration.ofDays(29);

    private final ClusterCalls calls;
    private final Supplier<Instant> clock;
    private final String target;
    private final OutboxTable table;
    private final SupersededRows superseded;
    private final RelayLease lease;
    private final ApplicationEventPublisher events;
    private volatile String lastFailure = "";
    // The tags that have too many waiting rows before the cursor to read them.
    private final Set<String> crowdedTags = new HashSet<>();

    PageSender(
            Supplier<Bosingak> client,
            Supplier<Instant> clock,
            String target,
            OutboxTable table,
            RelayLease lease,
            ApplicationEventPublisher events) {
        calls = new ClusterCalls(client, lease);
        this.clock = clock;
        this.target = target;
        this.table = table;
        superseded = new SupersededRows(table, clock);
        this.lease = lease;
        this.events = events;
    }

    /** Returns the latest reason for which a row stayed. */
    String lastFailure() {
        return lastFailure;
    }

    /** Sends the page that follows the key {@code after}. */
    End send(List<RowSummary> page, long after) throws InterruptedException {
        Map<RowSummary, Treatment> treatments = superseded.find(page);
        Map<Boolean, List<RowSummary>> byDrop =
                page.stream().collect(Collectors.partitioningBy(row -> treatments.get(row) == Treatment.DROP));
        table.delete(byDrop.get(true).stream().map(RowSummary::seq).toList());
        OpenRows open = new OpenRows(byDrop.get(false));
        Holds holds = earlierHolds(page, after);
        Set<Verdict> verdicts = EnumSet.noneOf(Verdict.class);
        if (open.removeHeld(holds)) {
            verdicts.add(Verdict.TOO_EARLY);
        }
        for (int rounds = 0; !open.isEmpty(); rounds++) {
            if (Thread.interrupted()) {
                throw new InterruptedException();
            } else if (!lease.hold()) {
                return End.NO_LEASE;
            }
            if (rounds == ROUNDS_BEFORE_LOOKUP) {
                calls.lookUp(open.uncertain()).forEach((row, found) -> {
                    if (found == TriggerLookup.Result.IDLE) {
                        open.setIdle(row);
                    }
                });
                continue;
            }
            List<RowSummary> round = open.takeRound();
            // These lookups precede the reading of the rows, because another relay may send rows meanwhile.
            Map<Long, BosingakException> obstacles = calls.ownObstacles(round, clock);
            if (!lease.hold()) {
                return End.NO_LEASE;
            }
            Map<Long, Command> commands = read(round);
            List<RowSummary> guarded = round.stream()
                    .filter(row -> row.restarts() && row.isChild() && !open.isIdle(row))
                    .toList();
            Map<Long, Command> ready = adjustTimes(round, commands, treatments);
            ready.keySet().removeAll(obstacles.keySet());
            Map<Long, Command.Result> results = callGuardingRestarts(ready, guarded);
            calls.abortFired(round, results);
            // An event must have the application's own command.
            results.replaceAll((seq, result) -> new Command.Result(commands.get(seq), null, null, result.error()));
            obstacles.forEach(
                    (seq, error) -> results.put(seq, new Command.Result(commands.get(seq), null, null, error)));
            List<Long> finished = new ArrayList<>();
            int unanswered = 0;
            for (RowSummary row : round) {
                if (commands.containsKey(row.seq())) {
                    Command.Result result = results.get(row.seq());
                    boolean isObsolete = isObsolete(row, treatments.get(row), result);
                    Verdict verdict = isObsolete ? Verdict.DONE : settle(row.seq(), result);
                    switch (verdict) {
                        case DONE, TOO_LATE -> finished.add(row.seq());
                        case TOO_EARLY -> holds.add(row);
                        case OVER_QUOTA, UNAVAILABLE -> {
                            holds.add(row);
                            holds.addTag(row.tag());
                        }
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
            if (finished.size() < round.size()) {
                open.removeHeld(holds);
            }
        }
        if (verdicts.contains(Verdict.OVER_QUOTA) || verdicts.contains(Verdict.UNAVAILABLE)) {
            return End.ROWS_STAY;
        }
        return verdicts.contains(Verdict.TOO_EARLY) ? End.TRIGGERS_RUN : End.SETTLED;
    }

    /** Returns the holds of the waiting rows that the page has skipped, for the tags of its rows with links. */
    private Holds earlierHolds(List<RowSummary> page, long after) {
        Set<String> tags = page.stream()
                .filter(row -> after > 0 && row.hasLinks())
                .map(RowSummary::tag)
                .collect(Collectors.toSet());
        // The rows up to the cursor stay until it returns to 0, so the many pages of one tag need only one query.
        crowdedTags.retainAll(tags);
        tags.removeAll(crowdedTags);
        Set<String> waiting = tags.isEmpty() ? tags : table.waitingTags(tags, after);
        Holds holds = new Holds();
        if (!waiting.isEmpty()) {
            Set<Long> own = page.stream().map(RowSummary::seq).collect(Collectors.toSet());
            List<RowSummary> rows = table.rowsOfTags(waiting, Collections.max(own));
            rows.stream().filter(row -> !own.contains(row.seq())).forEach(holds::add);
            if (rows.size() > OutboxTable.TAG_ROWS_MAX) {
                crowdedTags.addAll(waiting);
            }
        }
        crowdedTags.forEach(holds::addTag);
        return holds;
    }

    /** Returns the commands of the rows that still wait, and parks the rows that must not be sent. */
    private Map<Long, Command> read(List<RowSummary> round) {
        Map<Long, Command> commands = new LinkedHashMap<>();
        for (Row row : table.read(round.stream().map(RowSummary::seq).toList())) {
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

    /**
     * Returns the commands as they are sent. The outbox checked each due time when it wrote the row, so the cluster must
     * accept it however long the row has waited.
     */
    private Map<Long, Command> adjustTimes(
            List<RowSummary> round, Map<Long, Command> commands, Map<RowSummary, Treatment> treatments) {
        // The cluster may follow the application's clock or the real one.
        Instant now = Collections.max(List.of(Instant.now(), clock.get()));
        Map<Long, Command> adjusted = new LinkedHashMap<>(commands);
        for (RowSummary row : round) {
            if (treatments.get(row) == Treatment.POSTPONE) {
                Map<String, Object> when = Map.of("after", SupersededRows.POSTPONEMENT);
                adjusted.computeIfPresent(row.seq(), (seq, command) -> withField(command, "when", when));
            } else if (row.fields().when() != null && row.earliestDue().isBefore(now.minus(OLD_DUE_AGE))) {
                adjusted.computeIfPresent(row.seq(), (seq, command) -> withField(command, "allowPast", true));
            }
        }
        return adjusted;
    }

    /**
     * RESTART would run a completed child again. So such a row is first sent with REPLACE, which the cluster rejects once
     * a trigger has fired. The child is then restarted only if it does not repeat a child of its parent.
     */
    private Map<Long, Command.Result> callGuardingRestarts(Map<Long, Command> commands, List<RowSummary> guarded)
            throws InterruptedException {
        Map<Long, Command> first = new LinkedHashMap<>(commands);
        guarded.forEach(row ->
                first.computeIfPresent(row.seq(), (seq, command) -> withField(command, "ifExists", IfExists.REPLACE)));
        Map<Long, Command.Result> results = new HashMap<>(calls.callAll(first));
        List<RowSummary> fired = guarded.stream()
                .filter(row -> Verdict.isLate(results.get(row.seq())))
                .toList();
        Map<RowSummary, TriggerLookup.Result> found = calls.lookUp(fired);
        List<RowSummary> restarts = new ArrayList<>();
        for (RowSummary row : fired) {
            Command command = commands.get(row.seq());
            results.remove(row.seq());
            switch (found.getOrDefault(row, TriggerLookup.Result.UNKNOWN)) {
                case REPEATED_CHILD -> results.put(row.seq(), new Command.Result(command, null, null, null));
                case IDLE, RUNNING -> restarts.add(row);
                case UNKNOWN -> {}
            }
        }
        if (!restarts.isEmpty() && lease.hold()) {
            // The lookups may have outlasted the lease, and another relay may have sent the rows since.
            Map<Long, Command> waiting = read(restarts);
            waiting.replaceAll((seq, stored) -> commands.get(seq));
            results.putAll(calls.callAll(waiting));
        }
        return results;
    }

    private static Command withField(Command command, String name, Object value) {
        Map<String, Object> body = Json.parse(command.body().getBytes(UTF_8));
        body.put(name, value);
        return new Command(
                command.operation(), command.namespace(), command.id(), command.requestId(), Json.write(body));
    }

    /** Returns whether a row that the cluster has not accepted can be dropped, because a later call supersedes it. */
    private static boolean isObsolete(RowSummary row, @Nullable Treatment treatment, Command.@Nullable Result result) {
        if (treatment == null || result == null) {
            return false;
        }
        Verdict verdict = Verdict.of(result);
        // If the row has been sent before with its own due time, the cluster rejects it as other content.
        boolean mayBeResent = treatment == Treatment.POSTPONE && !row.keeps();
        return verdict == Verdict.TOO_EARLY || (verdict == Verdict.PARK && mayBeResent);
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
            reportLate(result.command(), error);
            publish(new OutboxRefusedEvent(seq, result.command(), result.error(), false, target));
        } else if (verdict == Verdict.TOO_EARLY) {
            LOG.debug("Row {} of bosingak_outbox ({}) waits until its trigger has ended", seq, result.command());
        } else {
            lastFailure = error;
        }
        return verdict;
    }

    /** A late cancel is harmless if the handler checks its data. Any other late call loses a run. */
    private void reportLate(Command command, String error) {
        if (command.kind() != Command.Kind.CANCEL && !command.closesChildren()) {
            LOG.warn("{} from the outbox came too late, and has no effect: {} (target {})", command, error, target);
        } else {
            LOG.info("{} from the outbox came too late: {}", command, error);
        }
    }

    private void publish(OutboxRefusedEvent event) {
        try {
            events.publishEvent(event);
        } catch (RuntimeException | Error e) {
            LOG.error("A listener failed on the OutboxRefusedEvent of {}", event.command(), e);
        }
    }
}
