package io.bosingak.spring.outbox;

import io.bosingak.CancelBuilder;
import io.bosingak.Command;
import io.bosingak.Commands;
import io.bosingak.IfExists;
import io.bosingak.RescheduleBuilder;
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
 * <p>An invalid argument throws {@link InvalidException}. Without a transaction that can still commit, {@code send}
 * and {@link #cancel} throw {@link IllegalTransactionStateException}. So does a call that is routed to a shard or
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
     * Starts a call that schedules a trigger. {@code after} counts from now, by the application's {@code Clock}. The
     * default for an id that is taken is {@link IfExists#RESTART}, with which the newest call wins.
     */
    public ScheduleBuilder<Command> schedule(String topic, String id) {
        return commands.schedule(topic, id);
    }

    /** Starts a call that schedules a trigger with a random id, which has the tag of its links. */
    public ScheduleBuilder<Command> schedule(String topic) {
        return commands.schedule(topic);
    }

    /**
     * Starts a call that changes the due time of a trigger that has not fired. If the relay sends it after the old due
     * time, the job runs at that time only. The relay then logs a warning, and counts the call in {@code
     * bosingak.outbox.reschedules.late}.
     *
     * <p>To move a deadline whose handler checks its own data, call {@link #schedule(String, String)} again instead.
     * That needs the whole payload and all options, and runs a job again that has ended.
     */
    public RescheduleBuilder<Command> reschedule(String id) {
        return commands.reschedule(id);
    }

    /** Cancels a trigger, if there is one. It may fire before the call arrives, so handlers check their own data. */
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
