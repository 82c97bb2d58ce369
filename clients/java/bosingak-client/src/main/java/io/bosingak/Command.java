package io.bosingak;

import io.bosingak.error.BosingakException;
import io.bosingak.internal.Checks;
import io.bosingak.model.Receipt;
import io.bosingak.model.Scheduled;
import org.jspecify.annotations.Nullable;

/**
 * A checked change of one trigger that can be stored and sent later, any number of times, with
 * {@link Bosingak#send(Command)} or {@link Bosingak#sendAll(List)}. Store all five components.
 *
 * @param id the trigger's id
 * @param requestId the id that makes a resend harmless; for a schedule with SAME or KEEP, the trigger's id
 * @param body the complete JSON body of the HTTP call, which contains both ids
 */
public record Command(Operation operation, String namespace, String id, String requestId, String body) {
    /** The kinds of command. Their names are stable. */
    public enum Operation {
        SCHEDULE,
        RESCHEDULE,
        CANCEL,
        CLOSE_CHILDREN
    }

    /**
     * The result of one command of a batch: an error, or else a receipt, which CLOSE_CHILDREN does not have.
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

    /** Omits the body, whose payload may be confidential. */
    @Override
    public String toString() {
        return operation + " " + namespace + "/" + id;
    }
}
