package io.bosingak.spring.outbox;

import io.bosingak.Command;
import io.bosingak.error.BosingakException;
import io.bosingak.error.ConfigurationException;
import io.bosingak.model.Receipt;
import java.util.Set;
import org.jspecify.annotations.Nullable;

/** The meaning of a call's result for its row. */
enum Verdict {
    /** The call has the intended effect. The row is deleted. */
    DONE,
    /** The trigger fired or ended before a call that cannot change it then. The row is deleted, with an event. */
    TOO_LATE,
    /** The call would fail again. The row is parked, with an event. */
    PARK,
    /** The trigger of a schedule has fired, and cannot be replaced yet. The row stays. */
    TOO_EARLY,
    /** The namespace has reached a quota. The row stays. */
    OVER_QUOTA,
    /** This instance cannot use the cluster now, although another one might. The row stays. */
    UNAVAILABLE;

    private static final Set<String> LATE_REASONS = Set.of("ALREADY_FIRED", "ALREADY_ENDED");
    private static final Set<String> REPLACING_RULES = Set.of("replace", "restart");

    static Verdict of(Command.Result result) {
        BosingakException error = result.error();
        if (error == null) {
            return DONE;
        } else if (error.reason().equals("QUOTA_EXCEEDED")) {
            return OVER_QUOTA;
        } else if (error.isTransient()
                || error.status() == 401
                || error.status() == 403
                || error instanceof ConfigurationException
                || error.reason().equals("NO_SUCH_CALL")) {
            return UNAVAILABLE;
        }
        Command.Operation operation = result.command().operation();
        Receipt receipt = error.receipt();
        boolean isStopped = receipt != null
                && (receipt.outcome() == Receipt.Outcome.CANCELLED || receipt.outcome() == Receipt.Outcome.ABORTED);
        if (operation == Command.Operation.CANCEL
                && (isStopped || error.reason().equals("NOT_FOUND"))) {
            return DONE;
        }
        if (error.reason().equals(OwnRows.JOB_STOPPED)) {
            return TOO_LATE;
        }
        if (operation == Command.Operation.SCHEDULE) {
            // A plain schedule would also be rejected after the trigger's end.
            boolean canWait = error.reason().equals("ALREADY_FIRED")
                    && REPLACING_RULES.contains(RowSummary.ifExists(result.command()));
            return canWait ? TOO_EARLY : PARK;
        }
        return isLate(result) ? TOO_LATE : PARK;
    }

    /** Returns whether the call was rejected because its trigger has fired or ended. */
    static boolean isLate(Command.@Nullable Result result) {
        return result != null
                && result.error() != null
                && LATE_REASONS.contains(result.error().reason());
    }
}
