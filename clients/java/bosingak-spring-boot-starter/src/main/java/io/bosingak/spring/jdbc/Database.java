package io.bosingak.spring.jdbc;

import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.OptionalInt;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.task.SimpleAsyncTaskExecutor;
import org.springframework.jdbc.BadSqlGrammarException;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.TransactionException;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionSynchronizationUtils;
import org.springframework.util.ClassUtils;

/** The application's database, or one of its shards or tenants. Creating this object opens no connection. */
public final class Database {
    /** A template whose statements run on one connection, and the dialect of their SQL. */
    public record Session(JdbcTemplate jdbc, Dialect dialect) {}

    /** A connection pool and its largest number of connections. */
    public record Pool(DataSource dataSource, int size) {}

    static final String DEFAULT = "default";

    private static final Logger LOG = LoggerFactory.getLogger(Database.class);

    // Above the 50 s for which MySQL waits for a lock by default.
    private static final int JOINED_SECONDS_MAX = 60;

    private final String name;
    private final DataSource dataSource;
    private final @Nullable DataSourceTargets source;
    private final boolean createsSchema;
    private final JdbcTemplate joined;
    private volatile boolean hasSchema;
    private boolean hasWarned;
    private Map<Map.Entry<String, DataSource>, Database> targets = Map.of();

    Database(String name, DataSource given, @Nullable DataSourceTargets source, boolean createsSchema) {
        this.name = name;
        dataSource = withoutProxy(given);
        this.source = source;
        this.createsSchema = createsSchema;
        joined = new JdbcTemplate(dataSource);
        joined.setQueryTimeout(JOINED_SECONDS_MAX);
    }

    /** Returns the name of this target, which is "default" for the application's own DataSource. */
    public String name() {
        return name;
    }

    /** Returns whether the application has named its shards or tenants. */
    public boolean hasTargets() {
        return source != null;
    }

    /** Returns the current shards or tenants, or else this database. A target that stays is the same object. */
    public List<Database> targets() {
        if (source == null) {
            return List.of(this);
        }
        // The application's code runs outside the lock, because it may wait for a connection.
        Map<String, DataSource> named = source.get();
        synchronized (this) {
            Map<Map.Entry<String, DataSource>, Database> current = new LinkedHashMap<>();
            named.forEach((key, target) -> current.computeIfAbsent(
                    Map.entry(key, target),
                    entry -> targets.containsKey(entry)
                            ? targets.get(entry)
                            : new Database(key, target, null, createsSchema)));
            for (Map.Entry<String, DataSource> old : targets.keySet()) {
                if (!hasWarned && named.containsKey(old.getKey()) && !current.containsKey(old)) {
                    hasWarned = true;
                    LOG.warn(
                            "The target {} has a new DataSource, which restarts its relay. A DataSourceTargets bean"
                                    + " must return the same objects at each call",
                            old.getKey());
                }
            }
            targets = current;
            return List.copyOf(current.values());
        }
    }

    /** Returns a session in the calling thread's transaction, whose statements have no network timeout. */
    public Session join(String caller) {
        return join(caller, session -> session);
    }

    /**
     * Runs statements in the calling thread's transaction. Each may take a minute, or else the rest of the
     * transaction's timeout.
     *
     * @param caller the subject of the error message
     * @throws IllegalTransactionStateException if there is no transaction on this database that can commit a change
     */
    public <T> T join(String caller, Function<Session, T> statements) {
        try {
            return runJoined(caller, statements);
        } catch (TransactionException e) {
            LateRollback.register(dataSource);
            throw e;
        }
    }

    /** Runs statements in a transaction that the caller has joined before, even if it can no longer commit. */
    public <T> T inspect(Function<Session, T> statements) {
        return runWithin(JOINED_SECONDS_MAX, statements);
    }

    private <T> T runJoined(String caller, Function<Session, T> statements) {
        String found;
        if (!TransactionSynchronizationManager.isActualTransactionActive()) {
            found = "there is none";
        } else if (!TransactionSynchronizationManager.isSynchronizationActive()) {
            found = "the current one has ended; use REQUIRES_NEW, or the phase BEFORE_COMMIT";
        } else if (TransactionSynchronizationManager.isCurrentTransactionReadOnly()) {
            found = "the current one is read-only";
        } else if (!(TransactionSynchronizationManager.getResource(dataSource) instanceof ConnectionHolder holder)
                || Boolean.TRUE.equals(joined.execute(Connection::getAutoCommit))) {
            found = "the current one is not a JDBC or JPA transaction on the primary DataSource";
        } else if (holder.isRollbackOnly()) {
            found = "the current one is marked for rollback";
        } else {
            int seconds = holder.hasTimeout() ? holder.getTimeToLiveInSeconds() : JOINED_SECONDS_MAX;
            return runWithin(seconds, statements);
        }
        throw new IllegalTransactionStateException(caller + " needs a transaction that can commit, but " + found);
    }

