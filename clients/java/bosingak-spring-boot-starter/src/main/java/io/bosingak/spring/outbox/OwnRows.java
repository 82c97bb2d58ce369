package io.bosingak.spring.outbox;

import io.bosingak.Command;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.Handler;
import io.bosingak.worker.HandlerInterceptor;

/**
 * Marks rows so that a handler's calls for its own id do not abort its job.
 *
 * <p>RESTART aborts a job that waits for a retry. If a handler schedules next month's bill and then fails, that row
 * would abort this month's. So it is marked, and the relay holds it until the job has ended.
 *
 * <p>A cancel aborts only if it is marked, and a handler's own cancel is not. Neither are those that 0.7.0 wrote, which
 * may be a handler's own.
 */
final class OwnRows implements HandlerInterceptor {
    private final ThreadLocal<Delivery> current = new ThreadLocal<>();

    /** Returns the command that the current thread must insert into the outbox. */
    Command mark(Command command) {
        Delivery delivery = current.get();
        boolean isOwn = delivery != null
                && command.id().equals(delivery.id())
                && command.namespace().equals(delivery.namespace());
        if (command.kind() == Command.Kind.SCHEDULE && isOwn) {
            return withMark(command, OutboxTable.ADDED_BY_ITSELF);
        } else if (command.kind() == Command.Kind.CANCEL && !isOwn) {
            return withMark(command, OutboxTable.ABORTS);
        }
        return command;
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
