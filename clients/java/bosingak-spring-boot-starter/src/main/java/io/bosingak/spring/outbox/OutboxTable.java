package io.bosingak.spring.outbox;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.Command;
import io.bosingak.internal.Closes;
import io.bosingak.internal.Links;
import io.bosingak.json.Json;
import io.bosingak.spring.jdbc.Database;
import io.bosingak.spring.jdbc.Dialect;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** The statements on {@code bosingak_outbox}. */
final class OutboxTable {
    /** A whole row. It may have been edited by hand, so its values are not checked yet. */
    record Row(long seq, String operation, String namespace, String id, String requestId, String body, Duration age) {
        Command command() {
            if (Command.Kind.valueOf(operation) == Command.Kind.CLOSE_CHILDREN) {
                return Closes.command(namespace, id, requestId, body);
            }
            Object sentId = requestId.startsWith(ADDED_BY)
                    ? Json.parse(body.getBytes(UTF_8)).getOrDefault("requestId", id)
                    : requestId;
            Command command =
                    new Command(Command.Operation.valueOf(operation), namespace, id, String.valueOf(sentId), body);
            if (command.closesChildren()) {
                throw new IllegalArgumentException("a close needs the operation CLOSE_CHILDREN");
            }
            return command;
        }
    }

    /** The numbers of waiting and of parked rows, and the age of the oldest waiting one. */
    record Backlog(long waiting, long parked, long ageMs) {}

    static final int PAGE_ROWS = 500;
    /** Beyond this number, the waiting rows of a tag hold back all its later links. */
    static final int TAG_ROWS_MAX = 2000;
    /** The size of the bodies that are in memory together. They also fit into one batch call. */
    static final int READ_BYTES_MAX = 1_000_000;

    /** The column {@code request_id} of a sibling has this prefix, and the id of the child that added it. */
    private static final String ADDED_BY = "added-by:";
    /** The column {@code request_id} of a schedule that a handler wrote for its own id: the prefix alone. */
    static final String ADDED_BY_ITSELF = ADDED_BY;
    /**
     * The column {@code request_id} of a cancel that also aborts. No child has this reserved id. Because of the prefix,
     * a relay of 0.7.0 sends the row as a plain cancel.
     */
    static final String ABORTS = ADDED_BY + "bosingak.abort";

    private static final int ID_CHARS_MAX = 128;
    private static final int ERROR_CHARS_MAX = 500;
    // The same rule as in Tags.of.
    private static final String TAG =
            "CASE WHEN %1$s > 0 AND %3$s > 1 THEN SUBSTRING(%2$s FROM 1 FOR %3$s - 1) ELSE trigger_id END"
                    .formatted(
                            "POSITION('{' IN trigger_id)",
                            "SUBSTRING(trigger_id FROM POSITION('{' IN trigger_id) + 1)",
                            "POSITION('}' IN SUBSTRING(trigger_id FROM POSITION('{' IN trigger_id) + 1))");

    private final Database database;

    OutboxTable(Database database) {
        this.database = database;
    }

    static void insert(Database.Session session, Command command) {
        String sql = "INSERT INTO bosingak_outbox (namespace, trigger_id, operation, request_id, body, created)"
                + " VALUES (?, ?, ?, ?, ?, " + session.dialect().now() + ")";
        session.jdbc().update(sql, statement -> {
            statement.setBytes(1, command.namespace().getBytes(UTF_8));
            statement.setBytes(2, command.id().getBytes(UTF_8));
            statement.setString(3, command.kind().name());
            statement.setBytes(4, command.requestId().getBytes(UTF_8));
            statement.setBytes(5, Closes.httpBody(command).getBytes(UTF_8));
        });
    }

    /** Returns the lowest waiting rows above {@code after}, except those whose trigger has a waiting row up to it. */
    List<RowSummary> page(long after) {
        String skipping = " AND seq > %1$s AND NOT EXISTS (SELECT 1 FROM bosingak_outbox e WHERE e.seq <= %1$s"
                + " AND e.trigger_id = o.trigger_id AND e.namespace = o.namespace AND e.error IS NULL)";
        return summaries(after == 0 ? "" : skipping.formatted(after), PAGE_ROWS);
    }

