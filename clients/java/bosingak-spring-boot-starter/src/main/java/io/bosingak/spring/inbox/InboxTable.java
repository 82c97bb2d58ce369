package io.bosingak.spring.inbox;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.spring.jdbc.Database;
import io.bosingak.spring.jdbc.Dialect;
import io.bosingak.worker.Delivery;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;
import java.util.stream.Stream;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.jdbc.BadSqlGrammarException;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.jdbc.core.ColumnMapRowMapper;
import org.springframework.jdbc.core.PreparedStatementSetter;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.scheduling.concurrent.CustomizableThreadFactory;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The keys in {@code bosingak_inbox}. */
final class InboxTable implements AutoCloseable {
    private static final Logger LOG = LoggerFactory.getLogger(Inbox.class);

    private static final int PURGE_ROWS = 1000;
    private static final int PURGE_EVERY_MINUTES = 10;
    private static final int LIST_EVERY_SECONDS = 1;

    private final Database database;
    private final Duration retention;
    private final ScheduledExecutorService purger;
    private final AtomicBoolean purging = new AtomicBoolean();
    // The names of the targets that were purged in this round. Only the purger's thread uses it.
    private final Set<String> purged = new HashSet<>();

    InboxTable(Database database, Duration retention) {
        this.database = database;
        this.retention = retention;
        CustomizableThreadFactory threads = new CustomizableThreadFactory("bosingak-inbox-");
        threads.setDaemon(true);
        purger = Executors.newSingleThreadScheduledExecutor(threads);
    }

    /**
     * Returns whether the key is new. If another transaction has inserted it, waits for that to end. A duplicate gets
     * the output that was committed with the key.
     */
    boolean insert(Delivery delivery) {
        return database.join("the inbox", session -> {
            boolean isNew = insert(session, delivery);
            if (!isNew) {
                restoreOutput(session, delivery);
            }
            return isNew;
        });
    }

