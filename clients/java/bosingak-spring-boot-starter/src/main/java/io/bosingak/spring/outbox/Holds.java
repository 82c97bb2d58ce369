package io.bosingak.spring.outbox;

import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;

/**
 * The triggers and concurrency keys that some rows use, which work like read-write locks.
 *
 * <p>A row has exclusive use of its own trigger, and of a key with one slot. It shares its dependencies, its parent and
 * a key with several slots. Two rows must keep their order if one has exclusive use of anything that both use.
 */
final class Holds {
    private record Name(String namespace, String text, boolean isKey) {}

    // The key of the first row that has exclusive use of each name, and of the first one that uses it at all.
    private final Map<Name, Long> exclusiveFrom = new HashMap<>();
    private final Map<Name, Long> usedFrom = new HashMap<>();
    private final Set<String> tags = new HashSet<>();

    void add(RowSummary row) {
        exclusive(row).forEach(name -> exclusiveFrom.merge(name, row.seq(), Math::min));
        used(row).forEach(name -> usedFrom.merge(name, row.seq(), Math::min));
    }

    /** Holds back every row of the tag that has links. */
    void addTag(String tag) {
        tags.add(tag);
    }

    /** Returns whether the row must wait. One without links waits only for the rows of its own trigger. */
    boolean holdBack(RowSummary row) {
        return isEarlier(exclusiveFrom, used(row), row)
                || (row.hasLinks() && (tags.contains(row.tag()) || isEarlier(usedFrom, exclusive(row), row)));
    }

    /** Returns the first of these rows that the last one must follow, also through others, or else the last one. */
    static RowSummary firstObstacle(List<RowSummary> rows) {
        RowSummary first = rows.get(rows.size() - 1);
        Set<Name> exclusive = new HashSet<>();
        Set<Name> used = new HashSet<>();
        for (int i = rows.size() - 1; i >= 0; i--) {
            RowSummary row = rows.get(i);
            if (used.isEmpty()
                    || exclusive(row).anyMatch(used::contains)
                    || used(row).anyMatch(exclusive::contains)) {
                exclusive(row).forEach(exclusive::add);
                used(row).forEach(used::add);
                first = row;
            }
        }
        return first;
    }

    private static boolean isEarlier(Map<Name, Long> from, Stream<Name> names, RowSummary row) {
        return names.anyMatch(name -> from.getOrDefault(name, Long.MAX_VALUE) < row.seq());
    }

    private static Stream<Name> exclusive(RowSummary row) {
        return used(row)
                .filter(name -> name.isKey ? row.fields().concurrency().limit() <= 1 : name.text.equals(row.id()));
    }

    private static Stream<Name> used(RowSummary row) {
        Stream<String> ids =
                Stream.concat(Stream.of(row.id(), row.fields().parent()), row.fields().dependsOn().stream());
        return Stream.concat(
                ids.filter(id -> !id.isEmpty()).map(id -> new Name(row.namespace(), id, false)),
                Stream.ofNullable(row.fields().concurrency()).map(link -> new Name(row.namespace(), link.key(), true)));
    }
}