    /**
     * Returns the first waiting row of each kind above {@code after}, for the ids of these rows. An id may have
     * thousands of rows, but its first cancel and its first replacement suffice to supersede a schedule.
     */
    List<RowSummary> laterRows(List<RowSummary> rows, long after) {
        // A schedule that replaces nothing has its id as its request id.
        String kind = "operation, request_id = trigger_id, request_id = '%s', request_id = '%s'"
                .formatted(ABORTS, ADDED_BY_ITSELF);
        String sql = "SELECT MIN(seq) FROM bosingak_outbox WHERE error IS NULL AND seq > " + after
                + " AND trigger_id IN " + placeholders(rows) + " GROUP BY trigger_id, namespace, " + kind;
        Object[] ids = rows.stream().map(row -> row.id().getBytes(UTF_8)).toArray();
        List<Long> seqs = database.transaction(session -> session.jdbc().queryForList(sql, Long.class, ids));
        return seqs.isEmpty() ? List.of() : summaries(" AND seq IN " + placeholders(seqs), seqs.size(), seqs.toArray());
    }

    /** Returns those of the tags that have a waiting row up to {@code seq}, in the form of {@link RowSummary#tag}. */
    Set<String> waitingTags(Collection<String> tags, long seq) {
        return tagsWhere(hasTag(tags, seq), withoutNamespaces(tags));
    }

    /** Returns the tags that may have a waiting row with dependencies up to {@code seq}. */
    Set<String> tagsWithDependents(long seq) {
        return tagsWhere(" AND seq <= " + seq + " AND POSITION(? IN body) > 0", "\"dependsOn\"".getBytes(UTF_8));
    }

    /** Returns the waiting rows of the tags up to {@code seq}: at most one more than {@link #TAG_ROWS_MAX}. */
    List<RowSummary> rowsOfTags(Collection<String> tags, long seq) {
        return summaries(hasTag(tags, seq), TAG_ROWS_MAX + 1, withoutNamespaces(tags));
    }

    /**
     * Returns the {@code request_id} of the siblings that a child adds. The relay sends the request id of the
     * body, so the column can name the child.
     */
    static String addedBy(String child) {
        return ADDED_BY + child.substring(0, Math.min(child.length(), ID_CHARS_MAX - ADDED_BY.length()));
    }

    /** Returns the highest key up to {@code limit} of a waiting sibling that the child has added, or 0. It may scan. */
    long lastAddedBy(String child, long limit) {
        String sql = "SELECT COALESCE(MAX(seq), 0) FROM bosingak_outbox WHERE error IS NULL AND seq <= ?"
                + " AND (request_id = ? OR POSITION(? IN body) > 0)";
        // Release 0.4.0 appended a hash of the child's id to the body, as white space.
        String bits = Integer.toBinaryString(child.hashCode());
        String oldMark = "\n" + bits.replace('0', ' ').replace('1', '\t') + "\n";
        return database.transaction(session -> session.jdbc()
                .queryForObject(sql, Long.class, limit, addedBy(child).getBytes(UTF_8), oldMark.getBytes(UTF_8)));
    }

    /** Returns the lowest key of a parked row that precedes a close and schedules a child of its trigger, or 0. */
    long parkedChild(Row close) {
        String sql = "SELECT COALESCE(MIN(seq), 0) FROM bosingak_outbox WHERE error IS NOT NULL AND seq < ?"
                + " AND namespace = ? AND POSITION(? IN body) > 0";
        byte[] field = Links.parentField(close.id()).getBytes(UTF_8);
        return database.transaction(session -> session.jdbc()
                .queryForObject(sql, Long.class, close.seq(), close.namespace().getBytes(UTF_8), field));
    }

    /** Lets the closes wait again that a relay of release 0.3.0 has parked, because it does not know the operation. */
    void unparkCloses() {
        String sql = "SELECT seq FROM bosingak_outbox WHERE operation = 'CLOSE_CHILDREN'"
                + " AND error LIKE 'DAMAGED: No enum constant%' LIMIT " + PAGE_ROWS;
        for (long seq : database.transaction(session -> session.jdbc().queryForList(sql, Long.class))) {
            database.write(
                    session -> session.jdbc().update("UPDATE bosingak_outbox SET error = NULL WHERE seq = ?", seq));
        }
    }

    /** Returns those of the rows that still wait. */
    List<Row> read(List<Long> seqs) {
        return database.transaction(session -> read(session, seqs));
    }

