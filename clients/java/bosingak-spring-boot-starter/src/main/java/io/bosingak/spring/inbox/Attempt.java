package io.bosingak.spring.inbox;

import io.bosingak.internal.Throwables;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.GiveUpException;
import io.bosingak.worker.Handler;
import io.bosingak.worker.SnoozeException;
import java.util.concurrent.Callable;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.transaction.TransactionStatus;
import org.springframework.util.ReflectionUtils;

/**
 * One delivery's way through the inbox: {@link #transact}, and inside it {@link #once}. The application's advice may
 * stand before and between the two, and may repeat them or hide their exceptions.
 */
final class Attempt {
    /** The rest of the call of a handler method. */
    interface Call {
        @Nullable
        Object proceed() throws Throwable;
    }

    private enum Key {
        UNKNOWN,
        INSERTED,
        DUPLICATE
    }

    private static final Logger LOG = LoggerFactory.getLogger(Inbox.class);

    private final Delivery delivery;
    private final TransactionSettings settings;
    private final InboxTable table;
    private final ConnectionLimit connections;

    private boolean repeatsConflicts;
    private boolean isInTransaction;
    private boolean isRolledBack;
    private boolean isCommitted;
    private boolean hasEnteredHandler;
    private Key key = Key.UNKNOWN;
    private @Nullable SnoozeException snooze;
    private @Nullable Throwable committedFailure;

    Attempt(Delivery delivery, TransactionSettings settings, InboxTable table, ConnectionLimit connections) {
        this.delivery = delivery;
        this.settings = settings;
        this.table = table;
        this.connections = connections;
        repeatsConflicts = !delivery.isOnlyAttempt();
    }

    /** Turns repeats off, for a handler whose changes the inbox's rollback does not undo. */
    Attempt withoutRepeats() {
        repeatsConflicts = false;
        return this;
    }

    /** Runs the whole handler in the transaction. */
    void around(Handler handler) throws Exception {
        Call call = () -> {
            handler.handle(delivery);
            return null;
        };
        through(same -> {
            try {
                transact(() -> once(call));
            } catch (Throwable e) {
                ReflectionUtils.rethrowException(e);
            }
        });
    }

    /** Runs a handler that calls {@link #transact} and {@link #once} on its way, and decides the outcome. */
    void through(Handler handler) throws Exception {
        try {
            handleWithRepeats(handler);
        } catch (Throwable e) {
            if (committedFailure != null) {
                throw new GiveUpException(
                        "the handler's changes are committed by its rollback rules, so it cannot run again: "
                                + Throwables.text(committedFailure),
                        e);
            } else if (snooze == null) {
                throw e;
            }
        }
        if (snooze != null) {
            throw snooze;
        } else if (key == Key.UNKNOWN) {
            LOG.warn("{} is not in the inbox, because advice has skipped its method or changed its thread", delivery);
        } else {
            delivery.setInInbox();
        }
    }

    private void handleWithRepeats(Handler handler) throws Exception {
        for (int repeats = 0; ; repeats++) {
            try {
                handler.handle(delivery);
                return;
            } catch (Exception e) {
                if (!repeatsConflicts
                        || !isRolledBack
                        || repeats == Conflicts.REPEATS_MAX
                        || !Conflicts.isRepeatable(e)) {
                    throw e;
                }
                LOG.debug("{} is rolled back after a conflict, and runs again", delivery, e);
                Conflicts.pause(repeats);
            }
        }
    }

    /** Runs the call in a new transaction. */
    @Nullable
    Object transact(Call call) throws Throwable {
        if (isInTransaction) {
            return call.proceed();
        } else if (committedFailure != null) {
            throw committedFailure;
        }
        key = Key.UNKNOWN;
        snooze = null;
        isRolledBack = false;
        if (hasEnteredHandler) {
            // The call is repeated. An output of the earlier try counts only if it was committed with the key.
            delivery.setOutput(new byte[0]);
        }
        Runnable release = prepare(connections::acquire);
        try {
            TransactionStatus transaction = prepare(settings::begin);
            isInTransaction = true;
            return complete(transaction, call);
        } finally {
            isInTransaction = false;
            release.run();
        }
    }

    /** Inserts the key, and runs the call unless the key existed. */
    @Nullable
    Object once(Call call) throws Throwable {
        if (snooze != null) {
            throw snooze;
        } else if (key == Key.UNKNOWN) {
            key = prepare(() -> table.insert(delivery)) ? Key.INSERTED : Key.DUPLICATE;
        }
        if (key == Key.DUPLICATE) {
            LOG.info("{} is skipped, because an earlier one has committed", delivery);
            return null;
        }
        delivery.checkLease();
        hasEnteredHandler = true;
        return call.proceed();
    }

    private @Nullable Object complete(TransactionStatus transaction, Call call) throws Throwable {
        Object result = null;
        Throwable failure = null;
        try {
            try {
                result = call.proceed();
            } catch (Throwable e) {
                if (key != Key.INSERTED || !transaction.isNewTransaction() || !settings.commitsDespite(e)) {
                    throw e;
                }
                failure = e;
            }
            if (key == Key.INSERTED) {
                // An interrupted handler may return with half of its work done, which no retry would complete.
                delivery.checkLease();
                if (transaction.isRollbackOnly()) {
                    // The handler has caught a service's error. The commit would fail without showing a conflict.
                    table.checkKeyBeforeRollback(delivery);
                }
                table.checkKeyAtCommit(delivery, () -> isCommitted = true);
            } else if (transaction.isNewTransaction() && (key == Key.DUPLICATE || snooze != null)) {
                // Advice may have written before the method was skipped.
                transaction.setRollbackOnly();
            }
        } catch (Throwable e) {
            try {
                settings.manager().rollback(transaction);
                isRolledBack = transaction.isNewTransaction();
            } catch (RuntimeException rollback) {
                e.addSuppressed(rollback);
            }
            throw besides(e, failure);
        }
        try {
            settings.manager().commit(transaction);
        } catch (RuntimeException e) {
            // Any other failure of a commit leaves its outcome unknown. A callback can also fail after the commit.
            isRolledBack = !isCommitted && Conflicts.isRepeatable(e);
            throw besides(e, failure);
        }
        if (failure != null) {
            committedFailure = failure;
            throw failure;
        }
        return result;
    }

    private static Throwable besides(Throwable error, @Nullable Throwable failure) {
        if (failure != null && failure != error) {
            error.addSuppressed(failure);
        }
        return error;
    }

    /** Snoozes if the step fails while the work has never run. Retries would turn that work into a dead letter. */
    private <T> T prepare(Callable<T> step) throws Exception {
        if (hasEnteredHandler) {
            delivery.checkLease();
            return step.call();
        }
        try {
            return delivery.prepare("the database", step);
        } catch (SnoozeException e) {
            snooze = e;
            throw e;
        }
    }
}
