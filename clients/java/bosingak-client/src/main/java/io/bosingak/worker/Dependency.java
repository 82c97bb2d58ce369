package io.bosingak.worker;

import io.bosingak.Bosingak;
import io.bosingak.error.PayloadException;
import io.bosingak.model.Trigger;
import java.lang.reflect.Type;

/** The result of a trigger on which a delivery depends. */
public final class Dependency {
    private final Trigger.Dependency result;
    private final Bosingak client;

    Dependency(Trigger.Dependency result, Bosingak client) {
        this.result = result;
        this.client = client;
    }

    /** Returns the id of that trigger. */
    public String id() {
        return result.id();
    }

    /** Returns COMPLETED, or another ending if the delivery's trigger ignores failed dependencies. */
    public Trigger.State state() {
        return result.state();
    }

    /** Returns whether the output is left out, because the payload and the outputs would exceed 64 KiB together. */
    public boolean outputOmitted() {
        return result.outputOmitted();
    }

    /**
     * Converts the output to {@code byte[]}, to {@code String}, or with the client's codec. If it is omitted, throws a
     * {@link GiveUpException}. If it is unreadable, throws an {@link UnreadablePayloadException}.
     */
    @SuppressWarnings("unchecked")
    public <T> T as(Class<T> type) {
        return (T) as((Type) type);
    }

    /** Like {@link #as(Class)}, for a generic type. */
    public Object as(Type type) {
        try {
            return client.decode(result.output(), type);
        } catch (PayloadException e) {
            String message = "the dependency " + id() + " is " + state() + ", but " + e.getMessage();
            throw outputOmitted() ? new GiveUpException(message, e) : new UnreadablePayloadException(message, e);
        }
    }
}