    void delete(List<Long> seqs) {
        if (seqs.isEmpty()) {
            return;
        }
        database.write(session -> {
            // With IN, MySQL may scan the table and wait for open transactions. The join only looks up each key.
            String sql = session.dialect() == Dialect.MYSQL
                    ? "DELETE o FROM (SELECT ? AS seq" + " UNION ALL SELECT ?".repeat(seqs.size() - 1) + ") sent"
                            + " STRAIGHT_JOIN bosingak_outbox o FORCE INDEX (PRIMARY) ON o.seq = sent.seq"
                    : "DELETE FROM bosingak_outbox WHERE seq IN " + placeholders(seqs);
            return session.jdbc().update(session.dialect().deleteByKeys(sql), seqs.toArray());
        });
    }

    void park(long seq, String error) {
        // With ASCII only, no encoding of the database can reject the text.
        String plain = error.replaceAll("[^ -~]", "?");
        String text = plain.substring(0, Math.min(plain.length(), ERROR_CHARS_MAX));
        database.write(
                session -> session.jdbc().update("UPDATE bosingak_outbox SET error = ? WHERE seq = ?", text, seq));
    }

    /** Returns the highest key of a waiting row that is at most {@code limit}, or 0. */
    long lastWaiting(long limit) {
        String sql = "SELECT COALESCE(MAX(seq), 0) FROM bosingak_outbox WHERE error IS NULL AND seq <= ?";
        return database.transaction(session -> session.jdbc().queryForObject(sql, Long.class, limit));
    }

    Backlog backlog() {
        return database.transaction(session -> {
            String oldest = "SELECT created FROM bosingak_outbox WHERE error IS NULL ORDER BY seq LIMIT 1";
            String sql = "SELECT COUNT(*) - COUNT(error), COUNT(error), COALESCE("
                    + session.dialect().now() + " - (" + oldest + "), 0) FROM bosingak_outbox";
            return session.jdbc()
                    .queryForObject(sql, (row, n) -> new Backlog(row.getLong(1), row.getLong(2), row.getLong(3)));
        });
    }

    private List<RowSummary> summaries(String condition, int limit, Object... arguments) {
        String sql = "SELECT seq, OCTET_LENGTH(body) FROM bosingak_outbox o WHERE error IS NULL" + condition
                + " ORDER BY seq LIMIT " + limit;
        return database.transaction(session -> session.jdbc().query(sql, OutboxTable::chunks, arguments).stream()
                .flatMap(seqs -> read(session, seqs).stream())
                .map(RowSummary::of)
                .toList());
    }

    /** Splits a result of keys and sizes into the lists of keys that can be read together. */
    private static Collection<List<Long>> chunks(ResultSet rows) throws SQLException {
        Map<Long, List<Long>> chunks = new LinkedHashMap<>();
        for (long bytes = 0; rows.next(); bytes += rows.getLong(2)) {
            chunks.computeIfAbsent(bytes / READ_BYTES_MAX, index -> new ArrayList<>())
                    .add(rows.getLong(1));
        }
        return chunks.values();
    }

    private static List<Row> read(Database.Session session, List<Long> seqs) {
        String sql = "SELECT seq, operation, namespace, trigger_id, request_id, body, "
                + session.dialect().now()
                + " - created FROM bosingak_outbox WHERE error IS NULL AND seq IN " + placeholders(seqs)
                + " ORDER BY seq";
        return session.jdbc().query(sql, (row, n) -> row(row), seqs.toArray());
    }

    private Set<String> tagsWhere(String condition, Object... arguments) {
        String sql = "SELECT DISTINCT namespace, " + TAG + " FROM bosingak_outbox WHERE error IS NULL" + condition;
        return Set.copyOf(database.transaction(
                session -> session.jdbc().query(sql, (row, n) -> text(row, 1) + "/" + text(row, 2), arguments)));
    }

    private static String hasTag(Collection<String> tags, long seqMax) {
        return " AND seq <= " + seqMax + " AND " + TAG + " IN " + placeholders(tags);
    }

    private static Object[] withoutNamespaces(Collection<String> tags) {
        return tags.stream()
                .map(tag -> tag.substring(tag.indexOf('/') + 1).getBytes(UTF_8))
                .toArray();
    }

    private static Row row(ResultSet row) throws SQLException {
        Duration age = Duration.ofMillis(row.getLong(7));
        return new Row(row.getLong(1), row.getString(2), text(row, 3), text(row, 4), text(row, 5), text(row, 6), age);
    }

    private static String text(ResultSet row, int column) throws SQLException {
        return new String(row.getBytes(column), UTF_8);
    }

    private static String placeholders(Collection<?> values) {
        return "(" + String.join(", ", Collections.nCopies(values.size(), "?")) + ")";
    }
}
