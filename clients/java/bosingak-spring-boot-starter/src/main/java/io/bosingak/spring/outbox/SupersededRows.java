package io.bosingak.spring.outbox;

import io.bosingak.Command;
import java.time.Clock;
import java.time.DateTimeException;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.ZoneId;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.function.Supplier;
import org.springframework.util.function.SingletonSupplier;

/**
 * Finds the schedules that the next call of their id replaced before they were due. As direct calls they would never
 * have fired, but after a delay of the relay they would fire at once.
 */
final class SupersededRows {
    // A schedule with this much time left is sent before its cancel, so that the trigger shows as cancelled.
    private static final Duration TIME_TO_CANCEL = Duration.ofSeconds(5);

    private final OutboxTable table;
    private final Supplier<Clock> clock;

    SupersededRows(OutboxTable table, Supplier<Clock> clock) {
        this.table = table;
        this.clock = clock;
    }

    /** Returns the keys of the page's superseded rows. */
    List<Long> find(List<RowSummary> page) {
        List<RowSummary> rows = new ArrayList<>(page);
        List<RowSummary> timers = page.stream().filter(SupersededRows::isTimer).toList();
        if (page.size() == OutboxTable.PAGE_ROWS && !timers.isEmpty()) {
            rows.addAll(table.nextRows(timers, page.get(page.size() - 1).seq()));
        }
        Supplier<Instant> now = SingletonSupplier.of(() -> clock.get().instant());
        Map<String, RowSummary> latest = new HashMap<>();
        List<RowSummary> superseded = new ArrayList<>();
        for (RowSummary next : rows) {
            RowSummary row = latest.put(next.trigger(), next);
            if (row != null && isTimer(row) && isSuperseded(row, next, now.get())) {
                superseded.add(row);
            }
        }
        if (!superseded.isEmpty()) {
            // A row between the two calls may need the trigger to exist.
            Set<String> needed =
                    table.tagsWithDependents(rows.get(rows.size() - 1).seq());
            superseded.removeIf(row -> needed.contains(row.tag()));
        }
        return superseded.stream().map(RowSummary::seq).toList();
    }

    private static boolean isTimer(RowSummary row) {
        return row.restarts() && !row.hasLinks() && row.fields().when() != null;
    }

    private static boolean isSuperseded(RowSummary row, RowSummary next, Instant now) {
        Instant due = earliestDue(row.fields().when());
        // An age does not depend on the database's clock being right. A test's clock stands still while rows age.
        if (!now.minus(next.age()).isBefore(due) || due.equals(now)) {
            return false;
        }
        return next.is(Command.Kind.CANCEL)
                ? next.fields().expectedGeneration().isEmpty() && due.isBefore(now.plus(TIME_TO_CANCEL))
                : isTimer(next)
                        && !next.fields().requestId().equals(row.fields().requestId());
    }

    private static Instant earliestDue(RowSummary.When when) {
        if (when.local() == null) {
            return Objects.requireNonNullElse(when.at(), Instant.MIN);
        }
        try {
            LocalDateTime time = LocalDateTime.parse(when.local().dateTime());
            return time.toInstant(
                    time.atZone(ZoneId.of(when.local().timeZone())).getOffset());
        } catch (DateTimeException damaged) {
            return Instant.MIN;
        }
    }
}