    /**
     * Makes the commit store the output, or fail if the key is gone. Call it after the handler, so that it follows all
     * its callbacks.
     */
    void checkKeyAtCommit(Delivery delivery, Runnable onCommitted) {
        Connection connection = database.join(
                "the inbox",
                session -> DataSourceUtils.getConnection(session.jdbc().getDataSource()));
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            private boolean hasPassed;

            @Override
            public void beforeCommit(boolean readOnly) {
                checkKey(() -> database.join("the inbox", session -> isMissing(session, delivery)));
                storeOutput(delivery);
                hasPassed = true;
            }

            /** Spring does not roll back after a callback's TransactionException, and its cleanup would commit. */
            @Override
            public void afterCompletion(int status) {
                if (status == STATUS_COMMITTED) {
                    onCommitted.run();
                }
                try {
                    if (!hasPassed) {
                        connection.rollback();
                    }
                } catch (SQLException e) {
                    LOG.debug("The transaction of {} has already ended", delivery, e);
                }
            }
        });
    }

    /** Checks the key in a transaction that is marked for rollback. */
    void checkKeyBeforeRollback(Delivery delivery) {
        checkKey(() -> database.inspect(session -> isMissing(session, delivery)));
    }

    /**
     * Throws if the database has rolled the transaction back after an error that the handler caught. The commit would
     * succeed all the same: on PostgreSQL without any change, and on MySQL with only those after a deadlock.
     */
    private static void checkKey(BooleanSupplier isMissing) {
        String lost =
                "the database has ended the handler's transaction; a handler must not catch the error of a statement and go on";
        try {
            if (isMissing.getAsBoolean()) {
                // Unlike PostgreSQL's driver, that of MySQL does not repeat the error that the handler has caught.
                throw new UnexpectedRollbackException(
                        lost,
                        new SQLException(
                                "the inbox's key is gone, as after a deadlock", Conflicts.SERIALIZATION_FAILURE));
            }
        } catch (UncategorizedSQLException e) {
            throw new UnexpectedRollbackException(lost, e);
        }
    }

    private void storeOutput(Delivery delivery) {
        byte[] output = delivery.output();
        if (output.length == 0) {
            return;
        }
        database.join("the inbox", session -> {
            // Neither statement searches the table, as in isMissing.
            boolean isMySql = session.dialect() == Dialect.MYSQL;
            String sql = "INSERT INTO bosingak_inbox (idempotency_key, created, handled) VALUES (?, ?, 0) "
                    + (isMySql ? "ON DUPLICATE KEY UPDATE" : "ON CONFLICT (idempotency_key, created) DO UPDATE SET")
                    + " output = ?";
            try {
                return session.jdbc().update(sql, statement -> {
                    key(delivery).setValues(statement);
                    statement.setBytes(3, output);
                });
            } catch (BadSqlGrammarException e) {
                throw new IllegalStateException(
                        "a deduplicated handler that sets an output needs a further column: ALTER TABLE bosingak_inbox"
                                + " ADD COLUMN output " + (isMySql ? "MEDIUMBLOB" : "bytea"),
                        e);
            }
        });
    }

    private static void restoreOutput(Database.Session session, Delivery delivery) {
        // A table of release 0.3.0 lacks the column. On MySQL, only a locking read sees beyond the snapshot.
        String sql = "SELECT * FROM bosingak_inbox WHERE idempotency_key = ? AND created = ?"
                + (session.dialect() == Dialect.MYSQL ? " LOCK IN SHARE MODE" : "");
        for (Map<String, Object> row : session.jdbc().query(sql, key(delivery), new ColumnMapRowMapper())) {
            if (row.get("output") instanceof byte[] output) {
                delivery.setOutput(output);
            }
        }
    }

    /** Deletes expired keys in each target now, and then every ten minutes. Later calls do nothing. */
    void startPurging() {
        if (purging.compareAndSet(false, true)) {
            purger.scheduleWithFixedDelay(this::purge, 0, PURGE_EVERY_MINUTES, TimeUnit.MINUTES);
            if (database.hasTargets()) {
                purger.scheduleWithFixedDelay(this::purgeNew, LIST_EVERY_SECONDS, LIST_EVERY_SECONDS, TimeUnit.SECONDS);
            }
        }
    }

    @Override
    public void close() {
        purger.shutdownNow();
    }

    private static boolean insert(Database.Session session, Delivery delivery) {
        String row = "bosingak_inbox (idempotency_key, created, handled) VALUES (?, ?, "
                + session.dialect().now() + ")";
        return session.jdbc().update(session.dialect().insertIfAbsent(row), key(delivery)) == 1;
    }

    private static boolean isMissing(Database.Session session, Delivery delivery) {
        if (session.dialect() == Dialect.POSTGRESQL) {
            // Under SERIALIZABLE, a SELECT can lock the whole table, and so conflict with the keys of other triggers.
            return insert(session, delivery);
        }
        String sql = "SELECT 1 FROM bosingak_inbox WHERE idempotency_key = ? AND created = ?";
        return session.jdbc().query(sql, key(delivery), (row, n) -> n).isEmpty();
    }

    private static PreparedStatementSetter key(Delivery delivery) {
        // A new or restored cluster can reuse an idempotency key, but not with the same creation time.
        return statement -> {
            statement.setBytes(1, delivery.idempotencyKey().getBytes(UTF_8));
            statement.setLong(2, delivery.created().toEpochMilli());
        };
    }

    private void purge() {
        purged.clear();
        purgeNew();
    }

    /** With {@code initialize-schema}, the first purge of a new tenant also creates the table that its handlers need. */
    private void purgeNew() {
        try {
            database.targets().stream()
                    .filter(target -> purged.add(target.name()))
                    .forEach(this::purge);
        } catch (RuntimeException e) {
            // The empty name limits this warning to one in each round.
            if (purged.add("")) {
                warn("any target", e);
            }
        }
    }

    private void purge(Database target) {
        try {
            int deleted = PURGE_ROWS;
            while (deleted == PURGE_ROWS && !purger.isShutdown()) {
                deleted = target.write(this::deleteOldest);
            }
        } catch (RuntimeException e) {
            warn("the target " + target.name(), e);
        }
    }

    private void warn(String place, RuntimeException error) {
        if (!purger.isShutdown()) {
            String cause = NestedExceptionUtils.getMostSpecificCause(error).toString();
            LOG.warn("Old rows of bosingak_inbox could not be deleted in {}: {}", place, cause);
        }
    }

    private int deleteOldest(Database.Session session) {
        String expired = "handled < " + session.dialect().now() + " - " + retention.toMillis();
        String oldest = "FROM bosingak_inbox WHERE " + expired + " ORDER BY handled LIMIT " + PURGE_ROWS;
        if (session.dialect() == Dialect.POSTGRESQL) {
            return session.jdbc()
                    .update("DELETE FROM bosingak_inbox WHERE ctid = ANY (ARRAY(SELECT ctid " + oldest
                            + " FOR UPDATE SKIP LOCKED))");
        }
        // A DELETE of the range would also lock the next row, which may be the key of a running handler.
        List<Object[]> keys = session.jdbc().query("SELECT idempotency_key, created " + oldest, (row, n) ->
                new Object[] {row.getBytes(1), row.getLong(2)});
        if (!keys.isEmpty()) {
            String list = String.join(" UNION ALL ", Collections.nCopies(keys.size(), "SELECT ? AS k, ? AS c"));
            String sql = "DELETE i FROM (" + list + ") old STRAIGHT_JOIN bosingak_inbox i FORCE INDEX (PRIMARY)"
                    + " ON i.idempotency_key = old.k AND i.created = old.c WHERE " + expired;
            session.jdbc()
                    .update(
                            session.dialect().deleteByKeys(sql),
                            keys.stream().flatMap(Stream::of).toArray());
        }
        return keys.size();
    }
}
