package io.bosingak;

import io.bosingak.internal.Checks;
import io.bosingak.json.Json;
import io.bosingak.model.Trigger;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;

/** Selects triggers. All conditions must match. */
public final class TriggerQuery {
    private final Context context;
    private final List<String> labels = new ArrayList<>();
    private final Map<String, Object> filter = Json.object("label", labels);
    private int pageSize = Context.PAGE_SIZE;

    TriggerQuery(Context context) {
        this.context = context;
    }

    /** Selects one topic. */
    public TriggerQuery topic(String topic) {
        return set("topic", topic);
    }

    /** Selects triggers in any of the states. */
    public TriggerQuery state(Trigger.State... states) {
        return set("state", List.of(states));
    }

    /** Selects triggers that have the label. The key must not contain {@code =}. */
    public TriggerQuery label(String key, String value) {
        Checks.require(!key.contains("="), "labels", "a key without \"=\", which a filter cannot express", key);
        labels.add(key + "=" + value);
        return this;
    }

    /** Selects triggers that wait for a dependency, their children or a slot of their concurrency key. */
    public TriggerQuery blocked() {
        return set("blocked", true);
    }

    /** Selects triggers that are due at or after a time. */
    public TriggerQuery dueFrom(Instant from) {
        return set("dueFrom", from);
    }

    /** Selects triggers that are due before a time. */
    public TriggerQuery dueTo(Instant to) {
        return set("dueTo", to);
    }

    /** Sets how many triggers one call reads: 1 to 1,000, and 100 by default. The stream still has all of them. */
    public TriggerQuery pageSize(int pageSize) {
        this.pageSize = Checks.range("pageSize", pageSize, 1, 1000);
        return this;
    }

    /** Returns the triggers by partition, topic, priority and due time. Further pages are read as needed. */
    public Stream<Trigger> stream() {
        return context.list("list", "triggers", filter, pageSize, "triggers", Trigger.class);
    }

    private TriggerQuery set(String field, Object value) {
        filter.put(field, value);
        return this;
    }
}
