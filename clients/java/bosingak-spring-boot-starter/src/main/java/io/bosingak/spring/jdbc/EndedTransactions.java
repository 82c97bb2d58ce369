package io.bosingak.spring.jdbc;

import io.bosingak.spring.jdbc.Database.Session;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.function.Function;
import java.util.function.Predicate;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.dao.DataAccessResourceFailureException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.datasource.JdbcTransactionObjectSupport;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Commits statements for the callbacks that run after a transaction's end, such as a
 * {@code @TransactionalEventListener}.
 *
 * <p>Spring keeps the transaction's connection until those callbacks have returned. If each of them asked for a second
 * one, a full pool would deadlock. So the statements use the idle connection, once it is certain that its transaction
 * has ended: a commit on that of an outer, open transaction would commit half of that.
 *
 * @hidden
 */
public final class EndedTransactions implements TransactionExecutionListener {
    /** The key under which a thread holds the ended transaction of a connection, until its callbacks have returned. */
    private record Key(EndedTransactions owner, Object connection) {}

    private final Database database;
    private final DataSource dataSource;

    /** Creates a listener, which must be added to the transaction managers. */
    public EndedTransactions(Database database) {
        this.database = database;
        dataSource = database.dataSource();
    }

    /** Returns whether the calling thread has the connection of a transaction that has ended. */
    public boolean hasIdleConnection() {
        return ended() != null;
    }

    /**
     * Runs statements in a transaction of their own, after that of the calling thread has ended.
     *
     * @param isPrimary tests whether the connection of a read-only transaction leads to a primary, and not to a replica
     */
    public <T> T write(Function<Session, T> statements, Predicate<Session> isPrimary) {
        TransactionExecution ended = ended();
        if (ended == null) {
            return database.write(statements);
        }
        Connection connection = DataSourceUtils.getConnection(dataSource);
        try {
            boolean canWrite = !ended.isReadOnly() || makeWritable(connection, isPrimary);
            return canWrite ? commit(connection, statements) : database.write(statements);
        } catch (SQLException e) {
            throw new DataAccessResourceFailureException("the connection to the database failed", e);
        } finally {
            DataSourceUtils.releaseConnection(connection, dataSource);
        }
    }

    @Override
    public void beforeCommit(TransactionExecution transaction) {
        watch(transaction);
    }

    @Override
    public void beforeRollback(TransactionExecution transaction) {
        watch(transaction);
    }

    @Override
    public void afterCommit(TransactionExecution transaction, @Nullable Throwable failure) {
        forget(transaction);
    }

    @Override
    public void afterRollback(TransactionExecution transaction, @Nullable Throwable failure) {
        forget(transaction);
    }

    private void watch(TransactionExecution transaction) {
        Key key = key(transaction);
        if (key != null && TransactionSynchronizationManager.isSynchronizationActive()) {
            TransactionSynchronizationManager.registerSynchronization(new End(key, transaction));
        }
    }

    private void forget(TransactionExecution transaction) {
        Key key = key(transaction);
        if (key != null) {
            TransactionSynchronizationManager.unbindResourceIfPossible(key);
        }
    }

    private @Nullable Key key(TransactionExecution transaction) {
        return transaction instanceof DefaultTransactionStatus status
                        && status.isNewTransaction()
                        && status.isNewSynchronization()
                        && status.getTransaction() instanceof JdbcTransactionObjectSupport jdbc
                        && jdbc.hasConnectionHolder()
                ? new Key(this, jdbc.getConnectionHolder())
                : null;
    }

    private @Nullable TransactionExecution ended() {
        Object connection = TransactionSynchronizationManager.getResource(dataSource);
        return connection == null
                ? null
                : (TransactionExecution) TransactionSynchronizationManager.getResource(new Key(this, connection));
    }

    /** Returns false if that is impossible. Spring resets the read-only flag after the callbacks. */
    private boolean makeWritable(Connection connection, Predicate<Session> isPrimary) throws SQLException {
        if (!connection.getAutoCommit()) {
            // A callback's query has begun another read-only transaction.
            connection.rollback();
        }
        if (!database.isPlainPool() && !commit(connection, isPrimary::test)) {
            return false;
        }
        connection.setReadOnly(false);
        // A proxy ignores that call if it has a separate pool for reading.
        return !connection.isReadOnly();
    }

    @SuppressWarnings("try")
    private static <T> T commit(Connection connection, Function<Session, T> statements) throws SQLException {
        // A template on the DataSource would apply what is left of the ended transaction's timeout.
        JdbcTemplate jdbc = new JdbcTemplate(new SingleConnectionDataSource(connection, true));
        jdbc.setQueryTimeout(OwnConnection.STATEMENT_SECONDS_MAX);
        try (NetworkTimeout timeout = NetworkTimeout.set(connection, OwnConnection.STATEMENT_SECONDS_MAX)) {
            T result = statements.apply(Database.session(jdbc, connection));
            if (!connection.getAutoCommit()) {
                connection.commit();
            }
            return result;
        }
    }

    /** Records the end of a transaction before the application's callbacks run. */
    private record End(Key key, TransactionExecution transaction) implements TransactionSynchronization {
        @Override
        public int getOrder() {
            return HIGHEST_PRECEDENCE;
        }

        @Override
        public void afterCommit() {
            afterCompletion(STATUS_COMMITTED);
        }

        @Override
        public void afterCompletion(int status) {
            if (status != STATUS_UNKNOWN && !TransactionSynchronizationManager.hasResource(key)) {
                TransactionSynchronizationManager.bindResource(key, transaction);
            }
        }
    }
}