    @SuppressWarnings("try")
    private <T> T runWithin(int seconds, Function<Session, T> statements) {
        return joined.execute((ConnectionCallback<T>) connection -> {
            try (NetworkTimeout timeout = NetworkTimeout.set(connection, seconds)) {
                return statements.apply(session(joined, connection));
            }
        });
    }

    /**
     * Runs statements on a connection of their own, and commits each at once.
     *
     * <p>A routing DataSource sees a read-write transaction, and so does not choose a replica. Because of the automatic
     * commit, a process that freezes holds no lock that would block its successor.
     */
    public <T> T write(Function<Session, T> statements) {
        ensureSchema();
        return OwnConnection.run(dataSource, true, statements);
    }

    /** Runs statements in a read-write transaction of their own, which no proxy sends to a replica. */
    public <T> T transaction(Function<Session, T> statements) {
        ensureSchema();
        return OwnConnection.run(dataSource, false, statements);
    }

    /** Returns whether {@link #join} accepts the transactions of a manager that has this DataSource. */
    public boolean uses(DataSource other) {
        return TransactionSynchronizationUtils.unwrapResourceIfNecessary(withoutProxy(other))
                .equals(TransactionSynchronizationUtils.unwrapResourceIfNecessary(dataSource));
    }

    /** Returns the pool to which the calling thread is routed, or null if it is not HikariCP. */
    public @Nullable Pool pool() {
        return hasHikari() ? Hikari.pool(dataSource) : null;
    }

    /** Returns the size of {@link #pool}, if there is one. */
    public OptionalInt poolSize() {
        Pool pool = pool();
        return pool == null ? OptionalInt.empty() : OptionalInt.of(pool.size());
    }

    DataSource dataSource() {
        return dataSource;
    }

    /** Returns whether the DataSource is known to be a pool without a router or a proxy. */
    boolean isPlainPool() {
        return hasHikari() && Hikari.isPool(dataSource);
    }

    private static boolean hasHikari() {
        return ClassUtils.isPresent("com.zaxxer.hikari.HikariDataSource", Database.class.getClassLoader());
    }

    /** Creates the missing tables at startup. A shard or tenant that fails gets them before its next statement. */
    void initializeSchema() {
        if (source == null) {
            ensureSchema();
            return;
        }
        SimpleAsyncTaskExecutor threads = new SimpleAsyncTaskExecutor("bosingak-schema-");
        threads.setDaemon(true);
        CompletableFuture<?>[] all = targets().stream()
                .map(target -> CompletableFuture.runAsync(target::ensureSchema, threads)
                        .orTimeout(OwnConnection.STATEMENT_SECONDS_MAX, TimeUnit.SECONDS)
                        .exceptionally(e -> {
                            String cause =
                                    NestedExceptionUtils.getMostSpecificCause(e).toString();
                            LOG.warn("The tables of the target {} will be created later: {}", target.name, cause);
                            return null;
                        }))
                .toArray(CompletableFuture<?>[]::new);
        CompletableFuture.allOf(all).join();
    }

    private void ensureSchema() {
        if (createsSchema && !hasSchema) {
            try {
                // PostgreSQL's CREATE INDEX IF NOT EXISTS would wait for all writers, even if the index exists.
                hasSchema = OwnConnection.run(dataSource, false, Schema::check);
            } catch (BadSqlGrammarException missing) {
                hasSchema = OwnConnection.run(dataSource, false, Schema::create);
            }
        }
    }

    /** The drivers know the product without a statement, and the targets of one DataSource may differ in it. */
    static Session session(JdbcTemplate jdbc, Connection connection) throws SQLException {
        return new Session(jdbc, Dialect.of(connection.getMetaData().getDatabaseProductName()));
    }

    /** Transaction managers bind their connections to the target of such a proxy. */
    private static DataSource withoutProxy(DataSource given) {
        return given instanceof TransactionAwareDataSourceProxy proxy ? proxy.getTargetDataSource() : given;
    }

    /** The uses of HikariCP, which is optional. */
    private static final class Hikari {
        // Some versions report no size until the pool has started.
        private static final int DEFAULT_SIZE = 10;

        static boolean isPool(DataSource dataSource) {
            return dataSource instanceof HikariDataSource;
        }

        static @Nullable Pool pool(DataSource dataSource) {
            try {
                if (!dataSource.isWrapperFor(HikariDataSource.class)) {
                    return null;
                }
                HikariDataSource pool = dataSource.unwrap(HikariDataSource.class);
                return new Pool(pool, pool.getMaximumPoolSize() < 1 ? DEFAULT_SIZE : pool.getMaximumPoolSize());
            } catch (SQLException | RuntimeException e) {
                // A routing DataSource may have no target outside a request.
                return null;
            }
        }
    }
}
