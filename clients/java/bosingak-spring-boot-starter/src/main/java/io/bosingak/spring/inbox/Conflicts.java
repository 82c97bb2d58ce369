package io.bosingak.spring.inbox;

import io.bosingak.internal.Throwables;
import java.sql.SQLException;
import java.util.concurrent.ThreadLocalRandom;

/**
 * The policy for serialization failures and deadlocks. A handler cannot repeat a service call after one, because the
 * call has joined the inbox's transaction. So the inbox repeats the whole handler.
 */
final class Conflicts {
    static final String SERIALIZATION_FAILURE = "40001";
    static final int REPEATS_MAX = 15;

    private static final String POSTGRESQL_DEADLOCK = "40P01";
    // Connector/J reports this as a serialization failure, but each repeat could wait for the whole timeout again.
    private static final int MYSQL_LOCK_TIMEOUT = 1205;
    private static final long PAUSE_MS_FIRST = 50;
    private static final long PAUSE_MS_MAX = 1000;

    private Conflicts() {}

    /** Returns whether a conflict has caused the error, and the handler has not requested an outcome of its own. */
    static boolean isRepeatable(Throwable error) {
        return Throwables.root(error) instanceof SQLException cause
                && (SERIALIZATION_FAILURE.equals(cause.getSQLState())
                        || POSTGRESQL_DEADLOCK.equals(cause.getSQLState()))
                && cause.getErrorCode() != MYSQL_LOCK_TIMEOUT
                && Throwables.signals(error).isEmpty();
    }

    static void pause(int repeats) throws InterruptedException {
        Thread.sleep(ThreadLocalRandom.current().nextLong(Math.min(PAUSE_MS_FIRST << repeats, PAUSE_MS_MAX)));
    }
}
