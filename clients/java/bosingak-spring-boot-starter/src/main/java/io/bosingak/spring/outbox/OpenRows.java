package io.bosingak.spring.outbox;

import io.bosingak.Command;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * The rows of a page that are not sent yet, and the rules for their order.
 *
 * <p>Each row follows the earlier rows of its trigger, and a row with links follows all earlier rows of its tag. It
 * shares their round only if it cannot pass them there, or if none of them needs an order. A row that stays holds
 * back only the rows that {@link Holds} names.
 */
final class OpenRows {
    /** The rows of one tag that precede the current one. */
    private static final class Earlier {
        boolean haveLinks;
        // Within a batch, the cluster keeps the order of a tag, unless a schedule finds its own trigger running.
        boolean areCreations = true;
        boolean areUnordered = true;

        boolean admit(RowSummary row) {
            return row.hasLinks()
                    ? row.is(Command.Kind.SCHEDULE) && (areCreations || (areUnordered && row.isUnordered()))
                    : !haveLinks;
        }

        void add(RowSummary row, boolean isInRound, boolean isIdle) {
            haveLinks |= row.hasLinks();
            areCreations &= isInRound && row.is(Command.Kind.SCHEDULE) && (!row.replaces() || isIdle);
            areUnordered &= isInRound && row.isUnordered();
        }
    }

    private final List<RowSummary> open;
    private final Set<RowSummary> idle = new HashSet<>();

    OpenRows(List<RowSummary> page) {
        open = new ArrayList<>(page);
    }

    boolean isEmpty() {
        return open.isEmpty();
    }

    /** Returns the rows that could share a round with later ones if their triggers were known to be idle. */
    List<RowSummary> uncertain() {
        Set<String> triggers = new HashSet<>();
        return open.stream()
                .filter(row -> triggers.add(row.trigger())
                        && row.is(Command.Kind.SCHEDULE)
                        && row.hasLinks()
                        && row.replaces())
                .toList();
    }

    /** Records that the trigger of this row is absent or has ended. */
    void setIdle(RowSummary row) {
        idle.add(row);
    }

    boolean isIdle(RowSummary row) {
        return idle.contains(row);
    }

    /** Removes and returns the rows that can be sent at the same time. */
    List<RowSummary> takeRound() {
        List<RowSummary> round = new ArrayList<>();
        Set<String> triggers = new HashSet<>();
        Map<String, Earlier> tags = new HashMap<>();
        long bytes = 0;
        for (RowSummary row : open) {
            Earlier earlier = tags.get(row.tag());
            boolean isInRound = triggers.add(row.trigger()) && (earlier == null || earlier.admit(row));
            if (isInRound) {
                bytes += row.bytes();
                if (bytes > OutboxTable.READ_BYTES_MAX && !round.isEmpty()) {
                    break;
                }
                round.add(row);
            }
            tags.computeIfAbsent(row.tag(), tag -> new Earlier()).add(row, isInRound, idle.contains(row));
        }
        open.removeAll(new HashSet<>(round));
        return round;
    }

    /** Leaves out the rows that must wait, and adds them to the holds. Returns whether there were any. */
    boolean removeHeld(Holds holds) {
        int before = open.size();
        for (var rows = open.iterator(); rows.hasNext(); ) {
            RowSummary row = rows.next();
            if (holds.holdBack(row)) {
                holds.add(row);
                rows.remove();
            }
        }
        return open.size() < before;
    }
}
