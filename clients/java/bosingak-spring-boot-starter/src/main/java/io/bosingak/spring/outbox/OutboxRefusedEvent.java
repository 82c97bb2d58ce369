package io.bosingak.spring.outbox;

import io.bosingak.Command;
import io.bosingak.error.BosingakException;

/**
 * An application event: the cluster has rejected a call of the {@link Outbox}.
 *
 * <p>The relay publishes it on its own thread, outside any transaction, just before it parks or deletes the row. So it
 * can repeat after a crash. An exception of a listener is only logged.
 *
 * @param seq the key of the row in {@code bosingak_outbox}
 * @param command the call, with the trigger's id
 * @param error the rejection, with its {@code reason}
 * @param parked whether the row stays for an operator; false for a call that came too late
 * @param target the name of the shard or tenant that has the row, or "default"
 */
public record OutboxRefusedEvent(long seq, Command command, BosingakException error, boolean parked, String target) {
    /** Creates an event of the target "default". */
    public OutboxRefusedEvent(long seq, Command command, BosingakException error, boolean parked) {
        this(seq, command, error, parked, "default");
    }
}
