package io.bosingak.spring.outbox;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.Command;
import io.bosingak.internal.Closes;
import io.bosingak.internal.Links;
import io.bosingak.internal.Tags;
import io.bosingak.spring.jdbc.Database;
import io.bosingak.spring.jdbc.Dialect;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.Collections;
import java.util.List;

/** The statements on {@code bosingak_outbox}. */
final class OutboxTable {
    /**
     * A row with only the start of its body.
     *
     * @param trigger the namespace and the id
     * @param tag the namespace and the id's tag
     * @param replaces the row has a request id of its own, as a schedule with REPLACE or RESTART does
     */
    record Key(long seq, String trigger, String tag, int bytes, String operation, boolean replaces, String start) {
        boolean isSchedule() {
            return operation.equals("SCHEDULE");
        }

        boolean hasLinks() {
            return operation.equals(Closes.NAME) || Links.areIn(start);
        }

        boolean isMereChild() {
            return Links.isOnlyParentIn(start);
        }
    }

    /** A whole row. It may have been edited by hand, so its values are not checked yet. */
    record Row(long seq, String operation, String namespace, String id, String requestId, String body) {
        Command command() {
            if (operation.equals(Closes.NAME)) {
                return Closes.command(namespace, id, requestId, body);
            }
            Command command = new Command(Command.Operation.valueOf(operation), namespace, id, requestId, body);
            if (command.closesChildren()) {
                throw new IllegalArgumentException("a close needs the operation " + Closes.NAME);
            }
            return command;
        }
    }

    /** The numbers of waiting and of parked rows, and the age of the oldest waiting one. */
    record Backlog(long waiting, long parked, long ageMs) {}

    static final int PAGE_ROWS = 500;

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
            statement.setString(3, Closes.callName(command));
            statement.setBytes(4, command.requestId().getBytes(UTF_8));
            statement.setBytes(5, Closes.httpBody(command).getBytes(UTF_8));
        });
    }

    /** Returns the lowest waiting rows above {@code after}, except those whose trigger has a waiting row up to it. */
    List<Key> page(long after) {
        String skipping = " AND seq > %1$s AND NOT EXISTS (SELECT 1 FROM bosingak_outbox e WHERE e.seq <= %1$s"
                + " AND e.trigger_id = o.trigger_id AND e.namespace = o.namespace AND e.error IS NULL)";
        String sql = "SELECT seq, namespace, trigger_id, OCTET_LENGTH(body), operation, request_id <> trigger_id,"
                + " SUBSTRING(body FROM 1 FOR " + Links.PREFIX_CHARS + ") FROM bosingak_outbox o WHERE error IS NULL"
                + (after == 0 ? "" : skipping.formatted(after)) + " ORDER BY seq LIMIT " + PAGE_ROWS;
        return database.transaction(session -> session.jdbc().query(sql, (row, n) -> key(row)));
    }

    /** Returns those of the tags that have a waiting row up to {@code seq}, in the form of {@link Key#tag}. */
    List<String> waitingTags(List<String> tags, long seq) {
        String sql = "SELECT DISTINCT namespace, " + TAG + " FROM bosingak_outbox WHERE error IS NULL AND seq <= " + seq
                + " AND " + TAG + " IN " + placeholders(tags);
        Object[] names = tags.stream()
                .map(tag -> tag.substring(tag.indexOf('/') + 1).getBytes(UTF_8))
                .toArray();
        return database.transaction(
                session -> session.jdbc().query(sql, (row, n) -> text(row, 1) + "/" + text(row, 2), names));
    }

    /** Returns the highest key up to {@code limit} of a waiting row whose body has the text, or 0. It may scan. */
    long lastWaitingWith(String text, long limit) {
        String sql = "SELECT COALESCE(MAX(seq), 0) FROM bosingak_outbox WHERE error IS NULL AND seq <= ?"
                + " AND POSITION(? IN body) > 0";
        return database.transaction(
                session -> session.jdbc().queryForObject(sql, Long.class, limit, text.getBytes(UTF_8)));
    }

    /** Returns whether a schedule of the trigger waits before the row with this key. */
    boolean hasScheduleBefore(String namespace, String id, long seq) {
        String sql = "SELECT 1 FROM bosingak_outbox WHERE trigger_id = ? AND namespace = ? AND seq < ?"
                + " AND operation = 'SCHEDULE' AND error IS NULL LIMIT 1";
        return !database.transaction(
                        session -> session.jdbc().queryForList(sql, id.getBytes(UTF_8), namespace.getBytes(UTF_8), seq))
                .isEmpty();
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
        String sql = "SELECT seq, operation, namespace, trigger_id, request_id, body FROM bosingak_outbox"
                + " WHERE error IS NULL AND seq IN " + placeholders(seqs) + " ORDER BY seq";
        return database.transaction(session -> session.jdbc().query(sql, (row, n) -> row(row), seqs.toArray()));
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

    private static Key key(ResultSet row) throws SQLException {
        String namespace = text(row, 2) + "/";
        String id = text(row, 3);
        return new Key(
                row.getLong(1),
                namespace + id,
                namespace + Tags.of(id),
                row.getInt(4),
                row.getString(5),
                row.getBoolean(6),
                text(row, 7));
    }

    private static Row row(ResultSet row) throws SQLException {
        return new Row(row.getLong(1), row.getString(2), text(row, 3), text(row, 4), text(row, 5), text(row, 6));
    }

    private static String text(ResultSet row, int column) throws SQLException {
        return new String(row.getBytes(column), UTF_8);
    }

    private static String placeholders(List<?> values) {
        return "(" + String.join(", ", Collections.nCopies(values.size(), "?")) + ")";
    }
}
