package io.bosingak;

import io.bosingak.error.BosingakException;
import io.bosingak.internal.Checks;
import io.bosingak.internal.Closes;
import io.bosingak.model.Receipt;
import io.bosingak.model.Scheduled;
import org.jspecify.annotations.Nullable;

/**
 * A checked change of one trigger that can be stored and sent later, any number of times, with
 * {@link Bosingak#send(Command)} or {@link Bosingak#sendAll(List)}. Store all five components.
 *
 * @param id the trigger's id
 * @param requestId the id that makes a resend harmless; for a schedule with SAME or KEEP, the trigger's id
 * @param body the complete JSON body of the HTTP call, which contains both ids; for a close, it also has a marker
 *     that is not sent
 */
public record Command(Operation operation, String namespace, String id, String requestId, String body) {
    /** The stored operations. Their names are stable. */
    public enum Operation {
        SCHEDULE,
        /** A change of when a trigger fires: a new due time, or a {@linkplain Command#closesChildren() close}. */
        RESCHEDULE,
        CANCEL
    }

    /** The calls that a command can make. Unlike {@link Operation}, it distinguishes a close. */
    public enum Kind {
        SCHEDULE,
        RESCHEDULE,
        CANCEL,
        CLOSE_CHILDREN
    }

    /**
     * The result of one command of a batch: an error, or else a receipt, which a close does not have.
     *
     * @param scheduled the result of a successful schedule or reschedule
     */
    public record Result(
            Command command,
            @Nullable Receipt receipt,
            @Nullable Scheduled scheduled,
            @Nullable BosingakException error) {
        /** Returns this result, or throws its error. */
        public Result orThrow() {
            if (error != null) {
                throw error;
            }
            return this;
        }
    }

    /** Checks the names. */
    public Command {
        Checks.namespace(namespace);
        Checks.id("id", id);
        Checks.id("requestId", requestId);
    }

    /**
     * Returns whether this command closes a parent, as one from {@link Commands#closeChildren} does.
     *
     * <p>The operation of a close is RESCHEDULE, and its body has {@code "closeChildren": true} instead of a due time.
     * So a command that is rebuilt from the five components is still a close.
     */
    public boolean closesChildren() {
        return operation == Operation.RESCHEDULE && Closes.isMarked(body);
    }

    /** Returns the call that this command makes. */
    public Kind kind() {
        return closesChildren() ? Kind.CLOSE_CHILDREN : Kind.valueOf(operation.name());
    }

    /** Omits the body, whose payload may be confidential. */
    @Override
    public String toString() {
        return kind() + " " + namespace + "/" + id;
    }
}
