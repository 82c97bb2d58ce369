package io.bosingak.spring.outbox;

import io.bosingak.Command;
import io.bosingak.spring.jdbc.Database;
import io.bosingak.spring.jdbc.EndedTransactions;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.jspecify.annotations.Nullable;
import org.springframework.core.Ordered;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Inserts commands in the caller's transaction, and wakes the relay after its commit. If that transaction has ended, a
 * command gets one of its own.
 */
final class Writer {
    private final Database database;
    private final NestedCalls nested;
    private final EndedTransactions ended;
    private final Coverage coverage;
    private final Siblings siblings;
    private final OwnRows ownRows;

    Writer(Database database, Coverage coverage, Siblings siblings, OwnRows ownRows) {
        this.database = database;
        nested = new NestedCalls(database);
        ended = new EndedTransactions(database);
        this.coverage = coverage;
        this.siblings = siblings;
        this.ownRows = ownRows;
    }

    void insert(Command command) {
        if (hasTransactionEnded()) {
            insertAndCommit(command);
            return;
        }
        database.join("the outbox", session -> {
            Relay relay = coverage.relayOf(session);
            nested.insert(session, mark(command, relay));
            return relay != null && progress().relays.add(relay);
        });
    }

    private boolean hasTransactionEnded() {
        if (ended.hasIdleConnection()) {
            return true;
        }
        // The transaction may belong to another resource. Spring ends the synchronization before afterCompletion.
        return TransactionSynchronizationManager.isSynchronizationActive()
                ? progress().committed
                : TransactionSynchronizationManager.isActualTransactionActive();
    }

    private void insertAndCommit(Command command) {
        Relay written = ended.write(
                session -> {
                    Relay relay = coverage.relayOf(session);
                    OutboxTable.insert(session, mark(command, relay));
                    return relay;
                },
                coverage::isPrimary);
        if (written != null) {
            written.wake();
        }
    }

    private Command mark(Command command, @Nullable Relay relay) {
        return siblings.mark(ownRows.mark(command), relay == null ? database : relay.target());
    }

    /**
     * Follows the commits of a manager. In an {@code afterCommit} callback, the transaction still looks active, and a
     * row that is inserted there may never be committed.
     */
    void follow(ConfigurableTransactionManager manager) {
        // A copy, because other threads may be reading the list.
        List<TransactionExecutionListener> listeners = new ArrayList<>(manager.getTransactionExecutionListeners());
        listeners.add(new TransactionExecutionListener() {
            @Override
            public void beforeCommit(TransactionExecution transaction) {
                if (TransactionSynchronizationManager.isSynchronizationActive()) {
                    progress();
                }
            }
        });
        // First, so that a listener that throws cannot hide the end of a transaction from them.
        listeners.addAll(0, List.of(ended, nested));
        manager.setTransactionExecutionListeners(listeners);
    }

    private Progress progress() {
        for (TransactionSynchronization registered : TransactionSynchronizationManager.getSynchronizations()) {
            if (registered instanceof Progress progress && progress.writer == this) {
                return progress;
            }
        }
        Progress progress = new Progress(this);
        TransactionSynchronizationManager.registerSynchronization(progress);
        return progress;
    }

    /** The state of one transaction. Spring suspends and resumes it with that transaction. */
    private static final class Progress implements TransactionSynchronization {
        final Writer writer;
        final Set<Relay> relays = new HashSet<>();
        boolean committed;

        Progress(Writer writer) {
            this.writer = writer;
        }

        @Override
        public int getOrder() {
            return Ordered.HIGHEST_PRECEDENCE;
        }

        @Override
        public void afterCommit() {
            committed = true;
            relays.forEach(Relay::wake);
        }
    }
}
