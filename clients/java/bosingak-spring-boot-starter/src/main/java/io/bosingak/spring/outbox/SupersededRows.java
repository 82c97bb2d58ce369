package io.bosingak.spring.outbox;

import io.bosingak.Command;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Supplier;
import org.springframework.util.function.SingletonSupplier;

/**
 * Finds the schedules that a later call of their id has replaced or cancelled. After a delay of the relay they would
 * fire at once, before that call arrives.
 */
final class SupersededRows {
    /** The ways in which the relay treats such a schedule. */
    enum Treatment {
        /** It is not sent. */
        DROP,
        /** It is sent with a later due time, because its cancelled trigger must keep the id. */
        POSTPONE,
        /** It is sent, but dropped if it would wait for a fired trigger, which the cancel behind it must abort. */
        DROP_IF_HELD
    }

    // A schedule with this much time left is sent before its cancel, so that the trigger shows as cancelled.
    private static final Duration TIME_TO_CANCEL = Duration.ofSeconds(5);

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
                page.stream().filter(row -> row.replaces() || row.keeps()).toList();
        if (page.size() == OutboxTable.PAGE_ROWS && !schedules.isEmpty()) {
            rows.addAll(table.nextRows(schedules, page.get(page.size() - 1).seq()));
        }
        Supplier<Instant> now = SingletonSupplier.of(clock);
        Map<String, RowSummary> nextRows = new HashMap<>();
        Set<String> stoppedTriggers = new HashSet<>();
        Map<RowSummary, Treatment> superseded = new HashMap<>();
        for (int i = rows.size() - 1; i >= 0; i--) {
            RowSummary row = rows.get(i);
            RowSummary next = nextRows.put(row.trigger(), row);
            if (row.aborts() && row.fields().expectedGeneration().isEmpty()) {
                stoppedTriggers.add(row.trigger());
            } else if (row.is(Command.Kind.RESCHEDULE) || row.is(Command.Kind.CLOSE_CHILDREN)) {
                // This row needs the trigger of the schedule before it.
                stoppedTriggers.remove(row.trigger());
            } else if (next != null && isTimer(row) && isUndoneBeforeDue(row, next, now.get())) {
                superseded.put(row, Treatment.DROP);
            } else if (stoppedTriggers.contains(row.trigger()) && row.fields().children() == null) {
                boolean isDueSoon = isDueSoon(row, now.get());
                if (row.replaces()) {
                    superseded.put(row, isDueSoon ? Treatment.DROP : Treatment.DROP_IF_HELD);
                } else if (row.keeps() && isDueSoon) {
                    superseded.put(row, Treatment.POSTPONE);
                }
            }
        }
        if (!superseded.isEmpty()) {
            // A row between the two calls may need the trigger to exist.
            Set<String> needed =
                    table.tagsWithDependents(rows.get(rows.size() - 1).seq());
            superseded.keySet().removeIf(row -> needed.contains(row.tag()) && !row.keeps());
        }
        return superseded;
    }

    private static boolean isTimer(RowSummary row) {
        return row.restarts() && !row.hasLinks() && row.fields().when() != null;
    }

    /** Returns whether the trigger would never have fired if both rows had been direct calls. */
    private static boolean isUndoneBeforeDue(RowSummary row, RowSummary next, Instant now) {
        Instant due = row.earliestDue();
        // An age does not depend on the database's clock being right. A test's clock stands still while rows age.
        if (!now.minus(next.age()).isBefore(due) || due.equals(now)) {
            return false;
        }
        if (next.is(Command.Kind.CANCEL)) {
            return next.fields().expectedGeneration().isEmpty() && isDueSoon(row, now);
        }
        // The cluster rejects a replacement in another topic, and a repeated request id replaces nothing.
        return isTimer(next)
                && next.fields().topic().equals(row.fields().topic())
                && !next.fields().requestId().equals(row.fields().requestId());
    }

    private static boolean isDueSoon(RowSummary row, Instant now) {
        return row.earliestDue().isBefore(now.plus(TIME_TO_CANCEL));
    }
}
