package io.bosingak.spring.outbox;

import io.bosingak.Command;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;
import org.springframework.util.function.SingletonSupplier;

/**
 * Finds the schedules that any later call of their id has replaced or cancelled. After a delay of the relay they would
 * fire at once, before that call arrives.
 *
 * <p>Such a schedule must not fire, but it must take its id, because a later {@code scheduleOnce} must find it taken.
 * So it is postponed. It is left out only if the very next call takes the id in its place.
 */
final class SupersededRows {
    /** The ways in which the relay treats such a schedule. */
    enum Treatment {
        /** It is not sent. */
        DROP,
        /** It is sent, but dropped if it would wait for a fired trigger, which the later call must reach. */
        DROP_IF_HELD,
        /** Like DROP_IF_HELD, but it is sent with a later due time. */
        POSTPONE
    }

    static final Duration POSTPONEMENT = Duration.ofDays(1);
    // Without a backlog, the later call arrives within this time.
    private static final Duration TIME_TO_SEND_PAGE = Duration.ofSeconds(5);

    private final OutboxTable table;
    private final Supplier<Instant> clock;

    SupersededRows(OutboxTable table, Supplier<Instant> clock) {
        this.table = table;
        this.clock = clock;
    }

    /** Returns the treatment of each superseded row of the page. */
    Map<RowSummary, Treatment> find(List<RowSummary> page) {
        List<RowSummary> rows = new ArrayList<>(page);
        List<RowSummary> schedules =
                page.stream().filter(SupersededRows::canBeSuperseded).toList();
        boolean hasBacklog = page.size() == OutboxTable.PAGE_ROWS;
        if (hasBacklog && !schedules.isEmpty()) {
            rows.addAll(table.laterRows(schedules, page.get(page.size() - 1).seq()));
        }
        Duration margin = hasBacklog ? POSTPONEMENT : TIME_TO_SEND_PAGE;
        Supplier<Instant> now = SingletonSupplier.of(clock);
        Map<String, Deque<RowSummary>> laterRows = new HashMap<>();
        Map<RowSummary, Treatment> superseded = new HashMap<>();
        for (int i = rows.size() - 1; i >= 0; i--) {
            RowSummary row = rows.get(i);
            Deque<RowSummary> later = laterRows.computeIfAbsent(row.trigger(), trigger -> new ArrayDeque<>());
            if (row.is(Command.Kind.RESCHEDULE) || row.is(Command.Kind.CLOSE_CHILDREN)) {
                // This row needs the trigger of the schedule before it.
                later.clear();
            } else if (canBeSuperseded(row) && !later.isEmpty()) {
                Treatment treatment = treatment(row, later, now.get(), margin);
                if (treatment != null) {
                    superseded.put(row, treatment);
                }
            }
            later.addFirst(row);
        }
        if (!superseded.isEmpty()) {
            // A row between the two calls may need the trigger to exist, and only a replacement can be dropped.
            Set<String> needed =
                    table.tagsWithDependents(rows.get(rows.size() - 1).seq());
            superseded.keySet().removeIf(row -> needed.contains(row.tag()) && row.replaces());
        }
        return superseded;
    }

    /** A damaged row has no topic, and a parent is needed by its children. */
    private static boolean canBeSuperseded(RowSummary row) {
        return row.is(Command.Kind.SCHEDULE)
                && !row.fields().topic().isEmpty()
                && row.fields().children() == null;
    }

    private static @Nullable Treatment treatment(
            RowSummary row, Deque<RowSummary> later, Instant now, Duration margin) {
        // Each attempt of a job may write its next run, and only the last of those rows counts.
        if (row.isOwn() && later.stream().anyMatch(RowSummary::isOwn)) {
            return Treatment.DROP;
        }
        RowSummary next = later.getFirst();
        if (row.restarts() && next.restarts() && undoes(next, row, now)) {
            return Treatment.DROP;
        }
        if (later.stream().anyMatch(call -> undoes(call, row, now))) {
            boolean isDueSoon = row.earliestDue().isBefore(now.plus(margin));
            return isDueSoon ? Treatment.POSTPONE : Treatment.DROP_IF_HELD;
        }
        // An own row may wait for days, and must not hold back a newer schedule for that long.
        if (row.isOwn() && later.stream().anyMatch(call -> isReplacement(call, row))) {
            return Treatment.DROP_IF_HELD;
        }
        return null;
    }

    /** Returns whether the call would have stopped the row's trigger if both had been direct calls. */
    private static boolean undoes(RowSummary call, RowSummary row, Instant now) {
        Instant due = row.earliestDue();
        // An age does not depend on the database's clock being right. A test's clock stands still while rows age.
        boolean isBeforeDue = now.minus(call.age()).isBefore(due) && !due.equals(now);
        if (call.is(Command.Kind.CANCEL)) {
            return call.fields().expectedGeneration().isEmpty() && (call.aborts() || isBeforeDue);
        }
        return isBeforeDue && isTimer(row) && isTimer(call) && isReplacement(call, row);
    }

    /**
     * The cluster rejects a replacement in another topic, and a repeated request id replaces nothing. An own row may
     * never be sent, because its job can be stopped.
     */
    private static boolean isReplacement(RowSummary call, RowSummary row) {
        return call.restarts()
                && !call.isOwn()
                && call.fields().topic().equals(row.fields().topic())
                && !call.fields().requestId().equals(row.fields().requestId());
    }

    private static boolean isTimer(RowSummary row) {
        return !row.hasLinks() && row.fields().when() != null;
    }
}
