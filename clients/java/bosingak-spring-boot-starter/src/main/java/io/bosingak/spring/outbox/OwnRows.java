package io.bosingak.spring.outbox;

import io.bosingak.Command;
import io.bosingak.error.Problem;
import io.bosingak.internal.Checks;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.Handler;
import io.bosingak.worker.HandlerInterceptor;
import java.time.Duration;
import java.time.Instant;
import org.jspecify.annotations.Nullable;

/**
 * Marks rows so that a handler's calls for its own id do not abort its job.
 *
 * <p>RESTART aborts a job that waits for a retry. If a handler schedules next month's bill and then fails, that row
 * would abort this month's. So it is marked, and the relay holds it until the job has ended. If the job was
 * stopped, the relay drops the row, which would bring the job back.
 *
 * <p>A cancel aborts only if it is marked, and a handler's own cancel is not. Neither are those that 0.7.0 wrote, which
 * may be a handler's own.
 */
final class OwnRows implements HandlerInterceptor {
    /** The reason with which the relay drops an own row. */
    static final String JOB_STOPPED = "JOB_STOPPED";

    private static final Duration CLOCK_DIFFERENCE_MAX = Duration.ofMinutes(1);

    private final ThreadLocal<Delivery> current = new ThreadLocal<>();

    /** Returns the command that the current thread must insert into the outbox. */
    Command mark(Command command) {
        Delivery delivery = current.get();
        boolean isOwn = delivery != null
                && command.id().equals(delivery.id())
                && command.namespace().equals(delivery.namespace());
        if (command.kind() == Command.Kind.SCHEDULE && isOwn) {
            // The running job has the id, so no other kind of schedule could ever take effect.
            Checks.require(
                    RowSummary.ifExists(command).equals("restart"),
                    "id",
                    "another id than that of the running job, or a call of scheduleOrReplace for its next run",
                    command.id());
            return withMark(command, OutboxTable.ADDED_BY_ITSELF);
        } else if (command.kind() == Command.Kind.CANCEL && !isOwn) {
            return withMark(command, OutboxTable.ABORTS);
        }
        return command;
    }

    /**
     * Returns if an own row can be sent: its job has completed, or has passed its deadline. Otherwise it throws the
     * rejection that makes the row wait, or drops it.
     */
    static void requireFinished(TriggerLookup.@Nullable Found job, Instant now) {
        if (job == null) {
            return;
        }
        Problem wait = Problem.of(409, "ALREADY_FIRED", "the job that wrote this row has not ended");
        Problem stopped = Problem.of(409, JOB_STOPPED, "the job that wrote this row was stopped or replaced");
        Problem problem =
                switch (job.state()) {
                    case COMPLETED -> null;
                    case FIRED, UNRECOGNIZED -> wait;
                    case DEAD_LETTERED -> job.dropped() ? stopped : wait;
                    case ABORTED -> job.expired() ? null : stopped;
                    case CANCELLED -> stopped;
                    // A requeued dead letter is due at once. A job that is due later has replaced the row's job.
                    case SCHEDULED -> job.due().isBefore(now.plus(CLOCK_DIFFERENCE_MAX)) ? wait : stopped;
                };
        if (problem != null) {
            throw problem.toException();
        }
    }

    private static Command withMark(Command command, String mark) {
        return new Command(command.operation(), command.namespace(), command.id(), mark, command.body());
    }

    @Override
    public void intercept(Delivery delivery, Handler next) throws Exception {
        current.set(delivery);
        try {
            next.handle(delivery);
        } finally {
            current.remove();
        }
    }
}
