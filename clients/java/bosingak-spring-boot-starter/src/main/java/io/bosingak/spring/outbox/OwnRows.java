package io.bosingak.spring.outbox;

import io.bosingak.Command;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.Handler;
import io.bosingak.worker.HandlerInterceptor;

/**
 * Marks the schedules that a handler writes for its own id.
 *
 * <p>RESTART aborts a job that waits for a retry. If a handler schedules next month's bill and then fails, that row
 * would abort this month's. So the relay holds a marked row until the job has ended.
 */
final class OwnRows implements HandlerInterceptor {
    private final ThreadLocal<Delivery> current = new ThreadLocal<>();

    /** Returns the command that the current thread must insert into the outbox. */
    Command mark(Command command) {
        Delivery delivery = current.get();
        boolean isOwn = delivery != null
                && command.kind() == Command.Kind.SCHEDULE
                && command.id().equals(delivery.id())
                && command.namespace().equals(delivery.namespace());
        if (!isOwn) {
            return command;
        }
        return new Command(
                command.operation(), command.namespace(), command.id(), OutboxTable.ADDED_BY_ITSELF, command.body());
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
