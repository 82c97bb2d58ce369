package io.bosingak.spring.outbox;

import io.bosingak.CancelBuilder;
import io.bosingak.Command;
import io.bosingak.Commands;
import io.bosingak.IfExists;
import io.bosingak.ScheduleBuilder;
import io.bosingak.error.InvalidException;
import org.springframework.transaction.IllegalTransactionStateException;

/**
 * Changes triggers if, and only if, the caller's JDBC or JPA transaction commits.
 *
 * <p>Each call inserts one row into {@code bosingak_outbox}, and does not contact the cluster. After the commit, one
 * instance of the application sends the row. Calls for one id apply in order within a transaction, and whenever one
 * transaction committed before the next call was made. A call with a link follows the calls that affect it. If the
 * cluster rejects a call, that instance publishes an {@link OutboxRefusedEvent}.
 *
 * <p>After the transaction has ended, as in a {@code @TransactionalEventListener}, a call commits its row at once.
 *
 * <p>An invalid argument throws {@link InvalidException}. Without a transaction, or in one that cannot commit, {@code
 * send} and {@link #cancel} throw {@link IllegalTransactionStateException}. So does a call that is routed to a shard or
 * tenant without a relay. None of these inserts a row.
 */
public final class Outbox {
    private final Commands commands;

    /**
     * Creates an outbox for a unit test: {@code new Outbox(recorder.commands())}, with the {@code Recorder} of
     * bosingak-test.
     */
    public Outbox(Commands commands) {
        this.commands = commands;
    }

    /**
     * Starts a call that schedules a trigger once for its id, such as the points of an order. While the cluster retains
     * the id, a repeat changes nothing, also after a cancel. This is {@link IfExists#KEEP}. A handler's call for
     * its own id throws, because it could never take effect: use {@link #scheduleOrReplace}.
     *
     * <p>In all schedules, {@code after} counts from now, by the application's {@code Clock}.
     */
    public ScheduleBuilder<Command> scheduleOnce(String topic, String id) {
        return commands.schedule(topic, id).ifExists(IfExists.KEEP);
    }

    /**
     * Starts a call with which the newest schedule of an id wins, such as a reminder that can be moved. It replaces the
     * whole trigger, and runs one again that has ended. This is {@link IfExists#RESTART}.
     */
    public ScheduleBuilder<Command> scheduleOrReplace(String topic, String id) {
        return commands.schedule(topic, id).ifExists(IfExists.RESTART);
    }

    /** Starts a call that schedules a trigger with a random id, which has the tag of its links. */
    public ScheduleBuilder<Command> schedule(String topic) {
        return commands.schedule(topic);
    }

    /**
     * Stops a trigger that has not ended, even if it has fired or waits for a retry. It may run before the call arrives,
     * so handlers check their own data. A handler that cancels its own id does not abort its job.
     */
    public void cancel(String id) {
        commands.cancel(id);
    }

    /** Starts a cancellation that has options. */
    public CancelBuilder<Command> cancellation(String id) {
        return commands.cancellation(id);
    }

    /** Closes a parent after its children have been sent. If the row of a child is parked, so is this call. */
    public void closeChildren(String id) {
        commands.closeChildren(id);
    }
}
