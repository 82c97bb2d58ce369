package io.bosingak.spring.inbox;

import io.bosingak.spring.jdbc.Database;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.Handler;
import java.lang.reflect.Member;
import java.sql.Connection;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Learns the isolation of a handler that declares no transaction, from the methods that it calls. A running transaction
 * cannot change its isolation, so the handler is rolled back and runs again, within the same attempt.
 */
final class RequiredIsolation {
    private static final Logger LOG = LoggerFactory.getLogger(Inbox.class);
    private static final ThreadLocal<Run> CURRENT = new ThreadLocal<>();

    private final Database database;
    private final TransactionSettings defaults;
    private final AtomicInteger learned = new AtomicInteger(TransactionDefinition.ISOLATION_DEFAULT);

    RequiredIsolation(Database database, TransactionSettings defaults) {
        this.database = database;
        this.defaults = defaults;
    }

    /** Throws if a method or template would join a handler's transaction whose isolation is weaker than this level. */
    static void require(int level, Member origin) {
        Run run = CURRENT.get();
        if (run != null) {
            run.require(level, origin);
        }
    }

    void run(Handler handler, Function<TransactionSettings, Attempt> attempts) throws Exception {
        while (true) {
            Run run = new Run();
            try {
                attempts.apply(defaults.withIsolation(run.level)).around(delivery -> run.handle(delivery, handler));
                return;
            } catch (TooWeakException e) {
                LOG.info(
                        "{} is rolled back and runs again: {}",
                        defaults.definition().getName(),
                        e.getMessage());
            }
        }
    }

    /** One call of the handler. */
    private final class Run {
        final int level = learned.get();
        private @Nullable TooWeakException tooWeak;

        void handle(Delivery delivery, Handler handler) throws Exception {
            CURRENT.set(this);
            try {
                handler.handle(delivery);
            } catch (Exception e) {
                if (tooWeak == null) {
                    throw e;
                }
            } finally {
                CURRENT.remove();
            }
            // The handler may have caught or wrapped it.
            if (tooWeak != null) {
                delivery.setOutput(new byte[0]);
                throw tooWeak;
            }
        }

        void require(int needed, Member origin) {
            String transaction = TransactionSynchronizationManager.getCurrentTransactionName();
            if (needed > level && defaults.definition().getName().equals(transaction) && needed > actualLevel()) {
                learned.accumulateAndGet(needed, Math::max);
                tooWeak = new TooWeakException(origin);
                throw tooWeak;
            }
        }

        private int actualLevel() {
            return database.join("the inbox", session -> session.jdbc().execute(Connection::getTransactionIsolation));
        }
    }

    private static final class TooWeakException extends RuntimeException {
        private static final long serialVersionUID = 1;

        TooWeakException(Member origin) {
            super(origin.getDeclaringClass().getName() + "." + origin.getName() + " needs a stronger isolation");
        }
    }
}
